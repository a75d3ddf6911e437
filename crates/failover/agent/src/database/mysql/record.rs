//! The fence record in the server's own tables.

use pointsman_base::{Timestamp, Token};
use pointsman_io::mysql::{MysqlFailure, Row, quoted};
use pointsman_io::{Clock, Failure};
use pointsman_promotion::{FenceRecord, Notes, RejoinStage, execution_of};
use pointsman_workflow::{Outcome, RetryAdvice};

use super::node::Node;
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};
use pointsman_attempt::WriterEntry;

/// There is no such database, or no such table.
const NOT_THERE: [u16; 2] = [1049, 1146];

const CREATE: [&str; 2] = [
    "CREATE DATABASE IF NOT EXISTS pointsman",
    "CREATE TABLE IF NOT EXISTS pointsman.fence (
         cluster VARCHAR(190) NOT NULL PRIMARY KEY,
         epoch BIGINT UNSIGNED NOT NULL, number BIGINT UNSIGNED NOT NULL, attempt TEXT NOT NULL,
         stage VARCHAR(16) NOT NULL, region TEXT NOT NULL, timeline INT UNSIGNED NOT NULL, owed TEXT,
         since BIGINT NOT NULL, notes TEXT NOT NULL
     ) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
];

/// Reads the record, if there is one.
pub(super) async fn read(
    node: &mut Node,
    task: Task<'_>,
) -> Result<Option<FenceRecord>, MysqlFailure> {
    let question = format!(
        "SELECT epoch, number, attempt, stage, region, timeline, owed, since, notes \
         FROM pointsman.fence WHERE cluster = {}",
        quoted(&task.op.cluster)
    );
    let rows = match node.sql(task, &question).await {
        Err(MysqlFailure {
            code: Some(code), ..
        }) if NOT_THERE.contains(&code) => return Ok(None),
        rows => rows?,
    };
    let odd = || Failure::malformed("the table pointsman.fence has an unexpected format");
    rows.into_iter()
        .next()
        .map(|row| record(&row).ok_or_else(|| odd().into()))
        .transpose()
}

fn record(row: &Row) -> Option<FenceRecord> {
    let text = |n: usize| row.get(n)?.as_deref();
    let number = |n: usize| text(n)?.parse::<u64>().ok();
    let key = text(2)?.to_owned();
    let notes = Notes::read(text(8)?, &key);
    Some(FenceRecord {
        token: Token {
            epoch: number(0)?,
            index: number(1)?,
        },
        key,
        stage: RejoinStage::named(text(3)?),
        region: text(4)?.to_owned(),
        timeline: u32::try_from(number(5)?).ok()?,
        owed: row.get(6)?.clone(),
        since: Timestamp::from_microsecond(text(7)?.parse().ok()?).ok()?,
        notes,
    })
}

/// Writes the record, unless a newer token was seen there. The caller holds the server's lock.
/// While one execution continues its fence, the record keeps the time at which the fence began.
pub(super) async fn write(
    node: &mut Node,
    task: Task<'_>,
    stage: RejoinStage,
    entry: &WriterEntry<'_>,
) -> CallResult<()> {
    let region = node.region().to_owned();
    let failed =
        |error: MysqlFailure| stopped(&format!("{region}: cannot write the fence record"), &error);
    let key = task.call.idempotency_key();

    // It may have replicated from another server since.
    node.record = read(node, task).await.map_err(failed)?;
    let known = node.record.as_ref().filter(|known| known.is_of(&key));
    let since = match known {
        Some(known) if known.is_fence() && stage != RejoinStage::Writer => known.since,
        _ => Clock.now().wall,
    };
    let promoted = node
        .record
        .as_ref()
        .map_or(Some(Token::default()), FenceRecord::promotion);
    let before = Notes {
        promoted,
        ..known.map(|known| known.notes.clone()).unwrap_or_default()
    };
    let notes = Notes {
        of: execution_of(&key).to_owned(),
        ..entry.notes.clone()
    }
    .over(before);
    let notes = serde_json::to_string(&notes).expect("notes are texts and numbers");
    let Token { epoch, index } = task.call.token;
    let owed = entry.owed.map_or("NULL".to_owned(), quoted);
    let values = format!(
        "epoch = {epoch}, number = {index}, attempt = {}, stage = {}, region = {}, timeline = {}, \
         owed = {owed}, since = {}, notes = {}",
        quoted(&key),
        quoted(stage.name()),
        quoted(&region),
        entry.number.unwrap_or(node.timeline()),
        since.as_microsecond(),
        quoted(&notes)
    );
    let cluster = quoted(&task.op.cluster);
    if node.record.is_none() {
        for create in CREATE {
            node.sql(task, create).await.map_err(failed)?;
        }
        let insert = format!("INSERT INTO pointsman.fence SET cluster = {cluster}, {values}");
        node.sql(task, &insert).await.map_err(failed)?;
    } else {
        let update = format!(
            "UPDATE pointsman.fence SET {values} WHERE cluster = {cluster} \
             AND (epoch < {epoch} OR (epoch = {epoch} AND number <= {index}))"
        );
        node.sql(task, &update).await.map_err(failed)?;
    }

    node.record = read(node, task).await.map_err(failed)?;
    not_stale(node, task)?;
    match &node.record {
        Some(record) if record.token == task.call.token && record.stage == stage => Ok(()),
        _ => {
            let why = format!("{region}: the fence record does not read back as it was written");
            Err(not_applied(why, RetryAdvice::Backoff))
        }
    }
}

/// Refuses to continue on a server whose record has a newer token.
pub(super) fn not_stale(node: &Node, task: Task<'_>) -> CallResult<()> {
    match node
        .record
        .as_ref()
        .map(|record| record.token)
        .filter(|token| *token > task.call.token)
    {
        None => Ok(()),
        Some(token) => Err(Outcome::Stale {
            reason: format!(
                "{} has seen {token}: another attempt owns `pointsman.fence` there",
                node.region()
            ),
        }),
    }
}
