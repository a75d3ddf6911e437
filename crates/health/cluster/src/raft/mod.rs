//! Judging a group that elects one leader per term (etcd, Consul, ZooKeeper, NATS, …).
//!
//! The rules, in order; each rests on answers of real clusters:
//! 1. Only voters of one cluster count: a learner has no vote, and an answer from another cluster
//!    is ignored. Voters are the configured members, or those that the system lists itself, once a
//!    majority of that list confirms it. If a leader has all members that it lists, and they are no
//!    majority of the configured ones, the others were removed.
//! 2. Votes are never summed over terms: the leader of the highest term counts, and two voters that
//!    both claim to lead in the same term are a split brain. Where the system reports no terms, the
//!    leader that most voters name counts; another one is an old leader that has not noticed yet.
//! 3. A quorum is a majority of the configured voters that names one leader in one term, and that
//!    leader's own confirmation. Followers keep naming a dead leader for an election timeout. If
//!    they still name it after the time to truth, it is alive, and only we cannot reach it (or its
//!    system does not report which of its members is which). A follower that reports that it hears
//!    nothing of the leader it names counts as naming none.
//! 4. A linearizable read that succeeded in this interval proves a quorum, whatever else is
//!    reported. Where a leader may lead without being able to commit (it also has the votes of
//!    members without data), the index that it reports a majority to have must not stand still for
//!    the time to truth while its log grows.
//!    Where members pass on the answer of a leader that confirms its majority itself (Kafka's
//!    brokers), one of them is enough. If none of the members is a voter, the number of lost
//!    members proves nothing, as long as one may be left.
//! 5. If operations that need a quorum have hung for longer than the time to truth, at every
//!    answering voter that names a leader and can carry them out, these voters are in no quorum,
//!    whatever they report about themselves.
//! 6. If a majority refuses connections, the quorum is lost, provided that the group was ever seen
//!    with one. Half of an even number is enough if no voter answers. If some answer, it is not:
//!    where lost voters are removed from the group one by one (Consul's autopilot), the rest may be
//!    complete, and electing.
//! 7. Voters that answer and all know of no leader: electing, and lost after the time to truth.
//! 8. By the last three rules the whole group is lost only if the silent voters could not be a
//!    majority; otherwise only the regions of the answering voters are lost.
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

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::Voters;

use self::commit::{margin, spare_copies};
pub(super) use self::history::RaftHistory;
use self::leader::{Leader, Voter, split};
use super::absent::{Absent, Turnout, is_intact, standing_without_answers};
use super::case::Case;
use super::losses::{Extent, LossProof};
use super::past::{CatchUp, Past};
use super::quorum_loss::without_quorum_among;
use super::same_cluster::of_one_cluster;
use super::{Evidence, Facts, Judgement, LinearizableResult, Standing};

pub(super) fn judge(case: &Case<'_>, past: &mut Past, notes: &mut RaftHistory) -> Judgement {
    let heard = notes.hearing.correct(case.round, case.now);
    let case = &Case {
        round: heard.as_ref().unwrap_or(case.round),
        ..*case
    };
    let named = naming::resolved(case.round);
    let case = &Case {
        round: named.as_ref().unwrap_or(case.round),
        ..*case
    };
    let answered = answered(case, notes);
    let read_passed = case
        .proof(1)
        .filter(|read| read.result == LinearizableResult::Passed);
    let leader = Leader::of(&answered, read_passed.map(|read| read.member));
    notes.electorate.meet(&answered);
    if let Some(leader) = &leader {
        note_removed(case, notes, leader, &answered);
    }

    if let Some(leader) = leader
        .as_ref()
        .filter(|leader| leader.confirmed_index.is_some())
    {
        notes
            .electorate
            .confirm(&leader.electorate, &leader.followers);
    }

    let may_vote = |position: &usize| {
        notes.electorate.may_vote(*position) && !notes.learners.contains(position)
    };
    let voters = notes
        .electorate
        .size(case.group.members.len() - notes.learners.len());
    let relayed = leader.as_ref().is_some_and(|leader| leader.relayed);
    if relayed {
        notes.elsewhere = Some(
            answered
                .iter()
                .any(|(_, facts)| facts.relayed && facts.voters_elsewhere),
        );
    }

    // Until a leader reports its voters, they may be other machines than the members.
    let elsewhere = notes
        .elsewhere
        .unwrap_or(case.cluster.kind.profile().voters == Voters::PerhapsElsewhere);
    let majority = if relayed || elsewhere {
        1
    } else {
        voters / 2 + 1
    };
    let entitled = case
        .round
        .views
        .iter()
        .enumerate()
        .filter(|(position, _)| may_vote(position));
    let mut absent = Absent::count(entitled.map(|(_, view)| view));
    let reached = answered
        .iter()
        .filter(|(position, _)| may_vote(position))
        .count();

    // Members that have never answered may have no vote: no more voters are gone than do not
    // answer.
    absent.refused = absent.refused.min(voters.saturating_sub(reached));
    let voting = leader
        .iter()
        .flat_map(|leader| &leader.followers)
        .filter(|of| may_vote(of));
    let voting: BTreeSet<usize> = voting.copied().collect();
    let agreeing = voting.len();
    let agreed = agreeing >= majority;

    let proving = answered.iter().filter(|(_, facts)| !facts.cannot_prove);
    notes.proofs.note(case, |member| {
        proving.clone().any(|(position, _)| *position == member)
    });

    // A voter that names no leader does not claim to be in a quorum.
    let claiming = proving.filter(|(_, facts)| facts.leader.is_some());
    let hanging = notes
        .proofs
        .fail_throughout(case, claiming.map(|(position, _)| *position));

    // A voter that is cut off from where the probe passes cannot make up for the loss of another.
    let margin = margin(
        &answered,
        &notes.proofs.not_cut_off(case, &voting),
        voters,
        majority,
    );
    let mut evidence = Evidence {
        voters,
        reached,
        agreeing,
        margin: if agreed { margin.max(0) } else { margin },
        leader: leader
            .as_ref()
            .map(|leader| leader.describe(case, &answered)),
        term: leader
            .as_ref()
            .map(|leader| leader.term)
            .filter(|term| *term > 0),
        lag_max: lag_max(&answered),
        ..Evidence::default()
    };

    let read_passed = read_passed.is_some();
    let confirmed_index = leader
        .as_ref()
        .is_some_and(|leader| leader.confirmed_index.is_some());
    let named = leader
        .as_ref()
        .map(|leader| (leader.term, leader.name.clone()));
    if !agreed || confirmed_index || notes.accepted_leader != named {
        notes.accepted_leader = None;
    }

    let settled = confirmed_index
        || notes.accepted_leader.is_some()
        || past
            .leaderless_since
            .is_some_and(|since| case.has_lasted(since));

    let (verdict, reason) = if let Some(description) = split(&answered) {
        (Standing::SplitBrain, description)
    } else if let Some(span) = hanging {
        evidence.margin = -1;
        let description = format!(
            "{reached} of {voters} voters answer, and requests that need a quorum have hung for \
             {span}"
        );
        (
            Standing::NoQuorum,
            format!(
                "{description} at all that name a leader{}",
                absent.bracketed()
            ),
        )
    } else if (agreed && settled) || read_passed {
        // From now on a loss has the whole time to truth before it counts.
        let lacks_copies = spare_copies(&answered, &voting, voters, majority) < 0;
        let began = match past.leaderless_since.take() {
            Some(since) if lacks_copies => since,
            _ => case.now,
        };
        if agreed && !confirmed_index {
            notes.accepted_leader = named;
        }
        if !agreed {
            // Proven by the read alone: how many more may be lost is not known from here.
            evidence.margin = 0;
        }

        let itself = leader.as_ref().and_then(|leader| leader.itself(&answered));
        let stalled_since = notes.stall.since(itself, began);
        if read_passed || notes.stall.is_committing {
            past.losses.refute(Extent::Group, LossProof::WaitingCommits);
        }

        match stalled_since.filter(|since| !read_passed && case.has_lasted(*since)) {
            Some(_) => {
                past.losses.cite(Extent::Group, LossProof::WaitingCommits);
                evidence.margin = -1;
                let who = evidence.leader.as_deref().unwrap_or("the leader");
                let description = format!(
                    "{agreeing} of {voters} voters follow {who}, and nothing that it writes"
                );
                (
                    Standing::NoQuorum,
                    format!("{description} reaches a majority"),
                )
            }
            None => committing(
                case,
                past,
                &answered,
                leader.as_ref(),
                majority,
                &evidence,
                &absent,
            ),
        }
    } else if voters == 0 {
        (
            Standing::Unknown,
            "none of the members has a vote".to_owned(),
        )
    } else if (absent.refused > voters / 2 && !elsewhere)
        || (answered.is_empty() && absent.leaves_no(majority, voters))
    {
        past.refused(format!(
            "{} of {voters} voters refuse connections",
            absent.refused
        ))
    } else if !answered.is_empty() {
        leaderless(case, past, &evidence, &absent)
    } else {
        standing_without_answers("voter", &absent, &case.round.views)
    };

    if !verdict.is_measured() && answered.is_empty() {
        // Silence proves nothing: the time without a leader starts when a voter reports it.
        past.leaderless_since = None;
    }

    let turnout = Turnout {
        voters,
        majority,
        answered: reached,
    };
    let (verdict, reason, lost) = match verdict {
        Standing::NoQuorum => {
            let has_vote = |position: usize| !notes.learners.contains(&position);
            without_quorum_among(case, past, &absent, turnout, has_vote, reason)
        }
        _ => (verdict, reason, BTreeMap::new()),
    };

    let regions = match (verdict, &leader) {
        (Standing::Quorum | Standing::Degraded | Standing::Recovering, Some(leader))
            if case.group.inside.is_none() =>
        {
            regions::stand(case, past, notes, &answered, leader, (verdict, &reason))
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

/// Voters of the cluster that most answers come from. Members without a vote are noted as learners.
fn answered<'a>(case: &Case<'a>, notes: &mut RaftHistory) -> Vec<Voter<'a>> {
    let voters = case.cluster.kind.profile().voters;
    for (position, member) in case.group.members.iter().enumerate() {
        if !voters.may_include(&member.endpoint) {
            notes.learners.insert(position);
        }
    }

    let mut answers = case.answers(|facts| match facts {
        Facts::Raft(facts) => Some(facts),
        _ => None,
    });
    for (position, facts) in &answers {
        if facts.learner {
            notes.learners.insert(*position);
        } else if !facts.vote_unknown {
            notes.learners.remove(position);
        }
    }

    answers.retain(|(position, _)| !notes.learners.contains(position));
    of_one_cluster(&mut answers, |(_, facts)| &facts.cluster);
    answers
}

/// Takes the vote from members that do not answer, if the leader's own configuration is complete
/// without them and it could not lead otherwise (MongoDB after a forced reconfiguration). A member
/// that answers as a voter gets it back.
fn note_removed(case: &Case<'_>, notes: &mut RaftHistory, leader: &Leader, answered: &[Voter<'_>]) {
    let Some(itself) = leader.itself(answered).filter(|facts| facts.listed > 0) else {
        return;
    };

    let following = case.answers(|facts| match facts {
        Facts::Raft(facts) if !facts.hidden && leader.leads(facts) => Some(()),
        _ => None,
    });
    let configured = case.group.members.len() - notes.learners.len();
    if following.len() >= itself.listed && leader.followers.len() <= configured / 2 {
        let views = case.round.views.iter().enumerate();
        let absent = views.filter(|(_, view)| !matches!(view, super::NodeView::Answered(_)));
        notes.learners.extend(absent.map(|(position, _)| position));
    }
}

/// Standing of a group with a quorum: how many voters it can spare, and whether it has caught up.
fn committing(
    case: &Case<'_>,
    past: &mut Past,
    answered: &[Voter<'_>],
    leader: Option<&Leader>,
    majority: usize,
    evidence: &Evidence,
    absent: &Absent,
) -> (Standing, String) {
    let following = |position| leader.is_none_or(|leader| leader.followers.contains(position));
    let refusing = answered
        .iter()
        .find(|(position, facts)| facts.refuses_writes && following(position));
    if let Some((_, facts)) = refusing {
        past.losses.cite(Extent::Group, LossProof::ReadOnly);
        let why = facts.errors.join("; ");
        return (
            Standing::ReadOnly,
            format!("there is a leader, and it takes no writes: {why}"),
        );
    }

    if answered
        .iter()
        .any(|(position, facts)| facts.leader.is_some() && following(position))
    {
        past.losses.refute(Extent::Group, LossProof::ReadOnly);
    }

    if let Some(catch_up) = past.catching_up {
        let end = answered
            .iter()
            .map(|(_, facts)| facts.index)
            .max()
            .unwrap_or(0);
        let target = catch_up.target(end);
        past.catching_up = Some(CatchUp::To(target));
        let applied = answered
            .iter()
            .filter(|(_, facts)| facts.applied >= target)
            .count();
        let with_data = answered
            .iter()
            .filter(|(_, facts)| facts.has_data())
            .count();
        if applied < majority.min(with_data) {
            let description =
                format!("quorum is back; {applied} voters have applied up to {target}");
            return (Standing::Recovering, description);
        }

        past.catching_up = None;
    }

    let who = match leader {
        Some(leader) => format!(
            "{} of {} {} {}{}",
            evidence.agreeing,
            evidence.voters,
            if leader.relayed {
                "members reach"
            } else {
                "voters follow"
            },
            evidence.leader.as_deref().unwrap_or("a leader"),
            leader.describe_term(" in term")
        ),
        None => "a linearizable read succeeded".to_owned(),
    };

    // A set with an arbiter may have no copy to spare by design. If it stayed degraded, it would
    // never get clients back.
    let is_complete =
        evidence.agreeing == evidence.voters && answered.iter().all(|(_, facts)| !facts.syncing);

    // A system that has taken the vote from some members is not small by design.
    let has_shrunk = evidence.margin < 1 && case.group.members.len() > evidence.voters;
    if is_complete && answered.iter().any(|(_, facts)| facts.arbiter) {
        (Standing::Quorum, who)
    } else {
        absent.standing_with_margin(!has_shrunk && is_intact(case, evidence), who)
    }
}

/// Standing of a group where voters answer, but no majority stands behind a leader.
fn leaderless(
    case: &Case<'_>,
    past: &mut Past,
    evidence: &Evidence,
    absent: &Absent,
) -> (Standing, String) {
    let Evidence {
        voters,
        reached,
        agreeing,
        ..
    } = *evidence;
    let others = absent.bracketed();
    let (description, then) = match agreeing {
        0 => (
            format!("{reached} of {voters} voters answer and know of no leader{others}"),
            Standing::NoQuorum,
        ),
        // A voter that still hears from a leader after all this time may be part of a quorum
        // whose other members only we cannot reach.
        n if n > voters / 2 => (
            format!("{n} of {voters} voters name a leader that does not answer{others}"),
            Standing::Unknown,
        ),
        n => (
            format!("only {n} of {voters} voters name a leader{others}"),
            Standing::Unknown,
        ),
    };

    case.in_time(past.leaderless_for(case.now), description, then)
}

fn lag_max(answered: &[Voter<'_>]) -> Option<u64> {
    let end = answered.iter().map(|(_, facts)| facts.index).max()?;
    let with_data = answered.iter().filter(|(_, facts)| !facts.arbiter);
    with_data
        .map(|(_, facts)| end.saturating_sub(facts.applied))
        .max()
}
