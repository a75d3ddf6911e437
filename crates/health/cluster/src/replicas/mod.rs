//! Judging a system without a leader, where every token range has replicas of its own: Cassandra.
//!
//! There is no quorum of the whole. Whether a read or write finds the replicas that its consistency
//! level takes depends on the token range and on the node that is asked. So each region is judged
//! separately, from the best of its own members that answers:
//! 1. The ring and the replication are those that a majority of the configured members report
//!    alike; the configuration may override the replication. They stay valid while fewer members
//!    answer.
//! 2. A replica counts if it answers us, hears the member that would ask it, and is heard by that
//!    member. Heartbeats that one node has of another can be old, but never too new, because only
//!    the node itself makes them. What a node thinks of its peers (up, down) is not asked.
//! 3. A replica that is silent to us while others still hear it is in doubt, and so is one of which
//!    no member reports anything. In doubt the read at the consistency level decides: one that
//!    passes proves the ranges that are in doubt, one that keeps failing at every member of the
//!    region disproves them. Otherwise the region is unknown.
//! 4. More ranges lost than is tolerated: electing, and lost after the time to truth. Fewer lost
//!    ranges, or some that one more loss would end: degraded.
//! 5. A read that keeps failing at every member of a region disproves even a ring that looks
//!    complete. A read that passes excuses no lost range, because it went through only one of them;
//!    but if all ranges are reported as lost, it proves the reports wrong.
//! 6. A login that fails for lack of replicas is no denial: the member is alive, and reports
//!    nothing.
//! 7. Regions that do not hear each other, but each reach their consistency level, continue
//!    separately: none is lost, but their writes diverge. The group reports that (`sides`), and its
//!    regions keep their standing.
//! 8. A region that was lost is back once no node keeps hints for its members any more.

mod notes;
mod region;
mod tally;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::notes::Notes;
use self::tally::Tally;
use self::view::ReplicaView;
use super::absent::{Absent, Turnout, may_have_hidden_quorum, standing_without_answers};
use super::case::Case;
use super::past::Past;
use super::same_cluster::of_one_cluster;
use super::{Evidence, Facts, Judgement, ReplicaFacts, Standing};
use pointsman_base::RegionId;
use pointsman_config::{CassandraOptions, SilentMeans};

pub(super) fn judge(
    options: &CassandraOptions,
    case: &Case<'_>,
    past: &mut Past,
    notes: &mut Notes,
) -> Judgement {
    let answered = answered(case);
    notes.learn(options, case, &answered);
    let view_of_ring = ReplicaView {
        options,
        case: *case,
        answered: &answered,
        notes,
    };

    let mut regions = BTreeMap::new();
    let mut worst: Option<Tally> = None;
    for (region, local) in case.group.by_region() {
        let (standing, description, tally) = region::stands(&view_of_ring, past, region, &local);
        if let Some(tally) = tally
            && worst
                .as_ref()
                .is_none_or(|worst| worst.badness() < tally.badness())
        {
            worst = Some(tally);
        }

        if standing.serves()
            && past.losses.includes(region)
            && view_of_ring.has_untested_heartbeat()
        {
            let description = "it was lost, and not all heartbeats have been seen to advance since";
            regions.insert(region, (Standing::Unknown, description.to_owned()));
        } else {
            regions.insert(region, (standing, description));
        }
    }

    where_nobody_is_left(case, &answered, &mut regions);

    let sides = view_of_ring.sides();
    let mut evidence = Evidence {
        voters: case.group.members.len(),
        reached: answered.len(),
        agreeing: sides.iter().map(BTreeSet::len).max().unwrap_or(0),
        sides: (!sides.is_empty()).then_some(sides.len() as u64),
        ..Evidence::default()
    };
    if let Some(tally) = worst {
        evidence.margin = tally.margin;
        evidence.parts_total = Some(tally.shards.total);
        evidence.parts_lost = Some(tally.shards.lost);
        evidence.parts_critical = Some(tally.shards.critical);
    }

    let absent = Absent::count(&case.round.views);
    let (verdict, reason) =
        if answered.is_empty() && regions.values().all(|(it, _)| !it.is_measured()) {
            standing_without_answers("voter", &absent, &case.round.views)
        } else {
            whole(case, (&absent, answered.len()), &regions, &sides)
        };
    let regions = if case.group.inside.is_none() {
        regions
    } else {
        BTreeMap::new()
    };
    Judgement {
        verdict,
        reason,
        evidence,
        regions,
    }
}

/// The group has the standing of its best region, but is degraded if another region has a problem.
fn whole(
    case: &Case<'_>,
    (absent, answered): (&Absent, usize),
    regions: &BTreeMap<RegionId, (Standing, String)>,
    sides: &[BTreeSet<usize>],
) -> (Standing, String) {
    let stands = |standing: Standing| standing <= Standing::Degraded;
    let best = regions
        .values()
        .filter(|(standing, _)| standing.is_measured())
        .min();
    let worst = regions.values().max();
    match (best, worst) {
        (Some(best), Some(worst)) if stands(best.0) => {
            let worst = if stands(worst.0) {
                worst.1.clone()
            } else {
                format!("not in every region: {}", worst.1)
            };
            // The first member of each of the first two sides, to name them.
            match sides
                .get(1)
                .and_then(|other| Some((sides[0].first()?, other.first()?)))
            {
                Some((one, other)) => {
                    let one = case.place(*one);
                    let other = case.place(*other);
                    let description =
                        "do not hear each other: each side misses the writes of the other";
                    (
                        Standing::Degraded,
                        format!("{one} and {other} {description}; {worst}"),
                    )
                }
                None if regions
                    .values()
                    .all(|(standing, _)| *standing == Standing::Quorum) =>
                {
                    (Standing::Quorum, worst)
                }
                None => (Standing::Degraded, worst),
            }
        }
        // Where it was measured it fails. A region that could not be measured may still be working,
        // and the group with it.
        (Some(best), Some(worst)) if may_work_unseen(case) && !worst.0.is_measured() => {
            (worst.0, format!("{}; elsewhere: {}", best.1, worst.1))
        }
        (Some(best), _)
            if may_have_hidden_quorum(
                case,
                absent,
                Turnout::of(case.group.members.len(), answered),
            ) =>
        {
            (
                Standing::Unknown,
                format!("{}; the others may still have a quorum", best.1),
            )
        }
        (Some(best), _) => best.clone(),
        (None, Some(worst)) => worst.clone(),
        _ => (Standing::Unknown, "no members".to_owned()),
    }
}

/// If all members of a region refuse connections, its clients go elsewhere: the region stands no
/// better than the best one where a member answers.
fn where_nobody_is_left(
    case: &Case<'_>,
    answered: &BTreeMap<usize, &ReplicaFacts>,
    regions: &mut BTreeMap<RegionId, (Standing, String)>,
) {
    let (answering, gone): (Vec<_>, Vec<_>) = (case.group.by_region().into_iter())
        .partition(|(_, local)| local.iter().any(|member| answered.contains_key(member)));
    let best = answering
        .iter()
        .map(|(region, _)| regions[region].clone())
        .min();
    for (region, _) in gone {
        if let Some(best) = best.as_ref().filter(|best| best.0 > Standing::Degraded)
            && regions[&region].0 == Standing::Degraded
        {
            regions.insert(region, best.clone());
        }
    }
}

/// Whether a silent region may still be working.
fn may_work_unseen(case: &Case<'_>) -> bool {
    case.group.inside.is_none()
        && case.cluster.silent_means.unwrap_or_default() == SilentMeans::Unknown
}

/// Members of the cluster that most answers come from.
fn answered<'a>(case: &Case<'a>) -> BTreeMap<usize, &'a ReplicaFacts> {
    let mut answers: Vec<(usize, &ReplicaFacts)> = case.answers(|facts| match facts {
        Facts::Replica(facts) => Some(&**facts),
        _ => None,
    });
    of_one_cluster(&mut answers, |(_, facts)| &facts.cluster);
    answers.into_iter().collect()
}
