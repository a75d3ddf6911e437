//! Judges a group that elects one leader per term (etcd, Consul, ZooKeeper, NATS, …).
//!
//! These rules apply in order. Each is based on the answers of real clusters.
//! 1. Only voters of one cluster count: a learner has no vote, and an answer from another cluster
//!    is ignored. Voters are the configured members, or those that the system lists itself, once a
//!    majority of that list confirms it. If all members that a leader lists follow it, but they are
//!    not a majority of the configured members, the others were removed.
//! 2. Votes are never summed over terms: the leader of the highest term counts, and two voters that
//!    both claim to lead in the same term are a split brain. Where the system reports no terms, the
//!    leader that most voters name counts. Any other is an old leader that has not noticed yet.
//! 3. A quorum is a majority of the configured voters that names one leader in one term, together
//!    with that leader's own confirmation. Followers keep naming a dead leader for an election
//!    timeout. If they still name it after `time_to_truth`, the leader is alive, and only we cannot
//!    reach it (or its system does not report which member is which). A follower that reports no
//!    messages from the leader it names counts as naming none.
//! 4. A linearizable read that succeeded in this interval proves a quorum, whatever else is
//!    reported. In some systems a leader may lead but be unable to commit, because it also has the
//!    votes of members without data. Unless a read passes, the index that a majority has must
//!    therefore not stay the same for `time_to_truth` while the leader's log grows.
//!    Where members relay the answer of a leader that confirms its majority itself (Kafka's
//!    brokers), one member is enough. If no member is a voter, the number of lost members proves
//!    nothing, as long as one may be left.
//! 5. If operations that need a quorum have hung for longer than `time_to_truth`, at every
//!    answering voter that names a leader and can carry them out, these voters are in no quorum,
//!    whatever they report about themselves.
//! 6. If a majority refuses connections, the quorum is lost, provided that the group was ever seen
//!    with one. Half of an even number is enough only if no voter answers. Some systems remove lost
//!    voters one by one (Consul's autopilot), so the voters that answer may be a complete group
//!    that is electing.
//! 7. If voters answer and none knows of a leader, the group is electing, and lost after
//!    `time_to_truth`.
//! 8. Under rules 5 to 7, the whole group is lost only if the silent voters could not be a
//!    majority. Otherwise only the regions of the answering voters are lost.
//! 9. If no voter answers, the group is unreachable from here, which says nothing about its quorum.
//! 10. Anything else is unknown.
//! 11. A group with a quorum whose members report that they take no writes is read-only.

mod commit;
mod contacts;
mod electorate;
mod history;
mod leader;
mod naming;
mod regions;
#[cfg(test)]
mod tests;
mod votes;
mod with_quorum;

pub(super) use self::history::RaftHistory;
use self::leader::{Voter, describe_split_brain};
use self::votes::Votes;
use self::with_quorum::standing_with_quorum;
use super::absent::standing_without_answers;
use super::case::Case;
use super::past::Past;
use super::quorum_loss::limit_to_proven_loss_among;
use super::quorum_probes::QuorumProbes;
use super::{Evidence, Judgement, Standing};

pub(super) fn judge(case: &Case<'_>, past: &mut Past, history: &mut RaftHistory) -> Judgement {
    // Correct the reports before counting them.
    let corrected = history.contacts.clear_silent_leaders(case.round, case.now);
    let round = corrected.as_ref().unwrap_or(case.round);
    let completed = naming::fill_in_leaders_and_terms(round);
    let case = &Case {
        round: completed.as_ref().unwrap_or(round),
        ..*case
    };

    let votes = Votes::count(case, history);
    let hanging_for = check_quorum_probes(case, &mut history.probes, &votes);
    let mut evidence = collect_evidence(case, history, &votes);
    let is_leader_trusted = check_leader_trust(case, past, history, &votes);

    let (verdict, reason) = if let Some(reason) = describe_split_brain(&votes.answered) {
        (Standing::SplitBrain, reason)
    } else if let Some(span) = hanging_for {
        evidence.margin = -1;
        let reason = format!(
            "{} of {} voters answer, and requests that need a quorum have hung for {span} at all \
             that name a leader{}",
            votes.reached,
            votes.voters,
            votes.absent.bracketed()
        );
        (Standing::NoQuorum, reason)
    } else if (votes.has_majority() && is_leader_trusted) || votes.has_read_passed {
        standing_with_quorum(case, past, history, &votes, &mut evidence)
    } else {
        standing_without_proven_quorum(case, past, &votes)
    };

    if !verdict.is_measured() && votes.answered.is_empty() {
        // Silence proves nothing: the time without a leader starts when a voter reports it.
        past.leaderless_since = None;
    }

    let mut judgement = Judgement::of_group(verdict, reason, evidence);
    if verdict == Standing::NoQuorum {
        let has_vote = |position| !history.learners.contains(&position);
        let turnout = votes.turnout();
        limit_to_proven_loss_among(case, past, &votes.absent, turnout, has_vote, &mut judgement);
    } else if verdict.commits()
        && case.spans_regions()
        && let Some(leader) = &votes.leader
    {
        judgement.regions =
            regions::judge(case, past, history, &votes.answered, leader, &judgement);
    }

    judgement
}

/// Records the newest quorum probe. Returns how long such probes have hung, if they have done so
/// for longer than `time_to_truth` at every voter that claims to be in a quorum and can run them.
fn check_quorum_probes(
    case: &Case<'_>,
    probes: &mut QuorumProbes,
    votes: &Votes<'_>,
) -> Option<String> {
    let probeable = votes
        .answered
        .iter()
        .filter(|voter| !voter.facts.cannot_prove);
    probes.record(case, |position| {
        probeable.clone().any(|voter| voter.position == position)
    });

    // A voter that names no leader does not claim to be in a quorum.
    let claiming = probeable.filter(|voter| voter.facts.leader.is_some());
    probes.group_failing_for(case, claiming.map(|voter| voter.position))
}

fn collect_evidence(case: &Case<'_>, history: &RaftHistory, votes: &Votes<'_>) -> Evidence {
    // A follower through which the quorum probes fail cannot make up for the loss of another.
    let connected = history.probes.not_cut_off(case, &votes.followers);
    let margin = commit::margin(votes, &connected);

    let leader = votes.leader.as_ref();
    Evidence {
        voters: votes.voters,
        reached: votes.reached,
        agreeing: votes.followers.len(),
        margin: if votes.has_majority() {
            margin.max(0)
        } else {
            margin
        },
        leader: leader.map(|leader| leader.describe(case, &votes.answered)),
        term: leader.map(|leader| leader.id.term).filter(|term| *term > 0),
        lag_max: lag_max(&votes.answered),
        ..Evidence::default()
    }
}

/// Whether the leader that the voters name can be taken to be alive.
///
/// Followers keep naming a dead leader until their election timeout ends. A leader that does not
/// confirm its role itself is therefore trusted only after `time_to_truth`. It then stays trusted
/// for as long as a majority names it.
fn check_leader_trust(
    case: &Case<'_>,
    past: &Past,
    history: &mut RaftHistory,
    votes: &Votes<'_>,
) -> bool {
    let is_confirmed = votes.is_leader_confirmed();
    let has_leader_changed = history.accepted_leader.as_ref() != votes.leader_id();
    if is_confirmed || has_leader_changed || !votes.has_majority() {
        history.accepted_leader = None;
    }

    is_confirmed
        || history.accepted_leader.is_some()
        || past
            .leaderless_since
            .is_some_and(|since| case.has_lasted(since))
}

/// The standing of a group in which neither a majority with a trusted leader nor a read proves a
/// quorum.
fn standing_without_proven_quorum(
    case: &Case<'_>,
    past: &mut Past,
    votes: &Votes<'_>,
) -> (Standing, String) {
    let Votes {
        voters,
        majority,
        absent,
        ..
    } = votes;
    if *voters == 0 {
        return (
            Standing::Unknown,
            "none of the members has a vote".to_owned(),
        );
    }

    // Refusals from exactly half of the voters prove a loss only if no voter answers. Some systems
    // remove lost voters one by one, so those that answer may be a complete group that is electing.
    let most_voters_refuse = absent.refused > voters / 2 && !votes.are_voters_elsewhere;
    let is_nobody_answering = votes.answered.is_empty();
    if most_voters_refuse || (is_nobody_answering && absent.rules_out_majority(*majority, *voters))
    {
        let description = format!("{} of {voters} voters refuse connections", absent.refused);
        return past.standing_with_refusals(description);
    }

    if is_nobody_answering {
        standing_without_answers("voter", absent, &case.round.views)
    } else {
        standing_without_trusted_leader(case, past, votes)
    }
}

/// The standing of a group in which voters answer, but no majority follows a trusted leader.
fn standing_without_trusted_leader(
    case: &Case<'_>,
    past: &mut Past,
    votes: &Votes<'_>,
) -> (Standing, String) {
    let Votes {
        voters, reached, ..
    } = *votes;
    let agreeing = votes.followers.len();
    let others = votes.absent.bracketed();

    if agreeing == 0 {
        let description =
            format!("{reached} of {voters} voters answer and know of no leader{others}");
        return past.standing_without_leader(case, description, Standing::NoQuorum);
    }

    // A voter that still names a leader after `time_to_truth` may be part of a quorum whose other
    // members only we cannot reach.
    let description = if agreeing > voters / 2 {
        format!("{agreeing} of {voters} voters name a leader that does not answer{others}")
    } else {
        format!("only {agreeing} of {voters} voters name a leader{others}")
    };
    past.standing_without_leader(case, description, Standing::Unknown)
}

/// How far the slowest voter is behind the longest log. Arbiters have no log.
fn lag_max(answered: &[Voter<'_>]) -> Option<u64> {
    let log_end = answered.iter().map(|voter| voter.facts.index).max()?;
    answered
        .iter()
        .filter(|voter| !voter.facts.arbiter)
        .map(|voter| log_end.saturating_sub(voter.facts.applied))
        .max()
}
