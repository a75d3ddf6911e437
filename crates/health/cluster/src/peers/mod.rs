//! Judging a group whose members know each other and elect no leader of the whole: RabbitMQ,
//! CockroachDB.
//!
//! 1. Members that answer and see one another are a side. The biggest side counts; if it is a
//!    majority of the configured members, the group has a quorum.
//! 2. What one member reports about the others proves nothing alone: a member that has just been
//!    cut off keeps calling them running. Two members must see each other. Where members prove that
//!    they are alive by something that needs a majority of the system's own parts, those that did
//!    so are a side, and one of them is proof enough. Which parts are lost all the same is judged
//!    by the parts themselves (`shards`).
//! 3. A write that a quorum has confirmed proves one, whatever else is reported. If writes are
//!    refused or hang for longer than the time to truth, at every member that answers local queries
//!    and claims to be in a quorum, there is none.
//! 4. If a majority refuses connections, the quorum is lost, provided that the group was ever seen
//!    with one. Half of an even number is not enough: a queue on three of four members may have
//!    kept two.
//! 5. Members that answer and see no majority: electing, and lost after the time to truth.
//! 6. Members that claim to see a majority which we cannot reach: unknown.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::RegionId;

use super::absent::{
    Absent, Turnout, is_intact, standing_without_answers, standing_without_reports,
};
use super::case::Case;
use super::past::Past;
use super::quorum_loss::without_quorum;
use super::quorum_probes::QuorumProbes;
use super::same_cluster::of_one_cluster;
use super::{Evidence, Facts, Judgement, LinearizableResult, NodeView, PeerFacts, Standing};

type Peer<'a> = (usize, &'a PeerFacts);

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PeersHistory {
    /// Members at which a write that needs a quorum hangs, or is refused.
    proofs: QuorumProbes,
}

pub(super) fn judge(case: &Case<'_>, past: &mut Past, notes: &mut PeersHistory) -> Judgement {
    let answered = answered(case);
    let members = case.group.members.len();
    let majority = case.group.majority();
    let absent = Absent::count(&case.round.views);
    notes.proofs.note(case, |member| {
        answered.iter().any(|(position, _)| *position == member)
    });
    let passed = case
        .proof(1)
        .filter(|write| write.result == LinearizableResult::Passed);
    let side = side(&answered, passed.map(|write| write.member), majority);
    let proven = answered
        .iter()
        .any(|(_, facts)| facts.live.is_some_and(|live| live > 0));
    let agreed = side.len() >= majority || proven;

    // A member that is cut off from where a write passes cannot make up for the loss of another.
    let margin = notes.proofs.not_cut_off(case, &side).len() as i64 - majority as i64;
    let mut evidence = Evidence {
        voters: members,
        reached: answered.len(),
        agreeing: side.len(),
        // The group may continue with fewer members than configured: how many more can be lost is
        // not known from here.
        margin: if agreed { margin.max(0) } else { margin },
        ..Evidence::default()
    };

    let passed = passed.is_some();

    // A member that sees no majority, or is not live, does not claim to be in a quorum.
    let claims = |facts: &PeerFacts| {
        facts
            .live
            .map_or(facts.sees.len() >= majority, |live| live > 0)
    };
    let claiming = || {
        answered
            .iter()
            .filter(|(_, facts)| claims(facts))
            .map(|(position, _)| *position)
    };

    let (verdict, reason) = if let Some(span) = notes.proofs.fail_throughout(case, claiming()) {
        evidence.margin = -1;
        let n = answered.len();
        let how = if proven { "are live" } else { "see a majority" };
        let description =
            format!("{n} of {members} members answer, and a write has failed for {span}");
        (
            Standing::NoQuorum,
            format!("{description} through all that {how}{}", absent.bracketed()),
        )
    } else if passed || agreed {
        past.leaderless_since = None;
        past.catching_up = None;
        if !agreed {
            // Proven by the write alone: how many more may be lost is not known from here.
            evidence.margin = 0;
        }

        let description = match (agreed, proven) {
            (true, true) => format!("{} of {members} nodes are live", side.len()),
            (true, false) => format!("{} of {members} members see each other", side.len()),
            (false, _) => "a write was confirmed by a quorum".to_owned(),
        };
        let others = absent.describe();
        let others = if others.is_empty() {
            others
        } else {
            format!("; {others}")
        };
        let standing = if is_intact(case, &evidence) {
            Standing::Quorum
        } else {
            Standing::Degraded
        };
        (standing, format!("{description}{others}"))
    } else if absent.refused >= majority {
        past.refused(format!(
            "{} of {members} members refuse connections",
            absent.refused
        ))
    } else if answered.is_empty() {
        past.leaderless_since = None;
        standing_without_answers("voter", &absent, &case.round.views)
    } else if claiming().next().is_none() {
        let description = format!(
            "{} of {members} members answer, and see no majority",
            answered.len()
        );
        case.in_time(
            past.leaderless_for(case.now),
            description,
            Standing::NoQuorum,
        )
    } else {
        let description =
            "the members that answer see a majority, but its other members do not answer us";
        (
            Standing::Unknown,
            format!("{description}{}", absent.bracketed()),
        )
    };

    let (verdict, reason, lost) = match verdict {
        Standing::NoQuorum => without_quorum(
            case,
            past,
            &absent,
            Turnout::of(members, answered.len()),
            reason,
        ),
        _ => (verdict, reason, BTreeMap::new()),
    };

    let regions = match verdict {
        Standing::Quorum | Standing::Degraded if case.group.inside.is_none() => {
            regions(case, past, notes, &side, (verdict, &reason))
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

/// Members of the cluster that most answers come from.
fn answered<'a>(case: &Case<'a>) -> Vec<Peer<'a>> {
    let mut answers = case.answers(|facts| match facts {
        Facts::Peer(facts) => Some(facts),
        _ => None,
    });
    of_one_cluster(&mut answers, |(_, facts)| &facts.cluster);
    answers
}

/// The side that counts: members that answer and see each other, from the view of the one that sees
/// most. In a partition that is not clean (one member sees two others that do not see each other)
/// this is an upper bound, and the write decides. If no side has a majority, but a write has passed
/// through a member (`proven`), it is that member's side.
fn side(answered: &[Peer<'_>], proven: Option<usize>, majority: usize) -> BTreeSet<usize> {
    if answered.iter().any(|(_, facts)| facts.live.is_some()) {
        let live = answered
            .iter()
            .filter(|(_, facts)| facts.live.is_some_and(|live| live > 0));
        return live.map(|(position, _)| *position).collect();
    }

    let around = |(position, one): &Peer<'_>| -> BTreeSet<usize> {
        let seen = answered.iter().filter(|(other_position, other)| {
            other_position == position
                || (one.sees.contains(&other.member) && other.sees.contains(&one.member))
        });
        seen.map(|(position, _)| *position).collect()
    };

    let biggest = answered
        .iter()
        .map(around)
        .max_by_key(BTreeSet::len)
        .unwrap_or_default();
    let proven = answered
        .iter()
        .find(|(position, _)| Some(*position) == proven);
    match proven {
        Some(member) if biggest.len() < majority => around(member),
        _ => biggest,
    }
}

/// The standing of each region in a working group.
fn regions(
    case: &Case<'_>,
    past: &mut Past,
    notes: &PeersHistory,
    side: &BTreeSet<usize>,
    (verdict, reason): (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let mut regions = BTreeMap::new();
    for (region, local) in case.group.by_region() {
        let inside = local
            .iter()
            .copied()
            .filter(|position| side.contains(position));
        let standing = if let Some(span) = notes.proofs.fail_among(case, inside.clone()) {
            past.failing_alone(case, (region, &local), &span)
        } else if inside.count() > 0 {
            past.cut_off.remove(&region);
            (verdict, reason.to_owned())
        } else if case
            .views_of(&local)
            .any(|view| matches!(view, NodeView::Answered(_)))
        {
            past.out_of_group(
                case,
                (region, &local),
                "its members are cut off from the majority",
            )
        } else {
            standing_without_reports(case.views_of(&local))
        };

        regions.insert(region, standing);
    }

    regions
}
