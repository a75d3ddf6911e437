//! What belongs to the role of PostgreSQL's writer moves with it, and what its past has left behind
//! does no harm.

use super::rejoin::{
    ON_RETURN, REGIONS, assert_follows, output, rejoin, rejoin_stage, start, start_when,
};
use crate::common::postgres::Postgres;
use crate::common::replicated::{
    Replicated, Setup, disconnect, has_succeeded, insert, names, orders, postgres, set,
};
use crate::common::{PATIENCE, ports, until};

const SLOTS: &str = "SELECT slot_name FROM pg_replication_slots WHERE NOT temporary ORDER BY 1";

fn use_slots(servers: &[Postgres; 2]) {
    servers[0].sql("SELECT pg_create_physical_replication_slot('ams', true)");
    for (server, slot) in servers.iter().zip(REGIONS) {
        set(server, "hot_standby_feedback", "on");
        set(server, "wal_receiver_status_interval", "1s");
        set(server, "primary_slot_name", slot);
    }

    until("the feedback", PATIENCE, || {
        servers[0].sql("SELECT xmin IS NULL FROM pg_replication_slots") == "f"
    });
}

#[test]
fn a_slot_is_dropped_if_its_consumer_has_moved_and_otherwise_reported() {
    let servers = postgres::<2>(&["autovacuum = off"]);
    let [fra, ams] = &servers;
    use_slots(&servers);
    fra.sql("SELECT pg_create_physical_replication_slot('backup', true)");
    let (world, _hosts) = start_when(&servers, ON_RETURN, &rejoin_stage(""));
    world.start_move();
    until("the rejoin", PATIENCE, || {
        world.execution()["workflow"] == "rejoin"
    });
    assert_eq!(output(&world.settled(), "method"), "repoint");
    assert_eq!(fra.sql(SLOTS), "backup");

    insert(ams, 10).unwrap();
    ams.sql("DELETE FROM orders");
    until("VACUUM to remove the rows", PATIENCE, || {
        ams.sql("VACUUM orders");
        ams.sql("SELECT pg_relation_size('orders')") == "0"
    });
    let alert = world.until_alert("idle_slots");
    fra.sql(&alert[alert.find("SELECT").unwrap()..]);
    until("the alert to end", PATIENCE, || {
        world.alert("idle_slots").is_none()
    });
}

#[test]
fn a_recovery_target_and_a_stale_login_do_not_keep_the_old_writer_from_following() {
    let servers = postgres::<2>(&["autovacuum = off"]);
    let [fra, ams] = &servers;
    fra.sql(&format!(
        "ALTER SYSTEM SET recovery_target_time = '{}'",
        fra.sql("SELECT now()")
    ));
    fra.sql("ALTER SYSTEM SET recovery_target_action = promote");
    set(
        fra,
        "primary_conninfo",
        &format!(
            "{} user=former password=old application_name=fra",
            ams.place()
        ),
    );
    let (world, _hosts) = start(&servers, &rejoin_stage(""));
    world.move_to_ams();
    assert!(has_succeeded(&rejoin(&world, "fra", "ams")));
    assert_follows(fra, ams);
    assert_eq!(fra.histories(), ams.histories());
    assert_eq!(
        ams.sql("SELECT application_name FROM pg_stat_replication"),
        "fra"
    );
}

#[test]
fn synchronous_replication_is_restored_at_the_writers_new_address() {
    let [fra, mut ams] = postgres::<2>(&[]);
    fra.sql(
        "GRANT ALTER SYSTEM ON PARAMETER synchronous_standby_names TO pointsman; GRANT EXECUTE ON \
         FUNCTION pg_reload_conf() TO pointsman",
    );
    set(&ams, "synchronous_standby_names", "*");
    let world = Replicated::postgres(
        &[&fra, &ams],
        Setup {
            options: "without_synchronous_standby: commit",
            ..Setup::default()
        },
    );
    world.move_to_ams();
    world.until_alert("lowered_durability");

    let old = ams.place();
    ams.shut_down();
    ams.port = ports::free();
    ams.add_settings(&[&format!("port = {}", ams.port)]);
    ams.start();
    world.reload(|text| text.replace(&old, &ams.place()));
    let _standby = ams.standby("new");
    until("the setting to be restored", PATIENCE * 2, || {
        ams.sql("SHOW synchronous_standby_names") == "*"
    });
}

#[test]
fn a_standby_that_has_missed_two_promotions_within_one_log_file_gets_a_copy() {
    let mut servers = postgres::<2>(&["archive_mode = on", "archive_command = 'true'"]);
    let (world, _hosts) = start(&servers, &rejoin_stage("lost_commits: save"));
    let [fra, ams] = &mut servers;
    disconnect(ams);
    for _ in 0..2 {
        // A clean shutdown would begin a new file.
        fra.sql("CHECKPOINT");
        fra.kill();
        std::fs::write(fra.data().join("standby.signal"), "").unwrap();
        fra.start();
        fra.sql("SELECT pg_promote()");
    }

    world.until_seen_as_writer(fra);
    assert_eq!(output(&rejoin(&world, "ams", "fra"), "method"), "copy");
    assert_follows(ams, fra);
}

#[test]
#[ignore = "needs PostgreSQL 18"]
fn a_logical_subscriber_continues_without_a_gap() {
    let mut servers = postgres::<2>(&["autovacuum = off", "wal_level = logical"]);
    servers[1].shut_down();
    servers[1].add_settings(&["autovacuum = off", "wal_level = logical"]);
    servers[1].start();
    use_slots(&servers);
    let [fra, ams] = &servers;
    let subscriber = Postgres::primary("subscriber");
    fra.sql("CREATE PUBLICATION feed FOR TABLE orders");
    let source = format!(
        "host=127.0.0.1,127.0.0.1 port={},{} user=postgres target_session_attrs=primary",
        fra.port, ams.port
    );
    subscriber.sql(&format!(
        "CREATE SUBSCRIPTION feed CONNECTION '{source}' PUBLICATION feed WITH (failover)"
    ));
    let (world, _hosts) = start_when(&servers, ON_RETURN, &rejoin_stage(""));
    assert!(names(&world.ready(1), "feed"));

    set(
        ams,
        "primary_conninfo",
        &format!("{} user=repl password=copy dbname=postgres", fra.place()),
    );
    servers
        .iter()
        .for_each(|server| set(server, "sync_replication_slots", "on"));
    for (old, new) in [(0, 1), (1, 0)] {
        until("the slot to be synchronised", PATIENCE * 2, || {
            insert(&servers[old], 1).unwrap();
            servers[old].sql("SELECT pg_log_standby_snapshot()");
            world.cli(&["workflow", "ready"]).succeeded()
        });
        world.order(&[
            "workflow",
            "run",
            "failover",
            "--from",
            REGIONS[old],
            "--to",
            REGIONS[new],
        ]);
        until("the rejoin", PATIENCE, || {
            servers.iter().for_each(|server| drop(insert(server, 1)));
            world.execution()["workflow"] == "rejoin"
        });
        assert!(has_succeeded(&world.settled()));
        insert(&servers[new], 1).unwrap();
        until("the subscriber to have all orders", PATIENCE, || {
            orders(&subscriber) == orders(&servers[new])
        });
    }
}
