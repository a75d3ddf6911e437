//! Promotion although the old writer cannot be reached: what its standbys report about it, and how
//! much data would be lost.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::SecretRef;
use pointsman_cluster::{LogMark, WriterLog};
use pointsman_config::{MaximumLag, UnreachableWriter};
use pointsman_io::Net;
use pointsman_workflow::{Call, DatabaseOp, DatabaseRole, Hazard, Outcome, RetryAdvice};

use crate::common::daemon::{Daemon, complete};
use crate::common::{ports, until};
use crate::database::{
    PROMOTE, Pair, apply, approved, asks, asks_about, call, exactly, gives_up_after, in_recovery,
    log_of, op, perform, promoted, unasked,
};

/// Gives the agent a wrong port for the old writer, so that only the agent cannot reach it.
fn out_of_our_sight(mut op: DatabaseOp) -> DatabaseOp {
    op.nodes[0].target.address.port = ports::free();
    op
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_that_its_standby_still_reaches_is_not_replaced_without_approval() {
    let pair = Pair::start();

    // An idle writer sends nothing unprompted, so the standby requests a keepalive every second.
    gives_up_after(&pair.west, "2s");
    let first = call(
        PROMOTE,
        out_of_our_sight(unasked(pair.writer("west"), &pair.east)),
    );
    let question = asks_about(
        perform(first.clone()).await,
        exactly(Hazard::StillConnected),
    );
    for description in [
        "receives messages, the last one",
        "old primary is alive",
        "has everything up to",
    ] {
        assert!(
            question.contains(description),
            "no `{description}` in: {question}"
        );
    }

    assert!(in_recovery(&pair.west));

    // The operator approved another question, when it was not known that the old writer is alive.
    let other = approved(
        first.clone(),
        "east cannot be reached to be fenced: connection refused.",
    );
    assert_eq!(
        asks_about(perform(other.clone()).await, exactly(Hazard::WriterAlive)).len(),
        question.len()
    );
    assert!(in_recovery(&pair.west));
    let done = promoted(perform(approved(other, &question)).await, "west");
    assert_eq!(done.owed.unwrap().region, "east");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_waits_until_the_standbys_time_out_on_an_unresponsive_writer() {
    let pair = Pair::start();
    gives_up_after(&pair.west, "17s");
    let op = unasked(pair.writer("west"), &pair.east);
    pair.east.pause();

    // One attempt is too short to find that out, and says when to try again. Its last third
    // must have room for one more try at the silent writer, and for an inspection of the standby.
    let agents = Agents::new(Net::new());
    let short = Call {
        timeout: Duration::from_secs(12),
        ..call(PROMOTE, op.clone())
    };
    let outcome = agents.perform(&short).await;
    let Outcome::NotApplied {
        reason,
        retry: RetryAdvice::After(after),
        ..
    } = outcome
    else {
        panic!("{outcome:?}")
    };

    assert!(
        reason.contains("wal_receiver_timeout") && reason.contains("17s"),
        "{reason}"
    );
    assert!(
        after > Duration::from_secs(1) && after < Duration::from_secs(19),
        "{after:?}"
    );
    assert!(in_recovery(&pair.west));

    // The next attempt waits for the result.
    let connected = || pair.west.sql("SELECT count(*) FROM pg_stat_wal_receiver") == "1";
    assert!(connected());
    let promoting = tokio::spawn(async move { agents.perform(&call(PROMOTE, op)).await });
    while !promoting.is_finished() {
        assert!(in_recovery(&pair.west) || !connected());
        std::thread::sleep(Duration::from_millis(20));
    }

    assert_eq!(
        promoted(promoting.await.unwrap(), "west")
            .owed
            .unwrap()
            .region,
        "east"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_never_times_out_needs_approval() {
    let pair = Pair::start();
    gives_up_after(&pair.west, "0");
    let op = unasked(pair.writer("west"), &pair.east);
    pair.east.pause();
    let first = call(PROMOTE, op);
    let question = asks(
        perform(first.clone()).await,
        "wal_receiver_timeout is 0 there",
    );
    promoted(perform(approved(first, &question)).await, "west");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cascading_standby_does_not_prove_that_the_writer_is_alive() {
    let mut pair = Pair::start();

    // `third` receives its log from `west`, and continues to.
    let third = pair.west.standby("third");
    pair.east.wait_for(&third);
    let nodes = [
        ("east", &pair.east),
        ("west", &pair.west),
        ("third", &third),
    ];
    let op = unasked(op(&nodes, DatabaseRole::Writer, "west"), &pair.east);
    pair.east.kill();
    promoted(apply(PROMOTE, op).await, "west");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_possible_data_loss_is_bounded_and_reported() {
    let mut pair = Pair::start();
    let log = log_of(&pair.east);
    pair.west.sql("ALTER SYSTEM SET primary_conninfo = ''");
    pair.west.sql("SELECT pg_reload_conf()");
    until("the stream to end", Duration::from_secs(10), || {
        pair.west.sql("SELECT count(*) FROM pg_stat_wal_receiver") == "0"
    });
    pair.east
        .sql("INSERT INTO orders (note) SELECT repeat('x', 700) FROM generate_series(1, 3000)");
    let far = log_of(&pair.east).last();
    pair.east.kill();
    let known = |log: Option<WriterLog>| DatabaseOp {
        unreachable_writer: UnreachableWriter::Promote,
        writer_log: log.map(Box::new),
        ..pair.writer("west")
    };

    // The old writer's log position was never seen, so the loss could be of any size.
    asks_about(
        apply(PROMOTE, known(None)).await,
        exactly(Hazard::UnknownLoss),
    );

    // A position on another timeline cannot be compared.
    let elsewhere = WriterLog::new(log.system, 7, far);
    asks_about(
        apply(PROMOTE, known(Some(elsewhere))).await,
        exactly(Hazard::UnknownLoss),
    );

    let mut behind = log.clone();
    behind.note(far);
    let received = pair
        .west
        .sql("SELECT (pg_last_wal_receive_lsn() - '0/0'::pg_lsn)::bigint")
        .parse::<u64>();
    let lost = far.position - received.unwrap();
    assert!(lost > 2 << 20, "{lost}");
    let first = call(PROMOTE, known(Some(behind.clone())));
    let question = asks_about(
        perform(first.clone()).await,
        exactly(Hazard::Loss {
            at_least: Some(lost),
        }),
    );
    for description in [
        &lost.to_string(),
        "maximum_lag_on_failover is 1MiB",
        "old, and later commits are unknown",
    ] {
        assert!(
            question.contains(description),
            "no `{description}` in: {question}"
        );
    }

    // The standby lacks only a few bytes, but they span hours.
    let at = log
        .last()
        .at
        .saturating_sub(Duration::from_secs(7200))
        .unwrap();
    let mut slow = WriterLog::new(
        log.system,
        log.timeline,
        LogMark {
            position: far.position - 10,
            at,
        },
    );
    slow.note(far);
    let mut late = known(Some(slow));
    late.maximum_lag = MaximumLag {
        log: u64::MAX,
        ..late.maximum_lag
    };
    asks(apply(PROMOTE, late).await, "west is at least 2h");
    assert!(in_recovery(&pair.west));

    // After the approval the promotion goes ahead, and the report repeats the loss.
    let done = promoted(perform(approved(first, &question)).await, "west");
    assert!(
        done.detail.contains(&format!("{lost} bytes")),
        "{}",
        done.detail
    );
    assert_eq!(done.outputs["lost_bytes_at_least"], lost.to_string());
    assert!(
        done.outputs.contains_key("old_writer_lsn")
            && done.outputs.contains_key("old_writer_lsn_age_seconds")
    );
}

/// The whole path of the writer's log position: measured by checks, kept over a restart, frozen
/// into the plan, shown in the question.
#[tokio::test(flavor = "multi_thread")]
async fn the_writers_log_position_survives_a_restart_of_the_daemon() {
    let mut pair = Pair::start();
    let mut daemon = Daemon::prepare("far-behind");
    let SecretRef::File(password) = pair.east.password("points", "points") else {
        panic!()
    };

    let configuration = format!(
        "mode: act
defaults: {{check: {{interval: 500ms, timeout: 400ms, fall: 2, rise: 2}}}}
clusters:
  shop-db:
    postgres:
      across:
        eu: [\"host=127.0.0.1 port={} user=pointsman\"]
        us: [\"host=127.0.0.1 port={} user=pointsman\"]
      password: {{file: \"{}\"}}
      unreachable_writer: promote
      time_to_truth: 1s
regions:
  eu: {{layers: {{quorum: [shop-db]}}}}
  us: {{layers: {{quorum: [shop-db]}}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{failover: [eu, us]}}
    switched_by: workflow
    answers: {{eu: {{a: [192.0.2.10]}}, us: {{a: [198.51.100.10]}}}}
workflows: [{{file: move.yaml, when: {{region: eu, turns: [no_quorum, unreachable], for: 1s}}}}]
",
        pair.east.port,
        pair.west.port,
        password.display(),
    );
    daemon.write("pointsman.yaml", &complete(&configuration));
    daemon.write(
        "move.yaml",
        "version: 1
name: move
stages: {promote: {agent: database, spec: {cluster: shop-db, role: writer}}}
",
    );
    let told = daemon.cli(&["check"]).out;
    assert!(told.contains("wal_receiver_timeout"), "{told}");
    daemon.start();
    for region in ["eu", "us"] {
        until(
            "both regions to be healthy",
            Duration::from_secs(30),
            || daemon.health(region) == "healthy",
        );
    }

    pair.west.sql("ALTER SYSTEM SET primary_conninfo = ''");
    pair.west.sql("SELECT pg_reload_conf()");
    until("the stream to end", Duration::from_secs(10), || {
        pair.west.sql("SELECT count(*) FROM pg_stat_wal_receiver") == "0"
    });
    pair.east
        .sql("INSERT INTO orders (note) SELECT repeat('x', 700) FROM generate_series(1, 3000)");
    let lag = "pointsman_cluster_lag{group=\"shop-db\",region=\"us\"}";
    until("the lag to be seen", Duration::from_secs(20), || {
        daemon.metric(lag).is_some_and(|lag| lag > 2e6)
    });
    daemon.stop();
    pair.east.kill();
    daemon.start();
    until("a question", Duration::from_secs(60), || {
        daemon
            .executions()
            .iter()
            .any(|view| view.stages[0].state.as_str() == "asking")
    });
    let output = daemon.cli(&["workflow", "show", "move"]).out;

    // The question names this limit only if the known loss exceeds it.
    assert!(output.contains("maximum_lag_on_failover"), "{output}");
    assert!(in_recovery(&pair.west));

    // After an approval the workflow continues, and its report names the loss.
    let approved = daemon.cli(&[
        "workflow",
        "approve",
        "move",
        "promote",
        "--reason",
        "it is gone",
    ]);
    assert!(approved.succeeded(), "{approved}");
    until("the promotion", Duration::from_secs(60), || {
        !in_recovery(&pair.west)
    });
    until("the report", Duration::from_secs(30), || {
        daemon
            .cli(&["workflow", "show", "move"])
            .out
            .contains("lost_bytes_at_least")
    });
}

#[test]
fn checks_too_infrequent_to_bound_the_loss_cause_a_warning() {
    let daemon = Daemon::prepare("rare-checks");
    for (interval, warns) in [("5s", false), ("30s", true)] {
        let configuration = format!(
            "clusters:
  db:
    postgres:
      across: {{eu: [host=127.0.0.1 user=pointsman], us: [host=127.0.0.2 user=pointsman]}}
      interval: {interval}
      unreachable_writer: promote
regions: {{eu: {{layers: {{quorum: [db]}}}}, us: {{layers: {{quorum: [db]}}}}}}
"
        );
        daemon.write("pointsman.yaml", &complete(&configuration));
        let output = daemon.cli(&["check"]);
        assert!(output.succeeded(), "{output}");
        assert_eq!(
            output
                .to_string()
                .contains("`maximum_lag_time_on_failover`"),
            warns,
            "{output}"
        );
    }
}
