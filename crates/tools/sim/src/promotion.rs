//! Lets the real rules answer a scenario's `database` stage, for the servers that the letters of
//! its group describe.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_cluster::{Facts, NodeView};
use pointsman_promotion::{
    Absence, AttemptVerdict, Log, ReportedState, Request, Server, Snapshot, Stream, WriteRole,
    assess, reason_to_yield,
};
use pointsman_workflow::{Call, DatabaseOp, Effect, Outcome, OwedFence, RetryAdvice};

/// The outcome of a call. A plan counts as performed; the script says what the servers are
/// afterwards.
pub(super) fn outcome(call: &Call, op: &DatabaseOp, views: &[NodeView], now: Timestamp) -> Outcome {
    let key = call.idempotency_key();
    let act = call.act;
    let token = call.token;
    let approval = call.approval();
    let request = Request {
        op,
        act,
        key: &key,
        token,
        approval,
        began: now,
        done: &[],
        patient: false,
    };
    let refused = |reason| Outcome::NotApplied {
        reason,
        retry: RetryAdvice::Backoff,
        shut: None,
        effect: Effect::None,
    };

    // Under Patroni one server represents its region.
    let is_passive = |position: usize| {
        let is_absent = |other: usize| !matches!(views[other], NodeView::Answered(_));
        let is_absent_there =
            |other: usize| op.nodes[other].region == op.nodes[position].region && is_absent(other);
        op.patroni.is_some() && is_absent(position) && (0..position).any(is_absent_there)
    };
    let is_primary =
        |view: &NodeView| matches!(view, NodeView::Answered(Facts::Database(it)) if !it.standby);
    let misses_writer = !views.iter().any(is_primary);
    let servers = views.iter().enumerate().map(|(at, view)| {
        if is_passive(at) {
            Server::Passive
        } else {
            server(view, misses_writer)
        }
    });
    let snapshot = Snapshot::new(servers.collect(), now);
    if let Some(reason) = reason_to_yield(&snapshot, &request) {
        return Outcome::yielded(reason);
    }

    match assess(&snapshot, &request) {
        AttemptVerdict::Go(plan) | AttemptVerdict::Already(plan) => {
            let owed = plan
                .unfenced
                .iter()
                .map(|id| op.fence_of(&op.nodes[*id], OwedFence::default()));
            let outputs = plan
                .loss
                .map_or_else(BTreeMap::new, |loss| loss.outputs(op.unit(), now));
            Outcome::applied_owing("done".to_owned(), outputs, owed.collect())
        }
        AttemptVerdict::Ask { question, hazards } => Outcome::Ask {
            question,
            hazards,
            shut: None,
        },
        AttemptVerdict::Wait { why, .. } => refused(why),
        AttemptVerdict::Refuse(refusals) => {
            refused(refusals.iter().map(ToString::to_string).collect())
        }
        AttemptVerdict::Unreachable(reason) => Outcome::Unreachable { reason, shut: None },
        AttemptVerdict::Stale(reason) => Outcome::Stale { reason },
    }
}

/// `misses_writer`: a standby that streams does so from a server which does not answer.
fn server(view: &NodeView, misses_writer: bool) -> Server {
    let NodeView::Answered(Facts::Database(facts)) = view else {
        let why = "no answer".to_owned();
        return Server::Absent(Absence {
            why,
            down: true,
            denied: false,
            garbled: false,
            stuck: None,
            guarded: false,
        });
    };

    let role = match (facts.standby, facts.fenced) {
        (true, _) => WriteRole::Standby,
        (false, true) => WriteRole::Fenced,
        (false, false) => WriteRole::Writer,
    };
    let system = facts.system;
    let timeline = facts.timeline;
    let received = facts.received;
    let replayed = facts.replayed;
    let stream = (facts.streaming && misses_writer).then_some(Stream {
        from: None,
        position: Some(received),
        silent_for: Some(Duration::ZERO),
        active: true,
        timeout: Duration::from_secs(60),
        setting: "wal_receiver_timeout",
    });
    let log = Log::Wal {
        system,
        timeline,
        received,
        replayed,
        forked_at: None,
    };
    Server::Answers(ReportedState {
        stream,
        ..ReportedState::new(role, log)
    })
}
