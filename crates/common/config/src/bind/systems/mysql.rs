//! MySQL and MariaDB with one writer and its replicas.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, LagUnit, MaximumLag, MysqlOptions, MysqlUser};
use crate::read::Placed;
use crate::spec;

/// The time allowed for a writer to restart; the same as for PostgreSQL.
const TIME_TO_TRUTH: Duration = Duration::from_secs(10);
/// At one kilobyte per transaction, this equals PostgreSQL's default loss limit.
const TRANSACTIONS_MAX: u64 = 1000;

impl Binder<'_> {
    pub(in super::super) fn mysql(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Mysql,
        place: SourceSpan,
    ) {
        if let Some(login) = own
            .heartbeat
            .as_ref()
            .filter(|login| login.value.user == own.user)
        {
            self.diagnostics
                .error(
                    &login.place,
                    format!("a fence would not stop a heartbeat as `{}`", own.user),
                )
                .help("create a user for the heartbeat (docs/how-to/fail-over-mysql.md)");
        }

        let default = MaximumLag {
            log: TRANSACTIONS_MAX,
            ..MaximumLag::default()
        };
        let options = MysqlOptions {
            login: self.mysql_login(own.user, own.password, own.tls),
            unreachable_writer: own.unreachable_writer,
            crashing_writer: own.crashing_writer,
            restarted_writer: own.restarted_writer,
            monitor: own.monitor.map(|login| self.monitor(login)),
            heartbeat: own.heartbeat.map(|login| self.heartbeat(login.value)),
            maximum_lag: self.maximum_lag(
                own.maximum_lag_on_failover.as_ref(),
                own.maximum_lag_time_on_failover,
                (default, LagUnit::Entries),
            ),
            proof: own.proof.map(|user| self.mysql_user(user)),
            replication: own.replication.map(|user| self.mysql_user(user)),
        };
        self.declare(
            name,
            ClusterKind::Mysql(Box::new(options)),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::host,
        );
    }

    fn mysql_user(&mut self, spec::Proof { user, password }: spec::Proof) -> MysqlUser {
        (user, password.map(|secret| self.secret(secret)))
    }
}
