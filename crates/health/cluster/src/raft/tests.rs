use std::collections::BTreeSet;

use pointsman_base::{GroupId, Mono, RegionId};
use pointsman_config::{Cluster, ClusterKind, Endpoint, EtcdOptions, Group, KafkaOptions, Member};
use pointsman_test_support::every;

use super::*;
use crate::bench::{self, SECOND};
use crate::{Facts, Linearizable, LinearizableResult, Memory, NodeView, RaftFacts, Round, judge};

/// Voters in the given regions, what is remembered of them, and a clock.
struct Bench {
    cluster: Cluster,
    group: Group,
    memory: Memory,
    now: Mono,
    read: Option<LinearizableResult>,
    /// Names of the voters, as every member reports them; empty where the system keeps no list.
    electorate: BTreeSet<String>,
}

impl Bench {
    fn new(regions: &[u16], inside: bool) -> Self {
        let members = regions.iter().enumerate().map(|(n, region)| Member {
            region: RegionId(*region),
            endpoint: Endpoint::Http(format!("http://m{n}:2379").parse().unwrap()),
        });
        Self {
            cluster: bench::cluster(ClusterKind::Etcd(EtcdOptions::default())),
            group: bench::group(members, inside),
            memory: Memory::default(),
            now: Mono(100 * SECOND),
            read: None,
            electorate: BTreeSet::new(),
        }
    }

    /// One round; each letter is a voter: `L`eads, `f`ollows, knows of `n`o leader, follows an
    /// `o`ld leader of a lower term, is such an `O`ld leader, `x` refused, `-` silent, `?` denied,
    /// `!` rubbish, `l`earner, learner that is `c`ut off, `r`efuses writes and follows, follows
    /// without reporting a `t`erm, follows a `T`hird leader without reporting a term, knows of no
    /// leader and leaves its vote `u`nknown.
    fn round(&mut self, states: &str) -> Judgement {
        self.now = self.now + SECOND;
        let leads = (states.find('L').unwrap_or(9) + 1).to_string();
        let views = states.chars().enumerate().map(|(n, state)| {
            let member = (n + 1).to_string();
            let facts = |leader: Option<&str>, term: u64| {
                NodeView::Answered(Facts::Raft(RaftFacts {
                    cluster: "ours".to_owned(),
                    member: member.clone(),
                    leader: leader.map(str::to_owned),
                    term,
                    index: if term > 0 { 50 } else { 0 },
                    applied: if term > 0 { 50 } else { 0 },
                    learner: "lc".contains(state),
                    vote_unknown: state == 'u',
                    refuses_writes: state == 'r',
                    errors: if state == 'r' {
                        vec!["alarm:NOSPACE".to_owned()]
                    } else {
                        Vec::new()
                    },
                    electorate: self.electorate.clone(),
                    ..RaftFacts::default()
                }))
            };

            match state {
                'L' | 'f' | 'l' | 'r' => facts(Some(&leads), 5),
                't' => facts(Some(&leads), 0),
                'T' => facts(Some("77"), 0),
                'n' | 'c' | 'u' => facts(None, 5),
                'o' => facts(Some("88"), 4),
                'O' => facts(Some(&member), 4),
                'x' => NodeView::Refused("refused".into()),
                '?' => NodeView::Denied("denied".into()),
                '!' => NodeView::Malformed("rubbish".into()),
                _ => NodeView::Silent("silent".into()),
            }
        });
        let linearizable = self.read.clone().map(|result| Linearizable {
            at: self.now,
            member: 0,
            result,
        });
        let round = Round {
            linearizable,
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

    /// The verdict after the time to truth.
    fn settled(&mut self, states: &str) -> Standing {
        for _ in 0..7 {
            self.round(states);
        }
        self.round(states).verdict
    }
}

fn well(n: usize) -> Bench {
    let mut bench = Bench::new(&vec![0; n], true);
    assert_eq!(
        bench.settled(&("L".to_owned() + &"f".repeat(n - 1))),
        Standing::Quorum
    );
    bench
}

#[test]
fn a_member_without_a_term_gets_that_of_its_leader() {
    let mut bench = Bench::new(&[0, 0, 1], false);
    let east = |judged: &Judgement| judged.regions[&RegionId(1)].0;
    for _ in 0..20 {
        let judged = bench.round("Lft");
        assert_eq!(
            (judged.verdict, east(&judged)),
            (Standing::Quorum, Standing::Quorum),
            "{judged:?}"
        );
        assert_eq!(
            (judged.evidence.term, judged.evidence.lag_max),
            (Some(5), Some(0))
        );
    }

    // Cut off with a leader that no other member names, the region is found out; once back, its
    // member has no log position to report.
    assert_eq!(bench.settled("LfT"), Standing::Degraded);
    assert_eq!(east(&bench.round("LfT")), Standing::NoQuorum);
    assert_eq!(east(&bench.round("Lft")), Standing::Quorum);
}

/// Every state of five members, of which one, three or five have a vote, as all of them report.
#[test]
fn a_list_of_voters_counts_once_a_majority_of_it_confirms_it() {
    let letters = ['L', 'f', 'n', 'x', '-'];
    let wanted = every(36, "listed");
    let mut number = 0;
    for voters in [vec![1], vec![0, 1, 2], vec![1, 3, 4], vec![0, 1, 2, 3, 4]] {
        for code in 0..letters.len().pow(5) {
            let states: String = (0..5u32)
                .map(|place| letters[code / letters.len().pow(place) % letters.len()])
                .collect();
            let count = |wanted: char| states.matches(wanted).count();
            if count('L') > 1 || (count('f') > 0 && count('L') == 0) {
                continue;
            }

            number += 1;
            if !wanted(number) {
                continue;
            }

            let mut bench = well(5);
            bench.electorate = voters.iter().map(|n| (n + 1).to_string()).collect();
            bench.round("Lffff");
            let among = |wanted: &str| {
                voters
                    .iter()
                    .filter(|n| wanted.contains(states.as_bytes()[**n] as char))
                    .count()
            };
            let majority = voters.len() / 2 + 1;
            let expected = if among("Lf") > majority {
                Standing::Quorum
            } else if among("Lf") == majority {
                Standing::Degraded
            } else if among("x") >= majority {
                Standing::NoQuorum
            } else if among("Lf") > 0 {
                Standing::Unknown
            } else if count('L') + count('f') + count('n') > 0 {
                Standing::NoQuorum
            } else {
                Standing::Unreachable
            };

            let settled = bench.settled(&states);
            assert_eq!(settled, expected, "{states} of {voters:?}");
        }
    }
}

#[test]
fn a_list_that_nobody_confirms_changes_nothing() {
    let listed = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();

    // A follower of a silent leader lists only itself.
    let mut bench = well(5);
    bench.electorate = listed(&["5"]);
    assert_eq!(bench.settled("----o"), Standing::Unknown);

    // A member that is cut off, and knows of no leader.
    assert_eq!(bench.settled("----n"), Standing::NoQuorum);

    // A leader lists voters that are none of the configured members: they may be anywhere.
    let mut bench = well(3);
    bench.electorate = listed(&["1", "2", "7", "8", "9"]);
    assert_eq!(bench.settled("Lff"), Standing::Quorum, "as configured");
    bench.electorate = listed(&["1", "2", "3", "8", "9"]);
    assert_eq!(
        bench.settled("Lff"),
        Standing::Degraded,
        "three of five, and none to spare"
    );

    // The confirmed list holds while there is no leader, and members that left do not count again.
    let mut bench = well(5);
    bench.electorate = listed(&["1", "2", "3"]);
    assert_eq!(bench.settled("Lffxx"), Standing::Quorum);
    assert_eq!(
        bench.round("nnxxx").verdict,
        Standing::Electing,
        "three refuse, one of them a voter"
    );
    assert_eq!(bench.settled("Lfxxx"), Standing::Degraded);
    assert_eq!(
        bench.round("nxxnn").verdict,
        Standing::NoQuorum,
        "two of three voters refuse"
    );

    // Until a longer list is reported and confirmed.
    bench.electorate = listed(&["1", "2", "3", "4", "5"]);
    assert_eq!(bench.settled("Lffff"), Standing::Quorum);
    assert_eq!(bench.round("Lffff").evidence.margin, 2);
}

#[test]
fn a_voter_that_never_showed_up_may_be_any_of_the_listed() {
    let mut bench = Bench::new(&[0; 5], true);
    bench.memory = Memory::well();
    bench.electorate = (1..=3).map(|n: u8| n.to_string()).collect();

    // The third voter was never seen, so that any of the absent members may be it.
    let judged = bench.round("Lf--x");
    assert_eq!(
        (judged.verdict, judged.evidence.voters),
        (Standing::Degraded, 3)
    );
    assert_eq!(bench.settled("nx--x"), Standing::NoQuorum);
    let judged = bench.round("Lffx-");
    assert_eq!(
        (
            judged.verdict,
            judged.evidence.margin,
            judged.evidence.reached
        ),
        (Standing::Quorum, 1, 3)
    );
    let mut bench = Bench::new(&[0; 5], true);
    bench.electorate = (1..=3).map(|n: u8| n.to_string()).collect();
    assert_eq!(bench.settled("Lfxxx"), Standing::Degraded);
    assert_eq!(
        bench.round("nnxxx").verdict,
        Standing::Electing,
        "one of those that refuse is a voter"
    );
}

#[test]
fn electing_has_its_time_and_no_more() {
    let mut bench = well(3);
    for second in 1..=6 {
        assert_eq!(
            bench.round("xnn").verdict,
            Standing::Electing,
            "after {second}s"
        );
    }

    assert_eq!(bench.round("xnn").verdict, Standing::NoQuorum);

    // A new leader within the time: nothing happened.
    let mut bench = well(3);
    bench.round("xnn");
    assert_eq!(bench.round("xLf").verdict, Standing::Degraded);

    // One of four may have been removed from the group long ago, so that two of three are electing.
    let mut bench = well(4);
    bench.read = Some(LinearizableResult::Passed);
    assert_eq!(bench.settled("Lffx"), Standing::Degraded);
    bench.read = None;
    assert_eq!(bench.round("xnnx").verdict, Standing::Electing);
    assert_eq!(bench.settled("xnnx"), Standing::NoQuorum);
}

#[test]
fn followers_that_name_a_dead_leader_prove_nothing_until_the_time_is_up() {
    let mut bench = well(3);
    // The old leader (id 88) is silent and two voters still name it.
    assert_eq!(bench.round("-oo").verdict, Standing::Electing);
    // If it were dead, they would have stopped naming it long ago.
    assert_eq!(bench.settled("-oo"), Standing::Degraded);
}

#[test]
fn a_linearizable_read_that_passed_overrules_and_a_hung_one_does_not() {
    let mut bench = well(5);
    bench.read = Some(LinearizableResult::Passed);
    assert_eq!(bench.settled("f----"), Standing::Degraded);
    bench.read = Some(LinearizableResult::Hung);
    assert_eq!(bench.settled("n----"), Standing::NoQuorum);
    let mut bench = well(5);
    bench.read = Some(LinearizableResult::Hung);
    assert_eq!(bench.settled("Lffff"), Standing::Quorum);
}

#[test]
fn never_sums_votes_over_terms_and_sees_two_leaders_of_one_term() {
    assert_eq!(well(5).settled("LfxOo"), Standing::Unknown);
    assert_eq!(well(5).settled("LffOo"), Standing::Degraded);

    // An old term does not win by numbers either.
    let judged = well(5).round("LfOoo");
    assert_eq!(
        (judged.verdict, judged.evidence.term),
        (Standing::Electing, Some(5))
    );
    let mut bench = well(3);
    let mut round = |leaders: [u64; 3]| {
        bench.now = bench.now + SECOND;
        let views = leaders.iter().zip(1..).map(|(leader, member): (_, u64)| {
            NodeView::Answered(Facts::Raft(RaftFacts {
                member: member.to_string(),
                leader: Some(leader.to_string()),
                term: 5,
                ..RaftFacts::default()
            }))
        });
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views.collect())
        };
        judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        )
        .verdict
    };

    assert_eq!(round([1, 2, 2]), Standing::SplitBrain);
}

/// One round of voters that report their leader, but neither their own name nor the term.
fn nameless(bench: &mut Bench, leaders: [&str; 3]) -> Judgement {
    bench.now = bench.now + SECOND;
    let views = leaders.map(|leader| {
        let leader = Some(leader.to_owned()).filter(|leader| !leader.is_empty());
        NodeView::Answered(Facts::Raft(RaftFacts {
            leader,
            ..RaftFacts::default()
        }))
    });
    let round = Round {
        took: SECOND,
        ..Round::of(GroupId(0), views.to_vec())
    };
    judge(
        &bench.cluster,
        &bench.group,
        &round,
        &mut bench.memory,
        bench.now,
    )
}

#[test]
fn a_leader_that_does_not_tell_its_name_is_believed_in_time() {
    let mut bench = Bench::new(&[0, 0, 0], true);
    for _ in 0..6 {
        assert_eq!(
            nameless(&mut bench, ["a", "a", "a"]).verdict,
            Standing::Electing
        );
    }

    for _ in 0..9 {
        assert_eq!(
            nameless(&mut bench, ["a", "a", "a"]).verdict,
            Standing::Quorum
        );
    }

    // An election is an election, however long the group was well before.
    for _ in 0..5 {
        assert_eq!(
            nameless(&mut bench, ["", "", ""]).verdict,
            Standing::Electing
        );
    }

    // The next leader has to be confirmed again, but the group is not called lost meanwhile.
    for _ in 0..3 {
        assert_ne!(
            nameless(&mut bench, ["b", "b", "b"]).verdict,
            Standing::NoQuorum
        );
    }

    assert_eq!(
        nameless(&mut bench, ["b", "b", "b"]).verdict,
        Standing::Quorum
    );
    for _ in 0..6 {
        assert_eq!(
            nameless(&mut bench, ["", "", ""]).verdict,
            Standing::Electing
        );
    }

    assert_eq!(
        nameless(&mut bench, ["", "", ""]).verdict,
        Standing::NoQuorum
    );
}

#[test]
fn followers_that_do_not_say_whom_they_follow() {
    let mut bench = Bench::new(&[0, 0, 0], true);

    // A letter and a term for each voter: `L`eads, `f`ollows a leader without naming it, `n`o
    // leader, `-` silent.
    let mut round = |states: [(char, u64); 3]| {
        bench.now = bench.now + SECOND;
        let views = states
            .iter()
            .zip(["a", "b", "c"])
            .map(|((state, term), member)| {
                let leader = match state {
                    'L' => Some(member.to_owned()),
                    'f' => Some(String::new()),
                    '-' => return NodeView::Silent(String::new()),
                    _ => None,
                };
                let member = member.to_owned();
                NodeView::Answered(Facts::Raft(RaftFacts {
                    member,
                    leader,
                    term: *term,
                    ..RaftFacts::default()
                }))
            });
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views.collect())
        };
        let judgement = judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        );
        (judgement.verdict, judgement.evidence.agreeing)
    };

    // Nothing has been written in the new epoch yet: the followers still report the previous one.
    assert_eq!(round([('L', 1), ('f', 0), ('f', 0)]), (Standing::Quorum, 3));
    assert_eq!(
        round([('L', 1), ('f', 1), ('n', 0)]),
        (Standing::Degraded, 2)
    );

    // The old leader has not noticed that its followers have moved to another.
    assert_eq!(
        round([('L', 1), ('L', 2), ('f', 1)]),
        (Standing::Degraded, 2)
    );

    // It follows a leader that is newer than the only one that claims to lead.
    assert_eq!(
        round([('L', 1), ('-', 0), ('f', 2)]),
        (Standing::Electing, 1)
    );

    // Two follow a leader that we cannot reach: believed after the time to truth, but only in one
    // epoch.
    for _ in 0..6 {
        round([('-', 0), ('f', 2), ('f', 2)]);
    }

    assert_eq!(
        round([('-', 0), ('f', 2), ('f', 2)]),
        (Standing::Degraded, 2)
    );
    for _ in 0..8 {
        round([('-', 0), ('f', 2), ('f', 1)]);
    }

    assert_eq!(
        round([('-', 0), ('f', 2), ('f', 1)]),
        (Standing::Unknown, 1)
    );
    for _ in 0..8 {
        round([('n', 0), ('n', 0), ('-', 0)]);
    }

    assert_eq!(round([('n', 0), ('n', 0), ('-', 0)]).0, Standing::NoQuorum);
}

/// Two NATS servers are cut off from three: one asks for votes, which restarts the other's election
/// timeout.
#[test]
fn a_follower_without_messages_from_its_leader_has_none() {
    // Messages received from each sender at a given second; three servers are silent to us from
    // second 5 on.
    type Heard = fn(u64) -> Vec<(&'static str, u64)>;
    let cases: [(Heard, Standing); 4] = [
        // Only we are cut off: messages of the leader still arrive.
        (
            |second| vec![("N0", second), ("N2", second)],
            Standing::Unknown,
        ),
        (
            |second| vec![("N0", second.min(4)), ("N2", second)],
            Standing::NoQuorum,
        ),
        // The connection is dropped; or another server connects, which may be the leader,
        // restarted.
        (
            |second| {
                if second < 12 {
                    vec![("N0", second.min(4))]
                } else {
                    vec![]
                }
            },
            Standing::NoQuorum,
        ),
        (
            |second| {
                if second < 8 {
                    vec![("N0", second.min(4))]
                } else {
                    vec![("new", second)]
                }
            },
            Standing::Unknown,
        ),
    ];
    for (messages_received, expected) in cases {
        let mut bench = Bench::new(&[0; 5], true);
        let mut verdicts = Vec::new();
        for second in 0..20 {
            bench.now = bench.now + SECOND;
            let cut = second >= 5;
            let views = (0..5).map(|n: u64| match n {
                0 | 3 | 4 if cut => NodeView::Silent("silent".into()),
                _ => NodeView::Answered(Facts::Raft(RaftFacts {
                    member: n.to_string(),
                    leader: if n != 2 || !cut {
                        Some("0".to_owned())
                    } else {
                        None
                    },
                    server: format!("N{n}"),
                    messages_received: messages_received(second)
                        .into_iter()
                        .map(|(from, count)| (from.to_owned(), count))
                        .collect(),
                    ..RaftFacts::default()
                })),
            });
            let round = Round {
                took: SECOND,
                ..Round::of(GroupId(0), views.collect())
            };
            let judged = judge(
                &bench.cluster,
                &bench.group,
                &round,
                &mut bench.memory,
                bench.now,
            );
            verdicts.push(judged.verdict);
        }

        assert_eq!(
            (verdicts[4], verdicts[5]),
            (Standing::Quorum, Standing::Electing)
        );
        assert_eq!(verdicts[19], expected, "{verdicts:?}");
    }
}

#[test]
fn an_old_leader_without_a_term_is_no_split() {
    let mut bench = Bench::new(&[0, 0, 0], true);
    let mut round = |leaders: [&str; 3]| {
        bench.now = bench.now + SECOND;
        let views = leaders.iter().zip(["a", "b", "c"]).map(|(leader, member)| {
            let leader = Some((*leader).to_owned());
            let member = member.to_owned();
            NodeView::Answered(Facts::Raft(RaftFacts {
                member,
                leader,
                ..RaftFacts::default()
            }))
        });
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views.collect())
        };
        let judgement = judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        );
        (judgement.verdict, judgement.evidence.leader)
    };

    assert_eq!(round(["a", "a", "a"]).0, Standing::Quorum);
    assert_eq!(
        round(["a", "b", "b"]),
        (Standing::Degraded, Some("http://m1:2379".to_owned()))
    );
    assert_eq!(round(["a", "b", "c"]).0, Standing::Electing);
}

#[test]
fn a_group_never_seen_well_is_not_lost_when_it_refuses() {
    let mut bench = Bench::new(&[0, 0, 0], true);
    let judgement = bench.round("xxx");
    assert_eq!(judgement.verdict, Standing::Unknown);
    assert!(
        judgement.reason.contains("is the address right?"),
        "{}",
        judgement.reason
    );
}

#[test]
fn learners_have_no_vote() {
    // Three voters and a learner: two voters are a majority of three.
    let mut bench = Bench::new(&[0, 0, 0, 0], true);
    assert_eq!(bench.settled("Lffl"), Standing::Quorum);
    assert_eq!(bench.settled("Lfxl"), Standing::Degraded);
    assert_eq!(bench.settled("nxxl"), Standing::NoQuorum);
    // It stays known as a learner while it is silent.
    assert_eq!(bench.settled("Lfx-"), Standing::Degraded);
}

#[test]
fn a_learner_that_stops_reporting_its_role_gains_no_vote() {
    let mut bench = Bench::new(&[0, 0, 0, 0, 0], true);
    assert_eq!(bench.settled("Lffll"), Standing::Quorum);
    // Two of three voters are a majority; two of five would not be.
    assert_eq!(bench.settled("Lfxuu"), Standing::Degraded);
    assert_eq!(bench.round("Lxxll").verdict, Standing::NoQuorum);
    assert_eq!(bench.round("uxxuu").verdict, Standing::NoQuorum);
    // A learner that is promoted reports so.
    assert_eq!(bench.round("Lfffl").evidence.voters, 4);
}

#[test]
fn catches_up_before_it_counts() {
    let mut bench = well(3);
    assert_eq!(bench.settled("nxx"), Standing::NoQuorum);
    bench.now = bench.now + SECOND;
    let facts = |member: u64, applied: u64| {
        NodeView::Answered(Facts::Raft(RaftFacts {
            member: member.to_string(),
            leader: Some("1".to_owned()),
            term: 6,
            index: 90,
            applied,
            ..RaftFacts::default()
        }))
    };

    let mut round = |applied: [u64; 3]| {
        let views = applied
            .iter()
            .zip(1..)
            .map(|(applied, member)| facts(member, *applied))
            .collect();
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views)
        };
        judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        )
        .verdict
    };

    assert_eq!(round([90, 50, 50]), Standing::Recovering);
    assert_eq!(round([90, 90, 50]), Standing::Quorum);
    assert_eq!(
        round([90, 50, 50]),
        Standing::Quorum,
        "lag alone is not a recovery"
    );
}

#[test]
fn only_the_region_that_is_cut_off_is_lost() {
    let mut bench = Bench::new(&[0, 1, 2], false);
    let standings = |judgement: &Judgement| {
        judgement
            .regions
            .values()
            .map(|(standing, _)| *standing)
            .collect::<Vec<_>>()
    };

    let healthy = bench.round("Lff");
    assert_eq!(standings(&healthy), [Standing::Quorum; 3]);
    let cut = bench.round("nLf");
    assert_eq!(cut.verdict, Standing::Degraded);
    assert_eq!(
        standings(&cut),
        [Standing::Electing, Standing::Degraded, Standing::Degraded]
    );
    bench.settled("nLf");
    let cut = bench.round("nLf");
    assert_eq!(
        standings(&cut),
        [Standing::NoQuorum, Standing::Degraded, Standing::Degraded]
    );

    // Neither a dead process nor silence shows that the partition is over.
    assert_eq!(standings(&bench.round("xLf"))[0], Standing::Unknown);
    assert_eq!(standings(&bench.round("-Lf"))[0], Standing::Unknown);

    // The first region is back in the group.
    bench.settled("fLf");
    assert_eq!(standings(&bench.round("fLf")), [Standing::Quorum; 3]);

    // A dead process is not a partition.
    assert_eq!(standings(&bench.round("xLf"))[0], Standing::Degraded);

    // A minority that knows of no leader says nothing about the others, which are silent.
    bench.settled("n--");
    assert_eq!(
        standings(&bench.round("n--")),
        [Standing::NoQuorum, Standing::Unknown, Standing::Unknown]
    );
    bench.settled("Lff");

    // The group is lost as a whole, and every region with it.
    bench.settled("nxx");
    assert_eq!(standings(&bench.round("nxx")), [Standing::NoQuorum; 3]);
}

/// A Vault node that was cut off was seen to continue as the active one for 90 s.
#[test]
fn a_member_where_quorum_probes_hang_is_cut_off() {
    let standings = |judgement: &Judgement| {
        judgement
            .regions
            .values()
            .map(|(standing, _)| *standing)
            .collect::<Vec<_>>()
    };

    let mut bench = well(3);
    assert_eq!(
        bench.settled("L--"),
        Standing::Unknown,
        "without a proof there is only its word"
    );
    bench.read = Some(LinearizableResult::Hung);
    assert_eq!(bench.settled("L--"), Standing::NoQuorum);

    // Across regions the others may have elected another leader: the member speaks for its own
    // region alone.
    let mut bench = Bench::new(&[0, 1, 2], false);
    bench.settled("Lff");
    bench.read = Some(LinearizableResult::Hung);
    bench.settled("L--");
    let judged = bench.round("L--");
    assert_eq!(judged.verdict, Standing::Unknown, "{}", judged.reason);
    assert_eq!(
        standings(&judged),
        [Standing::NoQuorum, Standing::Unknown, Standing::Unknown]
    );

    // It hangs at one voter of three: the region of that voter is cut off until a read passes
    // there.
    bench.settled("fLf");
    let judged = bench.round("fLf");
    assert_eq!(
        standings(&judged),
        [Standing::NoQuorum, Standing::Degraded, Standing::Degraded]
    );
    bench.read = Some(LinearizableResult::Unmeasured("denied".into()));
    let denied = standings(&bench.round("fLf"));
    assert_eq!(
        denied,
        [Standing::Unknown, Standing::Quorum, Standing::Quorum],
        "no failure, and no recovery"
    );
    bench.read = Some(LinearizableResult::Hung);
    bench.settled("fLf");
    bench.read = Some(LinearizableResult::Passed);
    assert_eq!(standings(&bench.round("fLf")), [Standing::Quorum; 3]);
}

#[test]
fn what_answers_for_another_cluster_is_no_partition() {
    let mut bench = Bench::new(&[0, 1, 2], false);
    bench.settled("Lff");
    let facts = |cluster: &str, member: &str, leader: &str, term: u64| RaftFacts {
        cluster: cluster.to_owned(),
        member: member.to_owned(),
        leader: Some(leader.to_owned()),
        term,
        ..RaftFacts::default()
    };

    for _ in 0..8 {
        bench.now = bench.now + SECOND;
        let answers = [
            facts("theirs", "1", "1", 5),
            facts("ours", "2", "2", 6),
            facts("ours", "3", "2", 6),
        ];
        let views = answers
            .map(|facts| NodeView::Answered(Facts::Raft(facts)))
            .to_vec();
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views)
        };
        let judgement = judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        );
        assert_eq!(judgement.verdict, Standing::Degraded);
        assert_eq!(judgement.regions[&RegionId(0)].0, Standing::Unknown);
        assert_eq!(judgement.regions[&RegionId(1)].0, Standing::Degraded);
    }
}

/// Names come from the system, or from whatever answers in its place, and may contain anything.
#[test]
fn names_do_nothing_to_a_terminal() {
    let mut bench = well(3);
    let name = "\x1b]0;mine\x07\u{202e}";
    let facts = RaftFacts {
        leader: Some(name.to_owned()),
        term: 9,
        ..RaftFacts::default()
    };
    let views = vec![NodeView::Answered(Facts::Raft(facts)); 3];
    bench.now = bench.now + 100 * SECOND;
    let round = Round::of(GroupId(0), views);
    for _ in 0..7 {
        bench.now = bench.now + SECOND;
        judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        );
    }

    let judged = judge(
        &bench.cluster,
        &bench.group,
        &round,
        &mut bench.memory,
        bench.now,
    );
    assert_eq!(
        judged.evidence.leader.as_deref(),
        Some("\\x1b]0;mine\\x07\\u{202e}")
    );
    let names = NodeView::Malformed(format!("it is {name}"));
    let round = Round {
        views: vec![names; 3],
        ..round
    };
    let judged = judge(
        &bench.cluster,
        &bench.group,
        &round,
        &mut bench.memory,
        bench.now,
    );
    assert!(
        judged.reason.ends_with("it is \\x1b]0;mine\\x07\\u{202e}"),
        "{}",
        judged.reason
    );
}

#[test]
fn reasons_describe_the_evidence() {
    let mut bench = well(3);
    let reason = |judgement: Judgement| judgement.reason;
    assert_eq!(
        reason(bench.round("Lff")),
        "3 of 3 voters follow http://m0:2379 in term 5"
    );
    assert_eq!(
        reason(bench.round("Lfx")),
        "2 of 3 voters follow http://m0:2379 in term 5; none can be spared (1 refused)"
    );
    bench.settled("n--");
    assert_eq!(
        reason(bench.round("n--")),
        "1 of 3 voters answer and know of no leader (2 silent)"
    );
    assert_eq!(
        reason(bench.round("xx-")),
        "2 of 3 voters refuse connections"
    );
}

#[test]
fn members_that_deny_access_may_be_the_majority() {
    for states in ["n??", "n!!", "n?!", "n?-"] {
        assert_eq!(well(3).settled(states), Standing::Unknown, "{states}");
    }

    // One that denies us is no majority of three.
    for states in ["nn?", "nx?", "xx?"] {
        assert_eq!(well(3).settled(states), Standing::NoQuorum, "{states}");
    }

    // The members that answer have tried to reach the silent ones as well, and nothing that we see
    // contradicts them.
    assert_eq!(well(3).settled("n--"), Standing::NoQuorum);

    // The same goes for one region: its other members may be in the group.
    let mut bench = Bench::new(&[0, 0, 1, 1, 1], false);
    bench.settled("fffLf");
    bench.settled("n?fLf");
    assert_eq!(
        bench.round("n?fLf").regions[&RegionId(0)].0,
        Standing::Unknown
    );
    bench.settled("n-fLf");
    assert_eq!(
        bench.round("n-fLf").regions[&RegionId(0)].0,
        Standing::NoQuorum
    );
}

#[test]
fn silence_that_is_configured_to_mean_loss_does_not_cover_denials() {
    let mut bench = Bench::new(&[0, 1, 2], false);
    bench.cluster.silent_means = Some(pointsman_config::SilentMeans::NoQuorum);
    bench.settled("Lff");
    assert_eq!(bench.settled("n--"), Standing::NoQuorum);
    assert_eq!(bench.settled("n?-"), Standing::NoQuorum);
    assert_eq!(bench.settled("n??"), Standing::Unknown);
}

#[test]
fn a_region_without_a_vote_stands_as_its_learners_hear_the_leader() {
    let mut bench = Bench::new(&[0, 0, 0, 1], false);
    let mut of_learner = |states: &str| {
        bench.settled(states);
        let judged = bench.round(states);
        assert_eq!(judged.verdict, Standing::Quorum, "{states}");
        judged.regions[&RegionId(1)].0
    };
    assert_eq!(of_learner("Lffl"), Standing::Quorum);
    assert_eq!(of_learner("Lffc"), Standing::NoQuorum);
    assert_eq!(of_learner("Lffl"), Standing::Quorum);
    assert_eq!(of_learner("Lff-"), Standing::Unknown);
    assert_eq!(of_learner("Lff?"), Standing::Unknown);
    assert_eq!(of_learner("Lffx"), Standing::Degraded);
}

#[test]
fn a_leader_that_takes_no_writes_is_read_only() {
    assert_eq!(well(3).settled("Lfr"), Standing::ReadOnly);
    assert_eq!(
        well(3).round("Lfr").reason,
        "there is a leader, and it takes no writes: alarm:NOSPACE"
    );
}

/// Judges Kafka brokers whose controllers are machines of their own (`elsewhere`) or among the
/// brokers: `r`elays the leader's answer, `n` hears nothing of the leader, `x` refuses, `-` silent,
/// `?` denied.
fn brokers(regions: &[u16], elsewhere: bool, rounds: &[&str]) -> Judgement {
    let mut bench = Bench::new(regions, false);
    bench.cluster.kind = ClusterKind::Kafka(KafkaOptions::default());
    bench.memory = Memory::well();
    let mut judged = None;
    for states in rounds.iter().flat_map(|states| [states; 8]) {
        bench.now = bench.now + SECOND;
        let views = states.chars().enumerate().map(|(n, state)| {
            let relayed = state == 'r';
            let facts = RaftFacts {
                member: n.to_string(),
                leader: relayed.then(|| "101".to_owned()),
                term: 7,
                relayed,
                voters_elsewhere: relayed && elsewhere,
                ..RaftFacts::default()
            };
            match state {
                'x' => NodeView::Refused("refused".into()),
                '-' => NodeView::Silent("silent".into()),
                '?' => NodeView::Denied("denied".into()),
                _ => NodeView::Answered(Facts::Raft(facts)),
            }
        });
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views.collect())
        };
        judged = Some(judge(
            &bench.cluster,
            &bench.group,
            &round,
            &mut bench.memory,
            bench.now,
        ));
    }

    judged.unwrap()
}

#[test]
fn brokers_have_no_vote_on_the_controllers_leader() {
    let standings = |judged: &Judgement| {
        judged
            .regions
            .values()
            .map(|(it, _)| *it)
            .collect::<Vec<_>>()
    };

    for (regions, well, dead) in [
        (&[0, 0, 0, 1, 1][..], "rrrrr", "xxxrr"),
        (&[0, 0, 1, 1], "rrrr", "xxrr"),
    ] {
        for elsewhere in [true, false] {
            let judged = brokers(regions, elsewhere, &[well, dead]);
            assert_eq!(judged.verdict, Standing::Quorum, "{}", judged.reason);
            assert_eq!(
                standings(&judged),
                [Standing::NoQuorum, Standing::Quorum],
                "{dead}"
            );
        }
    }

    // A broker that is silent, or denies us, may still reach the leader.
    for left in ["xxxn-", "xxx--", "xxx??"] {
        let judged = brokers(&[0, 0, 0, 1, 1], true, &["rrrrr", left]);
        let expected = if left == "xxx--" {
            Standing::Unreachable
        } else {
            Standing::Unknown
        };
        assert_eq!(judged.verdict, expected, "{left}: {}", judged.reason);
    }

    for lost in ["xxxnn", "xxxxx", "nnnnn"] {
        let judged = brokers(&[0, 0, 0, 1, 1], true, &["rrrrr", lost]);
        assert_eq!(
            judged.verdict,
            Standing::NoQuorum,
            "{lost}: {}",
            judged.reason
        );
    }

    // Where the brokers are the controllers, three of five cannot be spared.
    let judged = brokers(&[0, 0, 0, 1, 1], false, &["rrrrr", "xxxn-"]);
    assert_eq!(judged.verdict, Standing::NoQuorum, "{}", judged.reason);

    // No leader has reported since the start where the controllers are.
    let judged = brokers(&[0, 0, 1], true, &["xx-"]);
    assert_eq!(judged.verdict, Standing::Unreachable, "{}", judged.reason);
}
