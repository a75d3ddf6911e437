//! Judging a system by a canary alone: a small write and a read back, through each member.
//!
//! For systems that report nothing about their quorum. Each member is an entry point, mostly the
//! endpoint of one region.
//! 1. A canary that passes proves that writes work through this entry point, whatever other members
//!    report.
//! 2. A definite refusal (standing `read_only` if the member says that it takes no writes at all),
//!    or no reply from a member that accepted the request, is a failure once it has lasted for the
//!    time to truth. Until then it proves nothing: a write that timed out may have been done all
//!    the same, and a single failed write is not worth a failover.
//! 3. A refused connection counts as a failure only if the group was ever seen to work; otherwise
//!    the address may be wrong.
//! 4. A member that denies us, throttles us, sends an invalid response or cannot be reached:
//!    unknown.
//!
//! Each region has the standing of its own entry points; the group has that of its best region.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::absent::{Absent, first_error};
use super::case::Case;
use super::past::Past;
use super::{CanaryFacts, Evidence, Facts, Judgement, NodeView, Standing};

pub(super) fn judge(case: &Case<'_>, past: &mut Past) -> Judgement {
    let views = &case.round.views;
    let regions: BTreeMap<RegionId, (Standing, String)> = case
        .group
        .by_region()
        .into_iter()
        .map(|(region, members_there)| {
            (region, region_standing(case, past, region, &members_there))
        })
        .collect();

    let passed = views.iter().filter(|view| passes(view)).count();
    let members = case.group.members.len();
    let evidence = Evidence {
        voters: members,
        reached: views
            .iter()
            .filter(|view| matches!(view, NodeView::Answered(_)))
            .count(),
        agreeing: passed,
        margin: passed as i64 - 1,
        ..Evidence::default()
    };

    // Standings are ordered from good to bad, except for the two that mean that nothing was
    // measured.
    let best = regions
        .values()
        .filter(|(standing, _)| standing.is_measured())
        .min();
    let worst = regions.values().max();
    let (verdict, reason) = match (best, worst) {
        (Some((Standing::Quorum, _)), _) if passed == members => (
            Standing::Quorum,
            format!("a write and its read pass through all {members} members"),
        ),
        (Some((Standing::Quorum, _)), Some((_, why))) => (
            Standing::Degraded,
            format!("a write and its read pass through {passed} of {members}; {why}"),
        ),
        // Where it was measured it fails; where it could not be measured it may pass.
        (Some(_), Some(unknown)) if !unknown.0.is_measured() => unknown.clone(),
        (Some(best), _) => best.clone(),
        (None, Some(worst)) => worst.clone(),
        (None, None) => (Standing::Unknown, "no members".to_owned()),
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

fn passes(view: &NodeView) -> bool {
    matches!(view, NodeView::Answered(Facts::Canary(CanaryFacts::Passed)))
}

/// Standing of one region, whose members are at the positions `members_there`.
fn region_standing(
    case: &Case<'_>,
    past: &mut Past,
    region: RegionId,
    members_there: &[usize],
) -> (Standing, String) {
    if let Some(position) = members_there
        .iter()
        .find(|position| passes(&case.round.views[**position]))
    {
        past.cut_off.remove(&region);
        return (
            Standing::Quorum,
            format!(
                "a write and its read pass through {}",
                case.place(*position)
            ),
        );
    }

    let failures: Vec<String> = members_there
        .iter()
        .filter_map(|position| match &case.round.views[*position] {
            NodeView::Answered(Facts::Canary(
                CanaryFacts::Failed(why) | CanaryFacts::ReadOnly(why),
            )) => Some(why.clone()),
            NodeView::Answered(Facts::Canary(CanaryFacts::Hung)) => Some(format!(
                "a write or its read hangs at {}",
                case.place(*position)
            )),
            NodeView::Refused(why) if past.seen_well => Some(why.clone()),
            _ => None,
        })
        .collect();
    match failures.first() {
        // Only if every member fails: one that denies us or is silent may be healthy.
        Some(why) if failures.len() == members_there.len() => {
            let read_only = |view: &NodeView| {
                matches!(
                    view,
                    NodeView::Answered(Facts::Canary(CanaryFacts::ReadOnly(_)))
                )
            };

            // Read-only only if all members say so; otherwise one that should take writes does not.
            let then = if case.views_of(members_there).all(read_only) {
                Standing::ReadOnly
            } else {
                Standing::NoQuorum
            };
            let since = *past.cut_off.entry(region).or_insert(case.now);
            case.in_time(case.now.since(since), why.clone(), then)
        }
        _ => {
            past.cut_off.remove(&region);
            let absent = Absent::count(case.views_of(members_there));
            let error = first_error(case.views_of(members_there)).unwrap_or("no answer");
            let description = format!("{error}{}", absent.bracketed());
            if absent.silent == members_there.len() {
                (Standing::Unreachable, description)
            } else {
                (Standing::Unknown, description)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::{GroupId, Mono};
    use pointsman_config::{Canary, CanaryOptions, Cluster, ClusterKind, Endpoint, Group, Member};

    use super::*;
    use crate::bench::{self, SECOND};
    use crate::{Memory, Round, judge};

    struct Bench {
        cluster: Cluster,
        group: Group,
        memory: Memory,
        now: Mono,
    }

    impl Bench {
        fn new(regions: &[u16]) -> Self {
            let members = regions.iter().enumerate().map(|(n, region)| Member {
                region: RegionId(*region),
                endpoint: Endpoint::Http(format!("http://m{n}/canary").parse().unwrap()),
            });
            Self {
                cluster: bench::cluster(ClusterKind::Canary(Box::new(Canary::Http(
                    CanaryOptions::default(),
                )))),
                group: bench::group(members, false),
                memory: Memory::well(),
                now: Mono(100 * SECOND),
            }
        }

        /// One round: `p`assed, `f`ailed, `r`ead-only, `h`ung, `x` refused, `-` silent, `?` denied.
        fn round(&mut self, states: &str) -> Judgement {
            self.now = self.now + SECOND;
            let canary = |facts| NodeView::Answered(Facts::Canary(facts));
            let views = states.chars().map(|state| match state {
                'p' => canary(CanaryFacts::Passed),
                'f' => canary(CanaryFacts::Failed("503".into())),
                'r' => canary(CanaryFacts::ReadOnly("read-only".into())),
                'h' => canary(CanaryFacts::Hung),
                'x' => NodeView::Refused("refused".into()),
                '?' => NodeView::Denied("denied".into()),
                _ => NodeView::Silent("silent".into()),
            });
            let round = Round {
                took: SECOND,
                ..Round::of(GroupId(0), views.collect())
            };
            judge(
                &self.cluster,
                &self.group,
                &round,
                &mut self.memory,
                self.now,
            )
        }

        fn settled(&mut self, states: &str) -> Judgement {
            for _ in 0..7 {
                self.round(states);
            }
            self.round(states)
        }
    }

    #[test]
    fn every_combination_of_three_regions() {
        let letters = ['p', 'f', 'r', 'h', 'x', '-', '?'];
        for code in 0..letters.len().pow(3) {
            let states: String = (0..3u32)
                .map(|place| letters[code / letters.len().pow(place) % letters.len()])
                .collect();
            let count = |wanted: &str| {
                states
                    .chars()
                    .filter(|state| wanted.contains(*state))
                    .count()
            };
            let judged = Bench::new(&[0, 1, 2]).settled(&states);
            let expected = match (count("p"), count("-"), count("?")) {
                (3, ..) => Standing::Quorum,
                (1.., ..) => Standing::Degraded,
                (0, _, 1..) => Standing::Unknown,
                (0, 1.., 0) => Standing::Unreachable,
                // The group has the standing of its best region.
                _ if count("r") > 0 => Standing::ReadOnly,
                _ => Standing::NoQuorum,
            };

            assert_eq!(judged.verdict, expected, "{states}: {}", judged.reason);
            for (n, state) in states.chars().enumerate() {
                let own = match state {
                    'p' => Standing::Quorum,
                    'r' => Standing::ReadOnly,
                    'f' | 'h' | 'x' => Standing::NoQuorum,
                    '-' => Standing::Unreachable,
                    _ => Standing::Unknown,
                };
                assert_eq!(judged.regions[&RegionId(n as u16)].0, own, "{states}");
            }
        }
    }

    #[test]
    fn a_write_that_timed_out_once_is_no_failure() {
        for failing in ["h", "f", "x", "r"] {
            let mut bench = Bench::new(&[0]);
            for _ in 0..6 {
                assert_eq!(
                    bench.round(failing).verdict,
                    Standing::Electing,
                    "{failing}"
                );
            }

            assert_eq!(
                bench.round("p").verdict,
                Standing::Quorum,
                "the timer restarts"
            );
            for _ in 0..6 {
                assert_eq!(
                    bench.round(failing).verdict,
                    Standing::Electing,
                    "{failing}"
                );
            }

            let lost = if failing == "r" {
                Standing::ReadOnly
            } else {
                Standing::NoQuorum
            };
            assert_eq!(bench.round(failing).verdict, lost, "{failing}");

            // A round that could not be measured restarts the timer.
            assert_eq!(bench.round("?").verdict, Standing::Unknown);
            assert_eq!(
                bench.round(failing).verdict,
                Standing::Electing,
                "{failing}"
            );
        }
    }

    #[test]
    fn another_way_into_the_same_region() {
        let mut bench = Bench::new(&[0, 0]);
        assert_eq!(
            bench.settled("fp").regions[&RegionId(0)].0,
            Standing::Quorum
        );
        assert_eq!(
            bench.settled("ff").regions[&RegionId(0)].0,
            Standing::NoQuorum
        );
        assert_eq!(
            bench.settled("rr").regions[&RegionId(0)].0,
            Standing::ReadOnly
        );
        assert_eq!(
            bench.settled("rf").regions[&RegionId(0)].0,
            Standing::NoQuorum
        );
        assert_eq!(
            bench.settled("f?").regions[&RegionId(0)].0,
            Standing::Unknown
        );
    }

    #[test]
    fn a_group_never_seen_working_is_unknown() {
        let mut bench = Bench::new(&[0]);
        bench.memory = Memory::default();
        assert_eq!(bench.settled("x").verdict, Standing::Unknown);
    }
}
