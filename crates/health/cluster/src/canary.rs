//! Judges a system by a canary alone: a small write and a read back, through each member.
//!
//! This is for systems that report nothing about their quorum. Each member is an entry point,
//! usually the endpoint of one region.
//! 1. A canary that passes proves that writes work through this entry point, whatever other members
//!    report.
//! 2. A definite refusal, or no reply from a member that accepted the request, is a failure once it
//!    has lasted for `time_to_truth`. Until then it proves nothing: a write that timed out may
//!    still have succeeded, and a single failed write is not worth a failover. The standing is
//!    `read_only` if the member says that it takes no writes at all.
//! 3. A refused connection counts as a failure only if the group was ever seen to work. Otherwise
//!    the address may be wrong.
//! 4. The state of a member is unknown if the member denies us, throttles us, sends an invalid
//!    response or cannot be reached.
//!
//! Each region has the standing of its own entry points. The group has that of its best region.

use pointsman_base::RegionId;

use super::absent::Absent;
use super::case::Case;
use super::past::Past;
use super::standing::{RegionStandings, best_measured};
use super::{CanaryFacts, Evidence, Facts, Judgement, NodeView, Standing};

pub(super) fn judge(case: &Case<'_>, past: &mut Past) -> Judgement {
    let mut regions = RegionStandings::new();
    for (region, local) in case.group.by_region() {
        regions.insert(region, region_standing(case, past, region, &local));
    }

    let views = &case.round.views;
    let members = case.group.members.len();
    let passed = views.iter().filter(|view| has_passed(view)).count();
    let evidence = Evidence {
        voters: members,
        reached: views.iter().filter(|view| view.is_answered()).count(),
        agreeing: passed,
        margin: passed as i64 - 1,
        ..Evidence::default()
    };

    let (verdict, reason) = group_standing(&regions, passed, members);
    let mut judgement = Judgement::of_group(verdict, reason, evidence);
    if case.spans_regions() {
        judgement.regions = regions;
    }

    judgement
}

/// The standing of the group, given that the canary has passed through `passed` of its `members`.
fn group_standing(regions: &RegionStandings, passed: usize, members: usize) -> (Standing, String) {
    let Some(worst @ (worst_standing, worst_reason)) = regions.values().max() else {
        return (Standing::Unknown, "no members".to_owned());
    };

    match best_measured(regions) {
        Some((Standing::Quorum, _)) if passed == members => {
            let reason = format!("a write and its read pass through all {members} members");
            (Standing::Quorum, reason)
        }
        Some((Standing::Quorum, _)) => {
            let reason =
                format!("a write and its read pass through {passed} of {members}; {worst_reason}");
            (Standing::Degraded, reason)
        }
        Some(best) if worst_standing.is_measured() => best.clone(),
        // The canary may pass in a region that could not be measured, so no loss is proven.
        _ => worst.clone(),
    }
}

/// The standing of one region, whose members are at the positions `local`.
fn region_standing(
    case: &Case<'_>,
    past: &mut Past,
    region: RegionId,
    local: &[usize],
) -> (Standing, String) {
    if let Some(&position) = local
        .iter()
        .find(|position| has_passed(case.view(**position)))
    {
        past.cut_off.remove(&region);
        let reason = format!(
            "a write and its read pass through {}",
            case.endpoint(position)
        );
        return (Standing::Quorum, reason);
    }

    // The region fails only if every member fails. A member that denies us or is silent may be
    // healthy.
    let failures: Vec<String> = local
        .iter()
        .filter_map(|position| describe_failure(case, past, *position))
        .collect();
    if failures.len() == local.len()
        && let Some(first_failure) = failures.first()
    {
        // Unless all members say that they are read-only, one that should take writes does not.
        let afterwards = if case.views_of(local).all(is_read_only) {
            Standing::ReadOnly
        } else {
            Standing::NoQuorum
        };
        let failing_for = case.now.since(past.mark_cut_off(region, case.now));
        return case.electing_then(failing_for, first_failure.clone(), afterwards);
    }

    past.cut_off.remove(&region);
    let absent = Absent::count(case.views_of(local));
    let error = case
        .views_of(local)
        .find_map(NodeView::error)
        .unwrap_or("no answer");
    let reason = format!("{error}{}", absent.bracketed());
    if absent.silent == local.len() {
        (Standing::Unreachable, reason)
    } else {
        (Standing::Unknown, reason)
    }
}

/// Why the canary has failed at a member; `None` if it has passed, or the result proves nothing.
fn describe_failure(case: &Case<'_>, past: &Past, position: usize) -> Option<String> {
    match case.view(position) {
        NodeView::Answered(Facts::Canary(canary)) => match canary {
            CanaryFacts::Passed => None,
            CanaryFacts::Failed(error) | CanaryFacts::ReadOnly(error) => Some(error.clone()),
            CanaryFacts::Hung => Some(format!(
                "a write or its read hangs at {}",
                case.endpoint(position)
            )),
        },
        // If the group has never worked, the address may be wrong.
        NodeView::Refused(error) if past.was_seen_working => Some(error.clone()),
        _ => None,
    }
}

fn has_passed(view: &NodeView) -> bool {
    matches!(view.facts(), Some(Facts::Canary(CanaryFacts::Passed)))
}

fn is_read_only(view: &NodeView) -> bool {
    matches!(view.facts(), Some(Facts::Canary(CanaryFacts::ReadOnly(_))))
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
