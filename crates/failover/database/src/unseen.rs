//! Records for how long a writer has lived after the last position that this site knows.
//!
//! Suppose that the link between two regions is cut, and that the writer loses power a minute
//! later. The site beside the standby knows no later position than the standby has, and would
//! estimate that nothing is lost. But the witness has seen the writer commit for that minute.
//!
//! Only positive evidence counts. Silence is none, because a dead writer is silent too, and neither
//! is a lease, because the guard of a frozen server renews it.

use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_cluster::LogMark;
use pointsman_database_types::NodeRole;
use serde::{Deserialize, Serialize};

use crate::Topology;

/// How long the guard and the application check must agree before a writer counts as working now.
/// The guard needs a moment to report a crash or a freeze.
const WORKS_AFTER: Duration = Duration::from_secs(5);

/// What this site knows of the writer's life. It is stored with the writer's log.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UnseenLife {
    /// When this site has last had the writer's position, from the writer or from a standby.
    known_at: Option<Timestamp>,
    /// The furthest that a standby has got.
    standbys_end: u64,
    /// The writer could not commit when it last answered.
    was_stuck: bool,
    /// The latest time at which the writer is known to have lived.
    lived_until: Option<Timestamp>,
}

impl UnseenLife {
    /// Completes a record of 0.3.0 or earlier, which has only the last known position.
    pub(crate) fn resume(&mut self, last: LogMark) {
        if self.known_at.is_none() {
            self.known_at = Some(last.at);
            self.standbys_end = last.position;
        }
    }

    pub(crate) fn record_round(&mut self, topology: Topology<'_>, now: Now) {
        if let Some(&writer) = topology.unfenced_primaries().first() {
            self.known_at = Some(now.wall);
            self.was_stuck = topology.role(writer) == NodeRole::Stuck;
            self.lived_until = None;
            self.standbys_end = topology.facts(writer).map_or(0, |facts| facts.received);
            return;
        }

        for server in topology.servers() {
            let Some(standby) = topology.facts(server).filter(|facts| facts.standby) else {
                continue;
            };

            // The messages of a sender that answers say nothing about the writer.
            let upstream = topology.upstream(server);
            let hears_writer = upstream.is_none_or(|sender| !topology.role(sender).answers());

            // MySQL and Redis do not say when a message has arrived, and keep a dead connection for
            // a while. So only new log shows that they stream.
            let heard_at = match standby.writer_end {
                Some(end) => now.wall.checked_sub(end.ago).ok(),
                None => (standby.received > self.standbys_end).then_some(now.wall),
            };
            if hears_writer {
                self.known_at = self.known_at.max(heard_at);
                self.standbys_end = self.standbys_end.max(standby.received);
            }
        }
    }

    /// The guard of a writer whose disk hangs reports it as serving, although it commits nothing.
    pub(crate) fn was_stuck(&self) -> bool {
        self.was_stuck
    }

    pub(crate) fn note_life(&mut self, at: Option<Timestamp>) {
        if at > self.known_at {
            self.lived_until = self.lived_until.max(at);
        }
    }

    /// Zero if nothing shows that the writer has outlived its last known position.
    pub(crate) fn span(&self) -> Duration {
        let (Some(known_at), Some(lived_until)) = (self.known_at, self.lived_until) else {
            return Duration::ZERO;
        };
        Duration::try_from(lived_until.duration_since(known_at)).unwrap_or_default()
    }
}

/// A report in etcd that a writer lives. It stays there for a while after its author has died.
#[derive(Debug, Default)]
pub(crate) struct Testimony {
    /// Since when this site has read the report without a break. An outage of etcd prolongs all
    /// leases, so only that time shows that the author has renewed its lease.
    present_since: Option<Mono>,
    /// The first and the last round of the latest period in which the writer seemed to work.
    affirmed: Option<(Mono, Mono)>,
    is_affirmed: bool,
}

impl Testimony {
    /// Records one round, and returns the latest time at which the writer has certainly lived.
    /// `lingers`: how long the report outlasts its author; `None` if there is no report.
    pub(crate) fn record_round(
        &mut self,
        lingers: Option<Duration>,
        is_affirmed: bool,
        now: Now,
    ) -> Option<Timestamp> {
        let Some(lingers) = lingers else {
            *self = Self::default();
            return None;
        };

        let present_since = *self.present_since.get_or_insert(now.mono);
        if is_affirmed {
            let first = match self.affirmed {
                Some((first, _)) if self.is_affirmed => first,
                _ => now.mono,
            };
            self.affirmed = Some((first, now.mono));
        }
        self.is_affirmed = is_affirmed;

        let (_, last) = self.affirmed?;
        if now.mono.since(present_since) < lingers {
            return None;
        }
        now.wall.checked_sub(lingers.max(now.mono.since(last))).ok()
    }

    /// Whether the writer seems to work now, provided that the report's author is alive.
    pub(crate) fn is_steady(&self) -> bool {
        let is_long = |(first, last): (Mono, Mono)| last.since(first) >= WORKS_AFTER;
        self.is_affirmed && self.affirmed.is_some_and(is_long)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round a second, with a report that lingers for 5 s: it says that the writer `w`orks or
    /// does `n`ot, or there is none (`-`). Returns the last second that is proven.
    fn proven(rounds: &str) -> Option<i64> {
        let start = Now {
            mono: Mono::default(),
            wall: Timestamp::UNIX_EPOCH,
        };
        let mut testimony = Testimony::default();
        let each = rounds.chars().zip(0..).filter_map(|(letter, second)| {
            let lingers = (letter != '-').then_some(Duration::from_secs(5));
            let now = start.after(Duration::from_secs(second));
            testimony.record_round(lingers, letter == 'w', now)
        });
        each.max().map(|at| at.as_second())
    }

    #[test]
    fn a_report_proves_only_the_time_at_which_its_author_was_certainly_alive() {
        assert_eq!(proven("wwwwwwwww---"), Some(3));
        assert_eq!(proven("wwwnnnnnnnnnnnn"), Some(2));
        assert_eq!(proven("nnnnnnnnnn"), None);
    }

    #[test]
    fn a_report_that_an_outage_of_etcd_has_kept_proves_nothing_new() {
        assert_eq!(proven("wwwwwww----------wwwww--"), Some(1));
    }
}
