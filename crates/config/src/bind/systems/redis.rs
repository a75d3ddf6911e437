//! Redis and Valkey with one primary and its replicas.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, LagUnit, MaximumLag, RedisOptions};
use crate::read::Placed;
use crate::spec;

/// The time allowed for a primary to restart; the same as for PostgreSQL.
const TIME_TO_TRUTH: Duration = Duration::from_secs(10);

impl Binder<'_> {
    pub(in super::super) fn redis(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Redis,
        place: SourceSpan,
    ) {
        let options = RedisOptions {
            login: self.redis_login(spec::RedisLogin { user: own.user, password: own.password }),
            tls: own.tls.map(|tls| self.access(Some(tls))),
            unreachable_writer: own.unreachable_writer,
            maximum_lag: self.maximum_lag(
                own.maximum_lag_on_failover.as_ref(),
                own.maximum_lag_time_on_failover,
                (MaximumLag::default(), LagUnit::Bytes),
            ),
        };
        self.declare(name, ClusterKind::Redis(options), TIME_TO_TRUTH, frame, place, Self::host);
    }
}
