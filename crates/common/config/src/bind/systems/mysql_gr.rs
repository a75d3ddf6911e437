//! MySQL Group Replication.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, MysqlGrOptions};
use crate::read::Placed;
use crate::spec;

/// Lost members are UNREACHABLE after 5 s (captured at defaults). This is the additional time that
/// the remaining members may take to agree on a new view.
const TIME_TO_TRUTH: Duration = Duration::from_secs(6);
/// Without a timeout, a read that waits for lost members would block forever.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(5);

impl Binder<'_> {
    pub(in super::super) fn mysql_gr(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::MysqlGr,
        place: SourceSpan,
    ) {
        let times = self.times(&frame, &place);
        let help =
            "the read waits until the group has applied its pending transactions; leave it at 5s";
        let linearizable_timeout =
            self.quorum_probe_timeout(own.linearizable_timeout, LINEARIZABLE_TIMEOUT, &times, help);
        let options = MysqlGrOptions {
            login: self.mysql_login(own.user, own.password, own.tls),
            linearizable_timeout,
        };
        self.declare(
            name,
            ClusterKind::MysqlGr(options),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::host,
        );
    }
}
