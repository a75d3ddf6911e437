//! A second server has accepted writes. The model reaches each of these cases in about one of
//! 100,000 seeds.

use pointsman_config::{DatabaseProvider, PatroniRest};
use serde_json::{Value, json};

use super::*;

const EARLIER: &str = "move-1-aaaa/promote";

/// A move to `b`, after the checks have stored these fields about the writer on a timeline.
fn watched(timeline: u32, fields: &Value) -> DatabaseOp {
    let op = seen("abc", timeline, 50, 1);
    let mut log = serde_json::to_value(&op.writer_log).unwrap();
    log.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    DatabaseOp {
        writer_log: serde_json::from_value(log).unwrap(),
        ..op
    }
}

fn named(name: &str, state: ReportedState) -> ReportedState {
    ReportedState {
        names: vec![name.to_owned()],
        ..state
    }
}

fn following(sender: &str, standby: ReportedState) -> ReportedState {
    let from = Some(sender.to_owned());
    let timeout = Duration::from_secs(60);
    let stream = Stream {
        from,
        position: None,
        silent_for: None,
        active: true,
        timeout,
        setting: "",
    };
    ReportedState {
        stream: Some(stream),
        ..standby
    }
}

/// A server whose last record is this execution's fence of `a`, after the promotion with this
/// index.
fn fenced(state: ReportedState, promoted: u64) -> ReportedState {
    recorded(state, RejoinStage::Fenced, (KEY, "a"), 98, promoted)
}

/// The hazard of `c` if its amount is unknown.
fn diverged() -> Hazard {
    Hazard::Ahead {
        server: "db2:1".to_owned(),
        by: None,
    }
}

#[test]
fn the_writer_is_not_fenced_for_a_standby_of_a_rival_with_the_same_timeline() {
    let writer = named(
        "a",
        recorded(
            wal(WriteRole::Writer, 2, 60),
            RejoinStage::Writer,
            (EARLIER, "a"),
            5,
            5,
        ),
    );
    let verdict = |sender| {
        let standby = following(sender, wal(WriteRole::Standby, 2, 50));
        assess(
            &snapshot([Some(writer.clone()), Some(standby), None]),
            &request(&op("abc")),
        )
    };

    assert_eq!(fences(&plan(verdict("a"))), [0]);
    refusal(verdict("c"));
}

#[test]
fn a_demoted_rival_with_a_later_promotion_is_asked_about() {
    let verdict = |rival: ReportedState| {
        let writer = named("a", wal(WriteRole::Writer, 2, 90));
        let standby = following("a", wal(WriteRole::Standby, 2, 90));
        let rival = recorded(rival, RejoinStage::Writer, (EARLIER, "c"), 5, 5);
        assess(
            &snapshot([Some(writer), Some(standby), Some(rival)]),
            &request(&op("abc")),
        )
    };

    assert_eq!(
        hazards(verdict(wal(WriteRole::Standby, 2, 60))),
        [diverged()]
    );

    // Its timeline need not have begun on the writer's.
    let log = Log::Wal {
        system: 7,
        timeline: 3,
        received: 80,
        replayed: 80,
        forked_at: Some(70),
    };
    assert_eq!(
        hazards(verdict(ReportedState::new(WriteRole::Fenced, log))),
        [diverged()]
    );
}

#[test]
fn an_interrupted_move_is_no_handover_if_another_server_has_written_since() {
    let old = fenced(wal(WriteRole::Fenced, 1, 50), 0);
    let promoted = ReportedState {
        record: old.record.clone(),
        ..wal(WriteRole::Fenced, 2, 50)
    };
    let servers = snapshot([Some(old), Some(promoted), None]);
    let undisturbed = plan(assess(
        &servers,
        &request(&watched(1, &json!({"server": 0}))),
    ));
    assert_eq!(
        (undisturbed.how, undisturbed.unfenced),
        (How::Handover, vec![])
    );

    let op = watched(3, &json!({"server": 2}));
    let asked = hazards(assess(&servers, &request(&op)));
    assert_eq!(asked, [Hazard::UnknownLoss]);
    let approved = plan(assess(
        &servers,
        &Request {
            approval: Approval::Hazards(&asked),
            ..request(&op)
        },
    ));
    assert_eq!((approved.how, approved.unfenced), (How::Unchanged, vec![2]));
}

#[test]
fn a_writer_by_hand_is_disputed_while_the_promoted_server_does_not_answer() {
    let verdict = |promoted| {
        let server = |role| {
            recorded(
                wal(role, 3, 50),
                RejoinStage::Writer,
                (EARLIER, promoted),
                5,
                5,
            )
        };

        let servers = snapshot([
            Some(server(WriteRole::Writer)),
            Some(server(WriteRole::Standby)),
            None,
        ]);
        assess(&servers, &request(&watched(3, &json!({"server": 0}))))
    };

    assert_eq!(fences(&plan(verdict("a"))), [0]);
    assert_eq!(hazards(verdict("c")), [Hazard::UnknownLoss]);
}

#[test]
fn the_loss_is_unknown_if_writers_in_two_regions_are_lost_and_no_promotion_decides() {
    let servers = snapshot([None, Some(wal(WriteRole::Standby, 2, 50)), None]);
    let is_unknown =
        |log| hazards(assess(&servers, &request(&watched(2, &log)))).contains(&Hazard::UnknownLoss);
    assert!(is_unknown(json!({"server": 2, "rivals": [0]})));
    assert!(!is_unknown(json!({"server": 2})));
}

#[test]
fn a_move_after_a_promotion_that_the_daemon_has_missed_owes_its_fences() {
    let server = |role| recorded(wal(role, 2, 50), RejoinStage::Writer, (EARLIER, "a"), 5, 5);
    let servers = snapshot([
        Some(server(WriteRole::Writer)),
        Some(server(WriteRole::Standby)),
        None,
    ]);
    for (known, owed) in [(5, vec![]), (3, vec![2])] {
        let op = DatabaseOp {
            promoted: Some(token(known)),
            ..op("abc")
        };
        assert_eq!(plan(assess(&servers, &request(&op))).unfenced, owed);
    }
}

#[test]
fn a_rewind_counts_while_the_checks_watch_a_replaced_writer() {
    let stalled = ReportedState {
        stalled: Some("no connection".to_owned()),
        ..wal(WriteRole::Standby, 2, 40)
    };
    let servers = snapshot([
        Some(wal(WriteRole::Standby, 2, 50)),
        Some(wal(WriteRole::Fenced, 2, 50)),
        Some(stalled),
    ]);
    plan(assess(&servers, &request(&watched(1, &json!({})))));
    assert_eq!(
        hazards(assess(
            &servers,
            &request(&watched(1, &json!({"rewound": true})))
        )),
        [diverged()]
    );
}

#[test]
fn a_privileged_commit_after_an_interrupted_promotion_makes_counts_inexact() {
    let record = fenced(wal(WriteRole::Fenced, 1, 50), 0).record;
    for (late_commits, expected) in [(0, false), (1, true)] {
        let promoted = ReportedState {
            record: record.clone(),
            late_commits,
            ..wal(WriteRole::Fenced, 2, 60)
        };
        assert_eq!(promoted.may_have_own_commits(), expected);
    }
}

#[test]
fn a_demotion_token_proves_a_handover_only_while_it_describes_the_last_writer() {
    let declared = |name: &str, source: &str, has_token: bool| Declaration {
        name: name.to_owned(),
        primary: "nobody".to_owned(),
        source: source.to_owned(),
        token: has_token.then(|| DemotionToken {
            timeline: 1,
            last_record: 40,
            text: name.to_owned(),
        }),
        ..Declaration::default()
    };

    let is_handover = |[a, c]: [Declaration; 2], log: Value| {
        let provider = DatabaseProvider::CloudnativePg(std::collections::BTreeMap::new());
        let op = DatabaseOp {
            product: DatabaseProduct::Provider(Box::new(provider)),
            ..watched(1, &log)
        };
        let mut servers = snapshot([None, Some(fenced(wal(WriteRole::Standby, 1, 50), 0)), None]);
        servers.declarations = vec![Ok(a), Ok(declared("b", "a", false)), Ok(c)];
        matches!(assess(&servers, &request(&op)), AttemptVerdict::Go(plan) if plan.how == How::Handover)
    };

    let demoted = || [declared("a", "b", true), declared("c", "a", false)];
    assert!(is_handover(demoted(), json!({"server": 0})));
    assert!(!is_handover(demoted(), json!({"server": 2})));
    assert!(!is_handover(
        demoted(),
        json!({"server": 0, "rewound": true})
    ));
    assert!(!is_handover(
        [declared("a", "a", true), declared("c", "a", false)],
        json!({"server": 0})
    ));
    assert!(!is_handover(
        [declared("a", "b", false), declared("c", "a", true)],
        json!({})
    ));
}

#[test]
fn a_switchover_by_patroni_asks_if_a_rewind_separates_the_servers() {
    let mut op = op("ab");
    let rest = PatroniRest {
        port: 8008,
        tls: false,
        ca: None,
        identity: None,
        login: None,
        spans_regions: true,
    };
    op.product = DatabaseProduct::Patroni(Box::new(rest));
    let leader = ReportedState {
        chosen: true,
        ..named("a:1", wal(WriteRole::Writer, 1, 50))
    };
    let mut servers = snapshot([
        Some(leader),
        Some(named("b:1", wal(WriteRole::Standby, 1, 50))),
    ]);
    let member = |name, role, state| json!({"name": name, "role": role, "state": state, "host": name, "port": 1, "lag": 0});
    let members =
        json!({"members": [member("a", "leader", "running"), member("b", "replica", "streaming")]});
    servers.members = Some(Ok(serde_json::from_value(members).unwrap()));
    assert_eq!(plan(assess(&servers, &request(&op))).how, How::Handover);

    let addresses = op.addresses();
    op.context.branches.split(&addresses, &addresses[..1]);
    assert_eq!(
        hazards(assess(&servers, &request(&op))),
        [Hazard::Ahead {
            server: "a".to_owned(),
            by: None
        }]
    );
}
