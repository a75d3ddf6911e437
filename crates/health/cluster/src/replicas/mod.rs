//! Judges a system without a leader, in which every token range has its own replicas: Cassandra.
//!
//! There is no overall quorum. Whether a read or write finds the replicas that its consistency
//! level needs depends on the token range and on the node that is asked. So each region is judged
//! separately, from the best of its own members that answers:
//! 1. The ring and the replication are those on which a majority of the configured members agrees.
//!    The configuration may override the replication. Both stay valid while fewer members answer.
//! 2. A replica counts if it answers us, and exchanges heartbeats in both directions with the
//!    member that would ask it. The heartbeat that one node has of another can be old, but never
//!    too new, because only the node itself makes heartbeats. What a node thinks of its peers (up,
//!    down) is not asked.
//! 3. A replica is in doubt if it is silent to us while others still receive its heartbeats, or if
//!    no member reports anything about it. A read at the consistency level then decides. A read
//!    that passes proves the ranges in doubt, and one that keeps failing at every member of the
//!    region disproves them. Otherwise the region is unknown.
//! 4. If more ranges are lost than is tolerated, the region is electing, and lost after
//!    `time_to_truth`. It is degraded if fewer are lost, or if some would not survive another loss.
//! 5. A read that keeps failing at every member of a region disproves even a ring that looks
//!    complete. A read that passes excuses no lost range, because it went through only one range.
//!    But if all ranges are reported as lost, it proves the reports wrong.
//! 6. A login that fails for lack of replicas is no denial: the member is alive, and reports
//!    nothing.
//! 7. Regions that cannot reach each other, but each reach their consistency level, continue
//!    separately. No region is lost, but their writes diverge. The group reports that (`sides`),
//!    and its regions keep their standing.
//! 8. A region that was lost has recovered once no node keeps hints for its members any more.

mod history;
mod reads;
mod region;
mod tally;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::{CassandraOptions, SilentMeans};

pub(super) use self::history::ReplicasHistory;
use self::tally::Tally;
use self::view::ReplicaView;
use super::absent::{Absent, Turnout, may_have_hidden_quorum, standing_without_answers};
use super::case::Case;
use super::past::Past;
use super::same_cluster::retain_largest_cluster;
use super::standing::{RegionStandings, best_measured};
use super::{Evidence, Facts, Judgement, ReplicaFacts, Standing};

pub(super) fn judge(
    options: &CassandraOptions,
    case: &Case<'_>,
    past: &mut Past,
    history: &mut ReplicasHistory,
) -> Judgement {
    let answered = answers_by_position(case);
    history.record(options, case, &answered);
    let view = ReplicaView {
        options,
        case: *case,
        answered: &answered,
        history,
    };

    let mut regions = RegionStandings::new();
    let mut worst_tally: Option<Tally> = None;
    for (region, local) in case.group.by_region() {
        let tally = view.best_tally(&local);
        let standing = region::judge(&view, past, region, &local, tally.as_ref());
        regions.insert(region, standing);

        if let Some(tally) = tally
            && worst_tally
                .as_ref()
                .is_none_or(|worst| worst.badness() < tally.badness())
        {
            worst_tally = Some(tally);
        }
    }
    lower_regions_without_answers(&view, &mut regions);

    let sides = view.sides();
    let evidence = collect_evidence(&view, &sides, worst_tally.as_ref());
    let (verdict, reason) = group_standing(&view, &regions, &sides);

    let mut judgement = Judgement::of_group(verdict, reason, evidence);
    if case.spans_regions() {
        judgement.regions = regions;
    }

    judgement
}

/// The answers of the cluster that most answers come from.
fn answers_by_position<'a>(case: &Case<'a>) -> BTreeMap<usize, &'a ReplicaFacts> {
    let mut answers = case.answers(Facts::as_replica);
    retain_largest_cluster(&mut answers, |answer| &answer.facts.cluster);
    answers
        .into_iter()
        .map(|answer| (answer.position, answer.facts))
        .collect()
}

/// Lowers each degraded region in which no member answers to the best standing among the other
/// regions, if that is worse. The clients of such a region use members elsewhere, so it can be no
/// better than those. If no member answers anywhere, nothing shows that those members work.
fn lower_regions_without_answers(view: &ReplicaView<'_>, regions: &mut RegionStandings) {
    let (answering, without_answers): (Vec<_>, Vec<_>) = view
        .case
        .group
        .by_region()
        .into_iter()
        .partition(|(_, local)| local.iter().any(|member| view.is_answering(*member)));

    let best = answering.iter().map(|(region, _)| &regions[region]).min();
    let best = best.cloned().unwrap_or_else(|| {
        let reason = "its members refuse connections, and no other member reports its state";
        (Standing::Unknown, reason.to_owned())
    });
    let (best_standing, _) = best;
    if best_standing.serves() {
        return;
    }

    for (region, _) in without_answers {
        if matches!(regions[&region], (Standing::Degraded, _)) {
            regions.insert(region, best.clone());
        }
    }
}

fn collect_evidence(
    view: &ReplicaView<'_>,
    sides: &[BTreeSet<usize>],
    worst_tally: Option<&Tally>,
) -> Evidence {
    let mut evidence = Evidence {
        voters: view.case.group.members.len(),
        reached: view.answered.len(),
        agreeing: sides.iter().map(BTreeSet::len).max().unwrap_or(0),
        sides: (!sides.is_empty()).then_some(sides.len() as u64),
        ..Evidence::default()
    };

    if let Some(tally) = worst_tally {
        evidence.margin = tally.margin;
        evidence.parts_total = Some(tally.shards.total);
        evidence.parts_lost = Some(tally.shards.lost);
        evidence.parts_critical = Some(tally.shards.critical);
    }

    evidence
}

/// The group has the standing of its best region, but is degraded if another region has a problem.
fn group_standing(
    view: &ReplicaView<'_>,
    regions: &RegionStandings,
    sides: &[BTreeSet<usize>],
) -> (Standing, String) {
    let case = &view.case;
    let absent = Absent::count(&case.round.views);
    let best = best_measured(regions);
    if view.answered.is_empty() && best.is_none() {
        return standing_without_answers("voter", &absent, &case.round.views);
    }

    let Some((worst_standing, worst_reason)) = regions.values().max() else {
        return (Standing::Unknown, "no members".to_owned());
    };
    let Some((best_standing, best_reason)) = best else {
        return (*worst_standing, worst_reason.clone());
    };
    if best_standing.serves() {
        return standing_while_serving(case, *worst_standing, worst_reason, sides);
    }

    // No measured region serves. But a region that could not be measured may still be working, and
    // the group with it.
    let silent_means = case.cluster.silent_means.unwrap_or_default();
    if !worst_standing.is_measured() && case.spans_regions() && silent_means == SilentMeans::Unknown
    {
        return (
            *worst_standing,
            format!("{best_reason}; elsewhere: {worst_reason}"),
        );
    }

    let turnout = Turnout::simple_majority(case.group.members.len(), view.answered.len());
    if may_have_hidden_quorum(case, &absent, turnout) {
        let reason = format!("{best_reason}; the others may still have a quorum");
        return (Standing::Unknown, reason);
    }

    (*best_standing, best_reason.clone())
}

/// The standing of a group in which some region serves. It is `quorum` only if even the worst
/// region has that standing, and the members form a single side.
fn standing_while_serving(
    case: &Case<'_>,
    worst_standing: Standing,
    worst_reason: &str,
    sides: &[BTreeSet<usize>],
) -> (Standing, String) {
    let description = if worst_standing.serves() {
        worst_reason.to_owned()
    } else {
        format!("not in every region: {worst_reason}")
    };

    // A side is named by its first member.
    let mut side_names = sides
        .iter()
        .filter_map(BTreeSet::first)
        .map(|member| case.endpoint(*member));
    if let (Some(first), Some(second)) = (side_names.next(), side_names.next()) {
        let reason = format!(
            "{first} and {second} do not hear each other: each side misses the writes of the \
             other; {description}"
        );
        return (Standing::Degraded, reason);
    }

    if worst_standing == Standing::Quorum {
        (Standing::Quorum, description)
    } else {
        (Standing::Degraded, description)
    }
}
