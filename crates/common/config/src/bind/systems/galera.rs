//! Galera clusters.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, GaleraOptions};
use crate::read::Placed;
use crate::spec;

/// An isolated member detects and reports its isolation within 6.5 s (captured at default EVS
/// timings). This is the additional time that the members may take to form a new component.
const TIME_TO_TRUTH: Duration = Duration::from_secs(5);
/// A read that waits for unreachable members ends when the member detects their loss.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(8);
/// The maximum number of arbitrators in one group. One is usually enough to make the number of
/// voters odd.
const ARBITRATORS_MAX: usize = 8;

impl Binder<'_> {
    pub(in super::super) fn galera(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Galera,
        place: SourceSpan,
    ) {
        let times = self.times(&frame, &place);
        let help = "a member takes up to 7s to find out that the others are gone; leave it at 8s";
        let linearizable_timeout =
            self.quorum_probe_timeout(own.linearizable_timeout, LINEARIZABLE_TIMEOUT, &times, help);
        if own.arbitrators > ARBITRATORS_MAX {
            self.diagnostics.error(
                &place,
                format!("{} arbitrators; at most {ARBITRATORS_MAX}", own.arbitrators),
            );
        }

        let options = GaleraOptions {
            login: self.mysql_login(own.user, own.password, own.tls),
            arbitrators: own.arbitrators.min(ARBITRATORS_MAX),
            linearizable_timeout,
        };
        self.declare(
            name,
            ClusterKind::Galera(options),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::host,
        );
    }
}
