//! Judging a group that agrees on its own membership (Galera, MySQL Group Replication).
//!
//! Every member reports which membership it is in, and whether that one has a majority of the
//! previous one. The rules, in order:
//! 1. Only members of one cluster count, and votes are never summed over memberships.
//! 2. Two parts that both keep claiming the right to commit are a split brain. For a while the
//!    second claim may only be a stale one of members that were cut off: Galera's dies after some
//!    6.5 seconds, and a Group Replication primary repeats its own for 3 seconds after a partition
//!    has healed.
//! 3. Members that answer while operations that need a quorum hang at every one of them: no quorum,
//!    after the time to truth, whatever they report about themselves.
//! 4. A quorum is a majority of the configured voters in one membership that may commit.
//!    Arbitrators cannot be asked: as many of them count as the membership has room for.
//! 5. A read that needs a quorum and succeeded in this interval proves one, also in a membership
//!    that has shrunk in an orderly way below a majority of the configured voters.
//! 6. If the voters that do not refuse connections are not a majority of the last membership that
//!    could commit, there is no quorum, provided that the group was ever seen with one.
//! 7. Members that answer and are in no membership that may commit: no quorum, after the time to
//!    truth.
//! 8. If no member answers, the group is unreachable from here. Anything else is unknown.

mod history;
mod part;
mod regions;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::history::ComponentHistory;
use self::part::{Member, Part, has_caught_up};
use super::absent::{Absent, Turnout, is_intact, standing_without_answers};
use super::case::Case;
use super::losses::{Extent, LossProof};
use super::past::{CatchUp, Past};
use super::quorum_loss::without_quorum;
use super::same_cluster::of_one_cluster;
use super::{Evidence, Facts, Judgement, LinearizableResult, Standing};

pub(super) fn judge(case: &Case<'_>, past: &mut Past, notes: &mut ComponentHistory) -> Judgement {
    let answered = answered(case);
    let absent = Absent::count(&case.round.views);
    let arbitrators = case.cluster.kind.profile().voters.arbitrators();
    let members = case.group.members.len();
    let voters = members + arbitrators;
    let majority = voters / 2 + 1;
    notes.proofs.note(case, |member| {
        answered.iter().any(|(position, _)| *position == member)
    });
    let part = Part::biggest(&answered, |member| notes.proofs.fails_at(member));
    let votes = part.as_ref().map_or(0, |part| {
        let unheard = members - answered.len() - absent.refused;
        // The size of the membership, minus the members that are or may be in it.
        let unseen = part.view.size.saturating_sub(part.members.len() + unheard);
        part.members.len() + unseen.min(arbitrators)
    });

    let mut evidence = Evidence {
        voters,
        reached: answered.len(),
        agreeing: votes,
        margin: votes as i64 - majority as i64,
        leader: part.as_ref().map(|part| part.leader(case)),
        term: part.as_ref().map(|part| part.view.number),
        lag_max: lag_max(&answered),
        ..Evidence::default()
    };

    // A read that started with the previous round may end a little after it.
    let read_passed = case.proof(2).is_some_and(|read| {
        let within = part.as_ref().is_some_and(|part| part.holds(read.member));
        within && read.result == LinearizableResult::Passed
    });
    let hanging = part.as_ref().and_then(|part| {
        notes
            .proofs
            .fail_throughout(case, part.members.iter().map(|(position, _)| *position))
    });

    let last_majority = notes
        .size
        .map_or(majority, |size| majority.min(size / 2 + 1));
    let (verdict, reason) = if let Some(description) = part
        .as_ref()
        .and_then(|part| part.split(case, notes, &answered))
    {
        (Standing::SplitBrain, description)
    } else if let Some(span) = hanging {
        evidence.margin = -1;
        let description =
            format!("{votes} members answer, and requests that need others have hung for {span}");
        (Standing::NoQuorum, description)
    } else if let Some(part) = part.as_ref()
        && (votes >= majority || read_passed)
    {
        past.leaderless_since = None;
        notes.size = Some(part.view.size);
        if votes < majority {
            // Proven by the read alone: how many more may be lost is not known from here.
            evidence.margin = 0;
        }
        committing(case, past, part, majority, &evidence, &absent)
    } else if absent.leaves_no(last_majority, voters)
        && !part.as_ref().is_some_and(Part::has_shrunk)
    {
        past.refused(format!(
            "{} of {voters} voters refuse connections",
            absent.refused
        ))
    } else if !answered.is_empty() {
        outside(case, past, &answered, &evidence, &absent)
    } else {
        standing_without_answers("voter", &absent, &case.round.views)
    };

    if !verdict.is_measured() && answered.is_empty() {
        past.leaderless_since = None;
    }

    let (verdict, reason, lost) = match verdict {
        Standing::NoQuorum => {
            let turnout = Turnout {
                voters,
                majority: last_majority,
                answered: answered.len(),
            };
            without_quorum(case, past, &absent, turnout, reason)
        }
        _ => (verdict, reason, BTreeMap::new()),
    };

    let regions = match (verdict, &part) {
        (Standing::Quorum | Standing::Degraded | Standing::Recovering, Some(part))
            if case.group.inside.is_none() =>
        {
            regions::stand(case, past, notes, part, (verdict, &reason))
        }
        _ => lost,
    };

    Judgement {
        verdict,
        reason,
        evidence,
        regions,
    }
}

/// Members of the cluster that most answers come from. One that belongs to no cluster for now
/// counts, too.
fn answered<'a>(case: &Case<'a>) -> Vec<Member<'a>> {
    let mut answers = case.answers(|facts| match facts {
        Facts::Component(facts) => Some(facts),
        _ => None,
    });
    of_one_cluster(&mut answers, |(_, facts)| &facts.cluster);
    answers
}

/// Standing of a group with a quorum: how many voters it can spare, whether it takes writes, and
/// whether it has caught up.
fn committing(
    case: &Case<'_>,
    past: &mut Past,
    part: &Part<'_>,
    majority: usize,
    evidence: &Evidence,
    absent: &Absent,
) -> (Standing, String) {
    let Part { view, members } = part;
    if !members.iter().any(|(_, facts)| facts.ready) {
        return (
            Standing::Recovering,
            format!("no member accepts statements yet ({})", states(members)),
        );
    }

    if let Some(catch_up) = past.catching_up {
        let target = catch_up.target(
            members
                .iter()
                .map(|(_, facts)| facts.committed)
                .max()
                .unwrap_or(0),
        );
        past.catching_up = Some(CatchUp::To(target));
        let there = members
            .iter()
            .filter(|(_, facts)| has_caught_up(facts, target))
            .count();
        if there < majority.min(members.len()) {
            let description =
                format!("quorum is back; {there} members have all {target} transactions");
            return (Standing::Recovering, description);
        }

        past.catching_up = None;
    }

    let mut writers = members
        .iter()
        .map(|(_, facts)| *facts)
        .filter(|facts| {
            facts.ready
                && facts
                    .primary
                    .as_ref()
                    .is_none_or(|primary| *primary == facts.member)
        })
        .peekable();
    if writers.peek().is_some() {
        if writers.all(|facts| facts.read_only) {
            past.losses.cite(Extent::Group, LossProof::ReadOnly);
            return (
                Standing::ReadOnly,
                format!("membership {} takes no writes: read-only", view.number),
            );
        }
        past.losses.refute(Extent::Group, LossProof::ReadOnly);
    }

    let stalled = members.iter().filter(|(_, facts)| facts.stalled).count();
    let mut description = format!(
        "{} of {} voters are in membership {}",
        evidence.agreeing, evidence.voters, view.number
    );
    if evidence.agreeing < majority {
        description = format!(
            "{description}, of {}, which proved that it commits",
            view.size
        );
    }

    if stalled > 0 {
        description = format!("{description}; {stalled} held up by flow control");
    }

    absent.standing_with_margin(is_intact(case, evidence), description)
}

/// The states of these members, as the system names them.
fn states(members: &[Member<'_>]) -> String {
    let states: BTreeSet<&str> = members
        .iter()
        .map(|(_, facts)| facts.state.as_str())
        .collect();
    states.into_iter().collect::<Vec<_>>().join(", ")
}

/// Standing of a group where members answer, but no majority is in one membership that may commit.
fn outside(
    case: &Case<'_>,
    past: &mut Past,
    answered: &[Member<'_>],
    evidence: &Evidence,
    absent: &Absent,
) -> (Standing, String) {
    let Evidence {
        voters,
        reached,
        agreeing,
        ..
    } = *evidence;
    let states = states(answered);
    let others = absent.bracketed();
    let (description, then) = match agreeing {
        0 => (
            format!(
                "{reached} of {voters} voters answer, in no membership that may commit \
                 ({states}){others}"
            ),
            Standing::NoQuorum,
        ),
        // These members report that they commit, and nothing has proved it; others may be out of
        // our sight.
        n => (
            format!("only {n} of {voters} voters are in one membership{others}"),
            Standing::Unknown,
        ),
    };

    case.in_time(past.leaderless_for(case.now), description, then)
}

fn lag_max(answered: &[Member<'_>]) -> Option<u64> {
    let end = answered.iter().map(|(_, facts)| facts.committed).max()?;
    answered
        .iter()
        .map(|(_, facts)| end - facts.committed + facts.queue)
        .max()
}
