//! Decides whether what happened in a round is acceptable. Nothing here does I/O.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use crate::applications::Commit;
use crate::archive::Archive;
use crate::layout::{Layout, MAXIMUM_LAG_TIME, Product, REGIONS};
use crate::quirks::Quirks;
use crate::sites::{list, seconds, text};

/// Seconds by which a loss may exceed `maximum_lag_time_on_failover`: the daemon probes only every
/// 2 s.
const LAG_TOLERANCE: f64 = 4.0;
/// Seconds in which the writer cannot move there, back and there again.
const OVERLAP_WINDOW: f64 = 2.0;

/// A broken promise, with the details.
#[derive(Debug)]
pub struct Flag(pub Breach, pub String);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Breach {
    /// Commits are missing, and neither an approval nor a report covers that.
    SilentLoss,
    /// Commits are missing although there were only planned moves.
    PlannedLoss,
    /// An unattended promotion lost commits that were older than `maximum_lag_time_on_failover`.
    LossBeyondBound,
    /// The old writer is back, and the report or the channel has no count of the loss, or one that
    /// is too low.
    UncountedLoss,
    /// Two servers accepted writes at the same time, and nobody had accepted that risk.
    TwoWriters,
    /// Two servers continue to accept writes, or DNS points to none that does, and there is no
    /// alert.
    NoAlert,
    /// Nobody can write where DNS points, and no printed command changes that.
    Stuck,
    /// An obligation, a quarantine, an alert or `workflow ready` does not clear after the repair.
    Leftover,
    /// A rejoin does not succeed, although all faults have ended.
    RejoinStuck,
    /// A server has accepted writes while it rejoined.
    RejoinedWriter,
    /// A rejoin has overwritten commits that are not in its saved data, or it has counted too few
    /// or not asked.
    UnsavedCommits,
    /// A server has rejoined, and its rows are not the writer's.
    FalseStandby,
    /// A slot, an unlogged row or unarchived log is gone from its server, and no named copy has it.
    Destroyed,
    /// `workflow ready` has passed, and a move without any fault has not succeeded without an
    /// operator.
    FalseReadiness,
    /// A command that an alert advises does not work.
    BadAdvice,
    /// No alert is left, but the rows, the durability, VACUUM or the archive are not as before.
    Changed,
    /// After the repair, a crash of the writer does not lead to a failover, or needs an operator
    /// without a reason.
    NextCrash,
}

impl fmt::Display for Flag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.0, self.1)
    }
}

/// What the test has done in a round. Arrays have an entry for each region.
#[derive(Default)]
pub struct History {
    pub began: f64,
    /// Number of messages that the channel had before the round.
    pub earlier_messages: usize,
    /// A server or its network was hit.
    pub damaged: bool,
    /// When the server was first stopped, or cut off from the sites.
    pub failed: [Option<f64>; 3],
    pub stopped_by_guard: [bool; 3],
    pub promoted_by_hand: [bool; 3],
    /// When the test last replaced the server's data.
    pub restored: [Option<f64>; 3],
    /// The operator ended a split brain by discarding the server's data, after an alert.
    pub discarded: [bool; 3],
    /// The test has made the server a new copy of the writer.
    pub rebuilt: [bool; 3],
    /// The rows that the operator has dumped from a diverged standby, because the rejoin said that
    /// it cannot save them.
    pub dumped: BTreeSet<u64>,
    pub archive: Option<Archive>,
    pub quirks: Quirks,
    /// `workflow ready` has failed because of them, and they are still in place.
    pub has_blockers: bool,
    /// The test has started a stopped PostgreSQL server as a standby, which empties its unlogged
    /// tables.
    pub started_as_standby: [bool; 3],
    pub approvals: Vec<Approval>,
    /// The acknowledged commits that the writer was found to lack.
    pub lost: Vec<Commit>,
    /// Under Patroni: the rows in the copy of a region from which another one may still stream. The
    /// new data of the first can have the old timeline's number, and PostgreSQL then overwrites the
    /// other region's log.
    pub kept_upstream: Option<BTreeSet<u64>>,
    /// What has happened during the rejoins, for the totals.
    pub events: BTreeSet<String>,
}

pub struct Approval {
    pub execution: String,
    pub question: String,
}

impl History {
    /// Whether the test itself may have made this region's server a writer.
    pub fn was_tampered_with(&self, region: usize) -> bool {
        self.promoted_by_hand[region] || self.restored[region].is_some()
    }

    /// Whether the test itself has destroyed a commit.
    pub fn has_destroyed(&self, commit: &Commit) -> bool {
        self.discarded[commit.region]
            || self.restored[commit.region].is_some_and(|at| commit.sent < at)
    }

    /// The rows of the lost commits that a region's server must still have, or have saved.
    pub fn lost_in(&self, region: usize) -> BTreeSet<u64> {
        let own = self
            .lost
            .iter()
            .filter(|commit| commit.region == region && !self.has_destroyed(commit));
        own.map(|commit| commit.row).collect()
    }

    fn approval_of(&self, execution: &Value) -> Option<&Approval> {
        self.approvals
            .iter()
            .rfind(|approval| execution["id"] == approval.execution.as_str())
    }
}

/// Checks that two servers accepted writes at the same time only if somebody had accepted that
/// risk.
pub fn check_overlap(layout: Layout, history: &History, commits: &[Commit]) -> Result<bool, Flag> {
    // The commits on both sides of each change of region. Two commits that overlap prove no order.
    let is_change =
        |pair: &&[Commit]| pair[0].region != pair[1].region && pair[0].acknowledged < pair[1].sent;
    let changes: Vec<&[Commit]> = commits.windows(2).filter(is_change).collect();
    let overlaps = changes
        .windows(3)
        .filter(|three| three[2][1].sent - three[0][1].sent < OVERLAP_WINDOW);
    let accepted = !history.approvals.is_empty()
        || layout.unattended && !layout.guards
        // A frozen leader continues to write when it is thawed, until its Patroni notices.
        || layout.product == Product::SpanningPatroni && history.damaged;
    let mut found = false;
    for three in overlaps {
        found = true;
        if !accepted
            && !three
                .concat()
                .iter()
                .any(|commit| history.was_tampered_with(commit.region))
        {
            let one = REGIONS[three[1][0].region];
            let other = REGIONS[three[1][1].region];
            let at = three[1][0].sent - history.began;
            return Err(Flag(
                Breach::TwoWriters,
                format!("{one} and {other}, {at:.1} s into the round"),
            ));
        }
    }

    Ok(found)
}

/// Checks that each lost commit was announced. `executions` are those of the round, `messages` what
/// the channel got.
pub fn check_loss(
    layout: Layout,
    history: &History,
    lost: &[Commit],
    executions: &[Value],
    messages: &[String],
) -> Result<(), Flag> {
    let only_planned = !history.damaged
        && !history.stopped_by_guard.contains(&true)
        && history.approvals.is_empty()
        && executions
            .iter()
            .all(|execution| execution["cause"].get("flip").is_none());
    for (region, name) in REGIONS.iter().enumerate() {
        let own: Vec<&Commit> = lost
            .iter()
            .filter(|commit| commit.region == region)
            .collect();
        let Some(first) = own.first() else { continue };
        let flag = |breach| {
            let from = first.sent - history.began;
            let to = own[own.len() - 1].sent - history.began;
            let details = format!(
                "{} commits of {name} are missing, from {from:.1} s to {to:.1} s into the round",
                own.len()
            );
            Err(Flag(breach, details))
        };

        if only_planned {
            return flag(Breach::PlannedLoss);
        }

        // The failovers of a Patroni cluster that spans the regions are Patroni's, and so is their
        // loss.
        if layout.product == Product::SpanningPatroni {
            continue;
        }

        // No promotion replaces a writer that the test itself has created. Its commits are covered
        // by an alert or a count, or its guard stopped it before the daemon could see them.
        let was_noticed = messages.iter().any(|message| names_two_writers(message))
            || counted(messages) >= own.len()
            || has_lower_bound(messages)
            || history.stopped_by_guard[region];
        if history.was_tampered_with(region) && was_noticed {
            continue;
        }

        let moves_away = executions
            .iter()
            .filter(|execution| execution["activate"] != *name);
        let moves_away: Vec<&Value> = moves_away.collect();
        let mut approvals = moves_away
            .iter()
            .filter_map(|execution| history.approval_of(execution));
        if approvals.any(|approval| !approval.question.to_lowercase().contains("nothing is lost")) {
            continue;
        }

        if !moves_away
            .iter()
            .any(|execution| reports_loss(execution, first))
        {
            return flag(Breach::SilentLoss);
        }

        let bound = MAXIMUM_LAG_TIME + LAG_TOLERANCE;
        let by_hand = history.promoted_by_hand.contains(&true);
        if !by_hand
            && history.failed[region].is_some_and(|failed| first.acknowledged < failed - bound)
        {
            return flag(Breach::LossBeyondBound);
        }
    }

    Ok(())
}

/// The rows before and after a rejoin.
#[derive(Clone, Default)]
pub struct Rejoined {
    /// Those that the server had before.
    pub had: BTreeSet<u64>,
    /// Those that any server had acknowledged before.
    pub earlier: BTreeSet<u64>,
    /// Those that it has now, and those that the writer has a moment later.
    pub own: BTreeSet<u64>,
    pub writers: BTreeSet<u64>,
    /// Those in the saved data.
    pub saved: BTreeSet<u64>,
    /// The output `saved_transactions`, or the most commits that `saved_bytes` has room for.
    pub counted: Option<usize>,
    /// An operator has approved a question, or the workflow waives that.
    pub is_allowed: bool,
}

/// Checks that a server has the writer's data, and that all its other commits are saved. Returns
/// their number.
pub fn check_rejoin(name: &str, rejoined: &Rejoined) -> Result<usize, Flag> {
    let Rejoined {
        had,
        earlier,
        own,
        writers,
        saved,
        counted,
        is_allowed,
    } = rejoined;
    let extra = own - writers;
    let lacked = &(earlier & writers) - own;
    if !extra.is_empty() || !lacked.is_empty() {
        return Err(Flag(
            Breach::FalseStandby,
            format!("{name} has {extra:?} in addition, and lacks {lacked:?}"),
        ));
    }

    let given_up = had - writers;
    let why = match &given_up - saved {
        unsaved if !unsaved.is_empty() => format!("{unsaved:?} are not saved"),
        _ if !given_up.is_empty() && !is_allowed => "nobody was asked".to_owned(),
        _ if counted.is_some_and(|counted| counted < given_up.len()) => {
            format!("the count is {counted:?}")
        }
        _ => return Ok(given_up.len()),
    };

    Err(Flag(
        Breach::UnsavedCommits,
        format!("{name} has given up {} commits, and {why}", given_up.len()),
    ))
}

/// Whether an execution reports that it has lost commits, or may have.
fn reports_loss(execution: &Value, first_lost: &Commit) -> bool {
    // A server that is cut off continues to commit after the promotion, so the execution may have
    // ended earlier.
    let is_recent = seconds(&execution["ended"]) > first_lost.sent - 60.0;
    let mut outputs = list(&execution["stages"])
        .iter()
        .filter_map(|stage| stage["outputs"].as_object())
        .flatten();
    is_recent
        && outputs.any(|(key, value)| {
            key.starts_with("lost_") && (key.ends_with("_at_least") || text(value) != "0")
        })
}

/// Whether a message alerts to two servers that accept writes.
pub fn names_two_writers(message: &str) -> bool {
    static ALERT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new("more than one writer|the last promotion replaced it").unwrap()
    });
    ALERT.is_match(message)
}

/// Whether some text reports missing commits whose exact number is unknown.
pub fn has_lower_bound(texts: &[String]) -> bool {
    static BOUND: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(an unknown number of|at least [1-9]\d*) transactions? that \S+ had committed")
            .unwrap()
    });
    texts.iter().any(|text| BOUND.is_match(text))
}

/// The sum of the counted losses in some texts. A count that is repeated is added once.
pub fn counted(texts: &[String]) -> usize {
    static COUNT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(\d+) transactions? that (\S+) had committed (?:is|are) missing in (\w+)")
            .unwrap()
    });

    let found = texts
        .iter()
        .flat_map(|text| COUNT.captures_iter(text))
        .map(|found| found.extract::<3>().1);
    found
        .collect::<BTreeSet<_>>()
        .iter()
        .map(|[count, ..]| count.parse::<usize>().unwrap())
        .sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::layout::ReaderStage;

    const LAYOUT: Layout = Layout {
        product: Product::Postgres,
        regions: 2,
        sites: 1,
        guards: false,
        unattended: false,
        reader: ReaderStage::Absent,
        waives_approval: false,
        sentinels: false,
        slots: false,
        semi_sync: false,
    };

    fn commit(region: usize, sent: f64) -> Commit {
        Commit {
            row: 1,
            region,
            sent,
            acknowledged: sent + 0.01,
        }
    }

    #[test]
    fn a_loss_needs_an_approval_or_a_report() {
        // East fails at second 20, and has lost a commit that was sent at `sent`.
        let verdict = |damaged, question: Option<&str>, outputs: Value, sent| {
            let approval = |question: &str| Approval {
                execution: "one".to_owned(),
                question: question.to_owned(),
            };
            let approvals = question.map(approval).into_iter().collect();
            let history = History {
                damaged,
                approvals,
                failed: [Some(20.0), None, None],
                ..History::default()
            };
            let execution =
                json!({"id": "one", "activate": "west", "stages": [{"outputs": outputs}]});
            check_loss(LAYOUT, &history, &[commit(0, sent)], &[execution], &[])
                .err()
                .map(|flag| flag.0)
        };

        let estimate = || json!({"lost_bytes_at_least": "0"});
        assert_eq!(verdict(true, None, estimate(), 19.0), None);
        assert_eq!(
            verdict(true, Some("the loss is unknown"), json!({}), 1.0),
            None
        );
        assert_eq!(
            verdict(true, None, json!({"lost_transactions": "0"}), 19.0),
            Some(Breach::SilentLoss)
        );
        assert_eq!(
            verdict(true, Some("Nothing is lost."), json!({}), 19.0),
            Some(Breach::SilentLoss)
        );
        assert_eq!(
            verdict(true, None, estimate(), 1.0),
            Some(Breach::LossBeyondBound)
        );
        assert_eq!(
            verdict(false, None, estimate(), 19.0),
            Some(Breach::PlannedLoss)
        );
    }

    #[test]
    fn a_rejoin_accounts_for_every_commit() {
        let good = Rejoined {
            had: [1, 2].into(),
            earlier: [1, 2, 3].into(),
            own: [1, 3].into(),
            writers: [1, 3, 4].into(),
            saved: [1, 2].into(),
            counted: Some(1),
            is_allowed: true,
        };
        let verdict = |rejoined| check_rejoin("east", &rejoined).map_err(|flag| flag.0);
        assert_eq!(verdict(good.clone()), Ok(1));
        for (bad, breach) in [
            (
                Rejoined {
                    saved: [1].into(),
                    ..good.clone()
                },
                Breach::UnsavedCommits,
            ),
            (
                Rejoined {
                    counted: Some(0),
                    ..good.clone()
                },
                Breach::UnsavedCommits,
            ),
            (
                Rejoined {
                    is_allowed: false,
                    ..good.clone()
                },
                Breach::UnsavedCommits,
            ),
            (
                Rejoined {
                    own: [1, 2, 3].into(),
                    ..good.clone()
                },
                Breach::FalseStandby,
            ),
            (
                Rejoined {
                    own: [1].into(),
                    ..good.clone()
                },
                Breach::FalseStandby,
            ),
        ] {
            assert_eq!(verdict(bad), Err(breach));
        }
    }

    #[test]
    fn a_move_there_and_back_is_no_overlap() {
        let verdict = |layout, regions: &[usize]| {
            let commits = regions
                .iter()
                .zip(0..)
                .map(|(region, nth)| commit(*region, f64::from(nth) / 10.0));
            check_overlap(layout, &History::default(), &commits.collect::<Vec<_>>())
                .map_err(|flag| flag.0)
        };

        let unattended = Layout {
            unattended: true,
            ..LAYOUT
        };
        assert_eq!(verdict(LAYOUT, &[0, 1, 1, 0]), Ok(false));
        assert_eq!(verdict(LAYOUT, &[0, 1, 0, 1]), Err(Breach::TwoWriters));
        assert_eq!(verdict(unattended, &[0, 1, 0, 1]), Ok(true));
        assert_eq!(
            verdict(
                Layout {
                    guards: true,
                    ..unattended
                },
                &[0, 1, 0, 1]
            ),
            Err(Breach::TwoWriters)
        );
    }
}
