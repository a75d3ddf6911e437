use pointsman_base::{GroupId, Mono, Now, RegionId, Timestamp};
use pointsman_config::{
    Application, Cluster, ClusterKind, DatabaseTarget, Endpoint, Group, HostPort, MaximumLag,
    Member, PostgresOptions, PostgresTls, UnreachableWriter,
};
use pointsman_test_support::every;

use super::*;
use crate::bench::{self, SECOND};
use crate::{LogEnd, Memory, Round, judge};

/// Servers in regions of their own, what is remembered of them, and a clock.
struct Bench {
    cluster: Cluster,
    group: Group,
    memory: Memory,
    now: Mono,
}

impl Bench {
    fn new(servers: u16) -> Self {
        let members = (0..servers).map(|n| Member {
            region: RegionId(n),
            endpoint: Endpoint::Postgres(DatabaseTarget {
                address: HostPort {
                    host: format!("db{n}"),
                    port: 5432,
                },
                user: "pointsman".into(),
                database: "postgres".into(),
                tls: PostgresTls::Disable,
            }),
        });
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
        Self {
            cluster: bench::cluster(ClusterKind::Postgres(Box::new(options))),
            group: bench::group(members, false),
            memory: Memory::default(),
            now: Mono(100 * SECOND),
        }
    }

    /// One round; each letter is a server: `W`riter, `R`ead-only writer, `H`anging one whose
    /// commits wait, `O`ld writer of an older timeline, `F`enced one, `f` a fenced one on a newer
    /// timeline, `S`tandby that follows, `s` one that does not, `N` one that follows a newer
    /// timeline, `l` one that follows the old one, `r` one that receives and does not apply, `x`
    /// refused, `-` silent, `?` denied.
    fn round(&mut self, states: &str) -> Judgement {
        self.now = self.now + SECOND;
        let views = states.chars().map(|state| {
            let standby = matches!(state, 'S' | 's' | 'r' | 'N' | 'l');
            let facts = DatabaseFacts {
                system: 7,
                started: 0,
                standby,
                read_only: state == 'R',
                fenced: matches!(state, 'F' | 'f'),
                commits_wait: state == 'H',
                only_receives: state == 'r',
                timeline: match state {
                    'O' | 'F' | 'l' => 1,
                    'N' | 'f' => 3,
                    _ => 2,
                },
                received: 100,
                replayed: if standby { 90 } else { 100 },
                streaming: matches!(state, 'S' | 'N' | 'l'),
                ..DatabaseFacts::default()
            };
            match state {
                'x' => NodeView::Refused("refused".into()),
                '-' => NodeView::Silent("silent".into()),
                '?' => NodeView::Denied("denied".into()),
                _ => NodeView::Answered(Facts::Database(facts)),
            }
        });
        let round = Round::of(GroupId(0), views.collect());
        judge(
            &self.cluster,
            &self.group,
            &round,
            &mut self.memory,
            self.now,
        )
    }

    /// The judgement after the time to truth.
    fn settled(&mut self, states: &str) -> Judgement {
        for _ in 0..7 {
            self.round(states);
        }
        self.round(states)
    }
}

/// The first server writes and the others follow it.
fn well(servers: u16) -> Bench {
    let mut bench = Bench::new(servers);
    let states = "W".to_owned() + &"S".repeat(usize::from(servers) - 1);
    assert_eq!(bench.settled(&states).verdict, Standing::Quorum);
    bench
}

fn standings(judgement: &Judgement) -> Vec<Standing> {
    judgement
        .regions
        .values()
        .map(|(standing, _)| *standing)
        .collect()
}

/// The truth here is which server writes. There are no votes, so it does not matter how many
/// servers see one another. A writer that a newer one has replaced must never be believed, and one
/// that may be writing out of sight must never be called lost.
#[test]
fn every_combination_of_two_to_four() {
    use Standing::{Degraded, NoQuorum, Quorum, ReadOnly, SplitBrain, Unknown, Unreachable};
    let letters = ['W', 'R', 'H', 'O', 'F', 'S', 's', 'N', 'l', 'x', '-', '?'];
    let picked = every(24, "postgres");
    for n in [2u16, 3, 4] {
        let before = well(n);
        for code in (0..letters.len().pow(u32::from(n))).filter(|code| n < 4 || picked(*code)) {
            let states: String = (0..u32::from(n))
                .map(|place| letters[code / letters.len().pow(place) % letters.len()])
                .collect();
            let count = |wanted: &str| {
                states
                    .chars()
                    .filter(|state| wanted.contains(*state))
                    .count()
            };
            let followed_by = if count("O") == 1 { "l" } else { "Sl" };
            let newer = if count("O") == 1 { "SN" } else { "N" };
            let expected = match count("WROH") {
                0 if count("FSsNl") == 0 && count("x") < usize::from(n) => match count("?") {
                    0 => Unreachable,
                    _ => Unknown,
                },
                // The writer may be writing where we cannot see it.
                0 if states.starts_with(['-', '?']) => Unknown,
                0 => NoQuorum,
                1 if count(newer) > 0 => SplitBrain,
                1 if count("H") == 1 => NoQuorum,
                1 if count("R") == 1 => ReadOnly,
                1 if count(followed_by) > 0 => Quorum,
                1 => Degraded,
                _ => SplitBrain,
            };

            let lost = matches!(expected, NoQuorum | SplitBrain | ReadOnly);
            let mut bench = Bench {
                memory: before.memory.clone(),
                ..well_now(&before)
            };
            let mut judgement = bench.round(&states);
            for _ in 0..8 {
                let seen = judgement.verdict;
                assert!(
                    lost || seen <= Degraded || !seen.is_measured(),
                    "a lie on the way: {states}: {seen:?}"
                );
                judgement = bench.round(&states);
            }

            assert_eq!(
                judgement.verdict, expected,
                "{states}: {}",
                judgement.reason
            );
            let evidence = &judgement.evidence;
            assert_eq!(evidence.reached, count("WRHOFSsNl"), "{states}");
            let writing = count("WROH") > 0 && (expected == SplitBrain || count("H") == 0);
            assert_eq!(evidence.margin >= 0, writing, "{states}");
            for (state, (standing, description)) in states.chars().zip(judgement.regions.values()) {
                // A region that may serve or take over has a server that writes, follows, or can be
                // promoted.
                let fit = *standing <= Degraded;
                assert!(
                    !fit || expected <= Degraded || "SsNl".contains(state),
                    "{states}: {state}: {description}"
                );
                assert!(
                    !fit || !"-?".contains(state),
                    "{states}: {state}: {description}"
                );
                let sound = expected <= Degraded && (state == 'W' || followed_by.contains(state));
                assert!(!sound || fit, "{states}: {state}: {description}");
            }
        }
    }
}

/// Another bench at the same time, with nothing remembered.
fn well_now(bench: &Bench) -> Bench {
    Bench {
        now: bench.now,
        ..Bench::new(bench.group.members.len() as u16)
    }
}

#[test]
fn an_old_writer_is_not_believed_while_somebody_follows_a_newer_one() {
    let mut bench = well(3);

    // The second was promoted and is out of sight; the first is back, unfenced.
    let judged = bench.round("O-S");
    assert_eq!(judged.verdict, Standing::SplitBrain, "at once");
    assert!(
        judged.reason.contains("on timeline 1, and"),
        "{}",
        judged.reason
    );
    assert!(
        judged
            .reason
            .ends_with("follows another primary on timeline 2"),
        "{}",
        judged.reason
    );
    assert!(
        judged
            .regions
            .values()
            .all(|(standing, _)| *standing == Standing::SplitBrain)
    );

    // A standby that does not know of the new timeline yet.
    assert_eq!(bench.round("-Wl").verdict, Standing::Quorum);
    assert_eq!(bench.round("FWS").verdict, Standing::Quorum);
}

#[test]
fn a_newer_timeline_in_a_fenced_region_is_no_split_brain() {
    // Patroni has promoted the third inside its fenced region, and the fourth follows it.
    let judged = well(4).settled("WSfN");
    assert!(
        matches!(judged.verdict, Standing::Quorum | Standing::Degraded),
        "{}",
        judged.reason
    );

    // Out of sight, the third may take writes.
    assert_eq!(well(4).settled("WS-N").verdict, Standing::SplitBrain);
}

#[test]
fn a_writer_whose_commits_wait_is_lost_in_time() {
    let mut bench = well(2);
    for _ in 0..6 {
        assert_eq!(
            bench.round("Hx").verdict,
            Standing::Electing,
            "a standby may restart"
        );
    }

    let judged = bench.round("Hx");
    assert_eq!(
        (judged.verdict, judged.evidence.margin),
        (Standing::NoQuorum, -1)
    );
    assert!(
        judged
            .reason
            .contains("wait for synchronous standbys that are not there"),
        "{}",
        judged.reason
    );

    // The group is lost as a whole: no region is to take over from a writer that only waits.
    assert_eq!(standings(&judged), [Standing::NoQuorum; 2]);
    assert_eq!(bench.round("WS").verdict, Standing::Quorum);
    assert_eq!(
        bench.round("Hs").verdict,
        Standing::Electing,
        "its timer restarts"
    );
}

#[test]
fn no_writer_is_electing_for_as_long_as_a_restart_may_take() {
    for states in ["xS", "sS", "FS"] {
        let mut bench = well(2);
        for second in 1..=6 {
            assert_eq!(
                bench.round(states).verdict,
                Standing::Electing,
                "{states} after {second}s"
            );
        }

        assert_eq!(bench.round(states).verdict, Standing::NoQuorum, "{states}");
    }

    // A restart in time: nothing happened, and the timer restarts.
    let mut bench = well(2);
    for _ in 0..5 {
        bench.round("xS");
    }

    assert_eq!(bench.round("WS").verdict, Standing::Quorum);
    assert_eq!(bench.round("xS").verdict, Standing::Electing);

    // A round in which the writer is silent restarts the timer.
    let mut bench = well(2);
    for _ in 0..5 {
        bench.round("xS");
    }

    assert_eq!(bench.round("-S").verdict, Standing::Unknown);
    assert_eq!(bench.round("xS").verdict, Standing::Electing);
}

#[test]
fn the_loss_of_a_new_writer_is_not_hidden_by_the_fenced_old_one() {
    let mut bench = well(2);
    assert_eq!(
        bench.settled("FW").verdict,
        Standing::Degraded,
        "moved over; nothing follows yet"
    );
    let lost = bench.settled("Fx");
    assert_eq!(lost.verdict, Standing::NoQuorum);
    assert!(
        lost.reason.contains("the primary host=db1") || lost.reason.contains("db1"),
        "{}",
        lost.reason
    );
    assert_eq!(
        bench.settled("F-").verdict,
        Standing::Unknown,
        "it may be writing"
    );

    // A daemon that has just been started knows of no writer, and sees none.
    let fresh = Bench::new(2).settled("Fx");
    assert_eq!(fresh.verdict, Standing::NoQuorum);
    assert!(
        fresh
            .reason
            .contains("is fenced, and no other is the primary"),
        "{}",
        fresh.reason
    );

    // For a moment it is on the same timeline as the new writer: fenced all the same.
    assert_eq!(bench.round("FO").verdict, Standing::Degraded);
}

#[test]
fn what_was_never_seen_with_a_writer() {
    assert_eq!(Bench::new(2).settled("xx").verdict, Standing::Unknown);
    assert!(
        Bench::new(2)
            .settled("xx")
            .reason
            .contains("is the address right?")
    );
    assert_eq!(
        Bench::new(2).settled("Ss").verdict,
        Standing::NoQuorum,
        "nobody writes, that is certain"
    );

    // As after a restart of Pointsman: a server that only we cannot reach may be the writer.
    assert_eq!(Bench::new(2).settled("-S").verdict, Standing::Unknown);
    assert_eq!(Bench::new(3).settled("?Sx").verdict, Standing::Unknown);
    assert_eq!(Bench::new(3).settled("xSx").verdict, Standing::NoQuorum);
    assert_eq!(Bench::new(2).settled("--").verdict, Standing::Unreachable);
    assert_eq!(Bench::new(2).settled("-?").verdict, Standing::Unknown);
}

#[test]
fn each_region_stands_as_its_server_does() {
    use Standing::{Degraded, NoQuorum, Quorum, Recovering, SplitBrain, Unknown};
    for (states, expected) in [
        ("WSS", [Quorum, Quorum, Quorum]),
        ("WSs", [Quorum, Quorum, Recovering]),
        ("WSx", [Quorum, Quorum, Degraded]),
        ("WS-", [Quorum, Quorum, Unknown]),
        ("WS?", [Quorum, Quorum, Unknown]),
        ("Wsx", [Degraded, Recovering, Degraded]),
        ("FWS", [Degraded, Quorum, Quorum]),
        ("OWS", [SplitBrain, SplitBrain, SplitBrain]),
        // The writer is gone: the others can take over, as far as they answer.
        ("xSS", [NoQuorum, Degraded, Degraded]),
        ("xS-", [NoQuorum, Degraded, NoQuorum]),
        ("xxx", [NoQuorum, NoQuorum, NoQuorum]),
        ("-SS", [Unknown, Degraded, Degraded]),
        ("?s-", [Unknown, Degraded, Unknown]),
        // The last writer answers as a standby or fenced: the role is being moved.
        ("sSS", [NoQuorum, NoQuorum, NoQuorum]),
        ("FSS", [NoQuorum, NoQuorum, NoQuorum]),
    ] {
        assert_eq!(standings(&well(3).settled(states)), expected, "{states}");
    }

    // After a restart of Pointsman: the server that is no standby must have been the writer.
    assert_eq!(
        standings(&Bench::new(2).settled("xS")),
        [NoQuorum, Degraded]
    );
    assert_eq!(standings(&Bench::new(2).settled("-S")), [Unknown, Degraded]);
    assert_eq!(
        standings(&Bench::new(2).settled("Ss")),
        [NoQuorum, NoQuorum],
        "nobody was"
    );

    // A standby beside the writer that is gone: the region has lost its writer all the same.
    let mut bench = well(3);
    bench.group.members[1].region = RegionId(0);
    assert_eq!(standings(&bench.settled("xSS")), [NoQuorum, Degraded]);
}

#[test]
fn the_best_server_of_a_region_counts() {
    use Standing::{Degraded, Quorum, Recovering};
    for (states, expected) in [
        ("WsS", Quorum),
        ("WSs", Quorum),
        ("Wsx", Degraded),
        ("Ws-", Recovering),
    ] {
        let mut bench = well(3);
        bench.group.members[2].region = RegionId(1);
        let judgement = bench.settled(states);
        assert_eq!(judgement.regions[&RegionId(1)].0, expected, "{states}");
    }
}

#[test]
fn a_follower_of_another_database_does_not_count() {
    let mut bench = well(2);
    let facts = |system: u64, standby: bool| {
        NodeView::Answered(Facts::Database(DatabaseFacts {
            system,
            standby,
            streaming: true,
            timeline: 2,
            ..DatabaseFacts::default()
        }))
    };

    bench.now = bench.now + SECOND;
    let views = vec![facts(7, false), facts(8, true)];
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
    assert_eq!(
        (judgement.verdict, judgement.evidence.margin),
        (Standing::Degraded, 0)
    );
}

#[test]
fn lag_is_counted_from_the_writer() {
    let evidence = well(3).round("WSS").evidence;
    assert_eq!(
        (evidence.lag_max, evidence.term, evidence.margin),
        (Some(10), Some(2), 2)
    );
    assert_eq!(well(3).round("xSS").evidence.lag_max, None);
}

#[test]
fn the_writers_position_comes_from_the_writer_and_its_standbys() {
    let second = |n: u64| Now {
        mono: Mono(SECOND * n as u32),
        wall: Timestamp::from_second(n as i64).unwrap(),
    };
    let writer = |position: u64| DatabaseFacts {
        system: 7,
        timeline: 2,
        received: position,
        ..DatabaseFacts::default()
    };
    let standby = |told: Option<(u64, u32)>| DatabaseFacts {
        standby: true,
        writer_end: told.map(|(position, ago)| LogEnd {
            position,
            ago: SECOND * ago,
        }),
        ..writer(1)
    };

    let record_round = |known: Option<WriterLog>, now: u64, facts: &[DatabaseFacts]| {
        let views = facts
            .iter()
            .map(|facts| NodeView::Answered(Facts::Database(facts.clone())))
            .collect();
        let round = Round::of(GroupId(0), views);
        WriterLog::record_round(known, &round, second(now))
    };

    let last = |log: &Option<WriterLog>| {
        let last = log.as_ref().unwrap().last();
        (last.position, last.at.as_second())
    };
    let lack = |log: &Option<WriterLog>, received: u64| {
        let lack = log.as_ref().unwrap().lacked_by(received);
        (lack.bytes, lack.behind.as_secs())
    };
    assert_eq!(
        record_round(None, 1, &[standby(None)]),
        None,
        "nobody has said anything"
    );
    let log = record_round(None, 10, &[writer(100), standby(None)]);
    let log = record_round(log, 20, &[writer(200), standby(None)]);
    let log = record_round(log, 30, &[writer(300), standby(None)]);

    // The writer was idle, and then out of our sight; its standby still heard from it for a while.
    let log = record_round(log, 40, &[writer(300)]);
    assert_eq!(last(&log), (300, 40));
    let log = record_round(log, 50, &[standby(Some((350, 3)))]);
    assert_eq!(last(&log), (350, 47));
    assert_eq!(
        last(&record_round(log.clone(), 60, &[standby(Some((350, 13)))])),
        (350, 47),
        "nothing new"
    );

    // A standby that has the whole log is not behind, however long ago its last entry was written.
    assert_eq!((lack(&log, 350), lack(&log, 400)), ((0, 0), (0, 0)));
    assert_eq!(
        lack(&log, 300),
        (50, 0),
        "it was written at that moment, as far as is known"
    );
    assert_eq!(
        lack(&log, 299),
        (51, 17),
        "since the primary was seen there for the first time"
    );
    assert_eq!(lack(&log, 150), (200, 27));

    // A writer that was left behind says nothing about the current one; a new writer begins a log
    // of its own.
    let old = DatabaseFacts {
        timeline: 1,
        ..writer(9000)
    };
    assert_eq!(
        last(&record_round(log.clone(), 60, &[writer(350), old.clone()])),
        (350, 60)
    );

    // The writer itself on an earlier timeline was restored.
    let restored = record_round(log.clone(), 60, &[old]);
    assert!(restored.as_ref().unwrap().was_rewound());
    assert!(
        record_round(restored, 70, &[standby(Some((350, 1)))])
            .unwrap()
            .was_rewound(),
        "a stream does not undo that"
    );
    let fenced = DatabaseFacts {
        fenced: true,
        ..writer(9000)
    };
    assert_eq!(last(&record_round(log.clone(), 60, &[fenced])), (350, 47));
    let new = DatabaseFacts {
        timeline: 3,
        ..writer(340)
    };
    assert_eq!(last(&record_round(log.clone(), 60, &[new])), (340, 60));

    // It can be stored and read back.
    let kept = serde_json::to_string(&log).unwrap();
    assert_eq!(
        serde_json::from_str::<Option<WriterLog>>(&kept).unwrap(),
        log
    );
}

#[test]
fn a_long_log_is_remembered_in_little() {
    let mark = |n: u64| LogMark {
        position: n * 10,
        at: Timestamp::from_second(n as i64).unwrap(),
    };
    let mut log = WriterLog::new(7, 1, mark(1));
    (2..100_000).for_each(|n| log.note(mark(n)));
    assert!(serde_json::to_string(&log).unwrap().len() < 3000);
    for behind in [3, 10, 100, 5_000, 50_000] {
        let lack = log.lacked_by((99_999 - behind) * 10);
        assert_eq!(lack.bytes, behind * 10);
        // The known time is a lower bound, and not much too low.
        let known = lack.behind.as_secs();
        assert!(known < behind && known * 4 >= behind, "{behind}: {known}");
    }
}

/// Facts of a MySQL server, which standbys call by its number.
fn mysql(number: u32, follows: Option<u32>) -> DatabaseFacts {
    DatabaseFacts {
        name: number.to_string(),
        host: format!("db{number}:3306"),
        standby: follows.is_some(),
        streaming: follows.is_some(),
        source: follows.map(|source| source.to_string()),
        received: 100,
        replayed: 100,
        ..DatabaseFacts::default()
    }
}

/// One that accepts no writes since it was started, and follows nobody.
fn restarted(number: u32) -> DatabaseFacts {
    DatabaseFacts {
        fenced: true,
        trouble: Some("accepts no writes".to_owned()),
        ..mysql(number, None)
    }
}

impl Bench {
    fn record_round(&mut self, facts: &[DatabaseFacts]) -> Judgement {
        self.now = self.now + SECOND;
        let views = facts
            .iter()
            .map(|facts| NodeView::Answered(Facts::Database(facts.clone())))
            .collect();
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views)
        };
        judge(
            &self.cluster,
            &self.group,
            &round,
            &mut self.memory,
            self.now,
        )
    }
}

#[test]
fn a_writer_that_comes_back_read_only_is_lost_and_its_standby_can_take_over() {
    let mut bench = well(2);
    assert_eq!(
        bench
            .record_round(&[mysql(1, None), mysql(2, Some(1))])
            .verdict,
        Standing::Quorum
    );
    let facts = [restarted(1), mysql(2, Some(1))];
    assert_eq!(
        bench.record_round(&facts).verdict,
        Standing::Electing,
        "somebody may be about to switch read_only off"
    );
    let settled = (0..20).map(|_| bench.record_round(&facts)).last().unwrap();
    assert_eq!(settled.verdict, Standing::NoQuorum, "{}", settled.reason);
    assert_eq!(settled.regions[&RegionId(0)].0, Standing::NoQuorum);
    assert_eq!(settled.regions[&RegionId(1)].0, Standing::Degraded);

    // A server that a workflow has fenced is in the middle of a promotion, so no other failover
    // must start.
    let fenced = DatabaseFacts {
        trouble: None,
        ..restarted(1)
    };
    let regions = bench.record_round(&[fenced, mysql(2, Some(1))]).regions;
    assert!(
        regions
            .values()
            .all(|(standing, _)| *standing == Standing::NoQuorum),
        "{regions:?}"
    );
}

#[test]
fn a_replica_of_a_server_that_is_no_longer_the_writer_does_not_follow() {
    let mut bench = well(4);
    let broken = DatabaseFacts {
        streaming: false,
        trouble: Some("its applier thread is stopped: Duplicate entry".to_owned()),
        ..mysql(4, Some(2))
    };
    let judgement = bench.record_round(&[
        restarted(1),
        mysql(2, None),
        mysql(3, Some(1)),
        broken.clone(),
    ]);
    assert_eq!(
        (judgement.verdict, judgement.evidence.margin),
        (Standing::Degraded, 0),
        "{judgement:?}"
    );
    assert_eq!(judgement.regions[&RegionId(0)].0, Standing::Degraded);
    assert_eq!(judgement.regions[&RegionId(2)].0, Standing::Recovering);
    let (standing, description) = &judgement.regions[&RegionId(3)];
    assert_eq!(*standing, Standing::Recovering);
    assert!(
        description.ends_with(
            "does not follow the primary: its applier thread is stopped: Duplicate entry"
        ),
        "{description}"
    );

    // A replica of a replica does.
    let chain = [
        restarted(1),
        mysql(2, None),
        mysql(3, Some(2)),
        mysql(4, Some(3)),
    ];
    assert_eq!(bench.record_round(&chain).evidence.margin, 2);
}

#[test]
fn a_replica_that_accepts_writes_is_a_second_writer() {
    let writable = DatabaseFacts {
        standby: false,
        ..mysql(2, Some(1))
    };
    let judgement = well(2).record_round(&[mysql(1, None), writable]);
    assert_eq!(judgement.verdict, Standing::SplitBrain);
    assert!(
        judgement
            .reason
            .contains("db1:5432 replicates from another server"),
        "{}",
        judgement.reason
    );
}

#[test]
fn a_silent_writer_is_not_lost_while_a_standby_receives_or_its_manager_can_replace_it() {
    for (states, is_managed, expected) in [
        ("-ss", false, Standing::NoQuorum),
        ("-sr", false, Standing::Unknown),
        ("?ss", false, Standing::Unknown),
        ("-ss", true, Standing::Unknown),
        ("--s", true, Standing::NoQuorum),
    ] {
        let mut bench = Bench::new(3);
        bench.group.members[1].region = RegionId(0);
        bench.memory.set_writer_clues(WriterClues {
            writer: Some(0),
            followers: vec![1, 2],
            is_managed,
            ..WriterClues::default()
        });
        bench.round("WSS");
        assert_eq!(
            bench.round(states).verdict,
            Standing::Unknown,
            "within the time to truth"
        );
        bench.now = bench.now + bench.cluster.time_to_truth;
        assert_eq!(
            bench.round(states).verdict,
            expected,
            "{states}, managed: {is_managed}"
        );
    }
}

#[test]
fn patroni_gets_time_to_replace_a_crashed_writer_only_if_its_region_has_a_standby() {
    for (states, seconds) in [("xss", 45), ("xxs", 5)] {
        let mut bench = Bench::new(3);
        bench.group.members[1].region = RegionId(0);
        let ClusterKind::Postgres(options) = &mut bench.cluster.kind else {
            panic!()
        };

        options.local_election = Some(45 * SECOND);
        bench.round("WSS");
        let electing = (0..60)
            .take_while(|_| bench.round(states).verdict == Standing::Electing)
            .count();
        assert_eq!(
            (electing, bench.round(states).verdict),
            (seconds + 1, Standing::NoQuorum),
            "{states}"
        );
    }
}

#[test]
fn a_standby_beside_the_lost_writer_does_not_bring_its_region_back_after_a_restart() {
    for states in ["xSS", "?SS"] {
        let mut bench = Bench::new(3);
        bench.group.members[1].region = RegionId(0);
        bench.memory.set_writer_clues(WriterClues {
            writer: Some(0),
            ..WriterClues::default()
        });

        let regions = bench.settled(states).regions;
        assert!(!regions[&RegionId(0)].0.serves(), "{states}: {regions:?}");
        assert_eq!(regions[&RegionId(2)].0, Standing::Degraded, "{states}");
    }
}

#[test]
fn a_pause_of_this_process_does_not_join_two_short_absences_of_the_writer() {
    let mut bench = well(2);
    bench.cluster.failover_after = Some(pointsman_config::FailoverAfter::new(3 * SECOND));
    assert_eq!(bench.round("xs").verdict, Standing::Electing);

    bench.now = bench.now + 20 * SECOND;
    assert_eq!(bench.round("xs").verdict, Standing::Electing);

    // Repeated pauses do not prevent the failover.
    bench.now = bench.now + 20 * SECOND;
    assert_eq!(bench.round("xs").verdict, Standing::NoQuorum);
}
