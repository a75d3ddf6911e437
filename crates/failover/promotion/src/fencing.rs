//! Role `reader`, as a stage or as an obligation: ensures that no application can write on the
//! given servers, and counts the commits that only those servers have.

use std::cmp::Ordering;

use pointsman_workflow::{Hazard, OwedFence, TookOver};

use super::describe;
use super::request::{Case, refuse_if_any};
use super::snapshot::{Concern, Reachable, ReportedState, ServerId, WriteRole};
use super::verdict::{AttemptPlan, Obstacle, Planned, Step};
use crate::compare_histories::{compare_by_history, compare_by_promotion, newest, surplus};

pub(super) fn assess(case: Case<'_>) -> Result<Planned, Obstacle> {
    let writer = newest_other_primary(case);
    let mut plan = AttemptPlan {
        writer: writer.map(|(id, _)| id),
        ..AttemptPlan::default()
    };
    plan.unfenced = case
        .snapshot
        .absent()
        .map(|(id, _)| id)
        .filter(|id| is_target(case, *id))
        .collect();
    let targets: Vec<Reachable<'_>> = case
        .snapshot
        .reachable()
        .filter(|(id, _)| is_target(case, *id))
        .collect();
    if targets.is_empty()
        && let Some((id, absence)) = case.snapshot.absent().find(|(id, _)| is_target(case, *id))
    {
        return Err(case.unreachable(id, absence));
    }

    let mut hazards = Vec::new();
    let mut reasons = Vec::new();
    for target @ (id, state) in targets {
        let name = case.name(id);
        if !state.is_primary() {
            let stalled = state
                .stalled
                .as_ref()
                .map_or_else(String::new, |why| format!(" ({why})"));
            plan.remarks
                .push(format!("{name} is already a reader{stalled}"));
            plan_count_and_follow(case, target, writer, &mut plan);
            continue;
        }

        if let Some(why) = case
            .op()
            .owed
            .as_deref()
            .and_then(|owed| exemption(case, owed, target, writer))
        {
            plan.remarks.push(why);
            continue;
        }

        let successor = writer.filter(|(_, writer)| compare_by_promotion(writer, state).is_gt());
        let rival =
            writer.filter(|(_, writer)| writer.role == WriteRole::Writer && successor.is_none());
        let is_stage = case.op().owed.is_none();
        let is_newest = case
            .others(id)
            .all(|(_, other)| compare_by_history(other, state).is_le());
        let was_writer = is_stage && rival.is_none() && is_newest && case.is_current_writer(target);
        if state.role == WriteRole::Writer {
            // Fencing the current writer begins a planned move.
            let concerns = [Concern::Access, Concern::Fence, Concern::Handover];
            refuse_if_any(case.refusals_for(target, &concerns[..if was_writer { 3 } else { 2 }]))?;
            if is_stage && let Some((other, rival)) = rival {
                hazards.push(Hazard::Ahead {
                    server: case.address(id),
                    by: None,
                });
                reasons.push(describe::commits_ahead(
                    case,
                    target,
                    surplus(state, rival),
                    &case.name(other),
                ));
            }
        }

        plan.steps.push(Step::Fence {
            server: id,
            record: was_writer && state.role == WriteRole::Writer,
            was_writer,
        });
        match writer.filter(|(_, writer)| writer.role == WriteRole::Writer) {
            Some((other, _)) => plan
                .remarks
                .push(format!("{} is the writer", case.name(other))),
            None => plan
                .remarks
                .push("no other server that answers is a writer".to_owned()),
        }

        plan_count_and_follow(case, target, successor.or(rival), &mut plan);
    }

    if case.needs_approval(&hazards) {
        let reasons = reasons.join(". ");
        let region = &case.op().region;
        let is_certain = !case
            .snapshot
            .reachable()
            .any(|(_, state)| state.has_unfinished_fence());
        let accept = if is_certain { "accept" } else { "may accept" };
        let question = format!(
            "Two servers {accept} writes, and no recorded promotion decides between them. \
             {reasons}. Fence {region}?"
        );
        return Err(Obstacle::Ask { question, hazards });
    }

    Ok(if plan.steps.is_empty() {
        Planned::Already(plan)
    } else {
        Planned::Go(plan)
    })
}

/// Whether the call is about this server.
pub(super) fn is_target(case: Case<'_>, id: ServerId) -> bool {
    let only = case
        .op()
        .owed
        .as_ref()
        .and_then(|owed| owed.server.as_ref());
    case.is_in_requested_region(id)
        && only.is_none_or(|only| *only == case.op().nodes[id].target.address)
}

/// The newest primary that the call is not about. For an obligation, it must have the promotion.
pub(super) fn newest_other_primary(case: Case<'_>) -> Option<Reachable<'_>> {
    let promotion = case.op().owed.as_ref().and_then(|owed| owed.promotion);
    let primaries = case
        .snapshot
        .reachable()
        .filter(|(id, state)| state.is_primary() && !is_target(case, *id));
    newest(
        primaries.filter(|(_, state)| promotion.is_none_or(|promotion| !state.predates(promotion))),
    )
}

/// Why an obligation leaves a primary alone; `None` if it must be fenced.
pub(super) fn exemption(
    case: Case<'_>,
    owed: &OwedFence,
    (id, state): Reachable<'_>,
    writer: Option<Reachable<'_>>,
) -> Option<String> {
    let name = case.name(id);
    let has_rejoined = match owed.promotion {
        Some(promotion) => state.promotion().is_some_and(|own| own >= promotion),
        // Release 0.1 names the region in the promotion's record.
        None => state.record.as_ref().is_some_and(|record| {
            !record.is_fence()
                && record.region != case.region(id)
                && record.owed.as_deref() == Some(case.region(id))
                && state.timeline() > record.timeline
        }),
    };

    if has_rejoined {
        return Some(format!(
            "{name} has followed the writer that replaced it, and was promoted again since: what \
             was owed is settled"
        ));
    }

    let is_successor = |writer: &ReportedState| match owed.promotion {
        Some(promotion) => !writer.predates(promotion),
        None => compare_by_history(writer, state).is_gt(),
    };
    let successor_writes =
        writer.is_some_and(|(_, writer)| writer.role == WriteRole::Writer && is_successor(writer));
    (owed.undone && !successor_writes).then(|| {
        format!(
            "{name} was not fenced, because the server that replaced it is not seen to accept \
             writes"
        )
    })
}

/// Adds the step that counts the commits that only this server has, and makes the server follow
/// `writer` if there are none.
pub(super) fn plan_count_and_follow(
    case: Case<'_>,
    (id, state): Reachable<'_>,
    writer: Option<Reachable<'_>>,
    plan: &mut AttemptPlan,
) {
    // Nothing is measured against a primary that was replaced, or against a fenced one that has not
    // replaced this server.
    let writer = writer.filter(|(_, writer)| match compare_by_promotion(writer, state) {
        Ordering::Greater => {
            let is_superseded = case
                .op()
                .promoted
                .is_some_and(|promotion| writer.predates(promotion));
            !is_superseded
                && case
                    .snapshot
                    .reachable()
                    .all(|(_, other)| compare_by_promotion(writer, other).is_ge())
        }
        Ordering::Equal => writer.role == WriteRole::Writer,
        Ordering::Less => false,
    });
    let upstream = case.snapshot.upstream(state).map(|(upstream, _)| upstream);
    if state.stalled.is_none() && upstream.is_some() && upstream == writer.map(|(writer, _)| writer)
    {
        return;
    }

    match cut_to_count_against(case, state, writer) {
        Some(cut) => plan.steps.push(Step::Count {
            server: id,
            against: Some(cut),
        }),
        None if !state.is_primary() => {}
        None => plan.remarks.extend(writer.map(|(writer, _)| {
            let name = case.name(id);
            let writer = case.name(writer);
            format!(
                "{name} may have commits that {writer} lacks, which cannot be counted here: check \
                 before you change its data"
            )
        })),
    }
}

/// What the commits that only this server has are counted against, if anything.
pub(super) fn cut_to_count_against(
    case: Case<'_>,
    state: &ReportedState,
    writer: Option<Reachable<'_>>,
) -> Option<TookOver> {
    let owed = case.op().owed.as_deref();
    let of_obligation = owed.and_then(|owed| owed.promotion.zip(owed.took_over.as_ref()));
    let record = writer.and_then(|(_, writer)| writer.record.as_ref());
    let of_writer =
        record.and_then(|record| record.promotion().zip(record.notes.took_over.as_ref()));

    // The promotion that replaced this server: the server has the one before it, and lacks this
    // one.
    let mut promotions = of_obligation.into_iter().chain(of_writer);
    let replaced_at = promotions
        .find(|(promotion, cut)| state.predates(*promotion) && !state.predates(cut.after));
    let exact = writer.and_then(|(_, writer)| writer.log.as_cut());

    // A later promotion may have given up commits within the cut, unless it continues this one.
    let is_kept = |promotion| {
        let mut known = case
            .snapshot
            .reachable()
            .map(|(_, it)| it.promotion())
            .chain([case.op().promoted]);
        (writer.is_none() && known.all(|last| last <= Some(promotion)))
            || of_writer.is_some_and(|(_, cut)| cut.after == promotion)
            || record.is_some_and(|record| record.promotion() == Some(promotion))
    };

    let cut = replaced_at.map(|(promotion, cut)| TookOver {
        late: cut.late || !is_kept(promotion),
        ..cut.clone()
    });
    exact.or(cut)
}
