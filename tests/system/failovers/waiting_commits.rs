//! The synchronous standby is lost, and the writer's commits wait for it.

use std::process::Command;
use std::time::Duration;

use super::synchronous::SETTING;
use crate::common::mysql_pair::{Kind, Server};
use crate::common::patroni::Region;
use crate::common::postgres::{Postgres, ROLES, query};
use crate::common::replicated::{
    Replicated, Setup, disconnect, insert, is_standby, orders, postgres, set,
};
use crate::common::{PATIENCE, until};

const IMPACT: &str = "cannot write to `db`";
const CAUSE: &str = "wait for a synchronous standby";
const ORDER: &str = "INSERT INTO orders (note) VALUES ('order')";

fn triggered() -> Setup<'static> {
    Setup {
        options: "unreachable_writer: promote, without_synchronous_standby: commit",
        triggers: &["fra"],
        ..Setup::default()
    }
}

/// The writer keeps its connection to a silent standby for longer than any test runs.
fn synchronous_pair() -> (Replicated, [Postgres; 2]) {
    let [fra, ams] = postgres(&[]);
    set(&fra, "wal_sender_timeout", "1h");
    set(&fra, SETTING, "*");
    insert(&fra, 1).unwrap();

    let world = Replicated::postgres(&[&fra, &ams], triggered());
    (world, [fra, ams])
}

/// Waits until `status` and the channel report the outage. Returns the statement that both offer,
/// which begins with these words.
#[track_caller]
fn until_reported(world: &Replicated, begins: &str) -> String {
    let mut page = None;
    until("the page", PATIENCE, || {
        page = world.messages().into_iter().find(|it| it.contains(begins));
        page.is_some()
    });
    let page = page.unwrap();
    let mut lines = page.lines();
    let statement = lines.find(|line| line.starts_with(begins)).expect(&page);
    assert!(world.alert("no_writer").is_some());

    let status = world.cli(&["status"]).out;
    for text in [&page, &status] {
        let words = Vec::from_iter(text.split_whitespace()).join(" ");
        assert!(words.contains(IMPACT) && words.contains(CAUSE), "{text}");
        assert_eq!(text.matches(statement).count(), 1, "{text}");
        for wrong in ["not affected", "disk", "workflow run"] {
            assert!(!words.contains(wrong), "{wrong}: {text}");
        }
    }
    statement.to_owned()
}

#[track_caller]
fn ends_without_a_failover(world: &Replicated) {
    until("the channel to get the end", PATIENCE, || {
        world.messages().concat().contains("no_writer for `db`")
    });
    assert!(world.execution().is_null(), "{:#}", world.execution());
    assert_eq!(world.answer(), "fra");
}

fn postgresql_commits_after_the_printed_statement(lose: fn(&Postgres)) {
    let (world, [fra, ams]) = synchronous_pair();
    lose(&ams);
    let _client = fra.psql(ORDER);
    let statement = until_reported(&world, "psql ");
    assert_eq!(orders(&fra), 1);

    let output = Command::new("/bin/sh")
        .args(["-c", &statement])
        .env("PATH", fra.binaries())
        .env("PGHOST", &fra.host.address)
        .env("PGUSER", "postgres")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    until("the commit to end", PATIENCE, || orders(&fra) == 2);
    insert(&fra, 1).unwrap();

    ends_without_a_failover(&world);
    ams.resume();
    assert!(is_standby(&ams));
}

#[test]
fn a_silent_standby_of_postgresql_is_an_outage() {
    postgresql_commits_after_the_printed_statement(Postgres::pause);
}

#[test]
fn a_standby_that_answers_but_has_lost_the_writer_is_not_promoted() {
    postgresql_commits_after_the_printed_statement(disconnect);
}

/// The standby keeps confirming that it has flushed the log, which is enough for all other sessions.
#[test]
fn a_session_that_waits_for_a_paused_replay_is_an_outage() {
    let (world, [fra, ams]) = synchronous_pair();
    query(&ams.superuser(), "SELECT pg_wal_replay_pause()").unwrap();
    let _client = fra.psql(&format!("SET synchronous_commit = remote_apply; {ORDER}"));

    until("the alert", PATIENCE, || {
        insert(&fra, 1).unwrap();
        world.alert("no_writer").is_some()
    });
    until_reported(&world, "psql ");
}

/// The standby confirms each commit only after half a second, so that nearly every round of checks
/// finds commits that wait.
#[test]
fn a_slow_standby_under_load_is_no_outage() {
    let (world, [fra, ams]) = synchronous_pair();
    set(&fra, "synchronous_commit", "remote_apply");
    set(&ams, "recovery_min_apply_delay", "500ms");

    let login = fra.superuser();
    std::thread::scope(|scope| {
        let clients = [(); 4].map(|()| {
            scope.spawn(|| {
                for _ in 0..16 {
                    query(&login, ORDER).unwrap();
                }
            })
        });
        while !clients.iter().all(|client| client.is_finished()) {
            let status = world.daemon.get("/v1/status").to_string();
            assert!(!status.contains(CAUSE), "{status}");
            std::thread::sleep(Duration::from_millis(200));
        }
    });
    assert!(world.alert("no_writer").is_none());
}

fn mysql_commits_after_the_printed_statement(wait_point: &str) {
    const ORDER: &str = "INSERT INTO shop.orders (note) VALUES (UUID())";
    let [fra, ams] = Server::pair(&Kind::mariadb());
    ams.sql("STOP REPLICA; SET GLOBAL rpl_semi_sync_slave_enabled = ON; START REPLICA");
    fra.sql(&format!(
        "SET GLOBAL rpl_semi_sync_master_timeout = 3600000, rpl_semi_sync_master_wait_point = \
         {wait_point}, rpl_semi_sync_master_enabled = ON"
    ));
    fra.sql(ORDER);
    let setup = Setup {
        options: "unreachable_writer: promote",
        ..triggered()
    };
    let world = Replicated::mariadb(&[&fra, &ams], setup);

    ams.pause();
    let _clients = [(); 3].map(|()| fra.sql_aside(ORDER));
    fra.sql(&until_reported(&world, "SET GLOBAL "));
    fra.sql(ORDER);
    until("the commits to end", PATIENCE, || fra.notes().len() == 5);

    ends_without_a_failover(&world);
    ams.resume();
}

#[test]
fn a_silent_semi_synchronous_replica_is_an_outage() {
    mysql_commits_after_the_printed_statement("AFTER_SYNC");
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_silent_replica_is_an_outage_if_commits_wait_after_they_are_visible() {
    mysql_commits_after_the_printed_statement("AFTER_COMMIT");
}

#[test]
fn under_patroni_the_printed_command_changes_its_configuration() {
    let mut fra = Region::start("fra", None);
    fra.sql(ROLES);
    fra.wait_for_standby();
    let ams = Region::start("ams", Some(&format!("\"{}\"", fra.addresses.join(","))));
    fra.patronictl(
        "patronictl edit-config -s synchronous_mode=true -s synchronous_mode_strict=true",
    );
    until("a synchronous standby", PATIENCE, || {
        fra.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == "1"
    });

    let servers = [&fra, &ams].map(|region| {
        let hosts = region.addresses.each_ref();
        hosts
            .map(|host| format!("host={host} user=pointsman"))
            .join(";")
    });
    let setup = Setup {
        options: "patroni: {}",
        ..triggered()
    };
    let world = Replicated::with_members("postgres", &servers, "", setup);

    // In strict mode, Patroni lets any standby confirm commits, also that of the other region.
    let mut ams = ams;
    (0..2).for_each(|member| ams.kill_member(member));
    fra.kill_member(1);

    fra.patronictl(&until_reported(&world, "patronictl "));
    until("commits to stop waiting", PATIENCE, || {
        fra.sql(&format!("SHOW {SETTING}")).is_empty()
    });
    fra.sql(ORDER);
    ends_without_a_failover(&world);
}
