//! Options of `region drain` that wait for the load to leave.

use std::time::Duration;

use clap::Args;
use pointsman_base::parse_span;

pub(super) const EXIT_CODES: &str = "Exit codes: 0 success · 1 the order was refused, or the drain \
     ended during `--wait` · 2 usage error · 3 the daemon cannot be reached · 4 `--wait` timed \
     out; the region stays drained";

/// Whether to wait for the load to leave, and for how long.
#[derive(Args, Debug, Clone, Copy)]
pub struct DrainWait {
    /// Waits until this share of the region's load has left; 90% without a value. The region needs
    /// `load` in the configuration.
    #[arg(
        long,
        value_name = "SHARE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "90%",
        value_parser = share,
        conflicts_with = "dry_run"
    )]
    pub wait: Option<f64>,
    /// How long `--wait` waits at most.
    #[arg(
        long,
        value_parser = parse_span,
        value_name = "DURATION",
        default_value = "1h",
        requires = "wait"
    )]
    pub timeout: Duration,
}

/// Reads `90%` as 90.
fn share(text: &str) -> Result<f64, String> {
    let percent = text
        .strip_suffix('%')
        .and_then(|number| number.parse().ok());
    let percent = percent.filter(|percent| (1.0..=100.0).contains(percent));
    percent.ok_or_else(|| "write a share between 1% and 100%, such as 90%".to_owned())
}
