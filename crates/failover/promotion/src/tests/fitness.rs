//! Candidates that could not hold the data or commit.

use super::*;

fn waiting_for(setting: &str, can_change: bool) -> ReportedState {
    let waits = Synchronous {
        setting: setting.to_owned(),
        connected: Vec::new(),
        can_change,
        was_altered: true,
    };
    ReportedState {
        profile: ServerProfile {
            synchronous: Some(waits),
            ..ServerProfile::default()
        },
        ..wal(WriteRole::Standby, 1, 100)
    }
}

fn writer(rejoins_as: Option<&str>) -> ReportedState {
    let profile = ServerProfile {
        rejoins_as: rejoins_as.map(str::to_owned),
        ..ServerProfile::default()
    };
    ReportedState {
        profile,
        ..wal(WriteRole::Writer, 1, 100)
    }
}

#[test]
fn a_planned_move_needs_a_standby_that_will_follow_or_the_key() {
    let commits = |rejoins_as, may_commit_alone| {
        let op = DatabaseOp {
            may_commit_alone,
            ..op("ab")
        };
        match assess(
            &snapshot([Some(writer(rejoins_as)), Some(waiting_for("a", true))]),
            &request(&op),
        ) {
            AttemptVerdict::Refuse(_) => None,
            verdict => Some(plan(verdict).commits),
        }
    };

    assert!(matches!(
        commits(Some("a"), true),
        Some(Commits::Awaited(_))
    ));
    assert_eq!(
        (commits(Some("other"), false), commits(None, false)),
        (None, None)
    );
    assert!(matches!(commits(None, true), Some(Commits::Alone(_))));
}

#[test]
fn a_failover_lowers_durability_only_with_an_approval_or_the_key() {
    let verdict = |can_change, may_commit_alone, approval| {
        let op = DatabaseOp {
            may_commit_alone,
            ..seen("ab", 1, 100, 1)
        };
        assess(
            &snapshot([None, Some(waiting_for("a", can_change))]),
            &Request {
                approval,
                ..request(&op)
            },
        )
    };

    assert_eq!(
        hazards(verdict(true, false, Approval::None)),
        [Hazard::LowersDurability]
    );
    for allowed in [
        verdict(true, true, Approval::None),
        verdict(true, false, Approval::Hazards(&[Hazard::LowersDurability])),
    ] {
        assert!(matches!(plan(allowed).commits, Commits::Alone(_)));
    }

    assert!(matches!(
        &hazards(verdict(false, true, Approval::None))[..],
        [Hazard::Unfit { .. }]
    ));
}

#[test]
fn only_an_blocker_on_the_candidate_makes_a_failover_ask() {
    let with = |defect: Defect| ReportedState {
        defects: vec![defect],
        ..wal(WriteRole::Standby, 1, 100)
    };
    let unfit = Defect::unfit("a", String::new());
    let advice = Defect::new(Concern::Readiness, String::new());
    let op = seen("abc", 1, 100, 1);
    plan(assess(
        &snapshot([None, Some(with(advice.clone())), Some(with(unfit.clone()))]),
        &request(&op),
    ));
    let asked = hazards(assess(
        &snapshot([None, Some(with(unfit)), Some(with(advice))]),
        &request(&op),
    ));
    assert_eq!(
        asked,
        [Hazard::Unfit {
            server: "db1:1".to_owned(),
            setting: "a".to_owned()
        }]
    );
}

#[test]
fn a_standby_that_does_not_arrive_is_given_up_only_with_the_key() {
    let still_waits = |may_commit_alone, seconds| {
        let op = DatabaseOp {
            may_commit_alone,
            ..op("ab")
        };
        let promoted = ReportedState {
            profile: waiting_for("a", true).profile,
            ..wal(WriteRole::Writer, 2, 100)
        };
        let mut promoted = recorded(promoted, RejoinStage::Writer, (KEY, "b"), 1, 1);
        let record = promoted.record.as_mut().unwrap();
        record.notes.awaits_standby = true;
        record.since = at(0);
        let snapshot = Snapshot {
            at: at(seconds),
            ..snapshot([None, Some(promoted)])
        };
        awaited_standby(&snapshot, &request(&op)).is_some()
    };

    assert!(still_waits(false, 3600) && still_waits(true, 29));
    assert!(!still_waits(true, 30));
}
