//! ZooKeeper servers.

use std::time::Duration;

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{ClusterKind, Endpoint, ZooKeeperOptions};
use crate::read::Placed;
use crate::spec;

/// An isolated leader reports itself as leader for `syncLimit` × `tickTime`: 10 s by default.
const TIME_TO_TRUTH: Duration = Duration::from_secs(12);
/// A session request to an isolated leader hangs for the same time.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(12);

impl Binder<'_> {
    pub(in crate::bind) fn zookeeper(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::ZooKeeper,
        place: SourceSpan,
    ) {
        let linearizable_timeout = self.linearizable_timeout(
            own.linearizable_timeout,
            &frame,
            &place,
            LINEARIZABLE_TIMEOUT,
            "a server that is cut off gives up after syncLimit ticks, 10s by default; leave it at \
             12s",
        );
        let tls = own.tls.is_some();
        let options = ZooKeeperOptions {
            tls,
            access: self.access(own.tls),
            linearizable_timeout,
        };
        let kind = ClusterKind::ZooKeeper(options);
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.host_port(text).map(Endpoint::Port)
        });
    }
}
