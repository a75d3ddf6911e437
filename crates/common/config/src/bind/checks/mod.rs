//! The checks of a layer.

mod connect;
mod dns;
mod exec;
mod http;
mod kubernetes;
mod matching;
mod passive;
mod prometheus;

use pointsman_base::{RegionId, SourceSpan};

use super::Binder;
use super::layers::{CheckScope, Part};
use super::schedule::Holding;
use crate::model::{Check, CheckKind, Layer, Retry};
use crate::read::{Beside, Placed, read};
use crate::spec;
use crate::yaml::{Node, Value};

impl Binder<'_> {
    /// The name of a check: `region/layer/kind`, with `service/` before it if the check belongs to
    /// a service, and `-2`, `-3` … after it for further checks of the same kind. Clusters and
    /// targets that report themselves have names of their own, which take the place of the kind.
    /// The name of an anchor is `self_check/kind`.
    pub(in crate::bind) fn check_name(&mut self, scope: CheckScope<'_>, check: &Check) -> String {
        let kind = match &check.kind {
            CheckKind::Cluster(cluster) => self.clusters.name(*cluster).to_string(),
            CheckKind::Push(push) => push.name.clone(),
            kind => kind.as_str().to_owned(),
        };
        let service = scope
            .service
            .map_or(String::new(), |service| format!("{service}/"));
        let base = match check.region {
            Some(region) => format!(
                "{service}{}/{}/{kind}",
                self.regions.name(region),
                check.layer.as_str()
            ),
            None => format!("self_check/{kind}"),
        };

        let number = self.check_numbers.entry(base.clone()).or_insert(1);
        let mut name = base.clone();
        while self.checks.id(&name).is_some() {
            *number += 1;
            name = format!("{base}-{number}");
        }

        name
    }

    pub(in crate::bind) fn check(
        &mut self,
        scope: CheckScope<'_>,
        item: &Node,
    ) -> Option<(Check, Part)> {
        let (check, part) = self.check_template(scope, item)?;
        self.record_checked_host(&check, &item.place);
        Some((check, part))
    }

    /// Reads a check whose target the caller may still replace.
    pub(in crate::bind) fn check_template(
        &mut self,
        scope: CheckScope<'_>,
        item: &Node,
    ) -> Option<(Check, Part)> {
        let CheckScope { region, layer, .. } = scope;
        if let Value::Text(name) = &item.value {
            let name = Placed {
                value: name.clone(),
                place: item.place.clone(),
            };
            let region = self.inside(region, &item.place)?;
            return Some((
                self.cluster_check(region, layer, &name, false)?,
                Part::default(),
            ));
        }

        let (kind, schedule) = match read::<spec::Check>(item, self.diagnostics)? {
            spec::Check::Tcp(Beside { shared, own }) => (CheckKind::Tcp(self.tcp(own)?), shared),
            spec::Check::Tls(Beside { shared, own }) => (CheckKind::Tls(self.tls(own)?), shared),
            spec::Check::Http(http) => {
                let Beside { shared, own } = *http;
                (CheckKind::Http(self.http(own, &item.place)?.into()), shared)
            }
            spec::Check::Prometheus(prometheus) => {
                let Beside { shared, own } = *prometheus;
                (
                    CheckKind::Prometheus(self.prometheus(own, &item.place)?.into()),
                    shared,
                )
            }
            spec::Check::Kubernetes(Beside { shared, own }) => (
                CheckKind::Kubernetes(self.kubernetes_check(region, own, &item.place)?),
                shared,
            ),
            spec::Check::Push(Beside { shared, own }) => (
                CheckKind::Push(self.push(scope, own, &shared, &item.place)?),
                shared,
            ),
            spec::Check::Alertmanager(Beside { shared, own }) => {
                let check = self.alertmanager(scope, own, &shared, &item.place)?;
                (CheckKind::Alertmanager(check), shared)
            }
            spec::Check::Cluster(cluster) => {
                let monitoring_only = cluster.monitoring_only.is_some_and(|only| only.value);
                let region = self.inside(region, &item.place)?;
                let check = self.cluster_check(region, layer, &cluster.name, monitoring_only)?;
                return Some((
                    check,
                    Part {
                        weight: cluster.weight,
                        monitoring_only,
                    },
                ));
            }
            spec::Check::Grpc(Beside { shared, own }) => {
                (CheckKind::Grpc(self.grpc(own)?.into()), shared)
            }
            spec::Check::Dns(dns) => {
                let Beside { shared, own } = *dns;
                (CheckKind::Dns(self.dns_check(own)?), shared)
            }
            spec::Check::Icmp(Beside { shared, own }) => {
                (CheckKind::Icmp(self.icmp(&own)?), shared)
            }
            spec::Check::Exec(Beside { shared, own }) => (CheckKind::Exec(self.exec(own)?), shared),
        };

        let monitoring_only = schedule
            .monitoring_only
            .as_ref()
            .is_some_and(|only| only.value);
        let part = Part {
            weight: schedule.weight.clone(),
            monitoring_only,
        };
        let mut bound = self.schedule(&schedule, &item.place, self.defaults);
        if !kind.can_retry_early() {
            bound.retry = Retry::NEVER;
            if let Some(retry) = &schedule.retry_interval {
                self.diagnostics
                    .error(
                        &retry.place,
                        format!("`{}` has no `retry_interval`", kind.as_str()),
                    )
                    .help("an immediate retry would return the same report");
            }
        }

        bound.hold = self.hold(
            schedule.hold_connection.as_ref(),
            &bound,
            Holding::of_check(&kind),
            kind.as_str(),
        );
        Some((
            Check {
                region,
                pool: None,
                layer,
                monitoring_only,
                kind,
                schedule: bound,
            },
            part,
        ))
    }

    fn inside(&mut self, region: Option<RegionId>, place: &SourceSpan) -> Option<RegionId> {
        if region.is_none() {
            self.diagnostics
                .error(place, "a cluster cannot be an anchor")
                .help("use a check of a target outside all regions");
        }
        region
    }

    fn cluster_check(
        &mut self,
        region: RegionId,
        layer: Layer,
        name: &Placed<String>,
        monitoring_only: bool,
    ) -> Option<Check> {
        let cluster = self.cluster(name)?;
        if !matches!(layer, Layer::Quorum | Layer::Replication) {
            self.diagnostics
                .error(
                    &name.place,
                    format!(
                        "cluster `{}` does not belong in layer `{}`",
                        name.value,
                        layer.as_str()
                    ),
                )
                .help("put a cluster in the `quorum` layer, or in `replication` to check its lag");
        }

        let found = self.clusters[cluster].groups.iter().any(|&group| {
            let inside = self.groups[group].inside;
            inside.is_none() || inside == Some(region)
        });
        if !found {
            let region = self.regions.name(region);
            self.diagnostics
                .error(
                    &name.place,
                    format!(
                        "cluster `{}` has no group inside region `{region}`",
                        name.value
                    ),
                )
                .help(format!("add `{region}: […]` under the cluster's `inside`"));
            return None;
        }

        Some(Check {
            region: Some(region),
            pool: None,
            layer,
            monitoring_only,
            kind: CheckKind::Cluster(cluster),
            schedule: self.clusters[cluster].schedule,
        })
    }
}
