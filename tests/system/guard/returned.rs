//! A writer that returns while its replacement is being prepared loses no commit unasked.
//!
//! The tests write the guards' keys themselves. An attempt waits until the new writer's guard has a
//! lease, and then until the old writer's has none, so these keys hold it just before and just
//! after the bar.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use pointsman_agent::{Agents, Guards};
use pointsman_workflow::{Call, DatabaseOp, Effect, Hazard, Op, Outcome, STOPPED_BY_GUARD};
use tokio::task::JoinHandle;

use super::{PATIENCE, store};
use crate::common::etcd::Etcd;
use crate::common::postgres::Postgres;
use crate::common::until;
use crate::database::{
    PROMOTE, Pair, approved, asks_about, call, in_recovery, log_of, notes, promoted,
};

const RECORD: &str = r#"{"lease": 1}"#;

/// A pair whose writer in `east` has crashed, and the guards of both servers.
struct Outage {
    pair: Pair,
    etcd: Etcd,
    agents: Agents,
    /// The promotion of `west`, as an operator would start it.
    op: DatabaseOp,
}

impl Outage {
    fn begin() -> Self {
        let mut pair = Pair::start();
        let etcd = Etcd::start(1);
        let agents =
            Agents::new(Default::default()).guarded(Guards::at(store(&etcd), Arc::new(1.into())));

        pair.east.wait_for(&pair.west);
        let op = DatabaseOp {
            writer_log: Some(Box::new(log_of(&pair.east))),
            ..pair.writer("west")
        };
        pair.east.kill();

        let outage = Self {
            pair,
            etcd,
            agents,
            op,
        };
        outage.put("east/guard/server", RECORD);
        outage.put("west/guard/server", RECORD);
        outage
    }

    /// The promotion as a trigger starts it.
    fn automatic(&self) -> Call {
        call(
            PROMOTE,
            DatabaseOp {
                lost_writer: Some("east".to_owned()),
                ..self.op.clone()
            },
        )
    }

    fn attempt(&self, call: Call) -> JoinHandle<Outcome> {
        let agents = self.agents.clone();
        tokio::spawn(async move {
            agents
                .perform(&Call {
                    timeout: PATIENCE,
                    ..call
                })
                .await
        })
    }

    /// Lets the writer return and commit after the attempt has planned its bar.
    async fn return_before_the_bar(&mut self, call: Call) -> Outcome {
        self.put("west/barred", "an earlier move");
        let attempt = self.attempt(call);
        until("the attempt to have a plan", PATIENCE, || {
            !self.has("west/barred")
        });

        self.pair.east.start();
        self.pair
            .east
            .sql("INSERT INTO orders (note) VALUES ('late')");
        self.put("west/lease/server", "7");
        attempt.await.unwrap()
    }

    fn key(&self, key: &str) -> String {
        format!("{}guards/petstore-db/{key}", store(&self.etcd).prefix)
    }

    fn put(&self, key: &str, value: &str) {
        assert!(self.etcd.ctl(0, &["put", &self.key(key), value]).0);
    }

    fn has(&self, key: &str) -> bool {
        let (is_done, found) = self.etcd.ctl(0, &["get", &self.key(key)]);
        assert!(is_done, "{found}");
        !found.trim().is_empty()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_automatic_failover_gives_way() {
    let mut outage = Outage::begin();
    let outcome = outage.return_before_the_bar(outage.automatic()).await;

    assert!(
        matches!(outcome, Outcome::NotApplied { .. }),
        "{outcome:#?}"
    );
    assert!(!outage.has("east/barred") && in_recovery(&outage.pair.west));
    outage
        .pair
        .east
        .sql("INSERT INTO orders (note) VALUES ('later')");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approved_move_fences_it_and_keeps_its_commits() {
    let mut outage = Outage::begin();
    let unobserved = call(
        PROMOTE,
        DatabaseOp {
            writer_log: None,
            ..outage.op.clone()
        },
    );
    let asked = outage.attempt(unobserved.clone()).await.unwrap();
    let question = asks_about(asked, |hazard| *hazard == Hazard::UnknownLoss);

    let done = promoted(
        outage
            .return_before_the_bar(approved(unobserved, &question))
            .await,
        "west",
    );
    assert!(
        !done.outputs.contains_key(STOPPED_BY_GUARD),
        "{}",
        done.detail
    );
    assert!(notes(&outage.pair.west).contains("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_bar_its_commits_count_as_lost() {
    let mut outage = Outage::begin();
    outage.put("east/lease/server", "7");
    outage.put("west/lease/server", "8");
    let attempt = outage.attempt(outage.automatic());
    until("the bar", PATIENCE, || outage.has("east/barred"));

    // The guard is slow to read the bar, and the standby gets none of these commits.
    outage.pair.east.add_settings(&["max_wal_senders = 0"]);
    outage.pair.east.start();
    outage
        .pair
        .east
        .sql("INSERT INTO orders (note) SELECT md5(n::text) FROM generate_series(1, 100000) n");
    tokio::time::sleep(Duration::from_secs(3)).await;
    outage.pair.east.kill();
    assert!(
        outage
            .etcd
            .ctl(0, &["del", &outage.key("east/lease/server")])
            .0
    );

    let is_large = |hazard: &Hazard| {
        matches!(
            hazard,
            Hazard::Loss {
                at_least: Some(5_000_000..)
            }
        )
    };

    asks_about(attempt.await.unwrap(), is_large);
    asks_about(outage.attempt(outage.automatic()).await.unwrap(), is_large);
    assert!(outage.has("east/barred") && in_recovery(&outage.pair.west));
}

/// The second attempt of an automatic failover, after the first was interrupted.
fn after_interruption(outage: &Outage) -> Call {
    let mut second = outage.automatic();
    second.attempt = 2;
    if let Op::Database(op) = &mut second.op {
        op.context.has_unconfirmed_changes = true;
    }
    second
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_attempt_cannot_bar_it_after_the_failover_has_given_way() {
    let mut outage = Outage::begin();
    outage.put("west/lease/server", "8");
    outage.pair.east.start();

    let outcome = outage.attempt(after_interruption(&outage)).await.unwrap();
    assert!(
        matches!(
            outcome,
            Outcome::NotApplied {
                effect: Effect::Yielded,
                ..
            }
        ),
        "{outcome:#?}"
    );

    // The first attempt wakes up at a site that cannot reach the writer.
    outage.pair.east.wait_for(&outage.pair.west);
    outage.op.writer_log = Some(Box::new(log_of(&outage.pair.east)));
    outage.pair.east.kill();
    let outcome = outage.attempt(outage.automatic()).await.unwrap();
    let (_, why) = outcome.kind_and_text();
    assert!(why.contains("attempt 2 has taken over"), "{outcome:#?}");
    assert!(!outage.has("east/barred") && in_recovery(&outage.pair.west));

    let third = Call {
        attempt: 3,
        ..after_interruption(&outage)
    };
    promoted(outage.attempt(third).await.unwrap(), "west");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_continues_if_an_interrupted_attempt_has_barred_it() {
    let mut outage = Outage::begin();
    outage.put("west/lease/server", "8");
    outage.put("east/barred", "the first attempt");
    outage.pair.east.start();

    let second = outage.attempt(after_interruption(&outage));
    promoted(second.await.unwrap(), "west");
}

/// Stops the process that replays the standby's log, and with it any promotion. Returns its ID.
fn stop_recovery(standby: &Postgres) -> String {
    let pid = standby.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'");
    signal("STOP", pid.trim());
    pid.trim().to_owned()
}

fn signal(name: &str, pid: &str) {
    let status = Command::new("kill").args(["-s", name, pid]).status();
    assert!(status.unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_does_not_give_way_while_a_promotion_is_pending() {
    let mut outage = Outage::begin();
    outage.put("west/lease/server", "8");
    let recovery = stop_recovery(&outage.pair.west);
    outage.pair.west.sql("SELECT pg_promote(false)");
    outage.pair.east.start();

    let second = Call {
        timeout: Duration::from_secs(15),
        ..after_interruption(&outage)
    };
    let outcome = outage.agents.perform(&second).await;
    signal("CONT", &recovery);

    let has_yielded = matches!(
        outcome,
        Outcome::NotApplied {
            effect: Effect::Yielded,
            ..
        }
    );
    assert!(!has_yielded, "{outcome:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attempt_ends_if_the_standby_restarts_during_its_promotion() {
    let mut outage = Outage::begin();
    outage.put("west/lease/server", "8");
    stop_recovery(&outage.pair.west);

    let attempt = outage.attempt(outage.automatic());
    let request = outage.pair.west.data().join("promote");
    until("the request to promote", PATIENCE, || request.exists());
    outage.pair.west.kill();
    tokio::time::sleep(Duration::from_secs(1)).await;
    outage.pair.west.start();

    let outcome = attempt.await.unwrap();
    let (kind, why) = outcome.kind_and_text();
    assert!(
        kind == "unknown" && why.contains("was unreachable"),
        "{outcome:#?}"
    );
}
