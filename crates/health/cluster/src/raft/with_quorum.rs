//! The standing of a group that has a quorum: whether it commits, has caught up, and can spare a
//! voter.

use super::commit::spare_copies;
use super::history::RaftHistory;
use super::votes::Votes;
use crate::absent::is_intact;
use crate::case::Case;
use crate::losses::{Extent, LossProof};
use crate::past::{CatchUp, Past};
use crate::{Evidence, Standing};

/// The standing of a group whose quorum is proven, by a majority that follows a trusted leader or
/// by a read.
pub(super) fn standing_with_quorum(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut RaftHistory,
    votes: &Votes<'_>,
    evidence: &mut Evidence,
) -> (Standing, String) {
    if !votes.has_majority() {
        // Only the read proves the quorum, so this site cannot tell how many voters can be spared.
        evidence.margin = 0;
    } else if !votes.is_leader_confirmed() {
        history.accepted_leader = votes.leader_id().cloned();
    }

    if check_stalled_commits(case, past, history, votes) {
        evidence.margin = -1;
        let leader = evidence.leader.as_deref().unwrap_or("the leader");
        let reason = format!(
            "{} of {} voters follow {leader}, and nothing that it writes reaches a majority",
            evidence.agreeing, evidence.voters
        );
        return (Standing::NoQuorum, reason);
    }

    if let Some(reason) = check_read_only(past, votes) {
        return (Standing::ReadOnly, reason);
    }
    if let Some(reason) = check_catching_up(past, votes) {
        return (Standing::Recovering, reason);
    }

    standing_by_margin(case, votes, evidence)
}

/// Whether none of the leader's writes has reached a majority for longer than `time_to_truth`. Also
/// ends the time without a leader, and cites or refutes the proof of such a loss.
fn check_stalled_commits(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut RaftHistory,
    votes: &Votes<'_>,
) -> bool {
    // A new leader gets the whole `time_to_truth` to commit. If too few members with data follow
    // it, the time of its election counts too, because nothing was committed then either.
    let lacks_copies = spare_copies(votes, &votes.followers) < 0;
    let stall_start = match past.leaderless_since.take() {
        Some(leaderless_since) if lacks_copies => leaderless_since,
        _ => case.now,
    };

    let leader_report = votes
        .leader
        .as_ref()
        .and_then(|leader| leader.own_report(&votes.answered));
    let stalled_since = history.commits.record(leader_report, stall_start);
    if votes.has_read_passed || history.commits.is_committing {
        past.losses.refute(Extent::Group, LossProof::WaitingCommits);
    }

    let is_stalled =
        !votes.has_read_passed && stalled_since.is_some_and(|since| case.has_lasted(since));
    if is_stalled {
        past.losses.cite(Extent::Group, LossProof::WaitingCommits);
    }

    is_stalled
}

/// Why the group is read-only, if a voter in the quorum refuses writes. Also cites or refutes the
/// proof of such a loss.
fn check_read_only(past: &mut Past, votes: &Votes<'_>) -> Option<String> {
    let leader = votes.leader.as_ref();
    let mut in_quorum = votes
        .answered
        .iter()
        .filter(|voter| leader.is_none_or(|leader| leader.followers.contains(&voter.position)));

    if let Some(refusing) = in_quorum.clone().find(|voter| voter.facts.refuses_writes) {
        past.losses.cite(Extent::Group, LossProof::ReadOnly);
        let errors = refusing.facts.errors.join("; ");
        return Some(format!(
            "there is a leader, and it takes no writes: {errors}"
        ));
    }

    if in_quorum.any(|voter| voter.facts.leader.is_some()) {
        past.losses.refute(Extent::Group, LossProof::ReadOnly);
    }

    None
}

/// The progress of a group that was lost and is still catching up. The group has caught up once a
/// majority has applied the log as far as it went when the quorum returned.
fn check_catching_up(past: &mut Past, votes: &Votes<'_>) -> Option<String> {
    let catch_up = past.catching_up?;
    let reports = || votes.answered.iter().map(|voter| voter.facts);

    let log_end = reports().map(|facts| facts.index).max().unwrap_or(0);
    let target = catch_up.target(log_end);
    let caught_up = reports().filter(|facts| facts.applied >= target).count();

    // Arbiters never catch up, and the voters with data may be fewer than a majority.
    let with_data = reports().filter(|facts| facts.has_data()).count();
    if caught_up >= votes.majority.min(with_data) {
        past.catching_up = None;
        return None;
    }

    past.catching_up = Some(CatchUp::To(target));
    Some(format!(
        "quorum is back; {caught_up} voters have applied up to {target}"
    ))
}

/// `quorum` or `degraded`, depending on whether a working group can spare a voter.
fn standing_by_margin(
    case: &Case<'_>,
    votes: &Votes<'_>,
    evidence: &Evidence,
) -> (Standing, String) {
    let description = describe_quorum(votes, evidence);

    // A set with an arbiter may have no copy to spare by design. If it stayed degraded, it would
    // never get clients back.
    let has_arbiter = votes.answered.iter().any(|voter| voter.facts.arbiter);
    let is_any_syncing = votes.answered.iter().any(|voter| voter.facts.syncing);
    if has_arbiter && evidence.agreeing == evidence.voters && !is_any_syncing {
        return (Standing::Quorum, description);
    }

    // A group that is too small to spare a voter still counts as intact, but only if it is small by
    // design, and not because the system has taken the vote from some members.
    let has_shrunk = evidence.margin < 1 && case.group.members.len() > evidence.voters;
    votes
        .absent
        .standing_with_margin(!has_shrunk && is_intact(case, evidence), description)
}

fn describe_quorum(votes: &Votes<'_>, evidence: &Evidence) -> String {
    let Some(leader) = &votes.leader else {
        return "a linearizable read succeeded".to_owned();
    };

    let follow = if leader.is_relayed {
        "members reach"
    } else {
        "voters follow"
    };
    let name = evidence.leader.as_deref().unwrap_or("a leader");
    let term = leader.describe_term(" in term");
    format!(
        "{} of {} {follow} {name}{term}",
        evidence.agreeing, evidence.voters
    )
}
