//! Judges the parts of a sharded system: queues, partitions, tablets, ranges.
//!
//! A system that has its overall quorum may still have lost the quorum of some parts, because each
//! part is a small group on its own choice of members. The reports about the parts can lower the
//! judgement of the whole group:
//! 1. They count only while the group can commit, because a minority's reports are out of date.
//! 2. Only members in the quorum count, and the worst of their reports applies. All stale answers
//!    that were recorded are too good, never too bad: an isolated leader keeps calling its queues
//!    running. A report that is bad only for a moment, as while the leaders of many parts are
//!    re-elected, does not outlast `time_to_truth`.
//! 3. If more parts are lost than the configuration tolerates, the group is electing, and lost
//!    after `time_to_truth`. It is degraded if fewer are lost, or if some would not survive another
//!    loss.
//! 4. If the members leave open whether any part takes writes, the group is electing, and unknown
//!    after `time_to_truth`.
//! 5. A linearizable probe proves only the part that it went through, so it excuses no other part.
//! 6. A loss ends only if it would also end when every part of unknown state counts as lost.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::LostMax;

use super::case::Case;
use super::losses::{Extent, LossProof, Losses};
use super::{Evidence, Facts, Judgement, Round, Standing};
use crate::facts::shards::{ShardScope, Shards};

/// What is remembered of the parts between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PartsHistory {
    /// Since when more parts are lost than is tolerated, or their state is unknown.
    lost_since: Option<Mono>,
    /// The members that have reported lost parts during the current loss.
    loss_reporters: BTreeSet<usize>,
    /// The number of all parts before the loss; `None` if the loss began before this process did.
    total_before_loss: Option<u64>,
}

impl PartsHistory {
    /// How long the loss has lasted. The first call starts the timer.
    fn lost_for(&mut self, now: Mono) -> Duration {
        now.since(*self.lost_since.get_or_insert(now))
    }

    fn record_loss_reporters(&mut self, round: &Round, evidence: &Evidence) {
        for (position, shards) in quorum_reports(round, evidence) {
            if shards.lost > 0 {
                self.loss_reporters.insert(position);
            }
        }
    }

    /// How many lost parts may be missing from a sum of reports, because the members that counted
    /// them no longer report.
    fn uncounted_parts(&self, round: &Round, evidence: &Evidence, sum: &Shards) -> u64 {
        if sum.scope == ShardScope::Whole {
            return 0;
        }

        let reporting: BTreeSet<usize> = quorum_reports(round, evidence)
            .map(|(position, _)| position)
            .collect();

        // After a restart of this site, any member that may be running could have reported the
        // loss.
        let Some(total_before_loss) = self.total_before_loss else {
            let maybe_running = round.views.iter().filter(|view| !view.is_refused()).count();
            return if reporting.len() < maybe_running {
                sum.total
            } else {
                0
            };
        };

        if self.loss_reporters.is_subset(&reporting) {
            return 0;
        }

        // Other members take over the counting of the parts that they share with a missing member.
        total_before_loss.saturating_sub(sum.total)
    }
}

/// Lowers the judgement of the group and its regions to what the state of the parts allows.
pub(super) fn judge_parts(
    case: &Case<'_>,
    history: &mut PartsHistory,
    losses: &mut Losses,
    judgement: &mut Judgement,
) {
    let Some((noun, lost_max)) = case.cluster.kind.parts() else {
        return;
    };
    if !judgement.verdict.commits() {
        return;
    }
    let Some(shards) = combine_reports(case.round, &judgement.evidence) else {
        return;
    };

    if let Some(reason) = shards.unknown_reason {
        let (standing, description) = case.electing_then(
            history.lost_for(case.now),
            reason.to_owned(),
            Standing::Unknown,
        );
        lower_all(judgement, standing, &description);
        return;
    }

    judgement.evidence.parts_total = Some(shards.total);
    judgement.evidence.parts_lost = Some(shards.lost);
    judgement.evidence.parts_critical = Some(shards.critical);

    // An earlier loss ends only if it would also end when every part of unknown state is lost.
    let uncounted = history.uncounted_parts(case.round, &judgement.evidence, &shards);
    let lost_at_worst = shards.lost + shards.doubtful + uncounted;
    if !lost_max.exceeded(lost_at_worst, shards.total + uncounted) {
        losses.refute(Extent::Group, LossProof::LostParts);
    }

    let has_loss = losses.has(LossProof::LostParts) || lost_max.exceeded(shards.lost, shards.total);
    if !has_loss {
        history.loss_reporters.clear();
        history.total_before_loss = Some(shards.total);
    }

    match classify_parts(&shards, noun, lost_max) {
        PartsState::Healthy => history.lost_since = None,
        PartsState::Degraded(description) => {
            history.lost_since = None;
            judgement.evidence.margin = judgement.evidence.margin.min(0);
            lower_all(judgement, Standing::Degraded, &description);
        }
        PartsState::TooManyLost(description) => {
            losses.cite(Extent::Group, LossProof::LostParts);
            history.record_loss_reporters(case.round, &judgement.evidence);

            let (standing, description) =
                case.electing_then(history.lost_for(case.now), description, Standing::NoQuorum);
            judgement.evidence.margin = judgement.evidence.margin.min(-1);
            lower_all(judgement, standing, &description);
        }
    }
}

/// Whether the member that reported `facts` takes part in the quorum that `evidence` describes.
fn is_in_quorum(facts: &Facts, evidence: &Evidence) -> bool {
    match facts {
        Facts::Raft(facts) => {
            // Not every member reports a term, and the verdict may have none to compare it with.
            let has_matching_term =
                facts.term == 0 || evidence.term.is_none_or(|term| facts.term == term);
            facts.leader.is_some() && has_matching_term
        }
        Facts::Peer(facts) => facts.claims_quorum(evidence.voters / 2 + 1),
        _ => true,
    }
}

/// The reports of the members in the quorum, each with the member's position.
fn quorum_reports<'a>(
    round: &'a Round,
    evidence: &Evidence,
) -> impl Iterator<Item = (usize, &'a Shards)> {
    round
        .views
        .iter()
        .enumerate()
        .filter_map(|(position, view)| {
            let facts = view.facts()?;
            let shards = facts.shards()?;
            is_in_quorum(facts, evidence).then_some((position, shards))
        })
}

/// Combines the reports of the members in the quorum; `None` if no member reports about parts.
///
/// If members report their own parts, the result is the sum. Otherwise it is the worst report about
/// the whole system.
fn combine_reports(round: &Round, evidence: &Evidence) -> Option<Shards> {
    let mut worst: Option<&Shards> = None;
    let mut sum: Option<Shards> = None;
    for (_, shards) in quorum_reports(round, evidence) {
        match shards.scope {
            ShardScope::Whole => {
                if worst.is_none_or(|worst| worst.badness() < shards.badness()) {
                    worst = Some(shards);
                }
            }
            ShardScope::Own => match &mut sum {
                Some(sum) => sum.add(shards),
                None => sum = Some(shards.clone()),
            },
        }
    }

    sum.or_else(|| worst.cloned())
}

/// Lowers the standings of the group and of all regions to `lowered`.
fn lower_all(judgement: &mut Judgement, lowered: Standing, description: &str) {
    lower(
        &mut judgement.verdict,
        &mut judgement.reason,
        lowered,
        description,
    );
    for (standing, reason) in judgement.regions.values_mut() {
        lower(standing, reason, lowered, description);
    }
}

/// Lowers one standing to `lowered`, unless it already shows a worse problem.
fn lower(standing: &mut Standing, reason: &mut String, lowered: Standing, description: &str) {
    if lowered == Standing::Degraded {
        if standing.serves() {
            // An earlier reason for being degraded still holds.
            *reason = format!("{description}; {reason}");
            *standing = lowered;
        }
    } else if standing.commits() {
        *reason = description.to_owned();
        *standing = lowered;
    }
}

/// How the number of lost parts compares with the tolerated number. The text describes the parts.
pub(super) enum PartsState {
    /// No part is lost, and none is critical.
    Healthy,
    /// Some parts are lost or critical, but that is tolerated.
    Degraded(String),
    /// More parts are lost than is tolerated.
    TooManyLost(String),
}

/// Compares the lost parts with what is tolerated. `noun` is what the system calls its parts.
pub(super) fn classify_parts(shards: &Shards, noun: &str, lost_max: LostMax) -> PartsState {
    let Shards {
        total,
        lost,
        critical,
        ..
    } = *shards;

    let description = if lost > 0 {
        let names = list_names(&shards.names, lost);
        format!("{lost} of {total} {noun} cannot take a write{names}")
    } else if critical > 0 {
        let names = list_names(&shards.names, critical);
        format!("{critical} of {total} {noun} can lose no further member{names}")
    } else {
        return PartsState::Healthy;
    };

    if lost_max.exceeded(lost, total) {
        PartsState::TooManyLost(description)
    } else {
        PartsState::Degraded(description)
    }
}

/// The known `names` of `count` parts in brackets, to append to another text; empty if there are
/// none.
fn list_names(names: &[String], count: u64) -> String {
    if names.is_empty() {
        return String::new();
    }

    let more = if count > names.len() as u64 {
        ", …"
    } else {
        ""
    };
    format!(" ({}{more})", names.join(", "))
}
