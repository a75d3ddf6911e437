//! The database agent against real Redis and Valkey: there is never more than one writer, no
//! acknowledged write is lost in a planned move, and no server discards data that only it has.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod rejoin;
mod sentinel;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::SecretRef;
use pointsman_cluster::{LogMark, WriterLog};
use pointsman_config::{DatabaseTarget, HostPort, MaximumLag, PostgresTls, UnreachableWriter};
use pointsman_io::{Clock, Net};
use pointsman_workflow::{
    DatabaseNode, DatabaseOp, DatabaseProduct, DatabaseRole, Hazard, Op, Outcome, RetryAdvice,
    State,
};
use rustix::process::Signal;

use crate::common::daemon::{Daemon, complete};
use crate::common::redis_servers::{Client, PATIENCE, Server};
use crate::common::{find, find_conda, ports, until};
use crate::database::{
    DEMOTE, PROMOTE, WRITES, applied, apply, approved, asks, asks_about, bare_op, call, exactly,
    fenced, has_all, never_two_writers, not_applied, observe, perform, unfenced,
};

const REGIONS: [&str; 3] = ["east", "west", "south"];

fn redis() -> PathBuf {
    find("redis-server", "redis-server", &[])
}

fn loopback(port: u16) -> HostPort {
    HostPort {
        host: "127.0.0.1".to_owned(),
        port,
    }
}

fn node(region: &str, server: &Server) -> DatabaseNode {
    let address = loopback(server.port);
    let user = "pointsman".to_owned();
    let target = DatabaseTarget {
        address,
        user,
        database: String::new(),
        tls: PostgresTls::Disable,
    };
    DatabaseNode {
        region: region.to_owned(),
        target,
    }
}

fn writer(servers: &[Server], region: &str) -> DatabaseOp {
    let nodes = REGIONS
        .iter()
        .zip(servers)
        .map(|(region, server)| node(region, server));
    DatabaseOp {
        password: Some(SecretRef::File(servers[0].file("password"))),
        product: DatabaseProduct::Redis(None),
        maximum_lag: MaximumLag {
            time: PATIENCE,
            ..MaximumLag::default()
        },
        ..bare_op("carts", nodes.collect(), DatabaseRole::Writer, region)
    }
}

fn reader(servers: &[Server], region: &str) -> DatabaseOp {
    DatabaseOp {
        role: DatabaseRole::Reader,
        ..writer(servers, region)
    }
}

/// A promotion of west that needs no approval within the bounds, with east's position as the checks
/// record it.
fn unattended(servers: &[Server]) -> DatabaseOp {
    let position = servers[0].info("master_repl_offset").parse().unwrap();
    let mut log = serde_json::json!(WriterLog::new(
        0,
        0,
        LogMark {
            position,
            at: Clock.now().wall
        }
    ));
    log["name"] = servers[0].info("master_replid").into();
    DatabaseOp {
        unreachable_writer: UnreachableWriter::Promote,
        writer_log: Some(serde_json::from_value(log).unwrap()),
        ..writer(servers, "west")
    }
}

/// Kills the primary, and waits until its replicas have noticed.
fn lose_east(servers: &mut [Server]) {
    servers[0].kill();
    for replica in &servers[1..] {
        until("the link to go down", PATIENCE, || {
            replica.info("master_link_status") == "down"
        });
    }
}

/// Drops attempts after longer and longer times, as a crash of the daemon would, until one of them
/// ends.
async fn interrupted_until_done(attempt: impl Fn() -> pointsman_workflow::Call) -> Outcome {
    let mut time = Duration::from_micros(500);
    loop {
        if let Ok(outcome) = tokio::time::timeout(time, perform(attempt())).await {
            return outcome;
        }
        time += time / 8;
    }
}

/// The findings of a readiness test that would stop a move, each with its fix.
async fn blockers(op: DatabaseOp) -> String {
    let found = Agents::new(Net::new()).ready(&Op::Database(op)).await;
    found
        .iter()
        .filter(|finding| finding.stops)
        .map(|finding| format!("{finding:?}\n"))
        .collect()
}

/// A move to west and the readiness test both name the problem, and nothing changes.
async fn is_refused(servers: &[Server], words: &[&str]) {
    let reason = not_applied(
        apply(PROMOTE, writer(servers, "west")).await,
        RetryAdvice::Backoff,
        words[0],
    );
    let found = blockers(writer(servers, "west")).await;
    assert!(
        words
            .iter()
            .all(|words| reason.contains(words) && found.contains(words)),
        "{reason}\n{found}"
    );
    assert!(servers[0].accepts_writes());
    assert_eq!(servers[1].info("master_port"), servers[0].port.to_string());
}

async fn moves_there_and_back(program: &Path) {
    let servers: [Server; 3] = Server::cluster(program, "");
    let [east, west, south] = &servers;
    assert_eq!(blockers(writer(&servers, "west")).await, "");
    let mut all = Vec::new();
    let mut idle = Client::open(east.port).unwrap();
    for (number, from, to, region) in [
        (1, east, west, "west"),
        (2, west, east, "east"),
        (3, east, west, "west"),
    ] {
        let old = from.writer();
        let new = to.writer();
        let stage = format!("move-{number}");
        old.until_acknowledged(WRITES);
        let promotion = call(&stage, writer(&servers, region));
        let done = applied(
            perform(promotion.clone()).await,
            &format!("{region} was promoted, by move {number}"),
        );
        assert!(done.owed.is_none(), "{}", done.detail);
        new.until_acknowledged(WRITES);
        let old = old.stop();
        let new = new.stop();
        never_two_writers(&old, &new);
        all.extend(old.into_iter().chain(new));
        for replica in [from, south] {
            to.wait_for(replica);
            assert!(!replica.accepts_writes());
        }

        servers
            .iter()
            .for_each(|server| has_all(&server.notes(), &all));

        // As after a crash: the move is reported as done, and not done twice.
        applied(
            observe(&stage, writer(&servers, region)).await,
            &format!("by move {number}"),
        );
        applied(
            apply(&stage, writer(&servers, region)).await,
            &format!("by an earlier attempt, by move {number}"),
        );
        let late = perform(promotion).await;
        assert!(matches!(&late, Outcome::Stale { .. }), "{late:?}");

        // The record must survive this.
        if number == 2 {
            to.run("FLUSHALL");
            all.clear();
        }
    }

    assert!(
        idle.ask("PING").is_err(),
        "the fence makes applications connect again"
    );
    applied(
        apply(DEMOTE, reader(&servers, "east")).await,
        "east is already a reader",
    );
    assert_eq!(west.info("sync_full"), "0", "no server needed a new copy");

    // Each server keeps its new role after a crash.
    let [mut east, mut west, _] = servers;
    for server in [&mut east, &mut west] {
        server.kill();
        server.start();
    }

    assert!(!east.accepts_writes() && west.accepts_writes());
    has_all(&west.notes(), &all);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_primary_moves_there_and_back_without_a_lost_write() {
    let program = redis();
    moves_there_and_back(&program).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fence_survives_a_restart() {
    let program = redis();
    let mut servers: [Server; 2] = Server::cluster(&program, "");
    let done = fenced(apply(DEMOTE, reader(&servers, "east")).await, "east");
    assert_eq!(
        done.outputs["fence_offset"],
        servers[0].info("master_repl_offset")
    );
    servers[0].wait_for(&servers[1]);
    lose_east(&mut servers);
    servers[0].start();
    assert!(!servers[0].accepts_writes());
    assert!(
        servers
            .iter()
            .all(|server| server.notes().contains("first"))
    );

    // The restart has changed east's replication ID, so nothing shows any more that west has all of
    // its data.
    asks(
        apply(PROMOTE, writer(&servers, "west")).await,
        "east shares no replication ID with west",
    );
    assert!(!servers[1].accepts_writes());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_move_is_completed_or_undone() {
    let program = redis();
    let servers: [Server; 2] = Server::cluster(&program, "");
    let [east, west] = &servers;

    // West misses the end of the stream, and cannot get it from a fenced server.
    west.stall();
    east.run("SADD orders late");
    fenced(apply(DEMOTE, reader(&servers, "east")).await, "east");
    not_applied(
        apply(PROMOTE, writer(&servers, "west")).await,
        RetryAdvice::Backoff,
        "receives nothing",
    );
    assert!(east.accepts_writes() && !west.accepts_writes());

    // An attempt has stopped after it detached west, and its session is still open.
    west.resume();
    east.wait_for(west);
    fenced(apply(DEMOTE, reader(&servers, "east")).await, "east");
    east.wait_for(west);
    west.run("REPLICAOF 127.0.0.1 0");
    let mut earlier = Client::open(west.port).unwrap();
    earlier.ask("CLIENT SETNAME pointsman-lock-9.1").unwrap();
    not_applied(
        apply(PROMOTE, writer(&servers, "west")).await,
        RetryAdvice::Backoff,
        "a later attempt is running",
    );
    earlier.ask("CLIENT SETNAME pointsman-lock-1.1").unwrap();
    applied(
        apply(PROMOTE, writer(&servers, "west")).await,
        "nothing is lost",
    );
    assert!(earlier.ask("PING").is_err());
    assert!(west.notes().contains("late") && west.accepts_writes() && !east.accepts_writes());
}

async fn unsafe_servers_are_refused(program: &Path) {
    let mut servers: [Server; 2] = Server::cluster(program, "");
    for at in [0, 1] {
        servers[at].run("CONFIG SET appendonly no");
        let what = format!(
            "{} saves no data: as the primary it would restart empty and writable",
            REGIONS[at]
        );
        is_refused(&servers, &[&what, "CONFIG SET appendonly yes"]).await;
        servers[at].run("CONFIG SET appendonly yes");
    }

    for (setting, wrong, right) in [
        ("replica-read-only", "no", "yes"),
        ("replica-serve-stale-data", "no", "yes"),
        ("min-replicas-to-write", "1", "0"),
        ("replica-priority", "0", "100"),
        ("maxmemory", "100000", "0"),
    ] {
        servers[1].run(&format!("CONFIG SET {setting} {wrong}"));
        is_refused(&servers, &[&format!("CONFIG SET {setting} {right}")]).await;
        servers[1].run(&format!("CONFIG SET {setting} {right}"));
    }

    for (at, command) in [(0, "config|rewrite"), (1, "replicaof"), (1, "acl|dryrun")] {
        servers[at].run(&format!("ACL SETUSER pointsman -{command}"));
        is_refused(&servers, &[&format!("ACL SETUSER pointsman +{command};")]).await;
        servers[at].run(&format!("ACL SETUSER pointsman +{command}"));
    }

    assert_eq!(blockers(writer(&servers, "west")).await, "");

    servers[0].kill();
    servers[0].start_without_a_file();
    servers[0].wait_for(&servers[1]);
    is_refused(
        &servers,
        &[
            "a restart of east would undo its fence",
            "start it with a configuration file",
        ],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_could_lose_their_data_or_their_fence_are_refused() {
    let program = redis();
    unsafe_servers_are_refused(&program).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_file_that_cannot_be_written_stops_the_move_before_the_fence() {
    let program = redis();
    let servers: [Server; 2] = Server::cluster(&program, "");
    for server in &servers {
        // Permissions do not bind root, but nobody can open a link to itself.
        let file = server.file("redis.conf");
        std::fs::rename(&file, server.file("aside")).unwrap();
        std::os::unix::fs::symlink(&file, &file).unwrap();
        let reason = not_applied(
            apply(PROMOTE, writer(&servers, "west")).await,
            RetryAdvice::Backoff,
            "would undo its fence",
        );
        assert!(reason.contains("let the server's user write"), "{reason}");
        assert!(servers[0].accepts_writes() && !servers[1].accepts_writes());
        std::fs::rename(server.file("aside"), &file).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sentinels_redis_cluster_and_one_server_with_two_names_are_refused() {
    let program = redis();
    let servers: [Server; 2] = Server::cluster(&program, "");
    let mut twice = writer(&servers, "west");
    twice.nodes[1].target.address.port = servers[0].port;
    not_applied(
        apply(PROMOTE, twice).await,
        RetryAdvice::Never,
        "are the same server",
    );

    let _sentinel = servers[0].sentinel();
    is_refused(&servers, &["Sentinels monitor east"]).await;
    not_applied(
        apply(DEMOTE, reader(&servers, "east")).await,
        RetryAdvice::Backoff,
        "Sentinels monitor east",
    );
    assert!(servers[0].accepts_writes());

    let nodes = [(); 2].map(|()| {
        Server::new(
            &program,
            &format!("cluster-enabled yes\ncluster-port {}", ports::free()),
        )
    });
    not_applied(
        apply(PROMOTE, writer(&nodes, "west")).await,
        RetryAdvice::Backoff,
        "is a node of a Redis Cluster",
    );
}

async fn a_dead_primary_is_replaced_and_saved(program: &Path) {
    let mut servers: [Server; 2] = Server::cluster(program, "enable-protected-configs yes");
    servers[1].stall();
    servers[0].run("SADD orders late");
    let within = unattended(&servers);
    lose_east(&mut servers);

    let beyond = DatabaseOp {
        maximum_lag: MaximumLag {
            log: 10,
            ..within.maximum_lag
        },
        ..within.clone()
    };
    asks_about(apply(PROMOTE, beyond).await, |it| {
        matches!(it, Hazard::Loss { .. })
    });
    let asking = DatabaseOp {
        unreachable_writer: UnreachableWriter::Ask,
        ..within
    };
    let question = asks_about(
        apply(PROMOTE, asking.clone()).await,
        unfenced(servers[0].port),
    );
    assert!(question.contains(" 36 bytes"), "{question}");
    assert!(!servers[1].accepts_writes(), "asking changes nothing");
    let done = applied(
        perform(approved(call(PROMOTE, asking), &question)).await,
        "west was promoted, by move 1",
    );
    assert_eq!(done.outputs["lost_bytes_at_least"], "36");
    assert!(
        done.outputs.contains_key("old_writer_offset"),
        "{:?}",
        done.outputs
    );
    let Op::Database(fence) = done.owed.unwrap().op else {
        panic!("a fence is owed")
    };

    assert!(matches!(
        apply("owed", fence.clone()).await,
        Outcome::Unreachable { .. }
    ));

    servers[0].start();
    let fenced = applied(apply("owed", fence).await, "east stays fenced");
    assert_eq!(fenced.outputs["lost_count_is_lower_bound"], "true");
    assert!(!servers[0].accepts_writes() && servers[0].notes().contains("late"));
    not_applied(
        apply("back", writer(&servers, "east")).await,
        RetryAdvice::Never,
        "west has a later promotion",
    );
    assert!(servers[1].accepts_writes());

    // An operator runs the printed command. The saved file outlasts the resynchronisation.
    let after = |words: &str| {
        fenced
            .detail
            .split_once(words)
            .unwrap()
            .1
            .split([' ', ';'])
            .next()
            .unwrap()
    };

    let saved = PathBuf::from(after(" saved in ").trim_end_matches('.'));
    until("the file to be saved", PATIENCE, || saved.exists());
    servers[0].run(&format!(
        "REPLICAOF 127.0.0.1 {}",
        after("REPLICAOF 127.0.0.1 ")
    ));
    servers[1].wait_for(&servers[0]);
    assert!(!servers[0].notes().contains("late"));
    assert_eq!(
        servers[0].run("CONFIG GET dbfilename"),
        "dbfilename\ndump.rdb"
    );
    assert!(rejoin::saved_notes(program, saved.to_str().unwrap()).contains("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_primary_needs_approval_and_its_data_is_saved_on_return() {
    let program = redis();
    a_dead_primary_is_replaced_and_saved(&program).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_primary_is_replaced_once_its_replica_has_given_up() {
    let program = redis();
    let servers: [Server; 2] = Server::cluster(&program, "repl-ping-replica-period 1");
    let [east, west] = &servers;

    // Only this site is cut off: west still gets east's pings.
    let mut cut_off = unattended(&servers);
    cut_off.nodes[0].target.address.port = ports::free();
    asks_about(apply(PROMOTE, cut_off).await, exactly(Hazard::WriterAlive));

    let op = unattended(&servers);
    east.signal(Signal::STOP);
    until("the last ping to be read", PATIENCE, || {
        west.info("master_last_io_seconds_ago").parse().unwrap_or(0) > 1
    });
    let waiting = apply(PROMOTE, op.clone()).await;
    let Outcome::NotApplied {
        reason,
        retry: RetryAdvice::After(_),
        ..
    } = &waiting
    else {
        panic!("{waiting:?}")
    };

    assert!(reason.contains("repl-timeout"), "{reason}");
    assert!(!west.accepts_writes());
    west.run("CONFIG SET repl-timeout 2");
    until("west to give up", PATIENCE, || {
        west.info("master_link_status") == "down"
    });
    let done = applied(apply(PROMOTE, op).await, "west was promoted");
    let Op::Database(fence) = done.owed.unwrap().op else {
        panic!("a fence is owed")
    };

    east.signal(Signal::CONT);
    east.run("SADD orders late");
    let fenced = applied(apply("owed", fence).await, "east stays fenced");
    let beyond = [(east, "master_repl_offset"), (west, "second_repl_offset")];
    let [end, next] = beyond.map(|(server, field)| server.info(field).parse::<u64>().unwrap());
    assert_eq!(fenced.outputs["lost_bytes"], (end + 1 - next).to_string());
    assert!(!east.accepts_writes() && east.notes().contains("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_more_data_is_detached_and_saved() {
    let program = redis();
    let mut servers: [Server; 3] = Server::cluster(&program, "");
    servers[1].stall();
    servers[0].run("SADD orders late");
    servers[0].wait_for(&servers[2]);
    let op = unattended(&servers);
    lose_east(&mut servers);
    let question = asks(
        apply(PROMOTE, op.clone()).await,
        "south has 36 bytes that west lacks",
    );
    let done = applied(
        perform(approved(call(PROMOTE, op), &question)).await,
        "south stays fenced",
    );
    assert_eq!(done.outputs["lost_bytes"], "36");

    // This server does not allow another name for the file.
    assert!(
        done.detail.contains("dump.rdb") && done.detail.contains("enable-protected-configs"),
        "{}",
        done.detail
    );
    assert_eq!(servers[2].info("master_port"), "0");
    assert!(servers[2].notes().contains("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_whose_offset_says_nothing_is_not_promoted_unasked() {
    let program = redis();
    let mut servers: [Server; 2] = Server::cluster(&program, "");
    let op = unattended(&servers);
    servers.iter_mut().for_each(Server::kill);
    std::fs::remove_dir_all(servers[1].file("appendonlydir")).unwrap();
    servers[1].start();

    // The old primary's offset is within the bound, although west is empty.
    asks(
        apply(PROMOTE, op).await,
        "The loss is unknown: west has another replication ID",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_that_returns_from_an_older_snapshot_follows_and_reports_an_unknown_loss() {
    let program = redis();
    let mut servers: [Server; 2] = Server::cluster(&program, "appendonly no\nsave 3600 1");
    is_refused(
        &servers,
        &[
            "east has saved no snapshot yet",
            "west has saved no snapshot yet",
        ],
    )
    .await;
    for server in &servers {
        server.run("SAVE");
    }

    assert_eq!(blockers(writer(&servers, "west")).await, "");
    servers[0].run("SADD orders second");
    servers[0].wait_for(&servers[1]);
    let op = unattended(&servers);
    lose_east(&mut servers);
    let done = applied(apply(PROMOTE, op).await, "has everything up to");
    let Op::Database(fence) = done.owed.unwrap().op else {
        panic!("a fence is owed")
    };

    servers[0].start();
    let fenced = applied(
        apply("owed", fence).await,
        "an unknown number of transactions",
    );
    servers[1].wait_for(&servers[0]);
    assert!(
        !servers[0].accepts_writes() && servers[0].notes().contains("second"),
        "{}",
        fenced.detail
    );
}

/// A daemon with the workflow file `move.yaml`. `cluster`: the keys that name the servers.
fn prepare_daemon(any: &Server, cluster: &str, workflows: &str) -> Daemon {
    let daemon = Daemon::prepare("failover-redis");
    let configuration = format!(
        "\
mode: act
site: {{name: here}}
listen: {{dns: [\"127.0.0.1:0\"], control: control.sock}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone}}]
defaults: {{check: {{interval: 500ms, timeout: 400ms, fall: 2, rise: 2}}}}
clusters:
  carts:
    redis: {{{cluster}, user: pointsman, password: {{file: \"{}\"}}, time_to_truth: 1s, unreachable_writer: promote}}
regions:
  east: {{layers: {{quorum: [carts]}}}}
  west: {{layers: {{quorum: [carts]}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{failover: [east, west]}}
    switched_by: workflow
    answers: {{east: {{a: [192.0.2.10]}}, west: {{a: [198.51.100.10]}}}}
workflows:
{workflows}
",
        any.file("password").display(),
    );
    daemon.write("pointsman.yaml", &complete(&configuration));
    daemon.write(
        "move.yaml",
        "version: 1\nname: move\nstages:\n  \
         promote: {agent: database, needs: [], spec: {cluster: carts, role: writer}}\n  \
         dial: {agent: dial, needs: [promote], spec: {service: shop}}\n",
    );
    daemon
}

async fn the_daemon_fails_over(program: &Path) {
    let mut servers: [Server; 2] = Server::cluster(program, "");
    let [east, west] = servers.each_ref().map(|server| loopback(server.port));
    let mut daemon = prepare_daemon(
        &servers[0],
        &format!("across: {{east: [\"{east}\"], west: [\"{west}\"]}}"),
        "  - {file: move.yaml, when: {region: east, turns: [no_quorum, unreachable], for: 1s}}",
    );
    daemon.start();
    until("both regions to be healthy", PATIENCE, || {
        REGIONS[..2].iter().all(|it| daemon.health(it) == "healthy")
    });
    let application = servers[0].writer();
    application.until_acknowledged(WRITES);
    let written = application.stop();
    servers[0].wait_for(&servers[1]);

    servers[0].kill();
    until("the workflow to end", PATIENCE, || {
        daemon
            .executions()
            .pop()
            .is_some_and(|view| view.state.is_over())
    });
    let view = daemon.executions().pop().unwrap();
    assert!(matches!(view.state, State::Succeeded), "{view:#?}");
    assert!(servers[1].accepts_writes());
    has_all(&servers[1].notes(), &written);
    assert_eq!(daemon.addresses("shop.gtm.example.com"), ["198.51.100.10"]);

    servers[0].start();
    until("the old primary to be fenced", PATIENCE, || {
        servers[0].info("master_port") == "0"
    });
    until("its data to be saved", PATIENCE, || {
        servers[0].file("dump.rdb").exists()
    });

    // The daemon restores a fence that somebody removes.
    until("the obligation to end", PATIENCE, || {
        daemon.get("/v1/obligations") == serde_json::json!([])
    });
    servers[0].run("REPLICAOF NO ONE");
    until("the fence to be restored", PATIENCE, || {
        servers[0].info("master_port") == "0"
    });
    assert!(servers[1].accepts_writes());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_primary_and_the_clients_move_when_its_server_dies() {
    let program = redis();
    the_daemon_fails_over(&program).await;
}

#[test]
fn a_fenced_primary_whose_replica_cannot_catch_up_is_offered_as_the_writer() {
    let program = redis();
    let servers: [Server; 2] = Server::cluster(&program, "");
    let [east, west] = servers.each_ref().map(|server| loopback(server.port));
    let cluster = format!("across: {{east: [\"{east}\"], west: [\"{west}\"]}}");
    let mut daemon = prepare_daemon(
        &servers[0],
        &cluster,
        "  - {file: move.yaml}\n  - {file: fence.yaml}",
    );
    daemon.write(
        "fence.yaml",
        "version: 1\nname: fence\nstages:\n  \
         fence: {agent: database, needs: [], spec: {cluster: carts, role: reader}}\n",
    );
    daemon.start();
    until("both regions to be healthy", PATIENCE, || {
        REGIONS[..2].iter().all(|it| daemon.health(it) == "healthy")
    });
    servers[1].stall();
    servers[0].run("SADD orders late");
    let run = |command: &str| {
        let output = daemon.cli(
            &command
                .split(' ')
                .chain(["--reason", "test"])
                .collect::<Vec<_>>(),
        );
        assert!(output.succeeded(), "{output}");
    };

    run("workflow run fence --from east --to west --even-if-unfit");
    until("east to be fenced", PATIENCE, || {
        !servers[0].accepts_writes()
    });
    servers[1].resume();

    let advised = || {
        daemon.get("/v1/status")["database_alerts"][0]["command"]
            .as_str()
            .map(str::to_owned)
    };
    until("the alert", 2 * PATIENCE, || advised().is_some());
    let command = advised().unwrap();
    assert!(command.contains("--to east"), "{command}");
    run(command
        .trim_start_matches("pointsman ")
        .split(" --reason")
        .next()
        .unwrap());
    until("east to accept writes", PATIENCE, || {
        servers[0].accepts_writes()
    });
    servers[0].wait_for(&servers[1]);
    assert!(servers[1].notes().contains("late") && !servers[1].accepts_writes());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: Valkey is not in Debian 12"]
async fn valkey_is_moved_like_redis() {
    let program = find_conda("valkey-server");
    moves_there_and_back(&program).await;
    unsafe_servers_are_refused(&program).await;
    a_dead_primary_is_replaced_and_saved(&program).await;
    the_daemon_fails_over(&program).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn applications_are_disconnected_from_a_replica_and_never_from_the_primary() {
    let servers: [Server; 2] = Server::cluster(&redis(), "");
    let op = writer(&servers, "east");
    let agents = Agents::new(Net::new());

    for (position, ended) in [(0, 0), (1, 1)] {
        let port = servers[position].port;
        let mut pool = Client::open(port).unwrap();
        let mut monitor = Client::open(port).unwrap();
        pool.ask("SCARD orders").unwrap();
        monitor.ask("INFO server").unwrap();

        let count = agents.end_application_sessions(&op, position).await;
        assert_eq!(count, Ok(ended));
        assert_eq!(pool.ask("SCARD orders").is_err(), ended == 1);
        monitor.ask("INFO server").unwrap();
    }
}
