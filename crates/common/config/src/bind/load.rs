//! The `load` of a region.

use std::time::Duration;

use pointsman_base::{RegionId, SourceSpan, show_span};

use super::Binder;
use crate::model::{CheckKind, Load, LoadSource, PrometheusLoad, Schedule};
use crate::read::Placed;
use crate::spec;

const TARGET: f64 = 0.8;
const INTERVAL: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(5);
/// The default of `stale_after` is this long, or [`STALE_AFTER_INTERVALS`] if that is longer.
const STALE_AFTER: Duration = Duration::from_secs(120);
const STALE_AFTER_INTERVALS: u32 = 4;

impl Binder<'_> {
    /// Reads the `load` of a region whose checks are bound.
    pub(super) fn load(&mut self, region: RegionId, load: Placed<spec::Load>) -> Option<Load> {
        let Placed { value: load, place } = load;
        let name = self.regions.name(region);
        let is_declared = self
            .declared
            .contains(&("regions.capacity", name.to_string()));
        if !is_declared || self.regions[region].capacity == Some(0) {
            self.diagnostics
                .error(
                    &place,
                    format!("region `{name}` has `load`, so it needs a `capacity` above 0"),
                )
                .help("write the most load that the region can carry, as in `capacity: 5000`");
        }

        let target = load
            .target
            .map_or(Some(TARGET), |target| self.load_target(&target));
        let source = match (load.prometheus, load.push) {
            (Some(prometheus), None) => {
                LoadSource::Prometheus(Box::new(self.load_query(region, prometheus)?))
            }
            (None, Some(push)) => LoadSource::Push {
                token: self.secret(push.token),
            },
            (None, None) | (Some(_), Some(_)) => {
                self.diagnostics
                    .error(&place, "`load` needs exactly one source")
                    .help("write either `prometheus: {url: …, query: …}` or `push: {token: …}`");
                return None;
            }
        };

        let interval = match &source {
            LoadSource::Prometheus(prometheus) => prometheus.schedule.interval,
            LoadSource::Push { .. } => Duration::ZERO,
        };
        let stale_after = match load.stale_after {
            Some(span) => self.load_stale_after(span.value.0, &span.place, interval),
            None => STALE_AFTER.max(interval.saturating_mul(STALE_AFTER_INTERVALS)),
        };
        Some(Load {
            source,
            target: target?,
            stale_after,
        })
    }

    fn load_target(&mut self, target: &Placed<String>) -> Option<f64> {
        let percent = target
            .value
            .strip_suffix('%')
            .and_then(|number| number.trim().parse::<f64>().ok());
        let percent = percent.filter(|percent| (10.0..=100.0).contains(percent));
        if percent.is_none() {
            self.diagnostics
                .error(
                    &target.place,
                    format!("`{}` is not a share between 10% and 100%", target.value),
                )
                .help("write a share of the region's `capacity`, such as 80%");
        }

        Some(percent? / 100.0)
    }

    fn load_stale_after(
        &mut self,
        span: Duration,
        place: &SourceSpan,
        interval: Duration,
    ) -> Duration {
        let shown = show_span(span);
        let every = show_span(interval);
        let help = "allow for several intervals, and for the time between Prometheus's scrapes";
        if !Load::STALE_AFTER.contains(&span) {
            let least = show_span(*Load::STALE_AFTER.start());
            let most = show_span(*Load::STALE_AFTER.end());
            self.diagnostics
                .error(place, format!("{shown} is not between {least} and {most}"));
        } else if span <= interval {
            self.diagnostics
                .error(
                    place,
                    format!("load that is queried every {every} would be stale after {shown}"),
                )
                .help(help);
        } else if span <= interval.saturating_mul(2) {
            self.diagnostics
                .warn(
                    place,
                    format!("with an interval of {every}, one failed query makes the load stale"),
                )
                .help(help);
        }

        span
    }

    fn load_query(
        &mut self,
        region: RegionId,
        own: Placed<spec::PrometheusLoad>,
    ) -> Option<PrometheusLoad> {
        let Placed { value: own, place } = own;
        let url = self.prometheus_url(&own.url, &own.query);
        let access = self.prometheus_access(own.tls, own.bearer, own.basic);
        let timing = spec::Schedule {
            interval: own.interval,
            timeout: own.timeout,
            ..Default::default()
        };
        let schedule = self.schedule(
            &timing,
            &place,
            Schedule {
                interval: INTERVAL,
                timeout: TIMEOUT,
                ..self.defaults
            },
        );
        let same = self.checks.iter().find(|(_, check)| {
            let has_query =
                matches!(&check.kind, CheckKind::Prometheus(it) if it.query == own.query.value);
            has_query && check.region == Some(region) && !check.monitoring_only
        });
        if let Some((check, _)) = same {
            let check = self.checks.name(check);
            self.diagnostics
                .warn(
                    &own.query.place,
                    format!("the check `{check}` uses this load to decide health"),
                )
                .help(
                    "remove the check: when it fails, all clients move at once and overload the \
                     next region",
                );
        }

        Some(PrometheusLoad {
            url: url?,
            query: own.query.value,
            access,
            schedule,
        })
    }
}
