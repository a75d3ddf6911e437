//! YugabyteDB.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, Endpoint, YugabytedbOptions};
use crate::read::Placed;
use crate::spec;

/// A leader's lease lasts 2 s, and followers start an election after 3 s without a heartbeat. A
/// master that queries the roles of the others waits for unresponsive ones.
const TIME_TO_TRUTH: Duration = Duration::from_secs(12);

impl Binder<'_> {
    pub(in super::super) fn yugabytedb(
        &mut self,
        name: &Placed<String>,
        mut frame: spec::Frame,
        own: spec::Yugabytedb,
        place: SourceSpan,
    ) {
        // The list of masters is slow while a master hangs, and its answer matters most then.
        frame.timeout = frame.timeout.or(Some(spec::Span(
            frame
                .interval
                .map_or(self.defaults.interval, |interval| interval.0),
        )));
        let options = YugabytedbOptions {
            access: self.access(own.tls),
            parts_lost_max: own.parts_lost_max.unwrap_or_default(),
        };
        let kind = ClusterKind::Yugabytedb(options);
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.base_url(text).map(Endpoint::Http)
        });
    }
}
