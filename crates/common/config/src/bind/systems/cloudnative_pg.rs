//! `cloudnative_pg`: the `Cluster` objects of a PostgreSQL database.

use std::collections::BTreeMap;

use crate::bind::Binder;
use crate::bind::global_services::is_label;
use crate::model::{DatabaseProvider, KubernetesObject};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(in super::super) fn cloudnative_pg(
        &mut self,
        frame: &spec::Frame,
        own: &spec::Postgres,
    ) -> Option<DatabaseProvider> {
        let Placed {
            value: named,
            place,
        } = own.cloudnative_pg.as_ref()?;
        for (key, is_set) in [
            ("patroni", own.patroni.is_some()),
            ("ignore_operator", own.ignore_operator),
            (
                "without_synchronous_standby",
                own.without_synchronous_standby.is_some(),
            ),
            ("inside", frame.inside.is_some()),
        ] {
            if is_set {
                self.diagnostics
                    .error(
                        place,
                        format!("`cloudnative_pg` cannot be combined with `{key}`"),
                    )
                    .help(format!("leave out `{key}`"));
            }
        }

        let across = frame.across.as_ref()?;
        for (region, servers) in across.iter() {
            if servers.len() != 1 {
                self.diagnostics
                    .error(
                        &region.place,
                        "under CloudNativePG, a region has exactly one address",
                    )
                    .help(
                        "list only an address of the Cluster's `rw` service, which leads to its \
                         primary",
                    );
            }
            if !named.iter().any(|(name, _)| name.value == region.value) {
                self.diagnostics
                    .error(
                        place,
                        format!("`cloudnative_pg` names no Cluster in `{}`", region.value),
                    )
                    .help(format!("add `{}: NAMESPACE/NAME`", region.value));
            }
        }

        let mut objects = BTreeMap::new();
        for (region, text) in named.iter() {
            let Some(object) = self.cluster_object(region, text) else {
                continue;
            };

            if !across.iter().any(|(name, _)| name.value == region.value) {
                self.diagnostics
                    .error(
                        &region.place,
                        format!("the database has no server in `{}`", region.value),
                    )
                    .help("add its address under `across`");
            }

            if objects.values().any(|other| *other == object) {
                self.diagnostics
                    .error(
                        &text.place,
                        "two regions name the same Cluster in the same Kubernetes cluster",
                    )
                    .help("give each region its own `kubeconfig` or `context`");
            }

            objects.insert(region.value.clone(), object);
        }

        Some(DatabaseProvider::CloudnativePg(objects))
    }

    fn cluster_object(
        &mut self,
        region: &Placed<String>,
        text: &Placed<String>,
    ) -> Option<KubernetesObject> {
        // The names become part of a URL, and of commands that operators paste.
        let is_name = |name: &str| !name.is_empty() && is_label(name);
        let Some((namespace, name)) = text
            .value
            .split_once('/')
            .filter(|(one, other)| is_name(one) && is_name(other))
        else {
            self.diagnostics
                .error(
                    &text.place,
                    format!("`{}` does not name a Cluster", text.value),
                )
                .help("write its namespace and its name, as in `databases/shop-eu`");
            return None;
        };

        let id = self.region(region)?;
        let Some(access) = self.regions[id].kubernetes.clone() else {
            self.diagnostics
                .error(
                    &region.place,
                    format!("region `{}` has no Kubernetes cluster", region.value),
                )
                .help("add `kubernetes: {kubeconfig: {file: FILE}}` to the region");
            return None;
        };

        Some(KubernetesObject {
            kubeconfig: access.kubeconfig,
            context: access.context,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        })
    }
}
