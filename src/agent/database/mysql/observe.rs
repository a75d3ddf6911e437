//! Checks whether a change of roles was made, without changing anything.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::changes::cannot_look;
use super::follow::is_to_follow;
use super::node::Node;
use crate::agent::database::node::pause;
use crate::agent::database::observe::fence_words;
use crate::agent::database::opening::{Opened, open_each};
use crate::agent::database::record::{Record, Stage};
use crate::agent::database::writer::{LAST_TRY, owed};
use crate::agent::database::{Task, not_applied, out_of_reach};
use crate::agent::{Step, applied, unknown};
use crate::io::mysql::ServerRole;
use crate::workflow::{DatabaseNode, DatabaseRole, Outcome, Retry};

/// What an attempt had asked for just before it died shows within this time.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
/// Part of the time limit that is kept for the steps after the wait.
const RESERVE: Duration = Duration::from_millis(500);

pub(in crate::agent::database) async fn observe(task: &Arc<Task>) -> Step<Outcome> {
    let meant: Vec<DatabaseNode> = match task.op.role {
        DatabaseRole::Writer => task.candidates().cloned().collect(),
        _ => task.own_nodes().cloned().collect(),
    };
    let (mut nodes, missing) = open_each::<Node>(task, meant).await;
    if let Some(first) = missing.first() {
        return Err(out_of_reach(&first.spec.region, &first.failure));
    }
    let mut outcome = not_applied(format!("{} has no server", task.op.region), Retry::Backoff);
    for node in &mut nodes {
        outcome = has_role(task, node).await?;
        if !matches!(outcome, Outcome::Applied { .. }) {
            return Ok(outcome);
        }
    }
    all_follow(task).await?;
    Ok(outcome)
}

/// The last step of both roles: servers that can follow the writer do. Servers that are slow to answer are left out,
/// because clients wait meanwhile.
async fn all_follow(task: &Task) -> Step<()> {
    let mut nodes = Vec::new();
    for spec in &task.op.nodes {
        nodes.extend(Node::try_open(task, spec, LAST_TRY).await.ok());
    }
    let Some(writer) = nodes.iter().position(|node| node.role() == ServerRole::Writer) else { return Ok(()) };
    let mut writer = nodes.swap_remove(writer);
    // After the others, so that they have nothing newer.
    writer.refresh(task).await.map(drop).map_err(|error| cannot_look(writer.region(), &error))?;
    nodes.retain(|node| task.op.role == DatabaseRole::Writer || node.region() == task.op.region);
    match nodes.iter().find(|node| is_to_follow(node, task, &writer)) {
        None => Ok(()),
        Some(node) => {
            let why = format!("{} does not follow {} yet", task.op.name_of(&node.spec), writer.region());
            Err(not_applied(why, Retry::Backoff))
        }
    }
}

/// Checks whether a server has the role that the call was to give it.
async fn has_role(task: &Task, node: &mut Node) -> Step<Outcome> {
    let region = node.region().to_owned();
    let (settled, until) = (task.deadline.within(SETTLES_WITHIN), task.deadline.less(RESERVE));
    loop {
        node.refresh(task).await.map_err(|error| cannot_look(&region, &error))?;
        let busy = node.others_at_work(task).await.map_err(|error| cannot_look(&region, &error))?;
        let role = node.role();
        match task.op.role {
            DatabaseRole::Writer if !busy && role == ServerRole::Writer => return writer(task, node).await,
            DatabaseRole::Writer if !busy && settled.over() => {
                let record = super::record::read(node, task).await;
                let record = record.map_err(|error| cannot_look(&region, &error))?;
                let why = format!("{region} accepts no writes yet{}", fence_words(record.as_ref()));
                return Ok(not_applied(why, Retry::Backoff));
            }
            DatabaseRole::Reader if !busy => {
                return Ok(match role {
                    ServerRole::Replica | ServerRole::Idle => {
                        applied(format!("no application can write in {region}"))
                    }
                    ServerRole::Writer | ServerRole::WritableReplica => {
                        not_applied(format!("{region} accepts writes and is not fenced"), Retry::Backoff)
                    }
                });
            }
            _ => {}
        }
        if !pause(until).await {
            return Err(unknown(match busy {
                true => format!("{region}: a session of an earlier attempt is still at work"),
                false => "it cannot be told in time whether it was promoted".to_owned(),
            }));
        }
    }
}

/// Checks whether everything that belongs to a promotion was done at a server that accepts writes.
async fn writer(task: &Task, node: &mut Node) -> Step<Outcome> {
    let region = node.region().to_owned();
    let record = super::record::read(node, task).await.map_err(|error| cannot_look(&region, &error))?;
    let half = |what: &str| Ok(not_applied(format!("{region} accepts writes, but {what}"), Retry::Backoff));
    let Some(record) = record else { return half("no fence record is written there yet") };
    if record.key != task.call.idempotency_key() {
        return match record.token > task.call.token {
            true => Err(Outcome::Stale {
                reason: format!("{region} was taken over by {} ({})", record.key, record.token),
            }),
            false => half("its fence record is an older one"),
        };
    }
    let Record { stage: Stage::Writer, notes, timeline, owed: owed_to, .. } = record else {
        return half("its fence record does not say so yet");
    };
    if !notes.written {
        return half("nobody has seen a commit come back there yet");
    }
    let mut detail = format!("{region} was promoted, by move {timeline}");
    let mut outputs =
        BTreeMap::from([("region".to_owned(), region), ("timeline".to_owned(), timeline.to_string())]);
    if let Some(loss) = &notes.loss {
        detail.push_str(&format!("; {}", loss.words(&task.op, &task.op.region)));
        loss.report(&task.op, &mut outputs);
    }
    Ok(Outcome::Applied {
        detail,
        outputs,
        owed: owed_to.map(|region| Box::new(owed(&task.op, &region))),
        also_owed: Vec::new(),
    })
}
