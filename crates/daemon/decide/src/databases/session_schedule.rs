//! Decides when to end the sessions at the old writer of a database, after its clients were moved.
//!
//! Nothing here is stored. After a restart, a recent move is handled again.

use std::time::Duration;

use pointsman_base::{Mono, Timestamp};

/// Time for a new answer to reach all sites, and for a client to use the one that it has just got.
const MARGIN: Duration = Duration::from_secs(2);
/// Some clients ignore shorter TTLs. Java, for example, keeps an address for 30 s.
const CLIENT_CACHE: Duration = Duration::from_secs(30);
/// A move that is older when this process learns of it has been handled by an earlier process.
const RECENT: Duration = Duration::from_secs(600);

/// How far the last move of one database has been handled.
#[derive(Debug, Default)]
pub(super) struct SessionSchedule {
    moved_at: Option<Timestamp>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Done,
    /// DNS may still name the old region.
    AwaitingDial,
    /// DNS has named other regions since this time, and sessions are ended after this delay.
    Expiring { since: Mono, delay: Duration },
}

impl SessionSchedule {
    /// Whether nothing remains to be done for the move at this time.
    pub(super) fn has_handled(&self, moved_at: Timestamp) -> bool {
        self.moved_at == Some(moved_at) && matches!(self.phase, Phase::Done)
    }

    /// Begins again if this move is a new one. `is_dialled`: DNS no longer names the old region.
    pub(super) fn note_move(&mut self, moved_at: Timestamp, is_dialled: bool, now: Timestamp) {
        if self.moved_at.replace(moved_at) == Some(moved_at) {
            return;
        }

        let is_recent = now.duration_since(moved_at).unsigned_abs() < RECENT;
        self.phase = if is_recent || !is_dialled {
            Phase::AwaitingDial
        } else {
            Phase::Done
        };
    }

    /// Returns whether to end the sessions now. Pointsman does not know when each client's answer
    /// expires, so it begins with the shortest TTL, and doubles the delay until the longest is over.
    pub(super) fn is_due(
        &mut self,
        is_dialled: bool,
        ttls: (Duration, Duration),
        now: Mono,
    ) -> bool {
        let (shortest, longest) = ttls;

        match self.phase {
            Phase::Done => {}
            _ if !is_dialled => self.phase = Phase::AwaitingDial,
            Phase::AwaitingDial => {
                self.phase = Phase::Expiring {
                    since: now,
                    delay: shortest + MARGIN,
                };
            }
            Phase::Expiring { since, delay } if now.since(since) >= delay => {
                let last = longest.max(CLIENT_CACHE) + MARGIN;
                let next = Phase::Expiring {
                    since,
                    delay: (delay * 2).min(last),
                };
                self.phase = if delay < last { next } else { Phase::Done };
                return true;
            }
            Phase::Expiring { .. } => {}
        }

        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_ended_from_the_shortest_ttl_after_the_dial_until_the_longest() {
        let seconds = Duration::from_secs;
        let mut sessions = SessionSchedule {
            moved_at: None,
            phase: Phase::AwaitingDial,
        };

        // The dial comes after 100 s.
        let due: Vec<u64> = (0..1000)
            .filter(|&now| {
                sessions.is_due(now >= 100, (seconds(5), seconds(60)), Mono(seconds(now)))
            })
            .collect();
        assert_eq!(due, [107, 114, 128, 156, 162]);
    }
}
