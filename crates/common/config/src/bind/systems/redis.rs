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
        if let Some(monitor) = &own.monitor
            && monitor.value.password.is_none()
        {
            self.diagnostics.error(
                &monitor.place,
                "a Redis `user` needs a password: give `password` too",
            );
        }

        let options = RedisOptions {
            login: self.redis_login(spec::RedisLogin {
                user: own.user,
                password: own.password,
            }),
            monitor: own.monitor.map(|login| Box::new(self.monitor(login))),
            tls: own.tls.map(|tls| self.access(Some(tls))),
            unreachable_writer: own.unreachable_writer,
            crashing_writer: own.crashing_writer,
            maximum_lag: self.maximum_lag(
                own.maximum_lag_on_failover.as_ref(),
                own.maximum_lag_time_on_failover,
                (MaximumLag::default(), LagUnit::Bytes),
            ),
            sentinels: own
                .sentinels
                .map(|sentinels| Box::new(self.sentinels(sentinels, &frame))),
        };

        // Sentinels get the time to replace the primary within its region.
        let groups = options
            .sentinels
            .iter()
            .flat_map(|sentinels| sentinels.groups.values());
        let down_after = groups
            .map(|group| group.options.down_after)
            .max()
            .unwrap_or_default();
        if options.sentinels.is_some()
            && frame.time_to_truth.is_some_and(|span| span.0 <= down_after)
        {
            self.diagnostics
                .warn(
                    &place,
                    "the cluster counts as lost before its Sentinels begin a failover",
                )
                .help("make `time_to_truth` longer than `down_after`");
        }

        if options.sentinels.is_some()
            && let Some(key) = &frame.failover_after
            && key.value.0 <= down_after
        {
            self.diagnostics
                .warn(
                    &key.place,
                    "the primary may be replaced before its Sentinels have finished a failover",
                )
                .help("make `failover_after` longer than `down_after`");
        }

        self.declare(
            name,
            ClusterKind::Redis(options),
            TIME_TO_TRUTH + down_after,
            frame,
            place,
            Self::host,
        );
    }
}
