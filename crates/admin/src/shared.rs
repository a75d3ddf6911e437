//! The state that the HTTP handlers share.

use pointsman_control::Handle;

use super::metrics::Metrics;

#[derive(Clone)]
pub(super) struct Shared {
    pub(super) handle: Handle,
    pub(super) metrics: Metrics,
}
