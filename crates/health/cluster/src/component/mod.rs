//! Judges a group that agrees on its own membership (Galera, MySQL Group Replication).
//!
//! Every member reports which membership it is in, and whether that membership has a majority of
//! the previous one. These rules apply in order:
//! 1. Only members of one cluster count, and votes are never summed over memberships.
//! 2. Two memberships that both keep claiming the right to commit are a split brain. For a while,
//!    the second claim may only be a stale claim of members that were cut off.
//! 3. If members answer while operations that need a quorum hang at all of them, there is no quorum
//!    after `time_to_truth`, whatever the members report about themselves.
//! 4. A quorum is a majority of the configured voters in one membership that may commit.
//!    Arbitrators cannot be asked, so as many of them count as the membership has room for.
//! 5. A recent read that needs a quorum and succeeded proves a quorum, even in a membership that
//!    has shrunk in an orderly way below a majority of the configured voters.
//! 6. If the voters that do not refuse connections are not a majority of the last membership that
//!    could commit, there is no quorum, provided that the group was ever seen with one.
//! 7. If members answer and are in no membership that may commit, there is no quorum after
//!    `time_to_truth`.
//! 8. If no member answers, the group is unreachable from here. Anything else is unknown.

mod history;
mod membership;
mod regions;
#[cfg(test)]
mod tests;

pub(super) use self::history::ComponentHistory;
use self::membership::{Member, Membership, describe_states, has_caught_up};
use super::absent::{Absent, Turnout, is_intact, standing_without_answers};
use super::case::Case;
use super::losses::{Extent, LossProof};
use super::past::{CatchUp, Past};
use super::quorum_loss::limit_to_proven_loss;
use super::same_cluster::retain_largest_cluster;
use super::view::includes_member;
use super::{ComponentFacts, Evidence, Facts, Judgement, Standing};

pub(super) fn judge(case: &Case<'_>, past: &mut Past, history: &mut ComponentHistory) -> Judgement {
    let mut answered = case.answers(Facts::as_component);
    retain_largest_cluster(&mut answered, |member| &member.facts.cluster);
    history
        .probes
        .record(case, |position| includes_member(&answered, position));

    let votes = Votes::count(case, history, answered);
    let mut evidence = votes.evidence(case);
    let (verdict, reason) = group_standing(case, past, history, &votes, &mut evidence);
    if !verdict.is_measured() && votes.answered.is_empty() {
        // Silence proves nothing: the time without a quorum starts when a member reports it.
        past.leaderless_since = None;
    }

    let mut judgement = Judgement::of_group(verdict, reason, evidence);
    if verdict == Standing::NoQuorum {
        let turnout = Turnout {
            voters: votes.voters,
            majority: votes.last_majority,
            answered: votes.answered.len(),
        };
        limit_to_proven_loss(case, past, &votes.absent, turnout, &mut judgement);
    } else if verdict.commits()
        && case.spans_regions()
        && let Some(membership) = &votes.membership
    {
        judgement.regions = regions::judge(case, past, history, membership, &judgement);
    }

    judgement
}

/// The votes of one round.
struct Votes<'a> {
    /// The answers, without those of other clusters.
    answered: Vec<Member<'a>>,
    absent: Absent,
    /// The authoritative membership; `None` if no member is in a membership that may commit.
    membership: Option<Membership<'a>>,
    /// The number of configured voters, including arbitrators.
    voters: usize,
    /// The number of voters in `membership`, including arbitrators.
    agreeing: usize,
    /// A majority of the configured voters.
    majority: usize,
    /// A majority of the last membership that could commit, if that is smaller than `majority`.
    last_majority: usize,
}

impl<'a> Votes<'a> {
    fn count(case: &Case<'_>, history: &ComponentHistory, answered: Vec<Member<'a>>) -> Self {
        let members = case.group.members.len();
        let arbitrators = case.cluster.kind.profile().voters.arbitrators();
        let voters = members + arbitrators;
        let majority = voters / 2 + 1;
        let last_majority = history
            .last_size
            .map_or(majority, |size| majority.min(size / 2 + 1));

        let absent = Absent::count(&case.round.views);
        let membership = Membership::find_authoritative(&answered, &history.probes);

        // Arbitrators cannot be asked. They count only as far as the membership is larger than the
        // number of members that are, or may be, in it.
        let agreeing = membership.as_ref().map_or(0, |membership| {
            let confirmed = membership.members.len();
            let unaccounted = members - answered.len() - absent.refused;
            let room_for_arbitrators = membership.view.size.saturating_sub(confirmed + unaccounted);
            confirmed + room_for_arbitrators.min(arbitrators)
        });

        Self {
            answered,
            absent,
            membership,
            voters,
            agreeing,
            majority,
            last_majority,
        }
    }

    fn has_majority(&self) -> bool {
        self.agreeing >= self.majority
    }

    fn evidence(&self, case: &Case<'_>) -> Evidence {
        let membership = self.membership.as_ref();
        Evidence {
            voters: self.voters,
            reached: self.answered.len(),
            agreeing: self.agreeing,
            margin: self.agreeing as i64 - self.majority as i64,
            leader: membership.map(|membership| membership.describe_leader(case)),
            term: membership.map(|membership| membership.view.number),
            lag_max: lag_max(&self.answered),
            ..Evidence::default()
        }
    }
}

/// The standing of the group as far as this site can see it. Corrects the margin in `evidence` if a
/// quorum probe contradicts the votes.
fn group_standing(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut ComponentHistory,
    votes: &Votes<'_>,
    evidence: &mut Evidence,
) -> (Standing, String) {
    let Some(membership) = &votes.membership else {
        return standing_without_proven_quorum(case, past, votes);
    };

    let hanging_for = history
        .probes
        .group_failing_for(case, membership.positions());
    if let Some(reason) = membership.check_split_brain(case, history, &votes.answered) {
        return (Standing::SplitBrain, reason);
    }
    if let Some(span) = hanging_for {
        evidence.margin = -1;
        let reason = format!(
            "{} members answer, and requests that need others have hung for {span}",
            votes.agreeing
        );
        return (Standing::NoQuorum, reason);
    }

    if !votes.has_majority() {
        // A read that started with the previous round may end a little after it.
        let has_read_passed = case
            .probe_passed_through(2)
            .is_some_and(|position| membership.contains(position));
        if !has_read_passed {
            return standing_without_proven_quorum(case, past, votes);
        }

        // Only the read proves the quorum, so this site cannot tell how many voters can be spared.
        evidence.margin = 0;
    }

    past.leaderless_since = None;
    history.last_size = Some(membership.view.size);
    standing_with_quorum(case, past, votes, membership, evidence)
}

/// The standing of a group with a quorum: whether it has caught up, whether it takes writes, and
/// whether it can spare a voter.
fn standing_with_quorum(
    case: &Case<'_>,
    past: &mut Past,
    votes: &Votes<'_>,
    membership: &Membership<'_>,
    evidence: &Evidence,
) -> (Standing, String) {
    if !membership.reports().any(|facts| facts.ready) {
        let states = describe_states(&membership.members);
        let reason = format!("no member accepts statements yet ({states})");
        return (Standing::Recovering, reason);
    }
    if let Some(reason) = check_catching_up(past, membership, votes.majority) {
        return (Standing::Recovering, reason);
    }
    if let Some(reason) = check_read_only(past, membership) {
        return (Standing::ReadOnly, reason);
    }

    let view = membership.view;
    let mut description = format!(
        "{} of {} voters are in membership {}",
        votes.agreeing, votes.voters, view.number
    );
    if !votes.has_majority() {
        description = format!(
            "{description}, of {}, which proved that it commits",
            view.size
        );
    }
    let stalled = membership.reports().filter(|facts| facts.stalled).count();
    if stalled > 0 {
        description = format!("{description}; {stalled} held up by flow control");
    }

    votes
        .absent
        .standing_with_margin(is_intact(case, evidence), description)
}

/// The progress of a group that was lost and is still catching up. The group has caught up once a
/// majority has all transactions that existed when the quorum returned.
fn check_catching_up(
    past: &mut Past,
    membership: &Membership<'_>,
    majority: usize,
) -> Option<String> {
    let target = past.catching_up?.target(membership.log_end().unwrap_or(0));
    let caught_up = membership
        .reports()
        .filter(|facts| has_caught_up(facts, target))
        .count();
    if caught_up >= majority.min(membership.members.len()) {
        past.catching_up = None;
        return None;
    }

    past.catching_up = Some(CatchUp::To(target));
    Some(format!(
        "quorum is back; {caught_up} members have all {target} transactions"
    ))
}

/// Why the group is read-only, if all members that should take writes refuse them. Also cites or
/// refutes the proof of such a loss, provided that one of these members answers.
fn check_read_only(past: &mut Past, membership: &Membership<'_>) -> Option<String> {
    let mut writers = membership
        .reports()
        .filter(|facts| should_take_writes(facts))
        .peekable();
    writers.peek()?;

    if writers.all(|facts| facts.read_only) {
        past.losses.cite(Extent::Group, LossProof::ReadOnly);
        return Some(format!(
            "membership {} takes no writes: read-only",
            membership.view.number
        ));
    }

    past.losses.refute(Extent::Group, LossProof::ReadOnly);
    None
}

/// Whether a member is ready, and is either the primary or in a group without one.
fn should_take_writes(facts: &ComponentFacts) -> bool {
    facts.ready
        && facts
            .primary
            .as_ref()
            .is_none_or(|primary| *primary == facts.member)
}

/// The standing of a group in which neither a majority nor a read proves a quorum.
fn standing_without_proven_quorum(
    case: &Case<'_>,
    past: &mut Past,
    votes: &Votes<'_>,
) -> (Standing, String) {
    let Votes {
        voters, agreeing, ..
    } = *votes;
    let absent = &votes.absent;

    // Refusals prove nothing against a membership that has shrunk in an orderly way.
    let has_shrunk = votes
        .membership
        .as_ref()
        .is_some_and(Membership::has_own_majority);
    if absent.rules_out_majority(votes.last_majority, voters) && !has_shrunk {
        let description = format!("{} of {voters} voters refuse connections", absent.refused);
        return past.standing_with_refusals(description);
    }

    if votes.answered.is_empty() {
        return standing_without_answers("voter", absent, &case.round.views);
    }

    let others = absent.bracketed();
    if agreeing == 0 {
        let reached = votes.answered.len();
        let states = describe_states(&votes.answered);
        let description = format!(
            "{reached} of {voters} voters answer, in no membership that may commit \
             ({states}){others}"
        );
        return past.standing_without_leader(case, description, Standing::NoQuorum);
    }

    // These members report that they can commit, but nothing has proved it. The rest of their
    // membership may be where we cannot see it.
    let description = format!("only {agreeing} of {voters} voters are in one membership{others}");
    past.standing_without_leader(case, description, Standing::Unknown)
}

/// How many transactions the slowest member has not received or not applied.
fn lag_max(answered: &[Member<'_>]) -> Option<u64> {
    let log_end = answered.iter().map(|member| member.facts.committed).max()?;
    answered
        .iter()
        .map(|member| log_end - member.facts.committed + member.facts.queue)
        .max()
}
