//! PostgreSQL under Patroni.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, Endpoint, PatroniOptions};
use crate::read::Placed;
use crate::spec;

/// With Patroni's default `ttl` of 30 s and `loop_wait` of 10 s, the lease expires and another member takes over within
/// this time.
const TIME_TO_TRUTH: Duration = Duration::from_secs(45);

impl Binder<'_> {
    pub(in super::super) fn patroni(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Patroni,
        place: SourceSpan,
    ) {
        let kind = ClusterKind::Patroni(PatroniOptions { access: self.access(own.tls) });
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.base_url(text).map(Endpoint::Http)
        });
    }
}
