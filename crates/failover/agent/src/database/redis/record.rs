//! The fence record, as one line of JSON in a function library.

use pointsman_base::{Timestamp, Token};
use pointsman_io::redis::record_library;
use pointsman_io::{Clock, Failure};
use pointsman_promotion::{FenceRecord, Notes, RejoinStage, execution_of};
use pointsman_workflow::Outcome;
use serde::{Deserialize, Serialize};

use super::node::Node;
use crate::CallResult;
use crate::database::task::{Task, stopped};
use pointsman_attempt::WriterEntry;

/// The stored form of a [`FenceRecord`]. Probes read `timeline`.
#[derive(Serialize, Deserialize)]
struct Stored {
    token: Token,
    key: String,
    stage: String,
    region: String,
    timeline: u32,
    since: Timestamp,
    notes: Notes,
}

/// The record in the server's last state, if there is one.
pub(super) fn read(node: &Node) -> Result<Option<FenceRecord>, Failure> {
    let Some(text) = &node.state.record else {
        return Ok(None);
    };

    let Stored {
        token,
        key,
        stage,
        region,
        timeline,
        since,
        notes,
    } = serde_json::from_str(text).map_err(|_| {
        Failure::malformed("the function library `pointsman` has an unexpected format")
    })?;
    Ok(Some(FenceRecord {
        token,
        key,
        stage: RejoinStage::named(&stage),
        region,
        timeline,
        owed: None,
        since,
        notes,
    }))
}

/// Reads the record again, and refuses to continue if it has a newer token.
pub(super) async fn not_stale(node: &mut Node, task: Task<'_>) -> CallResult<Option<FenceRecord>> {
    node.current(task).await?;
    let name = node.name(task);
    match read(node).map_err(|failure| stopped(&name, &failure))? {
        Some(FenceRecord { token, .. }) if token > task.call.token => Err(Outcome::Stale {
            reason: format!("{name} has seen {token}: another attempt owns its fence record"),
        }),
        record => Ok(record),
    }
}

/// The library with the next record. The caller holds the server's lock. While one execution
/// continues its fence, the record keeps the time at which the fence began.
pub(super) async fn next(
    node: &mut Node,
    task: Task<'_>,
    stage: RejoinStage,
    entry: &WriterEntry<'_>,
) -> CallResult<String> {
    let last = not_stale(node, task).await?;
    let key = task.call.idempotency_key();
    let known = last.as_ref().filter(|known| known.is_of(&key));
    let since = match known {
        Some(known) if known.is_fence() && stage != RejoinStage::Writer => known.since,
        _ => Clock.now().wall,
    };
    let promoted = last
        .as_ref()
        .map_or(Some(Token::default()), FenceRecord::promotion);
    let before = Notes {
        promoted,
        ..known.map(|known| known.notes.clone()).unwrap_or_default()
    };
    let stored = Stored {
        token: task.call.token,
        stage: stage.name().to_owned(),
        region: node.spec.region.clone(),
        timeline: entry.number.unwrap_or(node.state.promotions()),
        since,
        notes: Notes {
            of: execution_of(&key).to_owned(),
            ..entry.notes.clone()
        }
        .over(before),
        key,
    };
    Ok(record_library(
        &serde_json::to_string(&stored).expect("a record is texts and numbers"),
    ))
}

/// The command that stores a library.
pub(super) fn load(library: &str) -> [&str; 4] {
    ["FUNCTION", "LOAD", "REPLACE", library]
}
