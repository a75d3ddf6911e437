//! The parts of a sharded system: queues, partitions, tablets, ranges.
//!
//! A system that has its quorum as a whole may still have lost it for some of its parts: each is a
//! small group of its own, on its own choice of members. What members report about the parts is
//! judged on top of the judgement of the whole:
//! 1. Only while the whole can commit: what a minority reports about the parts is old.
//! 2. Only members that take part in the quorum count, and of their reports the worst. All stale
//!    answers that were recorded are too good, never too bad: an isolated leader keeps calling its
//!    queues running. A report that is bad for a moment only, as while the leaders of many parts
//!    are re-elected, does not outlast the time to truth.
//! 3. More parts lost than the configuration tolerates: electing, and lost after the time to
//!    truth. Fewer, or some that one more loss would end: degraded.
//! 4. If the members leave open whether any part takes a write: electing, and unknown after the
//!    time to truth.
//! 5. A linearizable probe proves only the one part that it went through, so that it excuses no
//!    other.
//! 6. A loss ends only if it would also end with every part lost whose state is not reported.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use pointsman_base::Mono;
use pointsman_config::LostMax;

use super::case::Case;
use super::losses::{Extent, LossProof, Losses};
use super::{Evidence, Facts, Judgement, NodeView, PeerFacts, Round, Standing};
use crate::facts::shards::{ShardScope, Shards};

/// What is remembered of the parts between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PartsHistory {
    /// Since when more parts are lost than is tolerated.
    lost_since: Option<Mono>,
    /// The members that have counted lost parts of their own since too many were lost.
    witnesses: BTreeSet<usize>,
    /// The number of all parts before that; `None` if the loss began before this process did.
    total: Option<u64>,
}

impl PartsHistory {
    fn note_loss(&mut self, round: &Round, evidence: &Evidence) {
        let witnesses = reports(round, evidence).filter(|(_, shards)| shards.lost > 0);
        self.witnesses
            .extend(witnesses.map(|(position, _)| position));
    }

    /// How many lost parts may be missing from a sum of reports, because the members that counted
    /// them do not report.
    fn uncounted(&self, round: &Round, evidence: &Evidence, sum: &Shards) -> u64 {
        if sum.scope == ShardScope::Whole {
            return 0;
        }

        let reporting: BTreeSet<usize> = reports(round, evidence)
            .map(|(position, _)| position)
            .collect();

        match self.total {
            Some(_) if self.witnesses.is_subset(&reporting) => 0,
            // Other members take over the counting of the parts that they share.
            Some(total) => total.saturating_sub(sum.total),
            // After a restart, any member that may be running could have been the witness.
            None => {
                let views = round.views.iter();
                let running = views
                    .filter(|view| !matches!(view, NodeView::Refused(_)))
                    .count();
                if reporting.len() < running {
                    sum.total
                } else {
                    0
                }
            }
        }
    }
}

/// Whether the member that reported these facts takes part in the quorum that was found.
fn within(facts: &Facts, evidence: &Evidence) -> bool {
    match facts {
        // Not every member of a system reports a term, and the verdict may have none to compare it
        // with.
        Facts::Raft(raft) => {
            raft.leader.is_some()
                && (raft.term == 0 || evidence.term.is_none_or(|term| raft.term == term))
        }
        Facts::Peer(PeerFacts {
            live: Some(live), ..
        }) => *live > 0,
        Facts::Peer(peer) => peer.sees.len() > evidence.voters / 2,
        _ => true,
    }
}

/// The reports of the members in the quorum, by position.
fn reports<'a>(round: &'a Round, evidence: &Evidence) -> impl Iterator<Item = (usize, &'a Shards)> {
    round
        .views
        .iter()
        .enumerate()
        .filter_map(|(position, view)| match view {
            NodeView::Answered(facts) if within(facts, evidence) => {
                Some((position, facts.shards()?))
            }
            _ => None,
        })
}

/// The reports of the members in the quorum, put together. `None`: none of them reports about
/// parts.
fn gather(round: &Round, evidence: &Evidence) -> Option<Shards> {
    let mut whole: Option<&Shards> = None;
    let mut own: Option<Shards> = None;
    for (_, shards) in reports(round, evidence) {
        match shards.scope {
            ShardScope::Whole if whole.is_none_or(|worst| worst.badness() < shards.badness()) => {
                whole = Some(shards);
            }
            ShardScope::Whole => {}
            ShardScope::Own => match &mut own {
                Some(sum) => sum.add(shards),
                None => own = Some(shards.clone()),
            },
        }
    }

    own.or_else(|| whole.cloned())
}

/// Lowers the judgement of the whole to what the state of the parts allows.
pub(super) fn weigh(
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
    let Some(shards) = gather(case.round, &judgement.evidence) else {
        return;
    };

    if let Some(why) = shards.unknown_reason {
        let lasting = case.now.since(*history.lost_since.get_or_insert(case.now));
        let (standing, description) = case.in_time(lasting, why.to_owned(), Standing::Unknown);
        return worsen_all(judgement, standing, &description);
    }

    judgement.evidence.parts_total = Some(shards.total);
    judgement.evidence.parts_lost = Some(shards.lost);
    judgement.evidence.parts_critical = Some(shards.critical);

    let uncounted = history.uncounted(case.round, &judgement.evidence, &shards);
    if !lost_max.exceeded(
        shards.lost + shards.doubtful + uncounted,
        shards.total + uncounted,
    ) {
        losses.refute(Extent::Group, LossProof::LostParts);
    }

    if !losses.has(LossProof::LostParts) && !lost_max.exceeded(shards.lost, shards.total) {
        history.witnesses.clear();
        history.total = Some(shards.total);
    }

    let (standing, description) = match found(&shards, noun, lost_max) {
        Found::Well => {
            history.lost_since = None;
            return;
        }
        Found::Some(description) => {
            history.lost_since = None;
            (Standing::Degraded, description)
        }
        Found::TooMany(description) => {
            losses.cite(Extent::Group, LossProof::LostParts);
            history.note_loss(case.round, &judgement.evidence);
            let lasting = case.now.since(*history.lost_since.get_or_insert(case.now));
            case.in_time(lasting, description, Standing::NoQuorum)
        }
    };

    let margin = &mut judgement.evidence.margin;
    *margin = (*margin).min(if standing == Standing::Degraded {
        0
    } else {
        -1
    });
    worsen_all(judgement, standing, &description);
}

fn worsen_all(judgement: &mut Judgement, standing: Standing, description: &str) {
    worsen(
        &mut judgement.verdict,
        &mut judgement.reason,
        standing,
        description,
    );
    for (known, reason) in judgement.regions.values_mut() {
        worsen(known, reason, standing, description);
    }
}

/// Lowers the standing of a region, or of the group, to that of the parts.
fn worsen(known: &mut Standing, reason: &mut String, standing: Standing, description: &str) {
    let worse = match standing {
        Standing::Degraded => matches!(*known, Standing::Quorum | Standing::Degraded),
        _ => known.commits(),
    };
    if worse {
        *reason = match standing {
            // The reason why it was degraded before still holds.
            Standing::Degraded => format!("{description}; {reason}"),
            _ => description.to_owned(),
        };
        *known = standing;
    }
}

/// How the lost parts compare with the tolerated number, with the reason.
pub(super) enum Found {
    /// No part is lost, and none is critical.
    Well,
    /// Some parts are lost or critical, and that is tolerated.
    Some(String),
    /// More parts are lost than is tolerated.
    TooMany(String),
}

/// Compares the lost parts with what is tolerated.
pub(super) fn found(shards: &Shards, noun: &str, lost_max: LostMax) -> Found {
    let Shards {
        total,
        lost,
        critical,
        names,
        ..
    } = shards;
    let names = match names.len() as u64 {
        0 => String::new(),
        shown => {
            let more = if *(if *lost > 0 { lost } else { critical }) > shown {
                ", …"
            } else {
                ""
            };
            format!(" ({}{more})", names.join(", "))
        }
    };

    let description = match (lost, critical) {
        (0, 0) => return Found::Well,
        (0, _) => format!("{critical} of {total} {noun} can lose no further member{names}"),
        _ => format!("{lost} of {total} {noun} cannot take a write{names}"),
    };
    if lost_max.exceeded(*lost, *total) {
        Found::TooMany(description)
    } else {
        Found::Some(description)
    }
}
