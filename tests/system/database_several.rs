//! Regions with several PostgreSQL servers and no Patroni: cascading and synchronous standbys.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use pointsman::workflow::DatabaseRole::{Reader, Writer};
use pointsman::workflow::{Op, Outcome, Retry, State};

use crate::common::daemon::{Daemon, complete};
use crate::common::postgres::Postgres;
use crate::common::until;
use crate::database::{
    DEMOTE, PROMOTE, applied, apply, approved, asks, call, in_recovery, logins, not_applied, notes, observe,
    op, perform, unasked,
};

const PATIENCE: Duration = Duration::from_secs(40);

fn set(server: &Postgres, name: &str, value: &str) {
    server.sql(&format!("ALTER SYSTEM SET {name} = '{value}'"));
    server.sql("SELECT pg_reload_conf()");
    until("the setting to hold", PATIENCE, || server.sql(&format!("SHOW {name}")) == value);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cascading_standby_becomes_the_synchronous_one_of_the_new_writer() {
    let Some(e1) = Postgres::primary("e1") else { return };
    let (e2, w1) = (e1.standby("e2"), e1.standby("w1"));
    let mut w2 = w1.standby("w2");
    set(&e1, "synchronous_standby_names", "e2");
    set(&w1, "synchronous_standby_names", "w2");
    let promote = op(&[("east", &e1), ("east", &e2), ("west", &w1), ("west", &w2)], Writer, "west");

    w2.shut_down();
    not_applied(apply(PROMOTE, promote.clone()).await, Retry::Backoff, "its commits wait for ever");
    assert_eq!(logins(&e1), "app pointsman web");

    w2.start();
    e1.sql("INSERT INTO orders (note) VALUES ('last')");
    e1.wait_for(&w2);
    let done = applied(apply(PROMOTE, promote.clone()).await, "synchronous_commit = on comes back");
    let left_over = |server: &Postgres| done.detail.contains(&format!("{}) follows it once", server.port));
    assert!(left_over(&e2) && !left_over(&w2), "{}", done.detail);
    assert!(!in_recovery(&w1) && in_recovery(&w2) && notes(&w1).contains("last"));
    assert_eq!(w1.sql("SELECT application_name, sync_state FROM pg_stat_replication"), "w2|sync");
    applied(observe(PROMOTE, promote).await, "west was promoted");

    // A plan that names the other server of the region takes nothing from the writer.
    let other = op(&[("east", &e1), ("west", &w2), ("west", &w1)], Writer, "west");
    not_applied(apply(PROMOTE, other).await, Retry::Never, "was planned with another server");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_server_beside_the_new_writer_is_asked_about_and_never_owed_a_fence() {
    let Some(mut east) = Postgres::primary("east") else { return };
    let (w1, mut w2) = (east.standby("w1"), east.standby("w2"));
    east.wait_for(&w1);
    let promote = unasked(op(&[("west", &w1), ("west", &w2), ("east", &east)], Writer, "west"), &east);
    let of_w2 = op(&[("west", &w2), ("west", &w1), ("east", &east)], Writer, "west");
    w2.kill();
    // An earlier attempt may have promoted the plan's candidate, so no other one takes its place.
    assert!(matches!(apply(PROMOTE, of_w2).await, Outcome::Unreachable { .. }) && in_recovery(&w1));

    east.kill();
    let question = asks(apply(PROMOTE, promote.clone()).await, "will never be fenced");
    let done =
        applied(perform(approved(call(PROMOTE, promote.clone()), &question)).await, "west was promoted");
    let again = applied(apply(PROMOTE, promote).await, "by an earlier attempt");
    assert_eq!(again.owed.unwrap().region, "east");
    let Op::Database(fence) = done.owed.unwrap().op else { panic!("a fence is owed") };
    assert_eq!((fence.role, fence.region.as_str()), (Reader, "east"));
    east.start();
    assert!(applied(apply(DEMOTE, fence).await, "east is fenced").owed.is_none());
    assert_eq!([&east, &w1].map(logins), ["pointsman", "app pointsman web"]);
}

#[test]
fn the_daemon_promotes_the_standby_with_most_of_the_log() {
    let Some(mut east) = Postgres::primary("east") else { return };
    let (w1, w2) = (east.standby("w1"), east.standby("w2"));
    set(&w1, "primary_conninfo", "");
    until("w1 to fall behind", PATIENCE, || w1.sql("SELECT count(*) FROM pg_stat_wal_receiver") == "0");
    east.sql("INSERT INTO orders (note) VALUES ('last')");
    east.wait_for(&w2);
    let [at_east, at_w1, at_w2] =
        [&east, &w1, &w2].map(|server| format!("{} user=pointsman", server.place()));
    let text = format!(
        "\
mode: act
defaults: {{check: {{interval: 1s, timeout: 900ms, fall: 1, rise: 1}}}}
clusters:
  db:
    postgres:
      across: {{west: [{at_w1}, {at_w2}], east: [{at_east}]}}
      password: {{file: points}}
      time_to_truth: 1s
      unreachable_writer: promote
regions: {{east: {{layers: {{quorum: [db]}}}}, west: {{layers: {{quorum: [db]}}}}}}
workflows: [{{file: move.yaml, when: {{region: east, turns: [no_quorum, unreachable], for: 1s}}}}]
"
    );
    let mut daemon = Daemon::prepare("several");
    daemon.write("pointsman.yaml", &complete(&text));
    daemon.write("points", "points");
    daemon.write("move.yaml", "stages: {promote: {agent: database, spec: {cluster: db, role: writer}}}");
    daemon.start();
    until("roles to be armed", PATIENCE, || {
        daemon.health("east") == "healthy" && daemon.metric("pointsman_roles_armed") == Some(1.0)
    });
    east.kill();
    until("the move", PATIENCE, || daemon.executions().iter().any(|view| view.state == State::Succeeded));
    assert!(in_recovery(&w1) && !in_recovery(&w2) && notes(&w2).contains("last"));
}
