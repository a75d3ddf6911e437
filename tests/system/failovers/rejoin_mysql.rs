//! `role: standby` for MariaDB and MySQL: servers follow the new writer, and no commit is destroyed
//! on the way.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use pointsman_test_support::times;
use serde_json::Value;

use super::rejoin::{
    ON_RETURN, REGIONS, approve, output, rejoin, rejoin_stage, until_no_loss_is_reported,
};
use super::returns::until_protection;
use crate::common::deployment::runtime;
use crate::common::mysql_host::MysqlHost;
use crate::common::mysql_pair::{Kind, Server};
use crate::common::replicated::{
    DEMOTE, DIAL, PROMOTE, Replicated, Setup, has_succeeded, names, obligations, question,
};
use crate::common::{PATIENCE, copy_directory, until};

const NOTES: &str = "SELECT note FROM shop.orders";

/// Two servers with their agents, and a daemon with the workflows `failover` and `rejoin`. Dropped
/// in this order.
struct Pair {
    world: Replicated,
    hosts: [MysqlHost; 2],
    servers: [Server; 2],
}

fn start(kind: Kind, when: &str, stage: &str) -> Pair {
    let mut servers = Server::pair(&kind);
    let hosts = MysqlHost::start_all(&mut servers);
    let agents = hosts
        .iter()
        .zip(REGIONS)
        .map(|(host, region)| format!("db-{region}: {}", host.entry()));
    let setup = Setup {
        options: "unreachable_writer: promote, maximum_lag_time_on_failover: 5m",
        more: &format!("agents: {{{}}}\n", agents.collect::<Vec<_>>().join(", ")),
        stages: &[
            PROMOTE,
            DIAL,
            &DEMOTE.replace("agent:", "needs: [dial], agent:"),
        ],
        other_workflow: Some(("rejoin", when, stage)),
        ..Setup::default()
    };
    Pair {
        world: Replicated::mariadb(&servers.each_ref(), setup),
        hosts,
        servers,
    }
}

fn single_attempt(more: &str) -> String {
    rejoin_stage(more).replace("max_attempts: 60", "max_attempts: 1")
}

fn insert(server: &Server, note: &str) {
    server.sql(&format!("INSERT INTO shop.orders (note) VALUES ('{note}')"));
}

/// Writes as an administrator, whom only MySQL's `super_read_only` would stop.
fn write_past_fence(server: &Server, sql: &str) {
    if matches!(server.kind, Kind::Mysql) {
        server.sql("SET GLOBAL super_read_only = OFF");
    }
    server.sql(sql);
}

/// Stops a replica, and has the writer purge a log that the replica still needs.
fn purge_unreplicated_log(writer: &Server, replica: &Server) {
    replica.sql("STOP REPLICA");
    insert(writer, "purged");
    let logs = writer.sql("FLUSH BINARY LOGS; SHOW BINARY LOGS");
    let newest = logs.lines().last().unwrap().split('|').next().unwrap();
    until("the log to be purged", PATIENCE, || {
        // A commit lets the server finish its checkpoint, and notice that the replica has gone.
        insert(writer, "later");
        writer
            .sql(&format!(
                "PURGE BINARY LOGS TO '{newest}'; SHOW BINARY LOGS"
            ))
            .starts_with(newest)
    });
}

#[track_caller]
fn assert_follows(replica: &Server, writer: &Server) {
    const CONTENT: &str =
        "SELECT * FROM shop.orders ORDER BY id; SELECT user, host FROM mysql.user ORDER BY 1, 2";
    insert(writer, "probe");
    writer.wait_for(replica);
    assert!(!replica.accepts_writes());
    assert_eq!(replica.sql(CONTENT), writer.sql(CONTENT));
}

/// The execution must have failed with a reason that has this text.
#[track_caller]
fn assert_refused(execution: &Value, text: &str) {
    assert!(
        !has_succeeded(execution) && execution.to_string().contains(text),
        "{execution:#}"
    );
}

impl Pair {
    fn until_seen_as_writer(&self, at: usize) {
        until("the checks to see the primary", PATIENCE, || {
            let status = self.world.daemon.get("/v1/status");
            status["groups"][0]["evidence"]["leader"] == self.servers[at].address().to_string()
        });
    }

    /// Moves the writer away from a server that has crashed, without an approval.
    fn fail_over(&self, old: usize) {
        let from = REGIONS[old];
        let to = REGIONS[1 - old];
        let earlier = self.world.execution();
        self.world.order(&[
            "workflow",
            "run",
            "failover",
            "--from",
            from,
            "--to",
            to,
            "--even-if-unfit",
        ]);
        let execution = self.world.settled_after(&earlier);
        assert!(has_succeeded(&execution), "{execution:#}");
    }

    /// `fra` commits three transactions that `ams` lacks and fails, and `ams` takes over.
    fn fail_with_loss(&self) {
        self.until_seen_as_writer(0);
        self.servers[1].sql("STOP REPLICA IO_THREAD");
        (0..3).for_each(|_| insert(&self.servers[0], "lost"));
        self.hosts[0].run("crash");
        self.fail_over(0);
    }

    fn return_fenced(&self, at: usize) {
        self.hosts[at].run("start");
        self.servers[at].until_up();
        until("the old primary to be fenced", PATIENCE, || {
            obligations(&self.world.daemon).is_empty()
        });
    }

    /// Gives an order about the newest execution.
    fn order(&self, verb: &str) {
        self.world.order(&[
            "workflow",
            verb,
            self.world.execution()["id"].as_str().unwrap(),
        ]);
    }

    /// Retries the stage, and waits until it has failed with a reason that has this text.
    #[track_caller]
    fn retry_until_refused(&self, text: &str) {
        self.order("retry");
        self.until_refused(text);
    }

    #[track_caller]
    fn until_refused(&self, text: &str) {
        until(text, PATIENCE, || {
            self.world.execution()["decisions"]
                .to_string()
                .contains(text)
        });
    }

    fn saved_losses(&self) -> String {
        let [saved] = &self.hosts[0].kept()[..] else {
            panic!("{:?}", self.hosts[0].kept())
        };
        self.hosts[0].read_saved(
            saved,
            "SELECT COUNT(*) FROM shop.orders WHERE note = 'lost'",
        )
    }
}

fn unattended_cycles(kind: Kind) {
    let pair = start(kind, ON_RETURN, &rejoin_stage("lost_commits: save"));
    let Pair {
        world,
        hosts,
        servers,
    } = &pair;
    let _runtime = runtime().enter();
    for turn in 0..times(1) as usize {
        let old = turn % 2;
        let new = 1 - turn % 2;

        // Each load numbers its notes from 1.
        servers[old].sql("UPDATE shop.orders SET note = 'old'");
        servers[old].wait_for(&servers[new]);
        pair.until_seen_as_writer(old);
        let before = servers[old].writer();
        let after = servers[new].writer();
        runtime().block_on(before.until_acknowledged(5));
        let has_loss = turn % 3 != 2;
        if has_loss {
            servers[new].sql("STOP REPLICA IO_THREAD");
            // At least one of these rows is written after the replica has stopped.
            let rows = servers[old].notes().len();
            runtime().block_on(before.until_acknowledged(rows + 5));
        }

        hosts[old].run("crash");
        let mut acknowledged = runtime().block_on(before.stop());
        pair.fail_over(old);

        pair.return_fenced(old);
        until("the old primary to follow", PATIENCE * 2, || {
            let is_connected = servers[old]
                .try_sql("SHOW REPLICA STATUS")
                .is_ok_and(|it| it.contains("|Yes|Yes|"));
            is_connected && world.execution()["ended"].is_string()
        });
        acknowledged.extend(runtime().block_on(after.stop()));
        assert_follows(&servers[old], &servers[new]);

        // A server without commits of its own is repointed when it is fenced, and needs no rejoin.
        let execution = world.execution();
        let saved = match output(&execution, "saved") {
            "" => String::new(),
            saved => hosts[old].read_saved(Path::new(saved), NOTES),
        };
        let live = servers[old].notes();
        let only_saved: BTreeSet<&str> =
            saved.lines().filter(|note| !live.contains(*note)).collect();
        assert!(
            acknowledged
                .iter()
                .all(|write| live.contains(&write.note) || only_saved.contains(&*write.note))
        );
        assert_eq!(
            output(&execution, "saved_transactions")
                .parse()
                .unwrap_or(0),
            only_saved.len(),
            "{execution:#}"
        );
        assert!(!has_loss || !only_saved.is_empty());
        hosts[old]
            .kept()
            .iter()
            .for_each(|saved| fs::remove_dir_all(saved).unwrap());
    }
}

fn approval(kind: Kind) {
    let pair = start(kind, "", &rejoin_stage(""));
    let Pair {
        world,
        hosts,
        servers: [fra, ams],
    } = &pair;
    assert!(!world.ready(0).contains("not copied"));
    pair.fail_with_loss();
    ams.sql(
        "CREATE EVENT shop.nightly ON SCHEDULE EVERY 1 DAY STARTS NOW() + INTERVAL 1 DAY DO SELECT \
         1",
    );

    // The server is stopped, as under a guard, and the stage starts it.
    let execution = rejoin(world, "fra", "ams");
    assert!(
        question(&execution).is_some_and(|text| names(text, "3")),
        "{execution:#}"
    );
    assert!(!fra.accepts_writes() && fra.notes().contains("lost") && hosts[0].kept().is_empty());
    until("the old primary to be fenced", PATIENCE, || {
        obligations(&world.daemon).is_empty()
    });

    // An approval covers only the amount in its question.
    write_past_fence(fra, "INSERT INTO shop.orders (note) VALUES ('lost')");
    pair.order("approve");
    until("a new question", PATIENCE, || {
        question(&world.execution()).is_some_and(|text| names(text, "4"))
    });
    let execution = approve(world);
    assert_eq!(
        [
            output(&execution, "method"),
            output(&execution, "saved_transactions")
        ],
        ["copy", "4"]
    );
    assert_follows(fra, ams);
    assert_eq!(
        output(&execution, "saved"),
        hosts[0].kept()[0].to_str().unwrap()
    );
    assert_eq!(pair.saved_losses(), "4");

    // The copy runs no events.
    match fra.kind {
        Kind::Mariadb => assert_eq!(
            fra.sql("SELECT status FROM mysql.event"),
            "SLAVESIDE_DISABLED"
        ),
        Kind::Mysql => assert_eq!(fra.sql("SELECT @@super_read_only"), "1"),
    }
}

fn replicas(kind: Kind) {
    let pair = start(kind, "", &rejoin_stage(""));
    let Pair {
        world,
        hosts,
        servers: [fra, ams],
    } = &pair;
    assert_eq!(output(&rejoin(world, "ams", "fra"), "method"), "none");
    let retry = if matches!(ams.kind, Kind::Mysql) {
        "REPLICATION SOURCE TO SOURCE"
    } else {
        "MASTER TO MASTER"
    };
    ams.sql(&format!(
        "STOP REPLICA; CHANGE {retry}_CONNECT_RETRY = 4321"
    ));
    insert(fra, "while stopped");
    assert_eq!(
        (
            output(&rejoin(world, "ams", "fra"), "method"),
            hosts[1].kept()
        ),
        ("repoint", vec![])
    );
    assert_follows(ams, fra);

    // The writer no longer has the log. Nothing is lost, so no approval is needed.
    purge_unreplicated_log(fra, ams);
    assert_eq!(
        (
            output(&rejoin(world, "ams", "fra"), "method"),
            hosts[1].kept().len()
        ),
        ("copy", 1)
    );
    assert_follows(ams, fra);
    assert!(ams.sql("SHOW REPLICA STATUS").contains("|4321|"));

    // A row that no GTID accounts for.
    write_past_fence(
        ams,
        "SET sql_log_bin = 0; INSERT INTO shop.orders VALUES (9999, 'errant')",
    );
    fra.sql("INSERT INTO shop.orders VALUES (9999, 'regular')");
    until("the replica to fail", PATIENCE, || {
        ams.sql("SHOW REPLICA STATUS").contains("|1062|")
    });
    let execution = rejoin(world, "ams", "fra");
    assert!(
        question(&execution).is_some_and(|text| names(text, "unknown")),
        "{execution:#}"
    );
    assert_eq!(output(&approve(world), "method"), "copy");
    assert_follows(ams, fra);

    // An errant transaction, while the replica still follows.
    write_past_fence(ams, "INSERT INTO shop.orders VALUES (5000, 'errant')");
    let execution = rejoin(world, "ams", "fra");
    assert!(
        question(&execution).is_some_and(|text| names(text, "1")),
        "{execution:#}"
    );
    assert_eq!(output(&approve(world), "saved_transactions"), "1");
    assert_follows(ams, fra);
}

fn lost_writer(kind: Kind) {
    let pair = start(kind, "", &single_attempt("lost_commits: save"));
    let Pair {
        world,
        hosts,
        servers: [fra, ams],
    } = &pair;

    // The replica is the only candidate for a promotion.
    purge_unreplicated_log(fra, ams);
    hosts[1].hold_copies(ams, true);
    world.order(&["workflow", "run", "rejoin", "--from", "fra", "--to", "ams"]);
    until("the copy to begin", PATIENCE, || {
        !hosts[1].kept().is_empty()
    });
    world.order(&[
        "workflow",
        "run",
        "failover",
        "--from",
        "fra",
        "--to",
        "ams",
        "--even-if-unfit",
    ]);
    pair.until_refused("is being changed by a `role: standby` stage");
    assert!(fra.accepts_writes() && !hosts[1].kept().is_empty());

    hosts[0].run("crash");
    until("the copy to be abandoned", PATIENCE, || {
        hosts[1].kept().is_empty()
    });
    until("the lock to be released", PATIENCE, || {
        ams.sql("SELECT IS_FREE_LOCK('pointsman rejoin')") == "1"
    });
    pair.order("retry");
    until("the promotion", PATIENCE, || {
        if question(&world.execution()).is_some() {
            pair.order("approve");
        }
        ams.accepts_writes()
    });
    assert_eq!(ams.sql(NOTES), "first");
}

fn fixed_directory(kind: Kind) {
    let mut pair = start(kind, "", &rejoin_stage("lost_commits: save"));
    pair.fail_with_loss();
    pair.return_fenced(0);
    let Pair {
        world,
        hosts: [host, _],
        servers: [fra, ams],
    } = &mut pair;
    let data = fra.data().to_owned();
    let inode = data.metadata().unwrap().ino();
    fs::create_dir(data.join(".ssh")).unwrap();
    host.forbid_renaming(fra);

    world.order(&["workflow", "run", "rejoin", "--from", "ams", "--to", "fra"]);
    until("the rejoin to end", PATIENCE * 2, || {
        world.execution()["ended"].is_string()
    });
    assert_eq!(output(&world.execution(), "method"), "copy");
    assert_follows(fra, ams);
    assert_eq!(data.metadata().unwrap().ino(), inode);
    assert!(data.join(".ssh").exists());

    // This is what a kill leaves just after the tablespace was blocked.
    host.run("stop");
    host.stop_agent();
    let journal = host.path("work/exchange");
    fs::create_dir_all(journal.join("old")).unwrap();
    fs::rename(data.join("ibdata1"), journal.join("old/ibdata1")).unwrap();
    fs::create_dir(data.join("ibdata1")).unwrap();
    let plan = r#"{"phase": "blocking", "execution": "rejoin-1", "note": {"inventory": []},
        "gates": ["ibdata1"], "arriving": []}"#;
    fs::write(journal.join("plan.json"), plan).unwrap();

    host.run("start");
    let process = fs::read_to_string(host.path("pid")).unwrap();
    until("the server to refuse its start", PATIENCE, || {
        !Path::new(&format!("/proc/{}/cwd", process.trim())).exists()
    });

    host.start_agent();
    until("the exchange to be undone", PATIENCE, || !journal.exists());
    host.run("start");
    fra.until_up();
    fra.sql("START REPLICA");
    assert_follows(fra, ams);
    assert_eq!(pair.saved_losses(), "3");
}

fn killed_agent(kind: Kind) {
    let mut pair = start(kind, "", &rejoin_stage("lost_commits: save"));
    pair.fail_with_loss();
    pair.return_fenced(0);
    let Pair {
        world,
        hosts: [host, _],
        servers: [fra, ams],
    } = &mut pair;
    host.hold_copies(fra, true);
    host.write("kills", "stop\nstart\n");
    world.order(&["workflow", "run", "rejoin", "--from", "ams", "--to", "fra"]);
    until("the copy to begin", PATIENCE, || !host.kept().is_empty());
    host.stop_agent();
    host.hold_copies(fra, false);
    for has_old_data in [true, false] {
        host.start_agent();
        until("the agent to be killed", PATIENCE * 2, || {
            host.agent_has_ended()
        });

        // The host reboots, and starts the server.
        if host.is_stopped() {
            host.write("kills", "");
            host.run("start");
            host.write("kills", "start\n");
        }

        fra.until_up();
        assert!(!fra.accepts_writes() && fra.sql("SHOW REPLICA STATUS").is_empty());
        assert_eq!(fra.notes().contains("lost"), has_old_data);
    }

    host.start_agent();
    until("the rejoin to end", PATIENCE, || {
        world.execution()["ended"].is_string()
    });
    assert_eq!(output(&world.execution(), "method"), "copy");
    assert_follows(fra, ams);
    assert_eq!(pair.saved_losses(), "3");
}

#[test]
#[ignore = "long"]
fn the_data_stays_until_every_condition_of_a_copy_holds() {
    let mut pair = start(Kind::mariadb(), "", &single_attempt("lost_commits: save"));
    pair.fail_with_loss();
    let Pair {
        world,
        hosts: [host, _],
        servers: [fra, ams],
    } = &pair;
    host.edit("my.cnf", "read-only=ON", "read-only=OFF");
    assert_refused(&rejoin(world, "fra", "ams"), "read_only = ON");
    assert!(host.is_stopped());
    host.edit("my.cnf", "read-only=OFF", "read-only=ON");
    pair.return_fenced(0);

    ams.sql("CREATE TABLE shop.huge (id INT)");
    fs::File::options()
        .write(true)
        .open(ams.data().join("shop/huge.ibd"))
        .unwrap()
        .set_len(1 << 43)
        .unwrap();
    pair.retry_until_refused("are needed");
    ams.sql("DROP TABLE shop.huge");

    // The command reaches another server than the writer.
    let source = format!("source-{}", ams.port);
    host.write(&source, fra.data().to_str().unwrap());
    pair.retry_until_refused("must make a new backup");
    host.write(&source, ams.data().to_str().unwrap());

    // The server commits during the copy.
    host.hold_copies(fra, true);
    pair.order("retry");
    until("the copy to begin", PATIENCE, || !host.kept().is_empty());
    insert(fra, "late");
    host.hold_copies(fra, false);
    pair.until_refused("during the copy");

    // The writer stops accepting writes at the last moment.
    let socket = ams.data().join("s");
    host.write(
        "after-stop",
        &format!("mariadb --no-defaults -uroot -S {socket:?} -e 'SET GLOBAL read_only = ON'"),
    );
    pair.retry_until_refused("no primary to follow");
    fra.until_up();
    assert!(fra.notes().contains("late") && !fra.accepts_writes() && host.kept().is_empty());
    ams.sql("SET GLOBAL read_only = OFF");

    // The file on the writer's host names the other server's address.
    let data = |server: &Server| format!("data: {:?}", server.data());
    host.edit("database.yaml", &data(fra), &data(ams));
    pair.hosts[0].start_agent();
    pair.retry_until_refused("is not seen to run");
    pair.order("cancel");
    until("the execution to end", PATIENCE, || {
        pair.world.execution()["ended"].is_string()
    });
    assert_refused(&rejoin(&pair.world, "ams", "fra"), "is the primary");
    assert!(pair.servers[1].accepts_writes());
}

fn restored_writer(kind: Kind) {
    let pair = start(kind, &ON_RETURN.replace("1s", "1h"), &rejoin_stage(""));
    let Pair {
        world,
        hosts,
        servers: [fra, ams],
    } = &pair;
    let snapshot = hosts[0].path("snapshot");
    let start = || {
        hosts[0].run("start");
        fra.until_up();
        fra.sql("SET GLOBAL read_only = OFF");
    };
    hosts[0].run("stop");
    copy_directory(fra.data(), &snapshot);
    until_protection(world, "protected", false);
    start();
    (0..3).for_each(|_| insert(fra, "lost"));
    ams.sql("STOP REPLICA; START REPLICA");
    fra.wait_for(ams);
    until_protection(world, "protected", true);

    hosts[0].run("crash");
    until_protection(world, "protected", false);
    fs::remove_dir_all(fra.data()).unwrap();
    fs::rename(snapshot, fra.data()).unwrap();
    start();
    until_protection(world, "reason", "diverged");
    (0..6).for_each(|_| insert(fra, "new"));

    // The replica continues, and skips three of them.
    ams.sql("STOP REPLICA; SET GLOBAL slave_exec_mode = IDEMPOTENT; START REPLICA");
    fra.wait_for(ams);
    world.ready(1);

    world.follow_advice(&world.until_alert("diverged_standbys"), "workflow run");
    world.asks();
    let saved = output(&approve(world), "saved").to_owned();
    assert!(names(
        &hosts[1].read_saved(Path::new(&saved), NOTES),
        "lost"
    ));
    assert_follows(ams, fra);
    until_protection(world, "protected", true);
}

#[test]
fn semi_synchronous_replication_moves_with_the_writer_and_its_absence_is_an_alert() {
    const STATE: &str =
        "SELECT @@rpl_semi_sync_master_timeout; SHOW STATUS LIKE 'Rpl_semi_sync_master_status'";
    let [mut fra, ams] = Server::pair(&Kind::mariadb());
    ams.sql("STOP REPLICA; SET GLOBAL rpl_semi_sync_slave_enabled = ON; START REPLICA");
    fra.sql("SET GLOBAL rpl_semi_sync_master_timeout = 3600000, rpl_semi_sync_master_enabled = ON");
    let setup = Setup {
        options: "unreachable_writer: promote",
        ..Setup::default()
    };
    let world = Replicated::mariadb(&[&fra, &ams], setup);
    let advice = world.ready(1);
    fra.sql(
        advice[advice.find("GRANT").unwrap()..]
            .split(';')
            .next()
            .unwrap(),
    );
    let durability = fra.sql(STATE);
    let until_seen_as_writer = |server: &Server| {
        until("the checks to see the primary", PATIENCE, || {
            world.daemon.get("/v1/status")["groups"][0]["evidence"]["leader"]
                == server.address().to_string()
        });
    };

    let moved = world.move_to_ams();

    // Both moves can fit between two probes. The checks would then still show fra as it was before
    // them.
    until_seen_as_writer(&ams);
    assert_follows(&fra, &ams);
    assert_eq!(ams.sql(STATE), durability);
    world.daemon.until_health("fra", "healthy");
    world.order(&[
        "workflow", "run", "failover", "--from", "ams", "--to", "fra",
    ]);
    assert!(has_succeeded(&world.settled_after(&moved)));
    assert_follows(&ams, &fra);

    until_seen_as_writer(&fra);
    fra.kill();
    world.move_to_ams();
    insert(&ams, "alone");
    let alert = world.until_alert("lowered_durability");
    for statement in alert.split("SET GLOBAL ").skip(1) {
        let assignment = Vec::from_iter(statement.split([' ', ';', '`']).take(3));
        ams.sql(&format!(
            "SET GLOBAL {}",
            assignment.join(" ").trim_end_matches('.')
        ));
    }

    assert_eq!(ams.sql(STATE), durability, "{alert}");
}

#[test]
fn the_rejoin_of_a_stopped_mariadb_proves_that_no_commit_was_lost() {
    let pair = start(Kind::mariadb(), "", &rejoin_stage(""));
    let [fra, ams] = &pair.servers;
    pair.until_seen_as_writer(0);
    insert(fra, "replicated");
    fra.wait_for(ams);
    pair.hosts[0].run("crash");
    pair.fail_over(0);
    let failover = pair.world.execution();

    // A pending fence could otherwise count the commits before the rejoin does. The order is refused
    // during an attempt.
    until("the pending fences to be resolved", PATIENCE, || {
        let open = pair.world.daemon.get("/v1/obligations");
        let Some(obligation) = open.get(0) else {
            return true;
        };

        let resolve = format!(
            "workflow resolve {} --as applied --reason test",
            obligation["id"]
        );
        pair.world.cli(&Vec::from_iter(resolve.split(' ')));
        false
    });

    let execution = rejoin(&pair.world, "fra", "ams");
    assert_ne!(output(&execution, "lossless_promotion"), "");
    until_no_loss_is_reported(&pair.world, failover["id"].as_str().unwrap());
}

#[test]
fn readiness_names_memory_tables_and_the_statement_that_converts_them() {
    let pair = start(Kind::mariadb(), ON_RETURN, &rejoin_stage(""));
    let [fra, ams] = &pair.servers;
    fra.sql("CREATE TABLE shop.cache (id int PRIMARY KEY) ENGINE = MEMORY");
    let advice = pair.world.ready(1);
    fra.sql(
        advice[advice.find("ALTER").unwrap()..]
            .split(';')
            .next()
            .unwrap(),
    );
    fra.wait_for(ams);
    pair.world.ready(0);
}

/// Runs each scenario with MariaDB, and among the long tests with MySQL.
macro_rules! with_both {
    ($($(#[$long:meta])? $name:ident: $scenario:ident,)*) => {$(
        mod $name {
            #[test]
            $(#[$long])?
            fn mariadb() {
                super::$scenario(super::Kind::mariadb());
            }

            #[test]
            #[ignore = "long: MySQL is not in Debian 12"]
            fn mysql() {
                super::$scenario(super::Kind::mysql());
            }
        }
    )*};
}

with_both! {
    a_replica_that_continues_after_a_restore_of_the_writer_is_rebuilt: restored_writer,
    after_crashes_under_load_every_acknowledged_commit_is_on_both_servers_or_saved: unattended_cycles,
    the_lost_commits_of_a_stopped_server_are_counted_approved_and_saved: approval,
    #[ignore = "long"]
    a_replica_is_repointed_if_it_can_be_and_otherwise_gets_a_copy: replicas,
    #[ignore = "long"]
    a_server_cannot_be_promoted_during_a_copy_and_keeps_its_data_if_the_writer_dies: lost_writer,
    an_agent_that_is_killed_leaves_no_writer_and_loses_no_commit: killed_agent,
    a_data_directory_that_cannot_be_renamed_gets_new_contents: fixed_directory,
}
