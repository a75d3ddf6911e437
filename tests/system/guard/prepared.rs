//! A promotion takes over the sessions that were opened when the writer was first missed.

use std::sync::Arc;
use std::time::Duration;

use pointsman_agent::{Agents, Guards};
use pointsman_promotion::MissedWriter;
use pointsman_workflow::{Call, DatabaseOp, Op, RetryAdvice};

use super::{PATIENCE, store};
use crate::common::etcd::Etcd;
use crate::common::until;
use crate::database::{PROMOTE, Pair, call, in_recovery, log_of, not_applied, promoted};

const SESSIONS: &str = "FROM pg_stat_activity WHERE application_name LIKE 'pointsman %'";
/// The session of the attempt, that of the recorder, and that of the first commit.
const PREPARED_SESSIONS: &str = "3";

/// A pair whose writer in `east` has crashed, with guards that have no process.
struct Outage {
    pair: Pair,
    etcd: Etcd,
    agents: Agents,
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
        outage.put("east/guard/server", r#"{"lease": 1}"#);
        outage
    }

    fn put(&self, key: &str, value: &str) {
        let key = format!("{}guards/petstore-db/{key}", store(&self.etcd).prefix);
        assert!(self.etcd.ctl(0, &["put", &key, value]).0);
    }

    fn prepare(&self, lost_in: Duration) {
        let agents = self.agents.clone();
        let op = self.op.clone();
        let missed = MissedWriter {
            lost_in,
            silent: vec![0],
            answering: vec![1],
        };
        tokio::spawn(async move { agents.prepare(&op, &missed).await });

        // The session that tests for a pooler comes and goes before the last two are opened.
        let settled =
            format!("SELECT count(*) {SESSIONS} AND backend_start < now() - interval '1 second'");
        until("the prepared sessions", PATIENCE, || {
            self.pair.west.sql(&settled).trim() == PREPARED_SESSIONS
        });
    }

    async fn promote(&self) {
        let call = Call {
            timeout: PATIENCE,
            ..call(PROMOTE, self.op.clone())
        };
        promoted(self.agents.perform(&call).await, "west");
    }

    /// Lets no further session of Pointsman log in at the standby.
    fn refuse_logins(&self) {
        let rules = self.pair.west.data().join("pg_hba.conf");
        let earlier = std::fs::read_to_string(&rules).unwrap();
        let user = &self.op.nodes[1].target.user;
        std::fs::write(rules, format!("host all {user} all reject\n{earlier}")).unwrap();
        self.pair.west.sql("SELECT pg_reload_conf()");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prepared_promotion_needs_no_further_login() {
    let mut outage = Outage::begin();
    outage.op.application.proof = None;
    outage.prepare(PATIENCE);
    outage.refuse_logins();
    outage.promote().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prepared_sessions_that_have_ended_are_replaced() {
    let outage = Outage::begin();
    outage.prepare(PATIENCE);
    let end = format!("SELECT pg_terminate_backend(pid) {SESSIONS}");
    outage.pair.west.sql(&end);
    outage.promote().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preparation_without_a_promotion_leaves_nothing_behind() {
    let outage = Outage::begin();
    outage.prepare(Duration::from_secs(5));

    let west = &outage.pair.west;
    until("the sessions to end", PATIENCE, || {
        west.sql(&format!("SELECT count(*) {SESSIONS}")).trim() == "0"
    });
    assert!(in_recovery(west));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_writer_that_has_answered_the_preparation_is_not_taken_for_lost() {
    let mut outage = Outage::begin();
    outage.pair.east.start();
    outage.pair.east.pause();
    outage.prepare(Duration::from_secs(4));
    tokio::time::sleep(Duration::from_secs(3)).await;
    outage.pair.east.resume();
    outage.pair.east.wait_for(&outage.pair.west);
    tokio::time::sleep(Duration::from_secs(2)).await;

    // The daemon's checks have not noticed the return yet.
    let mut op = outage.op.clone();
    op.context.failover_after = Some(Duration::from_secs(10));
    op.lost_writer = Some("east".to_owned());
    op.refusing = vec![op.nodes[0].target.address.clone()];

    let outcome = outage.agents.perform(&call(PROMOTE, op)).await;
    not_applied(outcome, RetryAdvice::Backoff, "east accepts writes again");
    assert!(in_recovery(&outage.pair.west));
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_reports_a_lease_and_a_timeout_that_do_not_suit_failover_after() {
    let mut outage = Outage::begin();
    outage.pair.east.start();
    outage.pair.east.wait_for(&outage.pair.west);
    outage
        .pair
        .west
        .sql("ALTER SYSTEM SET wal_receiver_timeout = '20s'");
    outage.pair.west.sql("SELECT pg_reload_conf()");
    outage.put("east/guard/server", r#"{"lease": 28}"#);

    // The setting in seconds, and whether the lease and the timeout suit it.
    for (seconds, suits) in [(10, false), (20, true)] {
        let mut op = outage.op.clone();
        op.context.failover_after = Some(Duration::from_secs(seconds));
        let findings = outage.agents.ready(&Op::Database(op)).await;

        for words in ["has a lease of 28s", "wal_receiver_timeout"] {
            let is_reported = findings.iter().any(|finding| finding.what.contains(words));
            assert_eq!(is_reported, !suits, "{words}: {findings:#?}");
        }
    }
}
