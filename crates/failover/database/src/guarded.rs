//! Compares what the guards of a region report with what the checks see there.
//!
//! A promotion takes the end of a guard's lease as proof that the writer has stopped. That is wrong
//! if the guard watches another server than the one that commits, as after a major upgrade. Once
//! the writer has fallen silent, nobody can find that out any more, so the result is stored.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_stored_state::guards::{GuardRoster, VouchingGuard};
use serde::{Deserialize, Serialize};

/// How long the guards and the checks may disagree. Both take a moment to notice a change.
const DISAGREE_FOR: Duration = Duration::from_secs(10);

/// Why the guards of a region do not protect its writer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
pub enum GuardGap {
    /// They report that their servers are stopped, or are standbys.
    OtherServer,
    /// None has a lease, so they should have stopped the writer.
    NoLease,
    /// A guard has withdrawn.
    Withdrawn {
        /// The reason that it gives.
        why: String,
    },
}

/// Who sees a server in the region commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CommitsSeen {
    No,
    Here,
    /// Only other sites do, whose reports can be out of date by this time.
    Elsewhere(Duration),
}

/// A conclusion about the guards of a region.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum GuardVerdict {
    /// A promotion may rely on whichever guards there are.
    Reliable,
    Unreliable(GuardGap),
}

/// One site's comparison for one region.
#[derive(Debug, Default)]
pub(crate) struct GuardComparison {
    /// What the rounds have suggested without a break, and since when.
    suggested: Option<(GuardVerdict, Mono)>,
    /// The last conclusion, if it was against the guards.
    unguarded: Option<GuardGap>,
}

impl GuardComparison {
    pub(crate) fn unguarded(&self) -> Option<&GuardGap> {
        self.unguarded.as_ref()
    }

    /// Records one round, and returns its conclusion if it has one. `roster`: `None` while this
    /// site cannot read etcd.
    pub(crate) fn record_round(
        &mut self,
        roster: Option<&GuardRoster>,
        commits: CommitsSeen,
        now: Mono,
    ) -> Option<GuardVerdict> {
        let before = self.suggested.take();
        let (verdict, must_last) = suggest(roster?, commits)?;

        // A guard that is restarted again and again alternates between several causes.
        let is_reliable = |verdict: &GuardVerdict| *verdict == GuardVerdict::Reliable;
        let since = match before {
            Some((earlier, since)) if is_reliable(&earlier) == is_reliable(&verdict) => since,
            _ => now,
        };
        self.suggested = Some((verdict.clone(), since));
        if now.since(since) < must_last {
            return None;
        }

        self.unguarded = match &verdict {
            GuardVerdict::Reliable => None,
            GuardVerdict::Unreliable(cause) => Some(cause.clone()),
        };
        Some(verdict)
    }
}

/// The verdict that one round suggests, and how long the rounds must keep suggesting it.
fn suggest(roster: &GuardRoster, commits: CommitsSeen) -> Option<(GuardVerdict, Duration)> {
    let guards = &roster.vouching;
    if guards.iter().any(|it| it.report.has_twin) {
        let why = "another running guard has the same name, as after cloning a host".to_owned();
        let verdict = GuardVerdict::Unreliable(GuardGap::Withdrawn { why });
        return (commits != CommitsSeen::No).then_some((verdict, Duration::ZERO));
    }

    if guards.iter().any(|it| it.report.has_running_primary()) {
        return Some((GuardVerdict::Reliable, Duration::ZERO));
    }

    let must_last = match commits {
        CommitsSeen::No => return None,
        CommitsSeen::Here => DISAGREE_FOR,
        CommitsSeen::Elsewhere(delay) => DISAGREE_FOR + delay,
    };
    let unreliable = |cause| GuardVerdict::Unreliable(cause);

    // A guard that reports nothing, as under Patroni, may well watch the writer.
    let is_mute = |guard: &VouchingGuard| guard.has_lease && guard.report.condition.is_none();
    if guards.iter().any(is_mute) {
        return Some((GuardVerdict::Reliable, must_last));
    }

    if let Some(why) = roster.withdrawal.clone() {
        return Some((unreliable(GuardGap::Withdrawn { why }), must_last));
    }

    // After an outage of etcd, a guard can run its writer for a whole lease on the sites' answers.
    let unleased = guards.iter().filter(|guard| !guard.has_lease);
    if let Some(lease) = unleased.map(|guard| guard.lease).max() {
        return Some((unreliable(GuardGap::NoLease), must_last + lease));
    }

    if guards.is_empty() {
        Some((GuardVerdict::Reliable, must_last))
    } else {
        Some((unreliable(GuardGap::OtherServer), must_last))
    }
}

#[cfg(test)]
mod tests {
    use pointsman_stored_state::guards::{GuardReport, ServerCondition};

    use super::*;

    /// The guard reports a `p`rimary, a standb`y`, a `s`topped server, one that is about to st`o`p,
    /// or is `m`ute. Or it has no `l`ease, has `w`ithdrawn, has a `t`win, or is not installed (`-`).
    fn roster(letter: char) -> GuardRoster {
        let condition = match letter {
            'p' | 'y' | 't' => Some(ServerCondition::Serving),
            's' | 'o' => Some(ServerCondition::Stopped),
            _ => None,
        };
        let guard = VouchingGuard {
            position: None,
            lease: Duration::from_secs(18),
            has_lease: letter != 'l',
            can_stand_down: true,
            report: GuardReport {
                condition,
                is_standby: letter == 'y',
                is_responsive: letter == 'o',
                has_twin: letter == 't',
                ..GuardReport::default()
            },
        };

        GuardRoster {
            is_forgotten: false,
            forced: None,
            stood_down: None,
            vouching: Vec::from_iter((!"w-".contains(letter)).then_some(guard)),
            withdrawal: (letter == 'w').then(|| "outside".to_owned()),
        }
    }

    /// One round every five seconds. In capitals the writer is silent, and at `?` etcd is lost.
    /// Returns `!` for each round after which the guards do not count.
    fn verdicts(rounds: &str, commits: CommitsSeen) -> String {
        let mut comparison = GuardComparison::default();
        let each = rounds.chars().zip(0..).map(|(letter, nth)| {
            let roster = (letter != '?').then(|| roster(letter.to_ascii_lowercase()));
            let commits = if letter.is_uppercase() {
                CommitsSeen::No
            } else {
                commits
            };

            comparison.record_round(roster.as_ref(), commits, Mono(Duration::from_secs(5 * nth)));
            if comparison.unguarded().is_some() {
                '!'
            } else {
                '.'
            }
        });
        each.collect()
    }

    #[test]
    fn guards_cease_to_count_when_they_miss_a_committing_writer_until_one_reports_it() {
        let table = [
            ("psssp", "...!."),
            ("yyySSLL?sP", "..!!!!!!!."),
            ("wwws-m", "..!!!!"),
            ("swsmmm", "..!!!."),
            ("sss---", "..!!!."),
            ("sssMMMM", "..!!!!!"),
            ("lllllll", "......!"),
            ("pttTTP", ".!!!!."),
        ];
        for (rounds, expected) in table {
            assert_eq!(verdicts(rounds, CommitsSeen::Here), expected, "{rounds}");
        }
    }

    #[test]
    fn ordinary_events_leave_the_guards_counting() {
        for rounds in ["pssSSS", "oooooo", "mmmmmm", "------", "ss?ss?", "llllllp"] {
            let verdicts = verdicts(rounds, CommitsSeen::Here);
            assert!(!verdicts.contains('!'), "{rounds}: {verdicts}");
        }
    }

    #[test]
    fn the_report_of_another_site_must_outlast_its_delay() {
        let elsewhere = CommitsSeen::Elsewhere(Duration::from_secs(8));
        assert_eq!(verdicts("sssss", elsewhere), "....!");
    }
}
