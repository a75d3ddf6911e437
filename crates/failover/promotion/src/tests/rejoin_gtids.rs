//! The rules of `role: standby` for MySQL and MariaDB.

use pointsman_workflow::LostCommits;

use super::*;
use crate::rejoin::Next;
use crate::rejoin::gtids::{Replication, Trial, is_copy_of, next};

const OWN: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
const WRITER: &str = "4f22fa47-71ca-11e1-9e33-c80aa9429562";

fn mysql(role: WriteRole, id: &str, set: &str) -> ReportedState {
    let set = GtidSet::mysql(&set.replace('O', OWN).replace('W', WRITER)).unwrap();
    ReportedState {
        log: Log::Gtids {
            executed: set.clone(),
            received: set,
        },
        ..gtids(role, id, "")
    }
}

fn following(own: ReportedState, writer: &ReportedState) -> ReportedState {
    let from = writer.names.first().cloned();
    let stream = Stream {
        from,
        position: None,
        silent_for: None,
        active: true,
        timeout: Duration::ZERO,
        setting: "",
    };
    ReportedState {
        role: WriteRole::Standby,
        stream: Some(stream),
        ..own
    }
}

fn promoted(writer: ReportedState, times: u32) -> ReportedState {
    let mut writer = recorded(writer, RejoinStage::Writer, (KEY, "b"), 5, 5);
    writer.record.as_mut().unwrap().timeline = times;
    writer
}

/// The step with `lost_commits: save`. A copy is named by its count.
fn step(own: ReportedState, writer: ReportedState, trial: Trial) -> String {
    let op = op("ab");
    let replication = Replication {
        trial,
        is_detached: true,
    };
    match next(
        &snapshot([Some(own), Some(writer)]),
        &request(&op),
        (0, 1),
        replication,
        LostCommits::Save,
    ) {
        Ok(Next::Replace(plan)) => {
            format!(
                "{}{}",
                plan.lost.transactions,
                if plan.lost.exact { "" } else { "+" }
            )
        }
        other => format!("{:?}", other.unwrap()),
    }
}

#[test]
fn mariadb_is_repointed_only_if_the_writer_has_all_of_its_transactions() {
    for (own, writer, promotions, expected) in [
        ("0-1-100", "0-1-100,0-2-120", 1, "Repoint"),
        ("0-1-105", "0-1-100,0-2-120", 1, "5"),
        // Equal numbers from different servers.
        ("0-1-120", "0-1-100,0-2-120", 1, "20"),
        ("0-1-100,7-1-2", "0-1-100,0-2-120", 1, "2"),
        // It has lost the end of its log, and may have written another one.
        ("0-1-90", "0-1-100,0-2-120", 1, "0+"),
        // The writer has lost the end of its log.
        ("0-2-125", "0-2-120", 1, "5+"),
        // It has replicated past an errant transaction.
        ("0-1-101,0-2-110", "0-1-100,0-2-120", 1, "0+"),
        ("0-1-50,0-2-110", "0-2-120", 1, "0+"),
        ("0-9-50,0-2-110", "0-2-120", 1, "Repoint"),
        // Server 3 has lost 101 to 105 in one failover, and has used these numbers again after the
        // next.
        ("0-3-105", "0-2-103,0-3-120", 2, "0+"),
        ("", "0-2-120", 0, "0+"),
    ] {
        let state = promoted(gtids(WriteRole::Writer, "2", writer), promotions);
        assert_eq!(
            step(gtids(WriteRole::Fenced, "1", own), state, Trial::NotMade),
            expected,
            "{own} and {writer}"
        );
    }
}

#[test]
fn mysql_gets_a_copy_for_an_errant_transaction_even_while_it_follows() {
    let writer = mysql(WriteRole::Writer, WRITER, "O:1-100,W:1-20");
    for (own, follows, expected) in [
        ("O:1-100", false, "Repoint"),
        ("O:1-103", false, "3"),
        ("O:1-90", false, "0+"),
        ("O:1-100,W:1-21", false, "1+"),
        ("O:1-100,W:1-21", true, "CatchUp"),
        ("O:1-101,W:1-20", true, "1"),
    ] {
        let state = mysql(WriteRole::Fenced, OWN, own);
        let state = if follows {
            following(state, &writer)
        } else {
            state
        };
        assert_eq!(
            step(state, writer.clone(), Trial::NotMade),
            expected,
            "{own}"
        );
    }
}

#[test]
fn a_repoint_that_fails_for_good_leads_to_a_copy() {
    let own = gtids(WriteRole::Standby, "1", "0-2-5");
    let writer = gtids(WriteRole::Writer, "2", "0-2-9");
    let stalled = ReportedState {
        stalled: Some("stopped".to_owned()),
        ..following(own, &writer)
    };
    let steps = [
        Trial::NotMade,
        Trial::Running,
        Trial::Refused,
        Trial::Conflicts,
        Trial::RefusedEarlier,
    ]
    .map(|trial| step(stalled.clone(), writer.clone(), trial));
    assert_eq!(steps, ["Repoint", "CatchUp", "0", "0+", "0+"]);
}

#[test]
fn data_is_replaced_only_if_it_is_detached_saved_and_approved() {
    let op = op("ab");
    let approved = [Hazard::Discards {
        server: "db0:1".to_owned(),
        commits: Some(2),
    }];
    let of = |own, is_detached, approval| {
        let servers = [
            gtids(WriteRole::Fenced, "1", own),
            gtids(WriteRole::Writer, "2", "0-1-5,0-2-9"),
        ]
        .map(Some);
        let replication = Replication {
            trial: Trial::NotMade,
            is_detached,
        };
        next(
            &snapshot(servers),
            &Request {
                approval,
                ..request(&op)
            },
            (0, 1),
            replication,
            LostCommits::Ask,
        )
    };

    let approval = Approval::Hazards(&approved);
    assert!(
        matches!(of("0-1-7", true, approval), Ok(Next::Replace(plan)) if !plan.inventory().is_empty())
    );
    assert!(matches!(of("0-1-7", false, approval), Ok(Next::Detach(_))));
    for (own, approval) in [
        ("0-1-7", Approval::None),
        ("0-1-8", approval),
        ("0-1-4", approval),
    ] {
        assert!(
            matches!(of(own, true, approval), Err(Obstacle::Ask { .. })),
            "{own}"
        );
    }
}

#[test]
fn only_a_new_backup_of_the_writer_is_a_copy() {
    let set = |text| GtidSet::mariadb(text).unwrap();
    let is_copy = |position| {
        is_copy_of(
            &set(position),
            &set("0-1-5,0-2-9,7-1-3"),
            &set("0-1-5,0-2-20,7-1-3"),
        )
    };

    assert!(is_copy("0-2-9,7-1-3") && is_copy("0-2-20,7-1-3"));
    for position in ["", "0-2-8,7-1-3", "0-2-21,7-1-3", "0-1-15,7-1-3", "0-2-15"] {
        assert!(!is_copy(position), "{position}");
    }
}
