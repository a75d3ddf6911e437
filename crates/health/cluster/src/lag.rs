//! Whether the data of a region is kept up to date.
//!
//! A judgement tells which members belong to a group that can commit. Such a member may still be
//! hours of writes behind, and a failover to it would lose those writes. For a cluster in a
//! `replication` layer, the lag is therefore compared with a separate bound.
//!
//! ```text
//!              further behind than `max`, or the group was lost
//!    ┌─────────┐ ───────────────────────────────────► ┌────────┐
//!    │ kept up │                                      │ behind │
//!    └─────────┘ ◄─────────────────────────────────── └────────┘
//!              within `max` all the time for `for`
//! ```
//! Unknown lag changes nothing. A region where no member ever reports its lag, for instance because
//! it has only arbiters, is not held to the bound.

use std::collections::BTreeMap;

use pointsman_base::{Mono, RegionId, rounded_span};
use pointsman_check::Finding;
use pointsman_config::{Cluster, Group, Lag, LagBound};

use super::facts::LogProgress;
use super::same_cluster::retain_largest_cluster;
use super::{Facts, Round, sentinel};

/// Whether one region has kept up so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LagHistory {
    /// The lag exceeded the bound, and has not been within the bound for long enough since.
    behind: bool,
    /// Since when the lag has been within the bound again.
    within_since: Option<Mono>,
}

impl LagHistory {
    /// A region that is already known to be behind.
    pub fn behind() -> Self {
        Self {
            behind: true,
            within_since: None,
        }
    }

    /// Combines the region's standing in the group with its lag.
    pub fn weigh(
        &mut self,
        standing: Finding,
        bound: LagBound,
        lag: Option<Lag>,
        now: Mono,
    ) -> Finding {
        let description = match &standing {
            Finding::Unknown(_) => return standing,
            Finding::Fail(_) => {
                *self = Self::behind();
                return standing;
            }
            Finding::Pass(description) | Finding::Hold(description) => description,
        };

        if let Some(lag) = lag
            && lag.exceeds(bound.max)
        {
            *self = Self::behind();
            return Finding::Fail(format!("{lag} behind, more than {}", bound.max));
        }
        if !self.behind {
            return standing;
        }

        // A region that was behind must stay within the bound for `bound.lasting`.
        let Some(lag) = lag else {
            return Finding::Hold(format!("{description}; its lag is unknown"));
        };
        let lasting = now.since(*self.within_since.get_or_insert(now));
        if lasting >= bound.lasting {
            *self = Self::default();
            return standing;
        }

        let lasting = rounded_span(lasting);
        let needed = rounded_span(bound.lasting);
        Finding::Hold(format!(
            "{lag} behind, within {} for {lasting} of {needed}",
            bound.max
        ))
    }
}

/// Whether a lag bound applies to a region. It does not if all answering members are of a kind that
/// never reports lag, such as arbiters.
pub fn reports_lag(group: &Group, round: &Round, region: RegionId) -> bool {
    let mut local_answers = answers_with_region(group, round)
        .filter(|(member_region, _)| *member_region == region)
        .peekable();

    // Silence is temporary, so the bound still applies while no member answers.
    local_answers.peek().is_none() || local_answers.any(|(_, facts)| facts.reports_log())
}

/// The lag of each region whose members report it. The best member of a region counts, as it does
/// for the region's standing.
pub fn lags(cluster: &Cluster, group: &Group, round: &Round) -> BTreeMap<RegionId, Lag> {
    let Some(unit) = cluster.kind.lag() else {
        return BTreeMap::new();
    };

    let logs = comparable_logs(group, round);
    let end = logs
        .iter()
        .filter(|(_, log)| log.defines_end)
        .map(|(_, log)| log.received)
        .max();
    let Some(end) = end else {
        return BTreeMap::new();
    };

    let mut smallest_lags: BTreeMap<RegionId, u64> = BTreeMap::new();
    for (region, log) in logs {
        let lag = end.saturating_sub(log.applied);
        let smallest = smallest_lags.entry(region).or_insert(lag);
        *smallest = lag.min(*smallest);
    }

    smallest_lags
        .into_iter()
        .map(|(region, lag)| (region, unit.of(lag)))
        .collect()
}

/// The logs from which lag may be computed, each with the region of its member. Lag is not measured
/// against another cluster, nor against a replaced Redis master that keeps writing.
fn comparable_logs<'a>(group: &Group, round: &'a Round) -> Vec<(RegionId, LogProgress<'a>)> {
    let mut answers: Vec<_> = answers_with_region(group, round).collect();
    retain_largest_cluster(&mut answers, |(_, facts)| facts.cluster());

    if let Some(master_run_id) = sentinel::master_run_id(round) {
        answers.retain(|(_, facts)| match facts {
            Facts::Redis(server) if server.master => server.run_id == master_run_id,
            _ => true,
        });
    }

    answers
        .into_iter()
        .map(|(region, facts)| (region, facts.log()))
        .filter(|(_, log)| log.counts_for_lag)
        .collect()
}

/// The region and the facts of each member that answered.
fn answers_with_region<'a>(
    group: &Group,
    round: &'a Round,
) -> impl Iterator<Item = (RegionId, &'a Facts)> {
    group
        .members
        .iter()
        .zip(&round.views)
        .filter_map(|(member, view)| Some((member.region, view.facts()?)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::GroupId;
    use pointsman_config::{
        Application, ClusterKind, Endpoint, EtcdOptions, HostPort, MaximumLag, Member,
        PostgresOptions, RedisSentinelOptions, UnreachableWriter,
    };

    use super::*;
    use crate::bench::{cluster, group};
    use crate::{DatabaseFacts, NodeView, RaftFacts, RedisFacts, SentinelFacts};

    fn finds(keeping: &mut LagHistory, standing: char, lag: Option<u64>, second: u64) -> char {
        let description = || "standing".to_owned();
        let standing = match standing {
            'p' => Finding::Pass(description()),
            'f' => Finding::Fail(description()),
            'h' => Finding::Hold(description()),
            _ => Finding::Unknown(description()),
        };
        let bound = LagBound {
            max: Lag::Bytes(100),
            lasting: Duration::from_secs(3),
        };
        let found = keeping.weigh(
            standing,
            bound,
            lag.map(Lag::Bytes),
            Mono(Duration::from_secs(second)),
        );
        found.as_str().chars().next().expect("a word has letters")
    }

    /// Takes the standing and the lag of each second; returns a letter for each: what they come to.
    fn run(seconds: &[(char, Option<u64>)]) -> String {
        let mut keeping = LagHistory::default();
        let found = seconds
            .iter()
            .zip(1..)
            .map(|((standing, lag), n)| finds(&mut keeping, *standing, *lag, n));
        found.collect()
    }

    #[test]
    fn passes_only_after_it_was_within_the_bound_for_the_time() {
        let near = Some(100);
        let far = Some(101);
        assert_eq!(
            run(&[
                ('p', near),
                ('p', far),
                ('p', near),
                ('p', near),
                ('p', near),
                ('p', near)
            ]),
            "pfhhhp"
        );
        assert_eq!(
            run(&[
                ('p', far),
                ('p', near),
                ('p', near),
                ('p', far),
                ('p', near)
            ]),
            "fhhfh",
            "the timer restarts"
        );
        assert_eq!(
            run(&[('p', near), ('h', near), ('h', far)]),
            "phf",
            "out of the group it is behind, too"
        );
    }

    #[test]
    fn a_lost_group_must_show_that_it_has_kept_up() {
        let near = Some(0);
        assert_eq!(
            run(&[
                ('f', None),
                ('p', near),
                ('p', near),
                ('p', near),
                ('p', near)
            ]),
            "fhhhp"
        );
    }

    #[test]
    fn unknown_lag_changes_nothing() {
        assert_eq!(run(&[('p', None), ('u', Some(500)), ('p', None)]), "pup");
        assert_eq!(
            run(&[('p', Some(500)), ('p', None), ('u', None), ('p', Some(1))]),
            "fhuh"
        );
    }

    #[test]
    fn learners_tell_how_far_they_are_and_arbiters_are_not_asked() {
        let cluster = cluster(ClusterKind::Etcd(EtcdOptions::default()));
        let members = (0..4).map(|region| Member {
            region: RegionId(region),
            endpoint: Endpoint::Port(HostPort {
                host: "db".to_owned(),
                port: region,
            }),
        });
        let group = group(members, false);
        let view = |learner: bool, arbiter: bool, term: u64, applied: u64| {
            let facts = RaftFacts {
                learner,
                arbiter,
                term,
                index: applied,
                applied,
                ..RaftFacts::default()
            };
            NodeView::Answered(Facts::Raft(facts))
        };

        let round = |learner| {
            // A voter, a learner, an arbiter, and a member that reports no more than its leader.
            let views = vec![
                view(false, false, 5, 1000),
                learner,
                view(false, true, 5, 0),
                view(false, false, 0, 0),
            ];
            Round::of(GroupId(0), views)
        };

        let reported = |applied| lags(&cluster, &group, &round(view(true, false, 5, applied)));
        assert_eq!(
            reported(10),
            [
                (RegionId(0), Lag::Entries(0)),
                (RegionId(1), Lag::Entries(990))
            ]
            .into()
        );
        assert_eq!(
            reported(1001)[&RegionId(0)],
            Lag::Entries(0),
            "the log ends where voters say"
        );
        let can = |learner| {
            let round = round(learner);
            [0, 1, 2, 3].map(|region| reports_lag(&group, &round, RegionId(region)))
        };
        assert_eq!(can(view(true, false, 5, 0)), [true, true, false, false]);
        assert_eq!(
            can(NodeView::Silent("no answer".to_owned())),
            [true, true, false, false]
        );
    }

    #[test]
    fn nobody_is_behind_those_who_are_out_of_the_group() {
        let group = group(
            (0..4).map(|region| Member {
                region: RegionId(region),
                endpoint: Endpoint::Port(HostPort {
                    host: "db".to_owned(),
                    port: region,
                }),
            }),
            false,
        );
        let reported = |kind, facts: Vec<Facts>| {
            let views = facts.into_iter().map(NodeView::Answered).collect();
            let round = Round::of(GroupId(0), views);
            lags(&cluster(kind), &group, &round)
        };
        let voter = |cluster: &str, applied| {
            let cluster = cluster.to_owned();
            Facts::Raft(RaftFacts {
                cluster,
                term: 5,
                index: applied,
                applied,
                ..RaftFacts::default()
            })
        };

        let voters = vec![voter("theirs", 9000), voter("ours", 100), voter("ours", 90)];
        let expected = [
            (RegionId(1), Lag::Entries(0)),
            (RegionId(2), Lag::Entries(10)),
        ];
        assert_eq!(
            reported(ClusterKind::Etcd(EtcdOptions::default()), voters),
            expected.into()
        );
        let server = |run_id: &str, master, offset| {
            Facts::Redis(RedisFacts {
                run_id: run_id.to_owned(),
                master,
                offset,
                ..RedisFacts::default()
            })
        };

        let sentinel = SentinelFacts {
            reaches: true,
            run_id: "new".to_owned(),
            ..SentinelFacts::default()
        };
        let servers = vec![
            Facts::Sentinel(sentinel),
            server("old", true, 9000),
            server("new", true, 100),
            server("replica", false, 90),
        ];
        let expected = [(RegionId(2), Lag::Bytes(0)), (RegionId(3), Lag::Bytes(10))];
        assert_eq!(
            reported(
                ClusterKind::RedisSentinel(RedisSentinelOptions::default()),
                servers
            ),
            expected.into()
        );
    }

    #[test]
    fn the_best_server_of_a_region_counts() {
        let options = PostgresOptions {
            local_election: None,
            replication: Default::default(),
            without_synchronous_standby: Default::default(),
            provider: None,
            cloud: None,
            ignore_operator: false,
            password: None,
            ca: None,
            identity: None,
            patroni: None,
            unreachable_writer: UnreachableWriter::Ask,
            crashing_writer: Default::default(),
            monitor: None,
            heartbeat: None,
            maximum_lag: MaximumLag::default(),
            application: Application::default(),
        };
        let cluster = cluster(ClusterKind::Postgres(Box::new(options)));
        let member = |(region, port): (u16, u16)| Member {
            region: RegionId(region),
            endpoint: Endpoint::Port(HostPort {
                host: "db".to_owned(),
                port,
            }),
        };

        let group = group([(0, 1), (1, 2), (1, 3), (2, 4)].map(member), false);
        let view = |standby: bool, replayed: u64| {
            let facts = DatabaseFacts {
                standby,
                received: 1000,
                replayed,
                ..DatabaseFacts::default()
            };
            NodeView::Answered(Facts::Database(facts))
        };

        let silent = || NodeView::Silent("no answer".to_owned());
        let round = |views| Round::of(GroupId(0), views);
        let reported = round(vec![
            view(false, 1000),
            view(true, 100),
            view(true, 990),
            silent(),
        ]);
        let expected = [(RegionId(0), Lag::Bytes(0)), (RegionId(1), Lag::Bytes(10))];
        assert_eq!(lags(&cluster, &group, &reported), expected.into());
        let without_writer = round(vec![silent(), view(true, 100), view(true, 990), silent()]);
        assert!(
            lags(&cluster, &group, &without_writer).is_empty(),
            "nobody knows where the log ends"
        );
    }
}
