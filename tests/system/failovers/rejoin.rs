//! `role: standby`: servers follow the new writer, and no commit is destroyed on the way.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pointsman_test_support::times;
use serde_json::Value;

use crate::common::database_host::{DatabaseHost, GRANTS};
use crate::common::deployment::runtime;
use crate::common::postgres::{Postgres, query};
use crate::common::replicated::{
    DEMOTE, DIAL, PROMOTE, Replicated, Setup, disconnect, has_succeeded, insert, is_fenced,
    is_standby, names, obligations, orders, postgres, question, set,
};
use crate::common::{PATIENCE, Scratch, copy_directory, ports, until};

pub(super) const REGIONS: [&str; 3] = ["fra", "ams", "lon"];
pub(super) const ON_RETURN: &str =
    "when: [{region: fra, returns: db, for: 1s}, {region: ams, returns: db, for: 1s}]";

pub(super) fn rejoin_stage(more: &str) -> String {
    format!(
        "rejoin: {{agent: database, runs_on: \"db-${{activate}}\", attempt_timeout: 2m, spec: \
         {{cluster: db, role: standby, {more}}}, retry: {{max_attempts: 60, initial_interval: \
         200ms, max_interval: 500ms}}}}"
    )
}

/// A daemon with the workflows `failover` and `rejoin`, and an agent for each server.
pub(super) fn start<const N: usize>(
    servers: &[Postgres; N],
    stage: &str,
) -> (Replicated, [DatabaseHost; N]) {
    start_when(servers, "", stage)
}

pub(super) fn start_when<const N: usize>(
    servers: &[Postgres; N],
    when: &str,
    stage: &str,
) -> (Replicated, [DatabaseHost; N]) {
    start_with(servers, Setup::default(), when, stage)
}

pub(super) fn start_with<const N: usize>(
    servers: &[Postgres; N],
    setup: Setup,
    when: &str,
    stage: &str,
) -> (Replicated, [DatabaseHost; N]) {
    servers[0].sql(GRANTS);
    servers[1..]
        .iter()
        .for_each(|standby| servers[0].wait_for(standby));
    let hosts = servers.each_ref().map(DatabaseHost::start);
    let agents = hosts
        .iter()
        .zip(REGIONS)
        .map(|(host, region)| format!("db-{region}: {}", host.entry()));
    let more = format!("agents: {{{}}}\n", agents.collect::<Vec<_>>().join(", "));
    let setup = Setup {
        more: &more,
        stages: &[
            PROMOTE,
            DIAL,
            &DEMOTE.replace("agent:", "needs: [dial], agent:"),
        ],
        other_workflow: Some(("rejoin", when, stage)),
        ..setup
    };
    (Replicated::postgres(&servers.each_ref(), setup), hosts)
}

/// Starts the rejoin of a region, and waits until it is over or needs an operator.
#[track_caller]
pub(super) fn rejoin(world: &Replicated, region: &str, writer: &str) -> Value {
    let earlier = world.execution();
    world.order(&[
        "workflow", "run", "rejoin", "--from", writer, "--to", region,
    ]);
    world.settled_after(&earlier)
}

#[track_caller]
pub(super) fn output<'a>(execution: &'a Value, name: &str) -> &'a str {
    assert!(has_succeeded(execution), "{execution:#}");
    execution["stages"][0]["outputs"][name]
        .as_str()
        .unwrap_or_default()
}

#[track_caller]
pub(super) fn approve(world: &Replicated) -> Value {
    world.order(&[
        "workflow",
        "approve",
        world.execution()["id"].as_str().unwrap(),
    ]);
    until("the rejoin to end", PATIENCE * 2, || {
        world.execution()["ended"].is_string()
    });
    world.execution()
}

#[track_caller]
pub(super) fn assert_follows(standby: &Postgres, writer: &Postgres) {
    const CONTENT: &str =
        "SELECT count(*), md5(string_agg(orders::text, ',' ORDER BY id)) FROM orders";
    insert(writer, 1).unwrap();
    writer.wait_for(standby);
    assert!(is_standby(standby));
    assert_eq!(standby.sql(CONTENT), writer.sql(CONTENT));
}

/// `fra` commits three transactions that `ams` lacks and fails, and `ams` takes over.
pub(super) fn fail_with_loss(world: &Replicated, fra: &mut Postgres, ams: &Postgres) {
    disconnect(ams);
    (0..3).for_each(|_| drop(insert(fra, 10).unwrap()));
    fail_over(world, fra, ams);
}

/// `fra` fails, and `ams` takes over. Returns the ID of that execution.
pub(super) fn fail_over(world: &Replicated, fra: &mut Postgres, ams: &Postgres) -> String {
    world.until_seen_as_writer(fra);
    fra.kill();
    world.start_move();
    world.asks();
    world.order(&[
        "workflow",
        "approve",
        world.execution()["id"].as_str().unwrap(),
    ]);
    until("the failover to end", PATIENCE, || {
        world.execution()["ended"].is_string()
    });
    insert(ams, 1).unwrap();
    world.execution()["id"].as_str().unwrap().to_owned()
}

/// The report on an execution must come to say that nothing was lost.
#[track_caller]
pub(super) fn until_no_loss_is_reported(world: &Replicated, execution: &str) {
    until("the report to have the count", PATIENCE, || {
        let report = world.cli(&["workflow", "report", execution]).out;
        report.contains("met: no commit was lost")
    });
}

fn return_fenced(world: &Replicated, fra: &mut Postgres) {
    fra.start();
    until("the old primary to be fenced", PATIENCE, || {
        obligations(&world.daemon).is_empty()
    });
    assert!(is_fenced(fra));
}

/// Queries a saved data directory, as the manual describes.
pub(super) fn read_saved(host: &DatabaseHost, saved: &Path, sql: &str) -> String {
    let port = ports::free();
    assert!(host.control(saved, &["start", "-o", &format!("-p {port}")]));
    let rows = query(&format!("host=127.0.0.1 port={port} user=postgres"), sql).unwrap();
    assert!(host.control(saved, &["stop"]));
    rows
}

/// The number of orders in the only saved data directory, and whether that is read-only.
fn saved_orders(host: &DatabaseHost) -> String {
    let [saved] = &host.kept()[..] else {
        panic!("{:?}", host.kept())
    };
    read_saved(
        host,
        saved,
        "SELECT count(*), pg_is_in_recovery() FROM orders",
    )
}

#[test]
fn planned_cycles_under_load_need_no_operator_and_lose_nothing() {
    let servers = postgres::<2>(&["autovacuum = off"]);
    set(&servers[1], "autovacuum", "off");
    let (world, hosts) = start_when(&servers, ON_RETURN, &rejoin_stage(""));
    world.ready(0);
    let mut acknowledged = 0;
    let _runtime = runtime().enter();
    for turn in 0..times(2) as usize {
        let old = turn % 2;
        let new = 1 - turn % 2;
        let before = servers[old].writer("app");
        let after = servers[new].writer("app");
        runtime().block_on(before.until_acknowledged(5));
        world.until_seen_as_writer(&servers[old]);
        until("the target to be healthy", PATIENCE, || {
            world.daemon.health(REGIONS[new]) == "healthy"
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
        until("the trigger to start a rejoin", PATIENCE, || {
            world.execution()["workflow"] == "rejoin"
        });
        let execution = world.settled();
        assert_eq!(world.answer(), REGIONS[new]);
        assert_eq!(
            (output(&execution, "method"), hosts[old].kept()),
            ("repoint", vec![])
        );
        acknowledged +=
            runtime().block_on(async { before.stop().await.len() + after.stop().await.len() });
        assert_follows(&servers[old], &servers[new]);
        assert!(orders(&servers[old]) > acknowledged + turn);
    }

    assert_eq!(output(&rejoin(&world, "ams", "fra"), "method"), "none");
}

#[test]
fn after_crashes_under_load_every_acknowledged_commit_is_on_both_servers_or_saved() {
    const NOTES: &str = "SELECT note FROM orders";
    let servers = postgres::<2>(&["autovacuum = off"]);
    set(&servers[1], "autovacuum", "off");
    let (world, hosts) = start_when(&servers, ON_RETURN, &rejoin_stage("lost_commits: save"));
    let _runtime = runtime().enter();
    for turn in 0..times(1) as usize {
        let old = turn % 2;
        let new = 1 - turn % 2;

        // Each load numbers its notes from 1.
        servers[old].sql("UPDATE orders SET note = NULL");
        servers[old].wait_for(&servers[new]);
        world.until_seen_as_writer(&servers[old]);
        let load = servers[old].writer("app");
        runtime().block_on(load.until_acknowledged(5));
        if turn % 3 == 0 {
            disconnect(&servers[new]);
            runtime().block_on(load.until_acknowledged(load.acknowledged() + 5));
        }

        assert!(hosts[old].control(servers[old].data(), &["stop", "-m", "immediate"]));
        let acknowledged = runtime().block_on(load.stop());
        world.order(&[
            "workflow",
            "run",
            "failover",
            "--from",
            REGIONS[old],
            "--to",
            REGIONS[new],
            "--even-if-unfit",
        ]);
        world.asks();
        world.order(&[
            "workflow",
            "approve",
            world.execution()["id"].as_str().unwrap(),
            "--even-if-unfit",
        ]);
        until("the failover to end", PATIENCE, || {
            world.execution()["ended"].is_string()
        });

        assert!(hosts[old].control(servers[old].data(), &["start"]));
        until("the trigger to start a rejoin", PATIENCE, || {
            world.execution()["workflow"] == "rejoin"
        });
        let execution = world.settled();
        let saved = match output(&execution, "saved") {
            "" => String::new(),
            saved => read_saved(&hosts[old], Path::new(saved), NOTES),
        };
        assert_follows(&servers[old], &servers[new]);
        let live = servers[old].sql(NOTES);
        let live: BTreeSet<&str> = live.lines().collect();
        let only_saved: BTreeSet<&str> = saved
            .lines()
            .filter(|note| !note.is_empty() && !live.contains(note))
            .collect();
        assert!(
            acknowledged
                .iter()
                .all(|write| live.contains(&*write.note) || only_saved.contains(&*write.note))
        );
        assert_eq!(
            output(&execution, "saved_transactions")
                .parse()
                .unwrap_or(0),
            only_saved.len(),
            "{execution:#}"
        );
        assert!(turn % 3 != 0 || !only_saved.is_empty());
    }
}

#[test]
#[ignore = "long"]
fn the_data_stays_if_space_is_short_or_the_writer_is_in_doubt_at_the_last_moment() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let stage = rejoin_stage("lost_commits: save").replace("max_attempts: 60", "max_attempts: 1");
    let (world, hosts) = start(&servers, &stage);
    let [fra, ams] = &mut servers;
    fail_with_loss(&world, fra, ams);
    return_fenced(&world, fra);
    let order = |verb| world.order(&["workflow", verb, world.execution()["id"].as_str().unwrap()]);

    // A rewind would have to fetch this file.
    let sparse = ams.data().join("base/huge");
    fs::File::create(&sparse).unwrap().set_len(1 << 43).unwrap();
    assert!(!has_succeeded(&rejoin(&world, "fra", "ams")));
    assert!(is_fenced(fra) && !is_standby(fra) && hosts[0].kept().is_empty());
    fs::remove_file(sparse).unwrap();

    // A promotion needs this lock.
    let holder = "SELECT application_name FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE \
                  locktype = 'advisory'";
    hosts[0].hold_after(Some("sha256"));
    order("retry");
    hosts[0].until_held("sha256");
    assert_eq!(fra.sql(holder), "pointsman rejoin");

    // The writer still serves a rewind, but no longer answers Pointsman.
    let shut_out = "ALTER ROLE pointsman NOLOGIN; SELECT pg_terminate_backend(pid) FROM \
                    pg_stat_activity WHERE usename = 'pointsman'";
    hosts[0].hold_after(Some("--source-server"));
    hosts[0].until_held("--source-server");
    ams.sql(shut_out);
    hosts[0].hold_after(None);
    assert!(!has_succeeded(&world.settled()));
    assert!(is_standby(fra) && orders(fra) == 30);
}

#[test]
#[ignore = "long"]
fn a_server_keeps_its_data_if_its_login_is_wrong_or_the_writer_dies_during_the_rewind() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, hosts) = start(
        &servers,
        &rejoin_stage("").replace("max_attempts: 60", "max_attempts: 1"),
    );
    let [fra, ams] = &mut servers;
    insert(fra, 30).unwrap();
    world.move_to_ams();

    // The writer has no TLS. A wrong password would be replaced with the agent's.
    set(
        fra,
        "primary_conninfo",
        "user=repl password=copy sslmode=require",
    );
    assert!(!has_succeeded(&rejoin(&world, "fra", "ams")) && is_fenced(fra) && !is_standby(fra));

    set(fra, "primary_conninfo", "user=repl password=copy");
    hosts[0].hold_after(Some("--source-server"));
    world.order(&[
        "workflow",
        "retry",
        world.execution()["id"].as_str().unwrap(),
    ]);
    hosts[0].until_held("--source-server");
    ams.kill();
    hosts[0].hold_after(None);
    assert!(!has_succeeded(&world.settled()));
    assert_eq!((orders(fra), hosts[0].kept()), (30, vec![]));
}

#[test]
#[ignore = "long"]
fn a_server_that_was_promoted_while_the_lock_was_gone_keeps_its_commits() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, hosts) = start(
        &servers,
        &rejoin_stage("").replace("max_attempts: 60", "max_attempts: 1"),
    );
    let [fra, _] = &mut servers;
    let host = &hosts[0];
    world.move_to_ams();
    host.hold_after(Some("IDENTIFY_SYSTEM"));
    world.order(&["workflow", "run", "rejoin", "--from", "ams", "--to", "fra"]);
    host.until_held("IDENTIFY_SYSTEM");
    fra.sql("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'");
    host.hold_after(None);
    assert!(
        !has_succeeded(&world.settled()) && !is_standby(fra),
        "it is not stopped without the lock"
    );

    host.hold_after(Some("--source-server"));
    world.order(&[
        "workflow",
        "retry",
        world.execution()["id"].as_str().unwrap(),
    ]);
    host.until_held("--source-server");
    assert!(host.control(fra.data(), &["start"]) && host.control(fra.data(), &["promote"]));
    fra.sql("INSERT INTO orders (note) VALUES ('by a superuser')");
    assert!(host.control(fra.data(), &["stop"]));
    host.hold_after(None);
    assert!(!has_succeeded(&world.settled()));
    assert!(
        host.control(fra.data(), &["start"]),
        "the agent does not start a primary"
    );
    assert_eq!((orders(fra), host.kept()), (1, vec![]));
}

#[test]
fn lost_commits_are_counted_approved_and_saved() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, hosts) = start(&servers, &rejoin_stage(""));
    let [fra, ams] = &mut servers;
    fail_with_loss(&world, fra, ams);
    return_fenced(&world, fra);
    let execution = rejoin(&world, "fra", "ams");
    assert!(names(question(&execution).unwrap(), "3"), "{execution:#}");
    assert!(
        !is_standby(fra) && orders(fra) == 30,
        "nothing is changed before the approval"
    );

    // An approval covers only the amount in its question.
    fra.sql("INSERT INTO orders (note) VALUES ('by a superuser')");
    world.order(&["workflow", "approve", execution["id"].as_str().unwrap()]);
    until("a new question", PATIENCE, || {
        question(&world.execution()).is_some_and(|text| names(text, "4"))
    });
    let execution = approve(&world);
    assert_eq!(
        [
            output(&execution, "method"),
            output(&execution, "saved_transactions")
        ],
        ["rewind", "4"]
    );
    assert_follows(fra, ams);
    assert_eq!(
        output(&execution, "saved"),
        hosts[0].kept()[0].to_str().unwrap()
    );
    assert_eq!(saved_orders(&hosts[0]), "31|t");
}

#[test]
fn an_agent_that_is_killed_after_any_command_leaves_no_writer_and_loses_no_commit() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, mut hosts) = start(&servers, &rejoin_stage("lost_commits: save"));
    let [fra, ams] = &mut servers;
    fail_with_loss(&world, fra, ams);
    return_fenced(&world, fra);
    let host = &mut hosts[0];
    let kills = [" stop", " start", " stop", "pg_rewind", " start"];
    host.kill_agent_after(&kills);
    world.order(&["workflow", "run", "rejoin", "--from", "ams", "--to", "fra"]);
    for command in kills {
        until(
            &format!("the agent to be killed after `{command}`"),
            PATIENCE * 2,
            || host.agent_has_ended(),
        );

        // The host reboots, and starts the server.
        host.control(fra.data(), &["start"]);
        assert!(insert(fra, 1).is_err(), "after `{command}`");
        assert!(fra.try_sql("SELECT 1").is_ok(), "after `{command}`");
        host.start_agent();
    }

    until("the rejoin to end", PATIENCE, || {
        world.execution()["ended"].is_string()
    });
    assert_ne!(output(&world.execution(), "saved"), "");
    assert_follows(fra, ams);
    assert_eq!(saved_orders(host), "30|t");
}

#[test]
fn a_stopped_old_writer_rejoins_without_ever_starting_as_a_primary() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, hosts) = start(&servers, &rejoin_stage(""));
    let [fra, ams] = &mut servers;
    fail_with_loss(&world, fra, ams);
    let execution = rejoin(&world, "fra", "ams");
    assert!(names(question(&execution).unwrap(), "3"), "{execution:#}");
    assert!(is_standby(fra) && orders(fra) == 30);
    assert_eq!(output(&approve(&world), "saved_transactions"), "3");
    assert_follows(fra, ams);
    assert_eq!(saved_orders(&hosts[0]), "30|t");
    until("the obligation to be met", PATIENCE, || {
        obligations(&world.daemon).is_empty()
    });

    let saved = Some(hosts[0].kept()[0].display().to_string());
    until("the count to name the saved data", PATIENCE, || {
        let executions = world.daemon.executions().into_iter();
        let mut counts = executions.flat_map(|view| view.losses);
        counts.any(|count| count.transactions == 3 && count.saved == saved)
    });
}

#[test]
fn the_rejoin_of_a_stopped_old_primary_proves_that_no_commit_was_lost() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, _hosts) = start(&servers, &rejoin_stage(""));
    let [fra, ams] = &mut servers;
    insert(fra, 10).unwrap();
    fra.wait_for(ams);
    let failover = fail_over(&world, fra, ams);
    assert!(world.describe("report").contains("not proven"));

    let execution = rejoin(&world, "fra", "ams");
    assert_ne!(output(&execution, "lossless_promotion"), "");
    until_no_loss_is_reported(&world, &failover);
    assert!(!world.messages().concat().contains("No transaction"));
}

/// `fra` fails with commits that `ams` lacks, and an operator replaces its data before the rejoin.
/// `choose` gets a copy of `ams` from before its promotion, and an older copy of `fra`.
fn assert_replaced_data_proves_nothing(choose: fn([Scratch; 2]) -> Scratch) {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, _hosts) = start(&servers, &rejoin_stage("lost_commits: save"));
    let [fra, ams] = &mut servers;
    let copy_of = |server: &Postgres| {
        let copy = Scratch::new("copy");
        server.pause();
        copy_directory(server.data(), &copy.path().join("data"));
        server.resume();
        copy
    };

    let old_primary = copy_of(fra);
    insert(fra, 10).unwrap();
    fra.wait_for(ams);
    disconnect(ams);
    let standby = copy_of(ams);
    insert(fra, 10).unwrap();
    let failover = fail_over(&world, fra, ams);

    let copy = choose([standby, old_primary]);
    let settings = ["postgresql.conf", "postgresql.auto.conf"]
        .map(|name| (name, fs::read(fra.data().join(name)).unwrap()));
    fs::remove_dir_all(fra.data()).unwrap();
    copy_directory(&copy.path().join("data"), fra.data());
    fs::remove_file(fra.data().join("postmaster.pid")).unwrap();
    for (name, content) in settings {
        fs::write(fra.data().join(name), content).unwrap();
    }

    let execution = rejoin(&world, "fra", "ams");
    assert_eq!(output(&execution, "lossless_promotion"), "");
    assert_follows(fra, ams);
    let report = world.cli(&["workflow", "report", &failover]).out;
    assert!(report.contains("not proven"), "{report}");
}

#[test]
fn an_old_primary_that_was_rebuilt_from_its_standby_proves_nothing() {
    assert_replaced_data_proves_nothing(|[standby, _]| standby);
}

#[test]
fn an_old_primary_that_was_restored_from_a_snapshot_proves_nothing() {
    assert_replaced_data_proves_nothing(|[_, old_primary]| old_primary);
}

#[test]
#[ignore = "long"]
fn analyze_on_a_fenced_server_is_no_loss_but_a_superusers_write_is() {
    let servers = postgres::<2>(&["autovacuum = off"]);
    let [fra, ams] = &servers;
    set(ams, "autovacuum", "off");
    let (world, hosts) = start(&servers, &rejoin_stage(""));
    insert(fra, 50).unwrap();
    world.move_to_ams();
    fra.sql("ANALYZE orders");
    fra.sql("VACUUM ANALYZE");
    let execution = rejoin(&world, "fra", "ams");
    assert_eq!(
        [
            output(&execution, "method"),
            output(&execution, "only_there")
        ],
        ["rewind", ""]
    );
    assert_eq!(hosts[0].kept().len(), 1);

    world.until_seen_as_writer(ams);
    until("fra to be healthy", PATIENCE, || {
        world.daemon.health("fra") == "healthy"
    });
    let earlier = world.execution();
    world.order(&[
        "workflow", "run", "failover", "--from", "ams", "--to", "fra",
    ]);
    assert!(has_succeeded(&world.settled_after(&earlier)));
    ams.sql("ANALYZE orders");
    ams.sql("BEGIN; INSERT INTO orders (note) VALUES ('late'); ANALYZE orders; COMMIT");
    assert!(question(&rejoin(&world, "ams", "fra")).is_some());
    assert_eq!(output(&approve(&world), "saved_transactions"), "1");
}

#[test]
#[ignore = "long"]
fn a_stopped_server_is_left_alone_unless_the_trigger_says_otherwise() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (world, _hosts) = start_when(&servers, ON_RETURN, &rejoin_stage("lost_commits: save"));
    let [fra, ams] = &mut servers;
    fail_with_loss(&world, fra, ams);
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(world.execution()["workflow"], "failover");
    world.reload(|text| text.replace("returns: db,", "returns: db, even_if_stopped: true,"));
    until("the trigger to start a rejoin", PATIENCE, || {
        world.execution()["workflow"] == "rejoin"
    });
    assert_eq!(output(&world.settled(), "saved_transactions"), "3");
    assert_follows(fra, ams);
}

/// The keys of a schedule for the writer that is due every minute.
fn every_minute() -> String {
    let minutes = (0..24 * 60).map(|minute| format!("'{:02}:{:02}'", minute / 60, minute % 60));
    format!(
        "if_writer_of: db, at: [{}]",
        minutes.collect::<Vec<_>>().join(", ")
    )
}

/// The files that `init` writes recommend this.
#[test]
#[ignore = "long"]
fn a_drain_of_the_target_postpones_a_scheduled_move() {
    let servers = postgres::<2>(&["autovacuum = off"]);
    let (world, _hosts) = start(&servers, &rejoin_stage(""));
    world.order(&["region", "drain", "ams", "--expires", "1h"]);
    world.daemon.write(
        "back.yaml",
        &format!("version: 1\nstages:\n  {PROMOTE}\n  {DIAL}\n"),
    );
    let entry = format!(
        "{{file: back.yaml, schedule: {{from: fra, to: ams, {}}}}}",
        every_minute()
    );
    world.reload(|text| text.replace("workflows: [", &format!("workflows: [{entry}, ")));
    let await_event = |event| {
        until(event, Duration::from_secs(60) + PATIENCE, || {
            world.daemon.log().contains(event)
        });
    };
    await_event("schedule.refused");
    assert!(world.daemon.executions().is_empty());
    insert(&servers[0], 1).unwrap();
    world.order(&["region", "release", "ams"]);
    await_event("schedule.started");
    assert!(has_succeeded(&world.settled()));
    insert(&servers[1], 1).unwrap();
}

#[test]
#[ignore = "long"]
fn a_schedule_fails_back_only_while_the_writer_is_away() {
    let servers = postgres::<2>(&["autovacuum = off"]);
    set(&servers[1], "autovacuum", "off");
    let (world, _hosts) = start_when(&servers, ON_RETURN, &rejoin_stage(""));
    world.move_to_ams();
    let every_minute = every_minute();
    until("fra to rejoin", PATIENCE, || {
        world.execution()["workflow"] == "rejoin" && has_succeeded(&world.execution())
    });

    // Only the first schedule is for the region that has the writer.
    let entries = format!(
        "{{file: back.yaml, schedule: {{from: ams, to: fra, {every_minute}}}}}, \
         {{file: never.yaml, schedule: {{from: fra, to: ams, {every_minute}}}}}, "
    );
    world.daemon.write(
        "back.yaml",
        &format!("version: 1\nstages:\n  {PROMOTE}\n  {DIAL}\n"),
    );
    world.daemon.write(
        "never.yaml",
        "version: 1\nstages:\n  it: {agent: exec, spec: {command: [/bin/true]}}\n",
    );
    world.reload(|text| text.replace("workflows: [", &format!("workflows: [{entries}")));
    let workflows = || {
        world
            .daemon
            .executions()
            .into_iter()
            .map(|it| it.workflow)
            .collect::<Vec<_>>()
    };

    until(
        "the failback and its rejoin",
        Duration::from_secs(60) + PATIENCE,
        || workflows().iter().filter(|name| *name == "rejoin").count() == 2,
    );
    assert!(has_succeeded(&world.settled()));
    assert_follows(&servers[1], &servers[0]);
    assert_eq!(
        world.daemon.log().matches("schedule.started").count(),
        1,
        "{:?}",
        workflows()
    );
    assert!(!world.daemon.log().contains("schedule.refused"));
}

#[test]
fn a_server_whose_log_the_writer_has_recycled_gets_a_copy_and_keeps_its_old_data() {
    let servers = postgres::<2>(&[]);
    let [fra, ams] = &servers;
    let (world, hosts) = start(&servers, &rejoin_stage(""));
    insert(fra, 5).unwrap();
    fra.wait_for(ams);
    disconnect(ams);
    set(fra, "wal_keep_size", "0");
    for _ in 0..4 {
        insert(fra, 1).unwrap();
        fra.sql("SELECT pg_switch_wal()");
        fra.sql("CHECKPOINT");
    }

    assert_eq!(output(&rejoin(&world, "ams", "fra"), "method"), "copy");
    assert_follows(ams, fra);
    assert_eq!(saved_orders(&hosts[1]), "5|t");
}

#[test]
fn a_third_standby_is_repointed_with_its_slot_and_name() {
    let servers = postgres::<3>(&[]);
    let [fra, ams, lon] = &servers;
    fra.sql("SELECT pg_create_physical_replication_slot('london')");
    set(lon, "primary_slot_name", "london");
    let (world, hosts) = start_when(
        &servers,
        "when: {region: lon, returns: db, for: 3s}",
        &rejoin_stage(""),
    );

    // It stops before the fork, whatever the old writer logs later.
    set(
        lon,
        "primary_conninfo",
        "host=127.0.0.1 port=1 user=repl application_name=lon",
    );
    world.move_to_ams();
    until("the trigger to start a rejoin", PATIENCE, || {
        world.execution()["workflow"] == "rejoin"
    });
    assert_eq!(
        (output(&world.settled(), "method"), hosts[2].kept()),
        ("repoint", vec![])
    );
    assert_follows(lon, ams);
    let senders = "SELECT application_name, slot_name FROM pg_stat_replication JOIN \
                   pg_replication_slots ON pid = active_pid";
    assert_eq!(ams.sql(senders), "lon|london");
}

#[test]
#[ignore = "long"]
fn a_stopped_standby_that_has_passed_the_fork_of_a_known_timeline_is_started_and_rewound() {
    let mut servers = postgres::<3>(&["autovacuum = off"]);
    let (world, hosts) = start(&servers, &rejoin_stage("lost_commits: save"));
    let [fra, ams, lon] = &mut servers;
    disconnect(ams);
    insert(fra, 7).unwrap();
    fra.sql("CHECKPOINT");
    fra.wait_for(lon);
    lon.shut_down();
    fra.kill();
    ams.sql("SELECT pg_promote()");

    // A standby fetches this file as soon as it connects.
    let history = |server: &Postgres| server.data().join("pg_wal/00000002.history");
    fs::write(history(lon), fs::read(history(ams)).unwrap()).unwrap();
    assert_eq!(output(&rejoin(&world, "lon", "ams"), "method"), "rewind");
    assert_follows(lon, ams);
    assert_eq!(saved_orders(&hosts[2]), "7|t");
}

#[test]
#[ignore = "long"]
fn a_timeline_with_the_same_number_and_history_file_is_not_taken_for_the_writers() {
    let mut servers = postgres::<3>(&["autovacuum = off"]);
    let (world, hosts) = start(&servers, &rejoin_stage(""));
    let [fra, ams, lon] = &mut servers;

    // Both standbys get the whole log, and are promoted at its end.
    fra.shut_down();
    world.start_move();
    world.asks();
    approve(&world);
    lon.sql("SELECT pg_promote()");
    let history =
        |server: &Postgres| fs::read(server.data().join("pg_wal/00000002.history")).unwrap();
    assert_eq!(history(lon), history(ams));
    insert(lon, 7).unwrap();
    insert(ams, 1000).unwrap();

    // An operator makes it a standby again. By numbers and positions, it is merely behind.
    lon.shut_down();
    fs::write(lon.data().join("standby.signal"), "").unwrap();
    lon.start();
    assert!(question(&rejoin(&world, "lon", "ams")).is_some());
    assert_eq!(output(&approve(&world), "method"), "copy");
    assert_follows(lon, ams);
    assert_eq!(saved_orders(&hosts[2]), "7|t");
}

#[test]
fn a_standby_whose_log_a_restored_writer_has_overwritten_is_not_restarted() {
    let mut servers = postgres::<2>(&["autovacuum = off"]);
    let (mut world, _hosts) = start(
        &servers,
        &rejoin_stage("").replace("max_attempts: 60", "max_attempts: 2"),
    );

    // The checks miss the restore, so only the agent can notice it.
    world.daemon.stop();
    let [fra, ams] = &mut servers;
    let backup = fra.data().with_extension("backup");
    fra.shut_down();
    assert!(
        Command::new("cp")
            .arg("-a")
            .arg(fra.data())
            .arg(&backup)
            .status()
            .unwrap()
            .success()
    );
    fra.start();
    insert(fra, 7).unwrap();
    fra.wait_for(ams);
    fra.shut_down();
    fs::remove_dir_all(fra.data()).unwrap();
    fs::rename(backup, fra.data()).unwrap();

    // Between two connections, the standby waits with the log that it cannot replay.
    set(ams, "wal_retrieve_retry_interval", "5s");
    fra.start();
    insert(fra, 5000).unwrap();
    until("the standby to get the other log", PATIENCE, || {
        ams.sql("SELECT pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn()") == "t"
    });
    world.daemon.start();
    world.until_seen_as_writer(fra);
    let started = ams.sql("SELECT pg_postmaster_start_time()");
    let execution = rejoin(&world, "ams", "fra");
    assert!(
        execution.to_string().contains("does not continue its own"),
        "{execution:#}"
    );
    assert_eq!(
        (orders(ams), ams.sql("SELECT pg_postmaster_start_time()")),
        (7, started)
    );
}

#[test]
fn the_writer_and_a_server_that_is_not_the_agents_are_never_touched() {
    let servers = postgres::<2>(&[]);
    let [fra, ams] = &servers;
    let stage = rejoin_stage("").replace("max_attempts: 60", "max_attempts: 1");
    let (world, mut hosts) = start(&servers, &stage);
    let started = |server: &Postgres| server.sql("SELECT pg_postmaster_start_time()");
    let before = servers.each_ref().map(started);
    let refused = |execution: Value| {
        assert!(
            !has_succeeded(&execution) && question(&execution).is_none(),
            "{execution:#}"
        );
        assert_eq!(servers.each_ref().map(started), before);
        world.order(&["workflow", "cancel", execution["id"].as_str().unwrap()]);
        until("the execution to end", PATIENCE, || {
            world.execution()["ended"].is_string()
        });
    };

    refused(rejoin(&world, "fra", "ams"));

    // The file on the writer's host names the standby's address.
    disconnect(ams);
    let file = fs::read_to_string(hosts[1].file()).unwrap();
    let data = |server: &Postgres| format!("data: {:?}", server.data());
    fs::write(hosts[1].file(), file.replace(&data(ams), &data(fra))).unwrap();
    hosts[1].stop_agent();
    hosts[1].start_agent();
    refused(rejoin(&world, "ams", "fra"));
    insert(fra, 1).unwrap();
}

#[test]
fn an_agent_for_a_database_runs_no_programs() {
    let servers = postgres::<2>(&[]);
    let marker = servers[0].directory().join("marker");
    let stage =
        format!("run: {{agent: exec, runs_on: db-ams, spec: {{command: [touch, {marker:?}]}}}}");
    let (world, _hosts) = start(&servers, &stage);
    assert!(world.ready(1).contains("other_stages"));
    assert!(!has_succeeded(&rejoin(&world, "ams", "fra")) && !marker.exists());
}
