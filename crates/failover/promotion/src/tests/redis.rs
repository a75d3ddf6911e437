//! The rules for Sentinels, and of `role: standby` for Redis and Valkey.

use pointsman_cluster::Offsets;
use pointsman_config::SentinelOptions;
use pointsman_workflow::LostCommits;

use super::*;
use crate::resync::{Change, Known, Next, next};
use crate::sentinels::{Monitoring, Sentinel, Watch, master, must_stop};

fn server(role: WriteRole, offsets: &str) -> ReportedState {
    ReportedState::new(role, Log::Offsets(Offsets::parse(offsets).unwrap()))
}

fn promoted(role: WriteRole, region: &str, promotion: u64) -> ReportedState {
    recorded(
        server(role, "new:500,old:100"),
        RejoinStage::Writer,
        (KEY, region),
        promotion,
        promotion,
    )
}

/// The next step for region `b`, which has the first two servers. The last server is the writer.
fn step(
    servers: [ReportedState; 3],
    known: Known<'_>,
    approval: Approval<'_>,
    policy: LostCommits,
) -> Result<Next, Obstacle> {
    let op = op("bbca");
    let [first, second, third] = servers;
    let servers = snapshot([first, second, third, promoted(WriteRole::Writer, "a", 5)].map(Some));
    next(
        &servers,
        &Request {
            approval,
            ..request(&op)
        },
        known,
        policy,
    )
    .map(|(_, next)| next)
}

#[test]
fn data_is_discarded_only_if_it_is_frozen_approved_and_saved_as_it_is_now() {
    let approved = [Hazard::Discards {
        server: "db0:1".to_owned(),
        commits: None,
    }];
    let of_other = [Hazard::Discards {
        server: "db1:1".to_owned(),
        commits: None,
    }];
    let approvals = [
        Approval::None,
        Approval::Hazards(&of_other),
        Approval::Hazards(&approved),
    ];
    let other = || server(WriteRole::Standby, "old:1");
    for case in 0..3 * 2 * 3 * 3 * 2 {
        let mut rest = case;
        let mut pick = |choices: usize| (rest % choices, rest /= choices).0;
        let (offsets, lost) = [
            ("old:100", Some(0)),
            ("old:130", Some(30)),
            ("other:7", None),
        ][pick(3)];
        let own = server([WriteRole::Fenced, WriteRole::Standby][pick(2)], offsets);
        let saved = [(1, own.log.clone()), (0, other().log), (0, own.log.clone())][pick(3)].clone();
        let approval = approvals[pick(3)];
        let policy = [LostCommits::Ask, LostCommits::Save][pick(2)];
        let known = Known {
            sources: &[None, Some(3), None, None],
            saved: std::slice::from_ref(&saved),
            ..Known::default()
        };
        let expected = match lost {
            Some(0) => Some(if saved.0 == 0 {
                Change::Repoint
            } else {
                Change::SetAside
            }),
            _ if own.role == WriteRole::Standby => Some(Change::Detach),
            _ if policy == LostCommits::Ask && approval != approvals[2] => None,
            _ if saved == (0, own.log.clone()) => Some(Change::Replace(lost)),
            _ => Some(Change::Save),
        };

        match (
            step([own, other(), other()], known, approval, policy),
            expected,
        ) {
            (Ok(next), Some(change)) => assert_eq!(next, Next::Change(0, change), "{case}"),
            (Err(Obstacle::Ask { hazards, .. }), None) => assert_eq!(hazards, approved),
            unexpected => panic!("{case}: {unexpected:?}"),
        }
    }
}

#[test]
fn no_replica_loses_its_data_by_the_resynchronisation_of_its_source() {
    let of = |second, third| {
        let servers = [
            server(WriteRole::Fenced, "old:90"),
            server(WriteRole::Standby, second),
            server(WriteRole::Standby, third),
        ];
        let known = Known {
            sources: &[None, Some(0), Some(0), None],
            saved: &[],
            ..Known::default()
        };
        step(servers, known, Approval::None, LostCommits::Save)
    };

    assert_eq!(
        of("old:90", "old:100"),
        Ok(Next::Change(0, Change::SetAside))
    );
    assert_eq!(of("old:130", "old:90"), Ok(Next::Change(1, Change::Detach)));
    assert!(matches!(of("old:90", "old:130"), Err(Obstacle::Refuse(_))));

    // The third server replicates through the second one.
    let servers = [
        server(WriteRole::Fenced, "old:90"),
        server(WriteRole::Standby, "old:90"),
        server(WriteRole::Standby, "old:130"),
    ];
    let known = Known {
        sources: &[None, Some(0), Some(1), None],
        saved: &[],
        ..Known::default()
    };
    assert!(matches!(
        step(servers, known, Approval::None, LostCommits::Save),
        Err(Obstacle::Refuse(_))
    ));
}

#[test]
fn sentinels_monitor_only_the_undisputed_writer() {
    let later = DatabaseOp {
        promoted: Some(token(6)),
        ..op("bba")
    };
    let op = op("bba");
    let writer = |region, n| Some(promoted(WriteRole::Writer, region, n));
    let standby = WriteRole::Standby;

    // The servers → the master, and whether b's Sentinels stop while b is unfenced, and once it is
    // fenced.
    let cases = vec![
        (&op, [None, None, writer("a", 5)], (Some(2), true, true)),
        (
            &op,
            [None, Some(promoted(standby, "b", 4)), writer("a", 5)],
            (Some(2), true, true),
        ),
        (
            &op,
            [writer("b", 4), None, writer("a", 5)],
            (None, false, false),
        ),
        (&op, [None, None, None], (None, false, true)),
        (&later, [None, None, writer("a", 5)], (None, false, true)),
        (
            &later,
            [writer("b", 6), None, None],
            (Some(0), false, false),
        ),
        // The writer is back in b, whose Sentinels are replacing it.
        (
            &later,
            [None, Some(promoted(standby, "b", 6)), None],
            (None, false, false),
        ),
    ];
    for (op, servers, expected) in cases {
        let servers = snapshot(servers);
        let found = (
            master(&servers, op),
            must_stop(&servers, op, false),
            must_stop(&servers, op, true),
        );
        assert_eq!(found, expected, "{servers:?}");
    }
}

#[test]
fn a_planned_move_needs_sentinels_that_answer_and_agree() {
    let second = Duration::from_secs(1);
    let options = SentinelOptions {
        quorum: 2,
        down_after: second,
        failover_timeout: second,
        parallel_syncs: 1,
    };
    let watch = |change: fn(&mut Watch)| {
        let address = "192.0.2.1:1".to_owned();
        let run_id = "run".to_owned();
        let mut watch = Watch {
            address,
            run_id,
            is_down: false,
            is_failing_over: false,
            has_scripts: false,
            options,
        };
        change(&mut watch);
        Ok(Some(watch))
    };

    let stops = Some(Concern::Handover);
    let address = HostPort {
        host: "db".to_owned(),
        port: 1,
    };

    // What a Sentinel reports → the concern on the writer, and on a standby.
    for (watch, expected) in [
        (watch(|_| {}), [None, None]),
        (Ok(None), [Some(Concern::Readiness), None]),
        (Err("refused".to_owned()), [stops, stops]),
        (watch(|it| it.is_failing_over = true), [stops, None]),
        (watch(|it| it.run_id.clear()), [stops, None]),
        (watch(|it| it.has_scripts = true), [stops, None]),
        (watch(|it| it.is_down = true), [None, stops]),
        (
            watch(|it| it.options.quorum = 1),
            [Some(Concern::Note), None],
        ),
    ] {
        let sentinels = &[Sentinel {
            address: address.clone(),
            watch,
        }];
        let monitoring = Monitoring {
            region: "a",
            master: "m",
            options,
            sentinels,
            server: (&address, "run"),
        };
        let concern = |role| {
            monitoring
                .defects(role)
                .first()
                .map(|defect| defect.concern)
        };
        assert_eq!(
            [WriteRole::Writer, WriteRole::Standby].map(concern),
            expected,
            "{sentinels:?}"
        );
    }
}
