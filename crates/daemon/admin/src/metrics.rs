//! Records metrics, and renders them for Prometheus.

use std::time::Duration;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use metrics_util::MetricKindMask;
use pointsman_control::telemetry::DURATION_BUCKETS;

/// How long a gauge is kept after it was last set. Every scrape sets the gauges of all that exists,
/// so an older one belongs to something that is gone, such as a region taken out of the
/// configuration.
const GONE_AFTER: Duration = Duration::from_secs(600);

/// The metrics recorded by this process.
#[derive(Clone, Debug)]
pub struct Metrics {
    handle: PrometheusHandle,
}

/// Installs the recorder for this process.
///
/// # Errors
/// A recorder is already installed.
pub fn install() -> Result<Metrics, String> {
    let recorder = PrometheusBuilder::new()
        .idle_timeout(MetricKindMask::GAUGE, Some(GONE_AFTER))
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &DURATION_BUCKETS)
        .map_err(|why| why.to_string())?
        .build_recorder();
    let handle = recorder.handle();
    metrics::set_global_recorder(recorder).map_err(|why| why.to_string())?;
    Ok(Metrics { handle })
}

impl Metrics {
    /// All metrics in Prometheus's text format.
    pub fn render(&self) -> String {
        self.handle.run_upkeep();
        self.handle.render()
    }
}
