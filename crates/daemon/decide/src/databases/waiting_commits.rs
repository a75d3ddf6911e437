//! Notices that the commits of a writer wait for a synchronous standby, and says what ends that.
//!
//! A writer counts a standby that has lost power as connected until its own timeout, which is a
//! minute by default. The heartbeat waits for no standby. So during that minute, only the commits
//! of the applications show the outage.
//!
//! This is only reported. It does not change the health of a region, because no other region could
//! take over without the commits that it has not confirmed.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_cluster::DatabaseFacts;
use pointsman_database::Topology;
use pointsman_workflow::DatabaseProduct;

/// How long commits must wait without any confirmation. A distant or busy standby confirms late,
/// but it keeps confirming.
const UNCONFIRMED_FOR: Duration = Duration::from_secs(3);

/// Follows the confirmations that a writer gets from its synchronous standbys.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// This also shows commits that their clients cancel and repeat.
    position: Standstill,
    /// This also shows the commits of a role that waits for more than the others, as with
    /// `remote_apply`.
    oldest_commit: Standstill,
}

impl Confirmations {
    pub(super) fn take_round(&mut self, topology: Topology<'_>, now: Mono) {
        let wait = |progress: fn(&DatabaseFacts) -> Option<u64>| {
            let server = topology.only_writer()?;
            let progress = progress(topology.facts(server)?)?;
            Some(Wait { server, progress })
        };

        self.position.record(wait(|it| it.awaited_beyond), now);
        self.oldest_commit
            .record(wait(|it| it.oldest_waiting_commit), now);
    }

    /// The writer whose standbys have stopped confirming its commits.
    pub(super) fn stalled_writer(&self) -> Option<usize> {
        self.position
            .stalled_writer()
            .or(self.oldest_commit.stalled_writer())
    }
}

/// Follows one number that changes with each confirmation.
#[derive(Debug, Default)]
struct Standstill {
    /// What the newest round has shown, and since when all rounds have shown exactly that.
    unchanged: Option<(Wait, Mono)>,
    has_lasted: bool,
}

/// A writer with a commit that waits for a confirmation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Wait {
    server: usize,
    progress: u64,
}

impl Standstill {
    fn record(&mut self, wait: Option<Wait>, now: Mono) {
        if wait != self.unchanged.map(|(earlier, _)| earlier) {
            self.unchanged = wait.map(|wait| (wait, now));
        }

        self.has_lasted = self
            .unchanged
            .is_some_and(|(_, since)| now.since(since) >= UNCONFIRMED_FOR);
    }

    fn stalled_writer(&self) -> Option<usize> {
        let (wait, _) = self.unchanged?;
        self.has_lasted.then_some(wait.server)
    }
}

/// How an operator lets a writer commit without its synchronous standbys.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CommitAlone {
    /// The sentences that lead up to the statement.
    pub advice: String,
    /// `None` if only a provider can change the setting.
    pub statement: Option<String>,
}

impl CommitAlone {
    pub(crate) const RISK: &str = "Until you restore the setting, a failover can lose commits.";

    pub(crate) fn of(topology: Topology<'_>, writer: usize) -> Self {
        let op = topology.op;
        let address = &op.nodes[writer].target.address;
        let host = &address.host;

        let (place, statement) = match op.product {
            DatabaseProduct::Mysql(_) => {
                let semi_sync = topology.facts(writer).and_then(|it| it.semi_sync.as_ref());
                let statement = semi_sync.and_then(|it| it.statement_to_disable());
                (
                    format!("as an administrator of {address}"),
                    statement.map(|sql| format!("{sql};")),
                )
            }
            DatabaseProduct::Patroni(_) => {
                // `ALTER SYSTEM` would override the standbys that Patroni chooses from then on.
                let command = "patronictl edit-config --force --set synchronous_mode=false \
                               --pg synchronous_standby_names=null";
                (format!("on {host}"), Some(command.to_owned()))
            }
            DatabaseProduct::Provider(_) | DatabaseProduct::Cloud(_) => {
                ("in its provider's settings".to_owned(), None)
            }
            // Redis has no synchronous standbys, so its commits never wait.
            DatabaseProduct::Postgres | DatabaseProduct::Redis(_) => {
                // `ALTER SYSTEM` cannot share a `-c` with another statement.
                let command = format!(
                    "psql -p {} -c \"SHOW synchronous_standby_names\" \
                     -c \"ALTER SYSTEM SET synchronous_standby_names = ''\" \
                     -c \"SELECT pg_reload_conf()\"",
                    address.port
                );
                (format!("as a superuser on {host}"), Some(command))
            }
        };

        Self {
            advice: format!(
                "Repair the standby or its network. If that takes too long, switch synchronous \
                 replication off, {place}."
            ),
            statement,
        }
    }

    /// The advice and the statement as one text.
    pub(crate) fn describe(&self) -> String {
        let text = format!("{} {}", self.advice, Self::RISK);
        match &self.statement {
            Some(statement) => format!("{text} Run: {statement}"),
            None => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round a second: the digit up to which a waiting writer has confirmations, or `.` if no
    /// commit waits. Returns `!` for the rounds in which the writer counts as stalled.
    fn stalls(rounds: &str) -> String {
        let mut standstill = Standstill::default();
        let mut stalls = String::new();
        for (round, second) in rounds.chars().zip(0..) {
            let wait = round.to_digit(10).map(|confirmed| Wait {
                server: 0,
                progress: confirmed.into(),
            });
            standstill.record(wait, Mono::default() + Duration::from_secs(second));
            stalls.push(standstill.stalled_writer().map_or('.', |_| '!'));
        }
        stalls
    }

    #[test]
    fn only_commits_that_get_no_confirmation_are_stalled() {
        assert_eq!(stalls("1234567"), ".......");
        assert_eq!(stalls("111222333"), ".........");
        assert_eq!(stalls("111.111"), ".......");
        assert_eq!(stalls("1111122"), "...!!..");
        assert_eq!(stalls("1111..."), "...!...");
    }
}
