//! PostgreSQL as a cloud service. Pointsman may not promote, its program only notes the request,
//! and the test acts as the provider.

use std::time::Duration;

use crate::common::postgres::{Postgres, query};
use crate::common::replicated::{
    Replicated, Setup, disconnect, has_succeeded, insert, is_fenced, obligations, orders, postgres,
    set,
};
use crate::common::{PATIENCE, Scratch, until};

const REJOIN: (&str, &str, &str) = (
    "rejoin",
    "",
    "rejoin: {agent: database, spec: {cluster: db, role: standby}}",
);

struct Provider(Scratch);

impl Provider {
    fn exits_with(&self, ready: u8, promote: u8) {
        let directory = self.0.path().display();
        let script = format!(
            "[ $1 = promote ] || exit {ready}\necho $POINTSMAN_REGION >>{directory}/requests\n\
             exit {promote}\n"
        );
        std::fs::write(self.0.path().join("program"), script).unwrap();
    }

    fn requests(&self) -> String {
        std::fs::read_to_string(self.0.path().join("requests")).unwrap_or_default()
    }

    fn until_requested(&self) {
        until("a request", PATIENCE, || !self.requests().is_empty());
    }
}

fn start(promote: u8, triggers: &[&str]) -> (Replicated, Provider, [Postgres; 2]) {
    let [fra, ams] = postgres(&[]);
    fra.sql(
        "REVOKE EXECUTE ON FUNCTION pg_promote(boolean, integer) FROM pointsman;
         CREATE ROLE cloud_agent LOGIN PASSWORD 'cloud'; CREATE TABLE beats (at timestamptz)",
    );

    // A provider replicates over addresses that its customers do not know.
    set(
        &ams,
        "primary_conninfo",
        &format!("host=localhost port={} user=repl", fra.port),
    );
    fra.wait_for(&ams);
    let provider = Provider(Scratch::new("cloud"));
    provider.exits_with(0, promote);
    let options = format!(
        "promote_with: [sh, {:?}], provider_roles: [postgres, cloud_agent], unreachable_writer: \
         promote, maximum_lag_on_failover: 4KiB",
        provider.0.path().join("program")
    );
    let setup = Setup {
        options: &options,
        triggers,
        other_workflow: Some(REJOIN),
        ..Setup::default()
    };
    let world = Replicated::postgres(&[&fra, &ams], setup);
    world.until_seen_as_writer(&fra);
    (world, provider, [fra, ams])
}

fn promote_and_restart(server: &mut Postgres) {
    assert_eq!(server.sql("SELECT pg_promote()"), "t");
    server.shut_down();
    server.start();
}

fn until_succeeded(world: &Replicated) {
    until("the move", PATIENCE, || {
        has_succeeded(&world.execution()) && world.answer() == "ams"
    });
}

#[test]
fn a_planned_move_outlasts_its_attempts_and_returns_through_a_new_replica() {
    let (world, provider, [fra, mut ams]) = start(0, &[]);
    let beats = fra.psql(
        "DO $$ BEGIN FOR n IN 1..3000 LOOP INSERT INTO beats VALUES (now()); COMMIT; PERFORM \
         pg_sleep(0.2); END LOOP; END $$",
    );
    insert(&fra, 7).unwrap();
    world.start_move();
    provider.until_requested();
    std::thread::sleep(Duration::from_secs(22));
    assert!(
        is_fenced(&fra) && world.execution()["state"] == "running",
        "{:#}",
        world.execution()
    );
    assert!(!world.describe("show").contains("ALTER ROLE"));
    assert_eq!(
        fra.sql("SELECT rolcanlogin FROM pg_roles WHERE rolname = 'cloud_agent'"),
        "t"
    );
    promote_and_restart(&mut ams);
    until_succeeded(&world);
    insert(&ams, 1).unwrap();
    assert_eq!(
        (orders(&ams), provider.requests().as_str(), is_fenced(&fra)),
        (8, "ams\n", true)
    );
    assert!(world.describe("show").contains("nothing is lost"));
    drop(beats);

    let run = |workflow| {
        let earlier = world.execution();
        until(workflow, PATIENCE, || {
            world
                .cli(&[
                    "workflow", "run", workflow, "--from", "ams", "--to", "fra", "--reason", "test",
                ])
                .succeeded()
        });
        earlier
    };

    let steps = world.settled_after(&run("rejoin")).to_string();
    assert!(
        steps.contains("Create a read replica") && orders(&fra) == 7,
        "{steps}"
    );
    let mut new = ams.standby("new");
    world.reload(|text| text.replace(&fra.place(), &new.place()));
    world.order(&["workflow", "cancel"]);
    assert!(has_succeeded(&world.settled_after(&run("rejoin"))));
    run("failover");
    until("the second request", PATIENCE, || {
        provider.requests() == "ams\nfra\n"
    });
    promote_and_restart(&mut new);
    world.succeeds("fra");
    insert(&new, 1).unwrap();
    assert!(is_fenced(&ams));
}

#[test]
fn a_lost_reply_survives_a_cancellation_and_a_crash_and_the_loss_is_counted() {
    let (mut world, provider, [mut fra, mut ams]) = start(1, &["fra"]);
    disconnect(&ams);
    (0..50).for_each(|_| drop(insert(&fra, 5).unwrap()));
    std::thread::sleep(Duration::from_secs(3));
    fra.kill();
    world.asks();
    assert_eq!(provider.requests(), "");
    world.order(&["workflow", "approve"]);
    until("the page", PATIENCE, || {
        world
            .messages()
            .iter()
            .any(|it| it.contains("--as not-applied"))
    });
    world.order(&["workflow", "cancel"]);
    world.daemon.kill();
    world.daemon.start();
    fra.start();
    let login = format!("{} user=app password=apples dbname=postgres", fra.place());
    until("the fence", PATIENCE, || query(&login, "SELECT 1").is_err());
    assert_eq!(world.execution()["state"], "cancelling");

    // The new writer uses the ids of the lost transactions before any daemon sees it.
    world.daemon.kill();
    promote_and_restart(&mut ams);
    (0..20).for_each(|_| drop(insert(&ams, 1).unwrap()));
    world.daemon.start();
    until("the count", PATIENCE, || {
        world.execution()["losses"][0].is_object() && obligations(&world.daemon).is_empty()
    });
    assert_eq!(
        world.execution()["losses"][0]["transactions"],
        50,
        "{:#}",
        world.execution()
    );
    assert_eq!(
        (provider.requests().as_str(), is_fenced(&fra)),
        ("ams\n", true)
    );
}

#[test]
fn a_replica_that_is_promoted_twice_becomes_the_writer() {
    let (mut world, provider, [mut fra, mut ams]) = start(0, &["fra"]);
    fra.kill();
    provider.until_requested();
    world.daemon.kill();
    assert_eq!(ams.sql("SELECT pg_promote()"), "t");
    ams.sql(&format!(
        "COPY (SELECT) TO '{}/standby.signal'",
        ams.data().display()
    ));
    ams.shut_down();
    ams.start();
    promote_and_restart(&mut ams);
    world.daemon.start();
    until_succeeded(&world);
    fra.start();
    until("the fence", PATIENCE, || is_fenced(&fra));
    insert(&ams, 1).unwrap();
    assert_eq!(provider.requests(), "ams\n");
}

#[test]
fn the_old_writer_gets_its_role_back_if_nothing_is_promoted() {
    let (world, provider, [fra, mut ams]) = start(78, &[]);
    world.start_move();
    assert_eq!(world.settled()["state"], "paused");
    insert(&fra, 1).unwrap();

    provider.exits_with(0, 1);
    world.order(&["workflow", "retry"]);
    until("the question", PATIENCE, || {
        world.execution()["stages"][0]["state"] == "unresolved"
    });
    world.order(&["workflow", "cancel"]);
    assert!(is_fenced(&fra));
    world.order(&["workflow", "resolve", "--as", "not-applied"]);
    let back = [
        "workflow", "run", "failover", "--from", "ams", "--to", "fra", "--reason", "test",
    ];
    until("the way back", PATIENCE, || world.cli(&back).succeeded());
    world.succeeds("fra");
    insert(&fra, 1).unwrap();
    assert_eq!(provider.requests(), "ams\nams\n");

    promote_and_restart(&mut ams);
    until("the page", PATIENCE, || {
        world
            .messages()
            .iter()
            .any(|it| it.contains("To keep only fra"))
    });
}

#[test]
fn a_promotion_by_hand_does_not_cancel_a_failover_that_asks() {
    let (world, provider, [mut fra, mut ams]) = start(0, &["fra"]);
    disconnect(&ams);

    // These orders exceed `maximum_lag_on_failover`.
    insert(&fra, 100).unwrap();
    std::thread::sleep(Duration::from_secs(3));
    fra.kill();
    world.asks();
    promote_and_restart(&mut ams);
    until("the second attempt", PATIENCE, || {
        world.execution()["stages"][0]["attempts"].as_u64() > Some(1)
    });
    if !has_succeeded(&world.settled()) {
        world.order(&["workflow", "approve"]);
    }

    until_succeeded(&world);
    fra.start();
    until("the fence", PATIENCE, || is_fenced(&fra));
    assert_eq!(provider.requests(), "");
}

#[test]
fn a_planned_move_does_not_outwait_a_busy_provider() {
    let (world, _provider, [fra, _ams]) = start(75, &[]);
    world.start_move();
    assert_eq!(world.settled()["state"], "paused");
    insert(&fra, 1).unwrap();
}

#[test]
fn readiness_names_what_is_forbidden() {
    let (world, provider, [fra, ams]) = start(0, &[]);
    world.ready(0);
    for function in [
        "pg_terminate_backend",
        "pg_try_advisory_lock(bigint)",
        "txid_status",
        "pg_prepared_xact",
    ] {
        fra.sql(&format!(
            "REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC"
        ));
        let findings = world.ready(1);
        assert!(
            findings.contains(function.trim_end_matches("(bigint)")),
            "{findings}"
        );
        fra.sql(&format!("GRANT EXECUTE ON FUNCTION {function} TO PUBLIC"));
    }

    fra.wait_for(&ams);
    provider.exits_with(3, 0);
    assert!(world.ready(1).contains("exited with 3"));
    world.start_move();
    assert_eq!(world.settled()["state"], "paused");
    assert_eq!(
        (
            fra.sql("SELECT to_regclass('pointsman.fence')"),
            provider.requests()
        ),
        Default::default()
    );
}

#[test]
fn aurora_is_recognised() {
    let (world, _provider, [fra, _ams]) = start(0, &[]);
    fra.sql(
        "SET allow_system_table_mods = on;
         CREATE FUNCTION aurora_version() RETURNS pg_lsn LANGUAGE plpgsql AS 'BEGIN RAISE feature_not_supported; END';
         ALTER FUNCTION pg_current_wal_lsn RENAME TO hidden;
         CREATE FUNCTION pg_catalog.pg_current_wal_lsn() RETURNS pg_lsn RETURN public.aurora_version()",
    );
    assert!(world.ready(1).contains("canary_postgres"));
}
