//! Rehearsals and verdicts with real servers.

use serde_json::Value;

use crate::common::mysql_pair::{Kind, Server};
use crate::common::postgres::query;
use crate::common::replicated::{Replicated, Setup, disconnect, postgres, set};
use crate::common::{PATIENCE, until};

fn unattended() -> Setup<'static> {
    Setup {
        options: "unreachable_writer: promote, silent_means: no_quorum",
        triggers: &["fra"],
        ..Setup::default()
    }
}

#[track_caller]
fn until_predicted(world: &Replicated, result: &str, words: &str) {
    let metric =
        format!("pointsman_workflow_rehearsal{{workflow=\"failover\",result=\"{result}\"}}");
    until(result, PATIENCE, || {
        let ready = world.cli(&["workflow", "ready"]).out;
        ready
            .lines()
            .any(|line| line.contains(" is lost: ") && line.contains(words))
            && world.daemon.metric(&metric) == Some(1.0)
    });
}

#[test]
fn the_prediction_follows_privileges_and_orders_and_comes_true() {
    let [mut fra, ams, lon] = postgres::<3>(&[]);
    let world = Replicated::postgres(&[&fra, &ams, &lon], unattended());
    until_predicted(&world, "recovers", "");

    for (damage, words, repair) in [
        (
            "REVOKE EXECUTE ON FUNCTION pg_promote FROM pointsman",
            "may not promote",
            "GRANT EXECUTE ON FUNCTION pg_promote TO pointsman",
        ),
        (
            "CREATE SCHEMA pointsman; GRANT USAGE ON SCHEMA pointsman TO pointsman",
            "in the schema",
            "DROP SCHEMA pointsman",
        ),
        (
            "ALTER ROLE pointsman PASSWORD 'rotated'",
            "password",
            "ALTER ROLE pointsman PASSWORD 'points'",
        ),
    ] {
        fra.sql(damage);
        until_predicted(&world, "fails", words);
        fra.sql(repair);
        until_predicted(&world, "recovers", "");
    }

    world.order(&["automation", "off", "--expires", "1h"]);
    assert!(world.ready(1).contains("will not recover"));
    world.daemon.until_problem("not_ready", Some("failover"));
    world.order(&["automation", "on"]);

    world.fail("ams");
    until_predicted(&world, "asks", "the standby in ams");
    disconnect(&ams);
    until_predicted(&world, "recovers", "");
    assert!(world.messages().iter().all(|it| !it.contains("test")) && world.execution().is_null());
    fra.kill();
    world.succeeds("lon");
    assert!(world.describe("report").contains("RPO"));
}

#[test]
fn mariadb_recovers_until_its_replica_stops() {
    let [fra, ams] = Server::pair(&Kind::mariadb());
    let world = Replicated::mariadb(&[&fra, &ams], unattended());
    until_predicted(&world, "recovers", "");
    ams.sql("STOP REPLICA IO_THREAD");
    until("another result", PATIENCE, || {
        !world.ready(1).contains("recovers")
    });
}

#[test]
fn a_planned_move_meets_its_rpo() {
    let [fra, ams] = postgres::<2>(&[]);
    let world = Replicated::postgres(&[&fra, &ams], Setup::default());
    world.move_to_ams();
    let report: Value = world.daemon.cli_json(&["workflow", "report"]);
    assert!(
        report["verdicts"][1]["about"] == "RPO" && report["verdicts"][1]["met"] == true,
        "{report:#}"
    );
}

#[test]
fn a_standby_that_does_not_apply_or_receive_the_log_is_not_relied_on() {
    let [fra, ams] = postgres::<2>(&[]);
    set(&ams, "max_standby_streaming_delay", "-1");
    let world = Replicated::postgres(&[&fra, &ams], unattended());
    let reader = format!("{} user=app password=apples dbname=postgres", ams.place());
    let sleeping = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    std::thread::scope(|scope| {
        scope.spawn(|| query(&reader, "SELECT count(*) FROM orders; SELECT pg_sleep(90)"));
        until("the query", PATIENCE, || {
            ams.sql(&format!("SELECT count(*) {sleeping}")) == "1"
        });
        fra.sql("ALTER TABLE orders ADD more int");
        until_predicted(&world, "unknown", "applying");
        ams.sql(&format!("SELECT pg_cancel_backend(pid) {sleeping}"));
    });
    disconnect(&ams);
    until_predicted(&world, "asks", "");
}
