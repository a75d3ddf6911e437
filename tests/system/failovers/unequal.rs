//! Servers that are not set up alike, and regions with several servers.

use std::fs;

use super::rejoin::{ON_RETURN, assert_follows, output, rejoin, rejoin_stage, start};
use crate::common::database_host::{DatabaseHost, GRANTS};
use crate::common::replicated::{
    Replicated, Setup, disconnect, has_succeeded, insert, is_standby, names, postgres, set,
};
use crate::common::{PATIENCE, until};

#[test]
fn readiness_compares_the_servers_and_a_rejoin_says_why_it_fails() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    servers[1].shut_down();
    servers[1].add_settings(&["max_connections = 60", "default_transaction_read_only = on"]);
    servers[1].start();
    let (world, _hosts) = start(
        &servers,
        &rejoin_stage("").replace("max_attempts: 60", "max_attempts: 1"),
    );
    let [fra, ams] = &servers;
    let ready = world.ready(1);
    assert!(
        names(&ready, "max_connections") && names(&ready, "default_transaction_read_only"),
        "{ready}"
    );
    world.start_move();
    assert!(!has_succeeded(&world.settled()) && is_standby(ams) && insert(fra, 1).is_ok());

    // The other obstacle leaves a writer and all data, so it does not stop the move.
    set(ams, "default_transaction_read_only", "off");
    world.order(&["workflow", "retry"]);
    world.succeeds("ams");
    let refused = rejoin(&world, "fra", "ams");
    assert!(
        !has_succeeded(&refused) && names(&refused.to_string(), "max_connections"),
        "{refused:#}"
    );
    fra.sql("ALTER SYSTEM SET max_connections = 60");
    fra.sql("SELECT pg_reload_conf()");

    let settings = fra.data().join("postgresql.conf");
    let valid = fs::read_to_string(&settings).unwrap();
    until("the new limit to be pending", PATIENCE, || {
        !fra.sql("SELECT 1 FROM pg_settings WHERE pending_restart")
            .is_empty()
    });
    fs::write(
        &settings,
        valid.clone() + "shared_preload_libraries = 'no_such_library'\n",
    )
    .unwrap();
    world.order(&["workflow", "retry"]);
    let failed = world.settled();
    assert!(
        !has_succeeded(&failed) && names(&failed.to_string(), "no_such_library"),
        "{failed:#}"
    );
    fs::write(&settings, valid).unwrap();
    world.order(&["workflow", "retry"]);
    assert!(has_succeeded(&world.settled()));
    assert_follows(fra, ams);
}

#[test]
#[ignore = "long"]
fn every_server_of_a_region_is_rejoined_and_one_that_is_left_behind_is_reported() {
    let [mut fra, ams, second] = postgres::<3>(&["autovacuum = off"]);
    fra.sql(GRANTS);
    [&ams, &second]
        .into_iter()
        .for_each(|standby| fra.wait_for(standby));
    let hosts = [&fra, &second].map(DatabaseHost::start);
    let more = format!(
        "agents: {{db-fra: {}, db-fra2: {}}}\n",
        hosts[0].entry(),
        hosts[1].entry()
    );
    let when = ON_RETURN.replace(", {region: ams, returns: db, for: 1s}", "");
    let stage = rejoin_stage("lost_commits: save");
    let stage = stage.replace("${activate}", "${activate}*");
    let setup = Setup {
        more: &more,
        other_workflow: Some(("rejoin", &when, &stage)),
        ..Setup::default()
    };
    let member =
        |server: &crate::common::postgres::Postgres| format!("{} user=pointsman", server.place());
    let world = Replicated::with_members(
        "postgres",
        &[
            format!("{};{}", member(&fra), member(&second)),
            member(&ams),
        ],
        "",
        setup,
    );

    // Both servers in fra get a commit that ams lacks.
    disconnect(&ams);
    insert(&fra, 1).unwrap();
    fra.wait_for(&second);
    fra.kill();
    world.start_move();
    world.asks();
    super::rejoin::approve(&world);
    fra.start();
    until("the trigger to start a rejoin", PATIENCE, || {
        world.execution()["workflow"] == "rejoin"
    });
    assert_eq!(output(&world.settled(), "saved").split(", ").count(), 2);
    [&fra, &second]
        .into_iter()
        .for_each(|standby| assert_follows(standby, &ams));

    disconnect(&second);
    let address = second.target().address.to_string();
    until("the alert", PATIENCE, || {
        let status = world.daemon.get("/v1/status");
        let mut alerts = status["database_alerts"].as_array().into_iter().flatten();
        alerts.any(|alert| {
            alert["kind"] == "stranded_standbys"
                && alert["what"].as_str().unwrap().contains(&address)
        })
    });
}
