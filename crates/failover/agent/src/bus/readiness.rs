//! Tests whether the agents of a topic are ready. All agents are asked, because any of them may get
//! the call. The questions go through etcd, so that the topic holds only calls.
//!
//! ```text
//! PREFIX agents/TOPIC/NAME         an agent is there (its lease)                  agent
//! PREFIX questions/TOPIC/LEASE     an operation (the daemon's lease)              daemon
//! PREFIX findings/LEASE/NAME       what is in its way (the same lease)            agent
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use pointsman_config::Bus;
use pointsman_io::{Deadline, Net};
use pointsman_workflow::{Op, ReadinessFinding, RemoteOp};
use serde::{Deserialize, Serialize};

use super::keys::{Keys, Lease};
use super::topic::Topic;
use crate::worker::Worker;

/// The time that is reserved for withdrawing a question.
const CLOSE_MAX: Duration = Duration::from_millis(500);

/// An agent's registration.
#[derive(Serialize, Deserialize)]
struct Presence {
    /// A custom agent need not answer readiness questions.
    #[serde(default)]
    answers: bool,
}

/// The daemon's side: the problems that would stop an operation.
pub(crate) async fn ready(
    net: &Net,
    op: &RemoteOp,
    bus: &Bus,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    let found = deadline.bound(async {
        Topic::connect(net, &bus.kafka).await?;
        let keys = Keys::connect(&bus.etcd).await?;
        ask(&keys, &bus.kafka.topic, &op.op, deadline.less(CLOSE_MAX))
            .await
            .map_err(|why| format!("etcd: {why}"))
    });
    let found = found.await.unwrap_or_else(|late| Err(late.to_string()));
    let found = found.unwrap_or_else(|why| vec![ReadinessFinding::stops(why)]);
    found
        .into_iter()
        .map(|found| ReadinessFinding {
            what: format!("agent `{}`: {}", op.agent, found.what),
            ..found
        })
        .collect()
}

async fn ask(
    keys: &Keys,
    topic: &str,
    op: &Op,
    until: Deadline,
) -> Result<Vec<ReadinessFinding>, String> {
    let (mut agents, _) = keys.list::<Presence>(&format!("agents/{topic}/")).await?;
    if agents.is_empty() {
        return Ok(vec![ReadinessFinding::stops(format!(
            "no agent takes calls from topic `{topic}`"
        ))]);
    }

    agents.retain(|_, agent| agent.answers);
    let lease = keys.lease().await?;
    keys.publish(&format!("questions/{topic}/{}", lease.id), op, lease.id)
        .await?;
    let folder = format!("findings/{}/", lease.id);
    let mut answers: BTreeMap<String, Vec<ReadinessFinding>> = loop {
        let (answers, revision) = keys.list(&folder).await?;
        if agents.keys().all(|name| answers.contains_key(name)) {
            break answers;
        }
        match until.bound(keys.changed_in(&folder, revision)).await {
            Ok(changed) => changed?,
            Err(_) => break answers,
        }
    };

    keys.release(lease).await;
    let each = agents.keys().flat_map(|name| {
        let found = answers
            .remove(name)
            .unwrap_or_else(|| vec![ReadinessFinding::stops("no answer in time")]);
        found.into_iter().map(move |found| ReadinessFinding {
            what: format!("{name}: {}", found.what),
            ..found
        })
    });
    Ok(each.collect())
}

/// The agent's side: registers the agent for as long as the lease lasts.
pub(super) async fn register(
    keys: &Keys,
    topic: &str,
    name: &str,
    lease: &Lease,
) -> Result<(), String> {
    keys.publish(
        &format!("agents/{topic}/{name}"),
        &Presence { answers: true },
        lease.id,
    )
    .await
}

/// The agent's side: answers questions, until etcd fails.
pub(super) async fn answer(
    keys: &Keys,
    topic: &str,
    name: &str,
    worker: &Arc<Worker>,
) -> Result<Infallible, String> {
    let folder = format!("questions/{topic}/");
    let mut taken = BTreeSet::new();
    loop {
        let (questions, revision) = keys.list::<Op>(&folder).await?;
        taken.retain(|id| questions.contains_key(id));
        for (id, op) in questions
            .into_iter()
            .filter(|(id, _)| taken.insert(id.clone()))
        {
            let Ok(lease) = id.parse() else { continue };
            let keys = keys.clone();
            let worker = Arc::clone(worker);
            let key = format!("findings/{id}/{name}");
            // If this fails, the daemon reports that no answer came.
            tokio::spawn(async move { keys.publish(&key, &worker.ready(&op).await, lease).await });
        }

        keys.changed_in(&folder, revision).await?;
    }
}
