//! The rules for reopening a restarted MySQL or MariaDB writer.

use pointsman_workflow::Reopening;

use super::*;

fn address(host: &str) -> HostPort {
    HostPort {
        host: host.to_owned(),
        port: 1,
    }
}

fn restarted(set: &str) -> ReportedState {
    gtids(WriteRole::Fenced, "1", set)
}

/// A replica that is not connected. `name` is that of the source at its last connection.
fn replica(set: &str, host: &str, name: &str) -> ReportedState {
    ReportedState {
        source: Some(ConfiguredSource {
            address: address(host),
            name: name.to_owned(),
        }),
        ..gtids(WriteRole::Standby, "2", set)
    }
}

/// The verdict for `db0`, which was last seen at `0-1-100`.
fn verdict(servers: [Option<ReportedState>; 3], expires: i64) -> String {
    let reopening = Reopening {
        server: address("db0"),
        position: "0-1-100".to_owned(),
        expires: at(expires),
    };

    match crate::reopen(&snapshot(servers), &request(&op("abc")), &reopening, &[]) {
        ReopenVerdict::Go(plan) => format!("reconnect {:?}", plan.replicas),
        ReopenVerdict::Already => "already".to_owned(),
        ReopenVerdict::Refuse(why) => why,
    }
}

#[test]
fn a_writer_is_reopened_only_if_it_is_unfenced_and_has_lost_nothing() {
    let with_record =
        |stage, token| Some(recorded(restarted("0-1-100"), stage, (KEY, "a"), token, 5));

    for (writer, expires, expected) in [
        (Some(restarted("0-1-100")), 30, "reconnect [1, 2]"),
        (Some(restarted("0-1-120")), 30, "reconnect [1, 2]"),
        (with_record(RejoinStage::Writer, 5), 30, "reconnect [1, 2]"),
        (Some(gtids(WriteRole::Writer, "1", "0-1-100")), 0, "already"),
        (Some(restarted("0-1-100")), 0, "has expired"),
        (Some(restarted("0-1-97")), 30, "it has lost 3 "),
        (with_record(RejoinStage::Fencing, 6), 30, "has fenced it"),
        (with_record(RejoinStage::Fenced, 6), 30, "has fenced it"),
        (with_record(RejoinStage::Writer, 100), 30, "another attempt"),
        (Some(replica("0-1-100", "db1", "2")), 30, "become a replica"),
        (None, 30, "it does not answer"),
    ] {
        let behind = || Some(replica("0-1-90", "db0", "1"));
        let verdict = verdict([writer, behind(), behind()], expires);
        assert!(verdict.contains(expected), "{verdict}; expected {expected}");
    }
}

#[test]
fn a_writer_is_reopened_only_if_every_other_server_follows_it_and_is_not_ahead() {
    let primary = |role| Some(gtids(role, "3", "0-1-100"));
    let has_not_applied = ReportedState {
        log: Log::Gtids {
            executed: GtidSet::mariadb("0-1-90").unwrap(),
            received: GtidSet::mariadb("0-1-102").unwrap(),
        },
        ..replica("", "db0", "1")
    };

    for (other, expected) in [
        // It has never been connected, uses another address, or is part of a cascade.
        (Some(replica("0-1-100", "db0", "0")), "reconnect [1, 2]"),
        (Some(replica("0-1-100", "private", "1")), "reconnect [1, 2]"),
        (Some(replica("0-1-100", "db1", "1")), "reconnect [1]"),
        (
            Some(replica("0-1-100", "elsewhere", "9")),
            "c is not set up",
        ),
        (Some(replica("0-1-100", "db2", "1")), "c is not set up"),
        (primary(WriteRole::Fenced), "c is not set up"),
        (primary(WriteRole::Writer), "c accepts writes"),
        (Some(replica("0-1-105", "db0", "1")), "c has 5 "),
        (Some(replica("0-1-99,0-3-100", "db0", "1")), "c has 1 "),
        (Some(has_not_applied), "c has 2 "),
        (None, "c does not answer"),
    ] {
        let current = replica("0-1-100", "db0", "1");
        let verdict = verdict([Some(restarted("0-1-100")), Some(current), other], 30);
        assert!(verdict.contains(expected), "{verdict}; expected {expected}");
    }
}
