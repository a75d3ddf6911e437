//! The rules of `role: standby`.

use pointsman_workflow::LostCommits;

use super::*;
use crate::rejoin::{Comparison, Installation, Lineage, Method, Next, method, next, source};

const FORK: u64 = 100;

fn writer(promotion: u64) -> ReportedState {
    recorded(
        wal(WriteRole::Writer, 2, 500),
        RejoinStage::Writer,
        (KEY, "b"),
        promotion,
        promotion,
    )
}

#[test]
fn only_the_undisputed_writer_is_followed_and_no_writer_is_touched() {
    let later = DatabaseOp {
        promoted: Some(token(6)),
        ..op("abc")
    };
    let op = op("abc");
    let fenced = || Some(wal(WriteRole::Fenced, 1, FORK));
    let of = |op: &DatabaseOp, servers| source(&snapshot::<3>(servers), &request(op), 0);
    assert_eq!(of(&op, [fenced(), Some(writer(5)), None]), Ok(1));
    assert_eq!(of(&op, [None, Some(writer(5)), None]), Ok(1));

    let newer = ReportedState {
        role: WriteRole::Standby,
        ..writer(6)
    };
    let stranger = ReportedState::new(
        WriteRole::Fenced,
        Log::Wal {
            system: 8,
            timeline: 1,
            received: 1,
            replayed: 1,
            forked_at: None,
        },
    );
    for (op, servers) in vec![
        (&op, [Some(writer(5)), fenced(), None]),
        (
            &op,
            [Some(wal(WriteRole::Writer, 1, FORK)), Some(writer(5)), None],
        ),
        (&op, [fenced(), None, None]),
        (&op, [fenced(), Some(writer(5)), Some(writer(5))]),
        (
            &op,
            [
                fenced(),
                Some(ReportedState {
                    busy: true,
                    ..writer(5)
                }),
                None,
            ],
        ),
        (&op, [fenced(), Some(writer(5)), Some(newer.clone())]),
        (&op, [Some(newer), Some(writer(5)), None]),
        (&op, [Some(stranger), Some(writer(5)), None]),
        (&later, [None, Some(writer(5)), None]),
    ] {
        assert!(
            matches!(of(op, servers.clone()), Err(Obstacle::Refuse(_))),
            "{servers:?}"
        );
    }
}

#[test]
fn a_connected_standby_that_is_ahead_of_the_writer_does_not_follow_it() {
    for (position, expected) in [(500, Next::CatchUp), (501, Next::Compare)] {
        let stream = Stream {
            from: Some("writer".to_owned()),
            position: None,
            silent_for: None,
            active: false,
            timeout: std::time::Duration::ZERO,
            setting: "",
        };
        let own = ReportedState {
            stream: Some(stream),
            record: writer(5).record,
            ..wal(WriteRole::Standby, 2, position)
        };
        let mut snapshot = snapshot([Some(own), Some(writer(5))]);
        snapshot.servers[1] = Server::Answers(ReportedState {
            names: vec!["writer".to_owned()],
            ..writer(5)
        });
        assert_eq!(next(&snapshot, 0, 1, Installation::Running), expected);
        assert_eq!(
            log_is_intact(&snapshot, &request(&op("ab")), (0, 1), None).is_ok(),
            position == 500
        );
    }
}

#[test]
fn a_standby_may_be_restarted_only_if_its_replay_waits_for_the_end_of_a_record() {
    const PAGE: u64 = 8192;
    // Where the replay waits and where the record is, its length and link, and the end of the
    // received log.
    for (replayed, at, length, previous, received, is_intact) in [
        (400, 400, 0_u32, 0_u64, 400, true),
        (400, 400, 9000, 360, PAGE, true),
        (PAGE, 8216, 9000, 360, 2 * PAGE, true),
        (PAGE - 8, 8184, 50, u64::MAX, PAGE, true),
        (400, 400, 9000, 360, 408, false),
        (400, 400, 0, 0, PAGE, false),
        (400, 400, 100, 360, PAGE, false),
        (400, 400, 9000, 1 << 50, PAGE, false),
    ] {
        let file = [
            &vec![0; at][..],
            &length.to_ne_bytes(),
            &[0; 4],
            &previous.to_ne_bytes(),
        ]
        .concat();
        let log = Log::Wal {
            system: 7,
            timeline: 2,
            received,
            replayed,
            forked_at: None,
        };
        let snapshot = snapshot([
            Some(ReportedState::new(WriteRole::Standby, log)),
            Some(writer(5)),
        ]);
        let verdict =
            |awaited| log_is_intact(&snapshot, &request(&op("ab")), (0, 1), awaited).is_ok();
        assert_eq!(
            verdict(Some(NextRecord::read(&file, replayed))),
            is_intact,
            "{replayed} {length} {received}"
        );
        assert!(verdict(None));
    }
}

#[test]
fn a_server_that_was_fenced_after_its_promotion_by_hand_may_have_own_commits() {
    for (fenced_on, expected) in [(1, false), (2, true)] {
        let record = recorded(
            wal(WriteRole::Fenced, fenced_on, 500),
            RejoinStage::Fenced,
            (KEY, "a"),
            5,
            0,
        )
        .record;
        let log = Log::Wal {
            system: 7,
            timeline: 2,
            received: 500,
            replayed: 500,
            forked_at: Some(FORK),
        };
        assert_eq!(
            ReportedState {
                record,
                ..ReportedState::new(WriteRole::Fenced, log)
            }
            .may_have_own_commits(),
            expected
        );
    }
}

/// Every combination of the inputs.
#[test]
fn data_is_replaced_only_if_it_is_frozen_and_its_commits_are_saved_and_approved() {
    let op = op("ab");
    let count = |transactions, exact| {
        Some(Counted {
            transactions,
            bytes: None,
            exact,
        })
    };

    let lineages = [
        Lineage::Shared(Kinship::Same),
        Lineage::Shared(Kinship::ForkedAt(FORK)),
        Lineage::Differs,
        Lineage::Unknown,
    ];
    let approved = [Hazard::Discards {
        server: "db0:1".to_owned(),
        commits: Some(2),
    }];
    let mut replacements = 0;
    for case in 0..4 * 5 * 3 * 2 * 2 * 2 * 2 * 2 {
        let mut rest = case;
        let mut pick = |choices: usize| (rest % choices, rest /= choices).0;
        let lineage = lineages[pick(4)];
        let end = [FORK - 1, FORK, FORK + 1][pick(3)];
        let counted = [
            None,
            count(0, true),
            count(0, false),
            count(2, true),
            count(3, true),
        ][pick(5)];
        let comparison = Comparison {
            lineage,
            counted,
            is_detached: pick(2) == 0,
            can_rewind: pick(2) == 0,
        };
        let role = [WriteRole::Fenced, WriteRole::Standby][pick(2)];
        let policy = [LostCommits::Ask, LostCommits::Save][pick(2)];
        let approval = [Approval::None, Approval::Hazards(&approved)][pick(2)];
        let servers = snapshot([Some(wal(role, 1, end)), Some(writer(5))]);
        let next = method(
            &servers,
            &Request {
                approval,
                ..request(&op)
            },
            (0, 1),
            comparison,
            policy,
        );

        let is_counted =
            |transactions| counted == count(transactions, true) && lineage != Lineage::Differs;
        let may_proceed = is_counted(0)
            || policy == LostCommits::Save
            || (approval != Approval::None && is_counted(2));
        let is_shared = matches!(lineage, Lineage::Shared(_));
        let is_forked = matches!(lineage, Lineage::Shared(Kinship::ForkedAt(_)));
        let holds = match &next {
            Ok(Next::Repoint) => {
                role == WriteRole::Standby && is_shared && (!is_forked || end <= FORK)
            }
            Ok(step @ (Next::Detach(plan) | Next::Replace(plan))) => {
                replacements += 1;
                may_proceed
                    && matches!(step, Next::Replace(_)) == comparison.is_detached
                    && plan.inventory().is_empty() == (is_counted(0) && is_shared)
                    && (plan.method == Method::Rewind)
                        == (is_forked && end >= FORK && comparison.can_rewind)
            }
            Err(Obstacle::Ask { .. }) => !may_proceed,
            _ => false,
        };

        assert!(
            holds,
            "{next:?} for {role:?} at {end}, {comparison:?}, {policy:?}, {approval:?}"
        );
    }

    assert!(replacements > 0);
}
