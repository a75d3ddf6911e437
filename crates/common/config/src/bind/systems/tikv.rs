//! TiKV, by its placement drivers.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, Endpoint, EtcdOptions, TikvOptions};
use crate::read::Placed;
use crate::spec;

/// PD elects a leader within 3 s (`lease`, `election-interval`), after the 500 ms ticks of its
/// embedded etcd.
const TIME_TO_TRUTH: Duration = Duration::from_secs(15);
/// Its etcd gives up on a read that finds no quorum after 7 s and more.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(8);

/// From 8.2 on PD waits 3 s for a leader before it says that there is none.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(4);

impl Binder<'_> {
    pub(in super::super) fn tikv(
        &mut self,
        name: &Placed<String>,
        mut frame: spec::Frame,
        own: spec::Tikv,
        place: SourceSpan,
    ) {
        // The default must not exceed `linearizable_timeout`, which is validated against it.
        let interval = frame
            .interval
            .map_or(self.defaults.interval, |interval| interval.0);
        let bound = own
            .linearizable_timeout
            .as_ref()
            .map_or(interval, |read| interval.min(read.value.0));
        let timeout = self
            .defaults
            .timeout
            .min(interval)
            .max(NO_LEADER_TIMEOUT.min(bound));
        frame.timeout = frame.timeout.or(Some(spec::Span(timeout)));
        let linearizable_timeout = self.linearizable_timeout(
            own.linearizable_timeout,
            &frame,
            &place,
            LINEARIZABLE_TIMEOUT,
            "the etcd in PD takes up to 7s to give up on a read without quorum; leave it at 8s",
        );
        let options = TikvOptions {
            pd: EtcdOptions {
                access: self.access(own.tls),
                linearizable_timeout,
                user: None,
            },
            parts_lost_max: own.parts_lost_max.unwrap_or_default(),
        };
        self.declare(
            name,
            ClusterKind::Tikv(options),
            TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| binder.base_url(text).map(Endpoint::Http),
        );
    }
}
