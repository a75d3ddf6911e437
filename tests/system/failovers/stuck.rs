//! A failover that cannot continue names the cause and a fix, and that fix works.

use std::process::Command;

use rustix::process::Signal;

use crate::common::postgres::Postgres;
use crate::common::replicated::{
    Replicated, Setup, insert, is_standby, names, orders, postgres, set,
};
use crate::common::{PATIENCE, Program, lacks, until};

fn unattended() -> Setup<'static> {
    let options = "unreachable_writer: promote";
    Setup {
        options,
        triggers: &["fra"],
        single_attempt: Some("8s"),
        ..Setup::default()
    }
}

/// Ends a server that `Postgres` did not start, with its child processes.
struct Server(Program);

impl Drop for Server {
    fn drop(&mut self) {
        if !self.0.has_ended() {
            self.0.signal(Signal::QUIT);
            self.0.wait();
        }
    }
}

/// Restarts a server with its tables on a full file system that only this server sees.
fn restart_on_a_full_disk(server: &mut Postgres) -> Server {
    let unshare = |script: &str| {
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-ec", script])
            .current_dir(server.data());
        command
    };

    if !unshare("mount -t tmpfs tmpfs base")
        .output()
        .is_ok_and(|output| output.status.success())
    {
        lacks("root, to mount file systems");
    }

    let mut command = unshare(&format!(
        "mkdir ../disk; mount -t tmpfs -o size=32m tmpfs ../disk; cp -a base/. ../disk; mount --bind ../disk base
         cat /dev/zero >base/filler || exec {}",
        server.command_line()
    ));
    server.shut_down();
    let program = Server(Program::start(
        &mut command,
        "postgres",
        &server.directory().join("full.log"),
    ));
    until("the server to start", PATIENCE, || {
        server.try_sql("SELECT 1").is_ok()
    });
    program
}

/// The writer answers, but cannot record a fence.
#[test]
fn a_full_disk_at_the_writer() {
    let [mut fra, ams] = postgres(&[]);
    let server = restart_on_a_full_disk(&mut fra);
    let refused = insert(&fra, 1).unwrap_err();
    assert!(refused.contains("No space left"), "{refused}");
    let world = Replicated::postgres(&[&fra, &ams], unattended());
    world.target("fra").set_healthy(false);

    assert_eq!(world.settled()["state"], "paused");
    let shown = world.describe("show").to_lowercase();
    assert!(
        ["disk", "stop", "approve"]
            .iter()
            .all(|word| names(&shown, word)),
        "{shown}"
    );
    assert!(is_standby(&ams));

    drop(server);
    world.order(&["workflow", "approve"]);
    world.succeeds("ams");
    insert(&ams, 1).unwrap();
}

#[test]
fn a_query_that_blocks_replay() {
    let [mut fra, ams] = postgres(&[]);
    set(&ams, "max_standby_streaming_delay", "-1");
    let world = Replicated::postgres(&[&fra, &ams], unattended());
    let _report = ams.psql("BEGIN; SELECT count(*) FROM orders; SELECT pg_sleep(600)");
    let sleeper = || ams.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
    until("the report to hold its lock", PATIENCE, || {
        !sleeper().is_empty()
    });
    let pid = sleeper();
    fra.sql("ALTER TABLE orders ADD paid boolean");
    insert(&fra, 10).unwrap();
    let end = fra.sql("SELECT pg_current_wal_lsn()");
    until("the standby to receive the orders", PATIENCE, || {
        ams.sql(&format!("SELECT pg_last_wal_receive_lsn() >= '{end}'")) == "t"
    });
    fra.kill();

    assert_eq!(world.settled()["state"], "paused");
    let shown = world.describe("show");
    assert!(
        names(&shown, &pid) && names(&shown, "pg_terminate_backend"),
        "{shown}"
    );

    ams.sql(&format!("SELECT pg_terminate_backend({pid})"));
    world.order(&["workflow", "retry"]);
    world.succeeds("ams");
    assert_eq!(orders(&ams), 10);
}
