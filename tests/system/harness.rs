//! The helpers on which the other tests rely to fail early and to explain why.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use crate::common::deployment::Deployment;
use crate::common::replicated::{Replicated, Setup, insert, is_fenced, orders, postgres};
use crate::common::{Program, Scratch, assert_servers_run, shared, until};

const PATIENCE: Duration = Duration::from_secs(60);

fn server(scratch: &Scratch, script: &str) -> Program {
    Program::start(
        Command::new("sh").args(["-c", script]),
        "the server",
        &scratch.path().join("log"),
    )
}

/// The message with which a wait for something that never happens fails.
fn failure_of_a_wait() -> String {
    let failure =
        catch_unwind(AssertUnwindSafe(|| until("nothing", PATIENCE, || false))).unwrap_err();
    *failure.downcast().unwrap()
}

#[test]
fn a_server_that_exits_fails_the_wait_with_the_end_of_its_log() {
    // Patroni exits with 0 if it cannot use its store.
    let scratch = Scratch::new("harness");
    let _server = server(&scratch, "seq 100; echo no store >&2");
    let message = failure_of_a_wait();
    assert!(
        message.starts_with("the server has exited") && message.ends_with("\n100\nno store"),
        "{message}"
    );
}

#[test]
fn a_server_that_may_stop_must_not_fail() {
    let scratch = Scratch::new("harness");
    let stopped = server(&scratch, "exit 0").may_stop();
    until("the server to stop", PATIENCE, || stopped.has_ended());
    assert_servers_run();
    let _failed = server(&scratch, "exit 3").may_stop();
    assert!(failure_of_a_wait().contains("exit status: 3"));
}

#[test]
fn a_server_that_the_test_ends_fails_nothing() {
    let scratch = Scratch::new("harness");
    let server = server(&scratch, "exec sleep 600");
    server.signal(Signal::TERM);
    until("the server to end", PATIENCE, || server.has_ended());
    assert_servers_run();
}

#[test]
fn a_shared_directory_is_filled_again_only_after_a_failure() {
    let scratch = Scratch::new("harness");
    let path = scratch.path().join("harness");
    let fill = |name: &str| {
        shared::fill_once(&path, || {
            std::fs::write(path.join(name), "").unwrap();
            assert_ne!(name, "half");
        });
    };
    assert!(std::panic::catch_unwind(|| fill("half")).is_err());
    fill("whole");
    fill("again");
    assert_eq!(
        ["half", "whole", "again"].map(|name| path.join(name).exists()),
        [false, true, false]
    );
}

// ── the examples of docs/development/testing.md ──

#[test]
fn clients_leave_a_failed_region() {
    let mut site = Deployment::new("example", &["fra", "ams"]);
    site.configure("");
    site.start();
    assert_eq!(site.answer(), "fra");
    site.fail("fra");
    assert_eq!(site.answer(), "ams");
    site.daemon.expect_kind(
        &[
            "region",
            "drain",
            "ams",
            "--expires",
            "1h",
            "--reason",
            "test",
        ],
        "guard",
    );
}

#[test]
fn a_planned_move_keeps_all_rows() {
    let [fra, ams] = postgres(&[]);
    let site = Replicated::postgres(&[&fra, &ams], Setup::default());
    insert(&fra, 10).unwrap();
    site.move_to_ams();
    assert!(is_fenced(&fra));
    assert_eq!(orders(&ams), 10);
}
