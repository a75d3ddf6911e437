use pointsman_base::{GroupId, Mono, Now};

use super::end::PAGE;
use super::*;
use crate::{GtidSet, WriterLog};

#[derive(Clone)]
struct Site {
    rewinds: Rewinds,
    servers: Vec<String>,
    second: i64,
}

impl Site {
    fn after(servers: &str, rounds: &[&[DatabaseFacts]]) -> Self {
        let mut site = Self {
            rewinds: Rewinds::default(),
            servers: Vec::new(),
            second: 0,
        };
        site.configure(servers);
        rounds.iter().for_each(|round| site.record_round(round));
        site
    }

    fn configure(&mut self, servers: &str) {
        self.servers = servers.chars().map(String::from).collect();
    }

    fn now(&mut self) -> Timestamp {
        self.second += 1;
        Timestamp::from_second(self.second).unwrap()
    }

    fn record_round(&mut self, answers: &[DatabaseFacts]) {
        let views = answers
            .iter()
            .map(|facts| NodeView::Answered(Facts::Database(facts.clone())));
        let now = self.now();
        self.rewinds
            .record_round(&self.servers, &Round::of(GroupId(0), views.collect()), now);
    }

    fn settle(&mut self, server: &str) {
        let now = self.now();
        self.rewinds
            .settle(&self.servers, server, &self.servers[0], now);
    }

    /// The servers that differ from the first one.
    fn diverged(&self) -> String {
        self.servers
            .iter()
            .filter(|it| self.rewinds.branches().differ(it, &self.servers[0]))
            .cloned()
            .collect()
    }
}

fn writer(received: u64) -> DatabaseFacts {
    DatabaseFacts {
        system: 7,
        timeline: 1,
        received,
        ..DatabaseFacts::default()
    }
}

fn restarted(resumed_at: u64, received: u64) -> DatabaseFacts {
    DatabaseFacts {
        started: 1,
        resumed_at: Some(resumed_at),
        ..writer(received)
    }
}

fn standby(received: u64) -> DatabaseFacts {
    DatabaseFacts {
        standby: true,
        streaming: true,
        ..writer(received)
    }
}

fn restored() -> Site {
    Site::after(
        "wab",
        &[
            &[writer(900), standby(900), standby(900)],
            &[writer(500), standby(900), standby(900)],
        ],
    )
}

#[test]
fn a_rewind_stays_on_record_for_each_standby_until_it_is_settled() {
    let mut site = restored();
    site.record_round(&[writer(2000), standby(2000), standby(2000)]);
    assert_eq!(site.diverged(), "ab");
    site.settle("a");
    assert_eq!(site.diverged(), "b");
    site.settle("b");
    assert!(site.rewinds.branches().is_empty());
}

#[test]
fn the_end_of_recovery_shows_a_rewind_and_who_is_not_affected() {
    let before = [writer(900), standby(900), standby(400)];
    assert_eq!(
        Site::after(
            "wab",
            &[&before, &[restarted(500, 2000), standby(900), standby(400)]]
        )
        .diverged(),
        "a"
    );
}

#[test]
fn a_crash_that_loses_no_flushed_record_is_no_rewind() {
    let unflushed = DatabaseFacts {
        unflushed: 400,
        ..writer(900)
    };
    assert_eq!(
        Site::after(
            "wa",
            &[
                &[unflushed, standby(500)],
                &[restarted(500, 620), standby(620)]
            ]
        )
        .diverged(),
        ""
    );
    let within_record = [writer(PAGE), standby(PAGE)];
    assert_eq!(
        Site::after(
            "wa",
            &[&within_record, &[restarted(8000, 8400), standby(8400)]]
        )
        .diverged(),
        ""
    );
}

#[test]
fn gtids_can_be_compared_until_the_writer_reuses_them() {
    let round = |received, fenced| {
        [
            DatabaseFacts {
                fenced,
                resumed_at: if fenced { Some(received) } else { None },
                ..writer(received)
            },
            standby(20),
            standby(10),
        ]
        .map(|it| DatabaseFacts { system: 0, ..it })
    };

    let mut site = Site::after("wab", &[&round(20, false), &round(10, true)]);
    assert_eq!(site.diverged(), "");
    site.record_round(&round(30, false));
    assert_eq!(site.diverged(), "a");
}

#[test]
fn a_standby_that_is_ahead_shows_a_rewind_from_before_the_first_probe() {
    let round = [writer(500), standby(900)];
    assert_eq!(Site::after("wa", &[&round, &round]).diverged(), "a");

    // Two promotions have used one timeline number.
    assert_eq!(
        Site::after("wa", &[&[standby(400), writer(900)], &round, &round]).diverged(),
        ""
    );

    // The standby was merely probed later.
    assert_eq!(
        Site::after("wa", &[&round, &[writer(900), standby(950)]]).diverged(),
        ""
    );
}

#[test]
fn a_changed_address_hides_no_rewind() {
    for (servers, diverged) in [("wba", "ba"), ("wxb", "xb"), ("xab", "ab")] {
        let mut site = restored();
        site.configure(servers);
        site.record_round(&[writer(2000), standby(2000), standby(2000)]);
        assert_eq!(site.diverged(), diverged);
    }

    let mut site = Site::after("wa", &[&[writer(900), standby(900)]]);
    site.configure("xa");
    site.record_round(&[restarted(500, 2000), standby(2000)]);
    assert_eq!(site.diverged(), "a");
}

#[test]
fn a_site_that_was_away_follows_the_shared_record() {
    let mut leader = restored();
    let mut away = Site::after("wab", &[&[writer(900), standby(900), standby(900)]]);
    let open = leader.rewinds.reconcile(None).cloned();
    assert_eq!(away.rewinds.reconcile(open.as_ref()), None);
    assert_eq!(away.diverged(), "ab");

    leader.settle("a");
    leader.settle("b");

    // A restored store brings the old record back.
    let settled = leader.rewinds.reconcile(open.as_ref()).cloned();
    away.rewinds.reconcile(settled.as_ref());
    away.record_round(&[writer(600), standby(600), standby(600)]);
    assert_eq!(
        (leader.diverged(), away.diverged()),
        (String::new(), String::new())
    );
}

#[test]
fn a_removed_standby_is_still_diverged_when_it_is_added_again() {
    let mut site = restored();
    site.configure("wa");
    site.settle("a");
    site.configure("wabc");
    site.record_round(&[writer(2000), standby(2000), standby(2000), standby(2000)]);
    assert_eq!(site.diverged(), "b");
}

#[test]
fn the_end_of_a_page_hides_no_rewind() {
    let rounds: [&[_]; 3] = [
        &[writer(900), standby(900)],
        &[writer(PAGE), standby(PAGE)],
        &[restarted(500, 9000), standby(9000)],
    ];
    assert_eq!(Site::after("wa", &rounds).diverged(), "a");
}

#[test]
fn a_standby_shows_what_a_stopped_writer_had_after_its_last_answer() {
    for (resumed_at, diverged) in [(600, "a"), (900, "")] {
        let mut site = Site::after("wa", &[&[writer(500), standby(500)]]);
        let left = DatabaseFacts {
            streaming: false,
            replayed: 900,
            ..standby(900)
        };
        let views = vec![
            NodeView::Refused(String::new()),
            NodeView::Answered(Facts::Database(left)),
        ];
        let now = site.now();
        site.rewinds
            .record_round(&site.servers, &Round::of(GroupId(0), views), now);
        site.record_round(&[restarted(resumed_at, 2000), standby(2000)]);
        assert_eq!(site.diverged(), diverged);
    }
}

#[test]
fn a_promoted_replica_may_reuse_gtids_that_it_has_lost() {
    let server = |name: &str, standby, gtids| DatabaseFacts {
        name: name.to_owned(),
        standby,
        gtids: GtidSet::mariadb(gtids),
        ..DatabaseFacts::default()
    };
    let round = |standby, own| {
        [
            server("1", standby, own),
            server("2", true, "0-1-20"),
            server("3", true, "0-1-5,0-2-20"),
        ]
    };

    let mut site = Site::after("wab", &[&round(true, "0-1-10"), &round(true, "0-1-10")]);
    assert_eq!(site.diverged(), "");
    site.rewinds = serde_json::from_value(serde_json::json!(site.rewinds)).unwrap();
    site.record_round(&round(false, "0-1-30"));
    assert_eq!(site.diverged(), "a");
}

#[test]
fn the_writers_log_follows_its_address_through_edits_of_the_list() {
    let views = [writer(900), standby(900)].map(|it| NodeView::Answered(Facts::Database(it)));
    let now = pointsman_base::Now {
        mono: pointsman_base::Mono(std::time::Duration::ZERO),
        wall: Timestamp::default(),
    };
    let mut log =
        crate::WriterLog::record_round(None, &Round::of(GroupId(0), views.into()), now).unwrap();
    for (servers, address) in [("wa", Some("w")), ("baw", Some("w")), ("bax", None)] {
        log.arrange(&Site::after(servers, &[]).servers);
        assert_eq!(
            (log.address(), log.has_rival()),
            (address, address.is_none())
        );
    }
}

#[test]
fn an_older_answer_in_an_overlapping_round_is_no_rewind() {
    let mut site = Site::after("wa", &[]);
    let mut log = None;
    for (position, overlaps, is_rewound) in
        [(900, false, false), (800, true, false), (850, false, true)]
    {
        let answers = [
            writer(position),
            DatabaseFacts {
                streaming: false,
                ..standby(900)
            },
        ];
        let views = answers.map(|facts| NodeView::Answered(Facts::Database(facts)));
        let round = Round {
            overlaps,
            ..Round::of(GroupId(0), views.into())
        };
        let now = Now {
            wall: site.now(),
            mono: Mono::default(),
        };
        site.rewinds.record_round(&site.servers, &round, now.wall);
        log = WriterLog::record_round(log, &round, now);
        assert_eq!(site.diverged() == "a", is_rewound, "{position}");
        assert_eq!(
            log.as_ref().unwrap().was_rewound(),
            is_rewound,
            "{position}"
        );
    }
}

#[test]
fn a_rewind_is_noticed_although_all_rounds_overlap() {
    let mut site = Site::after("wa", &[&[writer(900), standby(900)]]);
    for _ in 0..2 {
        let views =
            [writer(500), standby(900)].map(|facts| NodeView::Answered(Facts::Database(facts)));
        let now = site.now();
        site.rewinds.record_round(
            &site.servers,
            &Round {
                overlaps: true,
                ..Round::of(GroupId(0), views.into())
            },
            now,
        );
    }

    assert_eq!(site.diverged(), "a");
}
