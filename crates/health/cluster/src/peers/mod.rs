//! Judges a group whose members know each other and elect no overall leader: RabbitMQ, CockroachDB.
//!
//! 1. Members that answer and see one another are a side. The biggest side counts. If it is a
//!    majority of the configured members, the group has a quorum.
//! 2. What one member reports about the others proves nothing, because a member that has just been
//!    cut off keeps calling them running. Two members must see each other. In some systems, members
//!    prove that they are live by an operation that needs a majority. The live members are then a
//!    side, and one of them is proof enough. `shards` judges which parts are lost nevertheless.
//! 3. A write that a quorum has confirmed proves a quorum, whatever else is reported. There is no
//!    quorum if writes are refused or hang for longer than `time_to_truth`, at every member that
//!    answers local queries and claims to be in a quorum.
//! 4. If a majority refuses connections, the quorum is lost, provided that the group was ever seen
//!    with one. Half of an even number is not enough: a queue on three of four members may have
//!    kept two.
//! 5. If members answer and see no majority, the group is electing, and lost after `time_to_truth`.
//! 6. If members claim to see a majority that we cannot reach, the group is unknown.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::absent::{
    Absent, Turnout, is_intact, standing_without_answers, standing_without_reports,
};
use super::case::Case;
use super::past::Past;
use super::quorum_loss::limit_to_proven_loss;
use super::quorum_probes::QuorumProbes;
use super::same_cluster::retain_largest_cluster;
use super::standing::RegionStandings;
use super::view::{Answer, includes_member};
use super::{Evidence, Facts, Judgement, NodeView, PeerFacts, Standing};

/// The answer of one member.
type Peer<'a> = Answer<'a, PeerFacts>;

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PeersHistory {
    /// Members at which a write that needs a quorum hangs, or is refused.
    probes: QuorumProbes,
}

pub(super) fn judge(case: &Case<'_>, past: &mut Past, history: &mut PeersHistory) -> Judgement {
    let votes = Votes::count(case);
    history
        .probes
        .record(case, |position| includes_member(&votes.answered, position));
    let mut evidence = votes.evidence(case, &history.probes);

    let failing_for = history
        .probes
        .group_failing_for(case, votes.claiming_quorum());
    let (verdict, reason) = if let Some(span) = failing_for {
        evidence.margin = -1;
        (Standing::NoQuorum, describe_failing_writes(&votes, &span))
    } else if votes.show_quorum() || votes.has_write_passed {
        past.leaderless_since = None;
        past.catching_up = None;
        standing_with_quorum(case, &votes, &mut evidence)
    } else {
        standing_without_proven_quorum(case, past, &votes)
    };

    let mut judgement = Judgement::of_group(verdict, reason, evidence);
    if verdict == Standing::NoQuorum {
        let turnout = Turnout::simple_majority(votes.members, votes.answered.len());
        limit_to_proven_loss(case, past, &votes.absent, turnout, &mut judgement);
    } else if verdict.serves() && case.spans_regions() {
        judgement.regions = judge_regions(case, past, &history.probes, &votes.side, &judgement);
    }

    judgement
}

/// What the members report about each other in one round.
struct Votes<'a> {
    /// The answers, without those of other clusters.
    answered: Vec<Peer<'a>>,
    absent: Absent,
    /// The number of configured members.
    members: usize,
    majority: usize,
    /// The positions of the members on the side that counts.
    side: BTreeSet<usize>,
    /// A member has proved that it is live, which needs a majority.
    has_live_member: bool,
    /// A quorum has confirmed a write in this interval.
    has_write_passed: bool,
}

impl<'a> Votes<'a> {
    fn count(case: &Case<'a>) -> Self {
        let mut answered = case.answers(Facts::as_peer);
        retain_largest_cluster(&mut answered, |peer| &peer.facts.cluster);

        let majority = case.group.majority();
        let write_passed_through = case.probe_passed_through(1);
        Self {
            absent: Absent::count(&case.round.views),
            members: case.group.members.len(),
            majority,
            side: find_main_side(&answered, write_passed_through, majority),
            has_live_member: answered.iter().any(|peer| peer.facts.is_live()),
            has_write_passed: write_passed_through.is_some(),
            answered,
        }
    }

    /// Whether the members' reports alone prove a quorum.
    fn show_quorum(&self) -> bool {
        self.side.len() >= self.majority || self.has_live_member
    }

    /// The positions of the members that claim to be in a quorum.
    fn claiming_quorum(&self) -> impl Iterator<Item = usize> {
        self.answered
            .iter()
            .filter(|peer| peer.facts.claims_quorum(self.majority))
            .map(|peer| peer.position)
    }

    fn evidence(&self, case: &Case<'_>, probes: &QuorumProbes) -> Evidence {
        // A member through which writes fail cannot make up for the loss of another.
        let connected = probes.not_cut_off(case, &self.side);
        let margin = connected.len() as i64 - self.majority as i64;

        Evidence {
            voters: self.members,
            reached: self.answered.len(),
            agreeing: self.side.len(),
            // The group may continue with fewer members than configured. This site then cannot tell
            // how many can be spared.
            margin: if self.show_quorum() {
                margin.max(0)
            } else {
                margin
            },
            ..Evidence::default()
        }
    }
}

/// The positions of the members on the side that counts.
///
/// Where members prove that they are live, the side consists of the live members. Otherwise it is
/// the largest set of members that one member sees and is seen by. In an incomplete partition, in
/// which one member sees two others that do not see each other, that set is an upper bound and the
/// write decides.
fn find_main_side(
    answered: &[Peer<'_>],
    write_passed_through: Option<usize>,
    majority: usize,
) -> BTreeSet<usize> {
    if answered.iter().any(|peer| peer.facts.live.is_some()) {
        return answered
            .iter()
            .filter(|peer| peer.facts.is_live())
            .map(|peer| peer.position)
            .collect();
    }

    let biggest = answered
        .iter()
        .map(|peer| side_of(peer, answered))
        .max_by_key(BTreeSet::len)
        .unwrap_or_default();

    // If no side has a majority, a passed write shows which side works.
    if biggest.len() < majority
        && let Some(peer) = answered
            .iter()
            .find(|peer| Some(peer.position) == write_passed_through)
    {
        return side_of(peer, answered);
    }

    biggest
}

/// The positions of `peer` and of the members that it sees and is seen by. Both directions are
/// needed, because a member that has just been cut off keeps calling the others running.
fn side_of(peer: &Peer<'_>, answered: &[Peer<'_>]) -> BTreeSet<usize> {
    let mut side = BTreeSet::from([peer.position]);
    for other in answered {
        if peer.facts.sees.contains(&other.facts.member)
            && other.facts.sees.contains(&peer.facts.member)
        {
            side.insert(other.position);
        }
    }

    side
}

fn describe_failing_writes(votes: &Votes<'_>, span: &str) -> String {
    let claim = if votes.has_live_member {
        "are live"
    } else {
        "see a majority"
    };
    format!(
        "{} of {} members answer, and a write has failed for {span} through all that {claim}{}",
        votes.answered.len(),
        votes.members,
        votes.absent.bracketed()
    )
}

/// The standing of a group whose quorum is proven, by the members' reports or by a write.
fn standing_with_quorum(
    case: &Case<'_>,
    votes: &Votes<'_>,
    evidence: &mut Evidence,
) -> (Standing, String) {
    let members = votes.members;
    let description = if votes.has_live_member {
        format!("{} of {members} nodes are live", votes.side.len())
    } else if votes.show_quorum() {
        format!("{} of {members} members see each other", votes.side.len())
    } else {
        // Only the write proves the quorum, so this site cannot tell how many members can be
        // spared.
        evidence.margin = 0;
        "a write was confirmed by a quorum".to_owned()
    };

    let standing = if is_intact(case, evidence) {
        Standing::Quorum
    } else {
        Standing::Degraded
    };
    (
        standing,
        format!("{description}{}", votes.absent.after_semicolon()),
    )
}

/// The standing of a group in which neither the members' reports nor a write prove a quorum.
fn standing_without_proven_quorum(
    case: &Case<'_>,
    past: &mut Past,
    votes: &Votes<'_>,
) -> (Standing, String) {
    let Votes {
        absent, members, ..
    } = votes;

    // Half of an even number is not enough: a queue on three of four members may have kept two.
    if absent.refused >= votes.majority {
        let description = format!("{} of {members} members refuse connections", absent.refused);
        return past.standing_with_refusals(description);
    }

    if votes.answered.is_empty() {
        past.leaderless_since = None;
        return standing_without_answers("voter", absent, &case.round.views);
    }

    if votes.claiming_quorum().next().is_none() {
        let description = format!(
            "{} of {members} members answer, and see no majority",
            votes.answered.len()
        );
        return past.standing_without_leader(case, description, Standing::NoQuorum);
    }

    let description =
        "the members that answer see a majority, but its other members do not answer us";
    (
        Standing::Unknown,
        format!("{description}{}", absent.bracketed()),
    )
}

/// Judges each region of a group that has a quorum. `group` is the judgement of the group.
fn judge_regions(
    case: &Case<'_>,
    past: &mut Past,
    probes: &QuorumProbes,
    side: &BTreeSet<usize>,
    group: &Judgement,
) -> RegionStandings {
    let mut regions = RegionStandings::new();
    for (region, local) in case.group.by_region() {
        let mut on_side = local
            .iter()
            .copied()
            .filter(|position| side.contains(position));

        let standing = if let Some(span) = probes.members_failing_for(case, on_side.clone()) {
            past.standing_with_failing_probes(case, region, &local, &span)
        } else if on_side.next().is_some() {
            past.cut_off.remove(&region);
            group.group_standing()
        } else if case.views_of(&local).any(NodeView::is_answered) {
            let description = "its members are cut off from the majority";
            past.standing_out_of_group(case, region, &local, description)
        } else {
            standing_without_reports(case, &local)
        };
        regions.insert(region, standing);
    }

    regions
}
