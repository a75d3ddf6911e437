//! The released binary and this one together: as daemon and remote agent, and on one state
//! directory.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_report::past::GapKind;

use crate::common::daemon::{Daemon, command_of, complete, tested};
use crate::common::postgres::Postgres;
use crate::common::replicated::{
    DIAL, Replicated, Setup, disconnect, insert, is_fenced, is_standby, obligations, postgres,
};
use crate::common::{PATIENCE, Program, Scratch, ports, until};
use crate::failovers::returns::add_rejoin;
use crate::history::{explain, history, moment, owners};
use crate::released::release;

/// The binary of fe94a44.
fn released() -> PathBuf {
    release("fe94a44")
}

/// With this setup only the loss is a reason to ask.
fn unattended() -> Setup<'static> {
    let options = "unreachable_writer: promote, maximum_lag_on_failover: 64KiB";
    Setup {
        options,
        triggers: &["fra"],
        ..Setup::default()
    }
}

/// The writer fails with more unreplicated log than may be lost. Returns the question.
fn fail_with_a_loss(world: &Replicated, fra: &mut Postgres, ams: &Postgres) -> String {
    disconnect(ams);
    insert(fra, 5000).unwrap();

    // The daemon records the writer's position once a second.
    std::thread::sleep(Duration::from_secs(3));
    fra.kill();
    let question = world.asks();
    assert!(question.contains("KiB"), "{question}");
    assert!(is_standby(ams));
    question
}

/// One approval completes the failover, and the old writer is fenced when it returns.
fn approve_and_fence(world: &Replicated, fra: &mut Postgres, ams: &Postgres) {
    world.order(&["workflow", "approve"]);
    world.succeeds("ams");
    insert(ams, 1).unwrap();
    assert_eq!(obligations(&world.daemon), ["fra"]);
    fra.start();
    until("the obligation to be met", PATIENCE, || {
        obligations(&world.daemon).is_empty()
    });
    assert!(is_fenced(fra));
}

fn promote_through_an_agent(daemon: &Path, agent: &Path) {
    let [mut fra, ams] = postgres(&[]);
    let scratch = Scratch::new("agent");
    let address = format!("127.0.0.1:{}", ports::free());
    let token = scratch.path().join("token");
    std::fs::write(&token, "hunter2\n").unwrap();
    let mut command = command_of(agent);
    command
        .args(["agent", "run", "--listen", &address, "--token"])
        .arg(&token);
    command.arg("--state").arg(scratch.path().join("state"));
    let _agent = Program::start(&mut command, "the agent", &scratch.path().join("log"));
    until("the agent to listen", PATIENCE, || {
        TcpStream::connect(&address).is_ok()
    });

    let setup = Setup {
        stages: &[
            "promote: {agent: database, runs_on: in-ams, spec: {cluster: db, role: writer}}",
            DIAL,
        ],
        more: &format!(
            "agents: {{in-ams: {{url: \"http://{address}\", token: {{file: {token:?}}}}}}}\n"
        ),
        program: Some(daemon.to_owned()),
        ..unattended()
    };
    let world = Replicated::postgres(&[&fra, &ams], setup);
    world.ready(0);
    fail_with_a_loss(&world, &mut fra, &ams);
    approve_and_fence(&world, &mut fra, &ams);
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn this_daemon_promotes_through_a_released_agent() {
    let released = released();
    promote_through_an_agent(&tested(), &released);
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn a_released_daemon_promotes_through_this_agent() {
    let released = released();
    promote_through_an_agent(&released, &tested());
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn a_pending_approval_survives_a_downgrade() {
    let released = released();
    let [mut fra, ams] = postgres(&[]);
    let mut world = Replicated::postgres(&[&fra, &ams], unattended());
    let question = fail_with_a_loss(&world, &mut fra, &ams);
    world.restart_as(released);
    let after = world.asks();
    assert!(
        after.contains(&question),
        "before: {question}\nafter: {after}"
    );
    until("the standby's region to be checked", PATIENCE, || {
        world.daemon.health("ams") != "unknown"
    });

    // The released version does not find its phrase for the loss in the stored question, so it asks
    // once more.
    world.order(&["workflow", "approve"]);
    let again = world.asks();
    assert!(again.contains("KiB"), "{again}");
    approve_and_fence(&world, &mut fra, &ams);
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn two_obligations_survive_a_downgrade() {
    let released = released();
    let [mut fra, mut ams, lon] = postgres(&[]);
    let mut world = Replicated::postgres(
        &[&fra, &ams, &lon],
        Setup {
            triggers: &["ams"],
            ..Setup::default()
        },
    );
    let planned = world.move_to_ams();
    world.until_seen_as_writer(&ams);
    fra.shut_down();
    ams.kill();
    world.settled_after(&planned);
    world.order(&["workflow", "approve"]);
    world.succeeds("lon");
    assert_eq!(obligations(&world.daemon), ["ams", "fra"]);

    world.restart_as(released);
    assert_eq!(obligations(&world.daemon), ["ams", "fra"]);
    fra.start();
    ams.start();
    until("both obligations to be met", PATIENCE, || {
        obligations(&world.daemon).is_empty()
    });
    assert!(is_fenced(&fra) && is_fenced(&ams));
    insert(&lon, 1).unwrap();
    assert_eq!(world.answer(), "lon");
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn the_execution_of_a_return_survives_a_downgrade() {
    let released = released();
    let [fra, ams] = postgres(&[]);
    let mut world = Replicated::postgres(&[&fra, &ams], Setup::default());
    let planned = world.move_to_ams();
    let without_trigger = std::fs::read_to_string(world.daemon.config()).unwrap();
    add_rejoin(&world);
    let rejoin = world.settled_after(&planned);

    std::fs::write(world.daemon.config(), without_trigger).unwrap();
    world.restart_as(released);
    assert_eq!(world.settled()["id"], rejoin["id"]);
    world.order(&["workflow", "approve", "--even-if-unfit"]);
    until("the execution to succeed", PATIENCE, || {
        world.execution()["state"] == "succeeded"
    });
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn the_history_survives_a_downgrade() {
    let released = released();
    let mut daemon = Daemon::prepare("history-downgrade");
    let config = "regions: {eu: {}}\n\
                  services: {www: {names: [www.gtm.example.com], policy: eu, answers: {eu: {a: \
                  [192.0.2.1]}}}}\n";
    let start = |daemon: &mut Daemon, program: &Path, owner: &str| {
        daemon.write("pointsman.yaml", &complete(config));
        daemon.start_by(command_of(program));
        let output = daemon.cli(&[
            "region",
            "hold",
            "eu",
            "--expires",
            "1h",
            "--owner",
            owner,
            "--reason",
            "test",
        ]);
        assert!(
            output.succeeded() && !output.out.contains("not stored"),
            "{output}"
        );
        moment()
    };

    let before = start(&mut daemon, &tested(), "ada");
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("{config}mode: wrong\n")),
    );
    assert!(!daemon.cli(&["reload"]).succeeded());
    daemon.stop();
    let during = start(&mut daemon, &released, "bob");
    for command in [&["history"][..], &["explain", "www", "--at", "1s"]] {
        let output = daemon.cli(command);
        assert!(
            output.code == Some(3) && output.err.contains("too old"),
            "{output}"
        );
    }

    daemon.stop();
    start(&mut daemon, &tested(), "cid");
    assert_eq!(
        owners(&history(&daemon, "--kind order")),
        ["ada test", "bob test", "cid test"]
    );
    assert!(explain(&daemon, "www", before).answer.is_some());
    assert_eq!(
        explain(&daemon, "www", during).gap.unwrap().kind,
        GapKind::OtherProcess
    );
}
