use pointsman_base::{GroupId, Mono, RegionId};
use pointsman_config::{Cluster, ClusterKind, Group, Member, PatroniOptions};

use super::*;
use crate::bench::{self, SECOND};
use crate::{Memory, NodeView, PatroniMember, Round, judge};

struct Bench {
    cluster: Cluster,
    group: Group,
    memory: Memory,
    now: Mono,
}

impl Bench {
    fn new(inside: bool) -> Self {
        let members = (0..3).map(|n| Member {
            region: RegionId(if inside { 0 } else { n }),
            endpoint: Endpoint::Http(format!("http://m{n}:8008").parse().unwrap()),
        });
        Self {
            cluster: bench::cluster(ClusterKind::Patroni(PatroniOptions::default())),
            group: bench::group(members, inside),
            memory: Memory::default(),
            now: Mono(100 * SECOND),
        }
    }

    /// One round; each letter is a member: `W`riter, to which every `r` streams, `F`ailsafe,
    /// `P`aused, `C`annot commit for lack of a standby, `M`ay be unable to, `r`eplica, `R`eplica
    /// that the store does not list, `o`ne that only knows of the first member's lease, `u`nlocked
    /// replica, `s`topping primary, `x` refused, `-` silent, `?` denied.
    fn round(&mut self, states: &str) -> Judgement {
        self.now = self.now + SECOND;
        let streaming = states.matches('r').count();
        let listed: Vec<PatroniMember> = states
            .char_indices()
            .filter(|(_, state)| "WFPCMr".contains(*state))
            .map(|(n, _)| PatroniMember {
                place: format!("m{n}:8008"),
                running: true,
            })
            .collect();
        let views = states.chars().map(|state| {
            let primary = "WFPCMs".contains(state);
            let facts = PatroniFacts {
                primary,
                running: state != 's',
                state: if state == 's' { "stopping" } else { "running" }.to_owned(),
                unlocked: matches!(state, 'u' | 'F' | 'P'),
                holder: (state == 'o').then(|| "m0:8008".to_owned()),
                failsafe: state == 'F',
                paused: state == 'P',
                commits_wait: state == 'C',
                commits_may_wait: state == 'M',
                system: "1".to_owned(),
                started: String::new(),
                timeline: 1,
                streaming: if primary { streaming } else { 0 },
                position: if state == 'R' { 50 } else { 100 },
                members: if primary { listed.clone() } else { Vec::new() },
            };
            match state {
                'x' => NodeView::Refused("connection refused".to_owned()),
                '-' => NodeView::Silent("no answer".to_owned()),
                '?' => NodeView::Denied("403".to_owned()),
                _ => NodeView::Answered(Facts::Patroni(facts)),
            }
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

    fn settled(&mut self, states: &str) -> Standing {
        for _ in 0..8 {
            self.round(states);
        }
        self.round(states).verdict
    }
}

fn well(inside: bool) -> Bench {
    let mut bench = Bench::new(inside);
    assert_eq!(bench.settled("Wrr"), Standing::Quorum);
    bench
}

#[test]
fn one_writer_with_a_lease_and_a_replica_is_well() {
    assert_eq!(well(true).settled("Wrx"), Standing::Quorum);
    assert_eq!(well(true).settled("Wxx"), Standing::Degraded);
    assert_eq!(
        well(true).settled("Frr"),
        Standing::Degraded,
        "failsafe: it keeps taking writes"
    );
    assert_eq!(well(true).settled("Prr"), Standing::Degraded);
    assert_eq!(well(true).settled("WWr"), Standing::SplitBrain);
}

#[test]
fn replicas_that_answer_200_are_no_writer() {
    // The survivor of a killed majority answers 200 to /replica, /health and /readiness for ever.
    assert_eq!(well(true).round("xxr").verdict, Standing::Electing);
    assert_eq!(well(true).settled("xxr"), Standing::NoQuorum);

    // A primary that is shutting down answers 200 to /leader.
    assert_eq!(well(true).settled("s--"), Standing::NoQuorum);
    assert_eq!(well(true).settled("rrr"), Standing::NoQuorum);

    // The writer is silent, and the lease is held.
    assert_eq!(well(true).settled("-rr"), Standing::Unknown);

    // The writer is silent, and the lease is not held.
    assert_eq!(well(true).settled("-uu"), Standing::NoQuorum);
    assert_eq!(well(true).settled("---"), Standing::Unreachable);
    assert_eq!(well(true).settled("xxx"), Standing::NoQuorum);
    assert_eq!(Bench::new(true).settled("xxx"), Standing::Unknown);
}

#[test]
fn only_the_region_that_is_cut_off_is_lost() {
    let mut bench = well(false);
    let standings = |judgement: &Judgement| {
        judgement
            .regions
            .values()
            .map(|(standing, _)| *standing)
            .collect::<Vec<_>>()
    };

    assert_eq!(standings(&bench.round("Wrr")), [Standing::Quorum; 3]);

    // A replica that answers 200 to everything, and has no key in the store.
    assert_eq!(standings(&bench.round("WRr"))[1], Standing::Electing);
    bench.settled("WRr");
    assert_eq!(
        standings(&bench.round("WRr")),
        [Standing::Quorum, Standing::NoQuorum, Standing::Quorum]
    );
    assert_eq!(standings(&bench.round("Wrr")), [Standing::Quorum; 3]);

    // The old writer is stopping, and another has taken over.
    bench.settled("sWr");
    assert_eq!(
        standings(&bench.round("sWr")),
        [Standing::NoQuorum, Standing::Quorum, Standing::Quorum]
    );
    assert_eq!(standings(&bench.round("-Wr"))[0], Standing::Unknown);
    assert_eq!(
        standings(&bench.round("xWr"))[0],
        Standing::Unknown,
        "it may still be cut off"
    );
    assert_eq!(standings(&well(false).round("xWr"))[0], Standing::Degraded);
}

#[test]
fn waiting_commits_do_not_end_with_an_unreadable_configuration() {
    assert_eq!(well(true).settled("Mxx"), Standing::Degraded);

    let mut bench = well(true);
    assert_eq!(bench.settled("Cxx"), Standing::NoQuorum);
    assert_eq!(bench.settled("Mxx"), Standing::Unknown);
    assert_eq!(bench.round("Wrx").verdict, Standing::Quorum);
}

#[test]
fn whoever_is_out_of_sight_may_be_the_writer_by_a_store_elsewhere() {
    use Standing::{NoQuorum, Unknown};

    // Without a lease, or with the old lease of a member that is no longer the writer.
    for (states, expected) in [
        ("-uu", [Unknown, NoQuorum, NoQuorum]),
        ("so-", [NoQuorum, NoQuorum, Unknown]),
        ("oo-", [NoQuorum, NoQuorum, Unknown]),
    ] {
        assert_eq!(
            well(true).settled(states),
            NoQuorum,
            "{states}: looked for by the others, too"
        );
        let mut bench = well(false);
        assert_eq!(bench.settled(states), Unknown, "{states}");
        let regions = bench.round(states).regions;
        assert_eq!(
            regions
                .values()
                .map(|(standing, _)| *standing)
                .collect::<Vec<_>>(),
            expected,
            "{states}"
        );
    }

    // The lease may be a new one, of a writer that is out of sight.
    for states in ["-oo", "sr-"] {
        assert_eq!(well(true).settled(states), Unknown, "{states}");
    }
}

#[test]
fn a_writer_whose_commits_wait_is_lost_in_time() {
    for inside in [true, false] {
        let mut bench = well(inside);
        assert_eq!(
            bench.round("Crr").verdict,
            Standing::Electing,
            "another standby may take its place"
        );
        assert_eq!(bench.round("Wrr").verdict, Standing::Quorum);
        assert_eq!(
            bench.settled("C--"),
            Standing::NoQuorum,
            "it has the lease: no other commits"
        );
        let judged = bench.round("C--");
        assert_eq!(judged.evidence.margin, -1);
        assert!(
            judged
                .regions
                .values()
                .all(|(standing, _)| *standing == Standing::NoQuorum)
        );
        assert_eq!(bench.settled("Wrr"), Standing::Quorum);
    }
}

#[test]
fn a_pause_outlives_the_daemons() {
    let mut bench = well(true);
    assert_eq!(bench.settled("Prr"), Standing::Degraded);

    // The Patroni daemons are gone; PostgreSQL keeps accepting writes.
    assert_eq!(bench.settled("xxx"), Standing::Unknown);
    assert_eq!(bench.settled("xrr"), Standing::NoQuorum, "no longer paused");

    // Pointsman was restarted meanwhile.
    bench.memory = Memory::well();
    assert_eq!(bench.settled("xxx"), Standing::Unknown);
    assert_eq!(bench.settled("xxr"), Standing::NoQuorum);
}

#[test]
fn a_member_that_denies_access_may_be_the_writer() {
    for states in ["?uu", "?xx", "?xu", "x??", "s?x"] {
        assert_eq!(well(true).settled(states), Standing::Unknown, "{states}");
        assert_eq!(well(false).settled(states), Standing::Unknown, "{states}");
    }
}
