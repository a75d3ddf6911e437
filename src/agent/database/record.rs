//! The fence record, which is kept in the database itself, in schema `pointsman`: which attempt
//! acted last and how far it got, and which roles a fence has shut out. It travels with the log, so
//! a standby has the record exactly if it has the changes that the record describes.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use super::loss::Loss;
use super::node::Node;
use super::{Task, not_applied, stopped};
use crate::agent::Step;
use crate::base::{Timestamp, Token};
use crate::io::postgres::{Session, SqlFailure};
use crate::io::{Clock, Deadline, Failure};
use crate::workflow::{Call, Outcome, Retry};

/// How far the last attempt got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Application roles have lost their login; sessions may still be open.
    Fencing,
    /// The fence is proven.
    Fenced,
    /// The node was promoted.
    Writer,
}

impl Stage {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Fencing => "fencing",
            Self::Fenced => "fenced",
            Self::Writer => "writer",
        }
    }

    pub(super) fn from_word(word: &str) -> Option<Self> {
        [Self::Fencing, Self::Fenced, Self::Writer].into_iter().find(|stage| stage.word() == word)
    }
}

/// The fence record of a cluster on one node.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Record {
    pub token: Token,
    /// The idempotency key of the stage that acted.
    pub key: String,
    pub stage: Stage,
    /// The region of the node that the record is about.
    pub region: String,
    /// The timeline of that node at the time of the record.
    pub timeline: u32,
    /// The region whose old writer could not be fenced.
    pub owed: Option<String>,
    /// Fence: since when there has been no writer, by this program's clock. Writer: since when the
    /// node has been the writer.
    pub since: Timestamp,
    /// Further details.
    pub notes: Notes,
}

/// Details beside the record. They are valid only for the execution that wrote them.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notes {
    /// Id of that execution; set when the record is written.
    pub of: String,
    /// Writer: a commit with the applications' settings was acknowledged.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub written: bool,
    /// Writer: the estimated loss, if the old writer's log could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// Writer: the position at which it took over past an old writer that could not be fenced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub took_over: Option<TookOver>,
    /// Token of the last promotion in the node's history. Unlike other notes, every later record repeats it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promoted: Option<Token>,
    /// Ids of the transactions that wrote this record.
    #[serde(skip_serializing)]
    pub own: Vec<i64>,
}

/// The last part of the old writer's log that the new writer has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct TookOver {
    /// Position in the log, in bytes.
    pub position: u64,
    /// The transactions that had ended by then (`txid_snapshot`).
    pub snapshot: String,
}

impl Record {
    /// Whether a stage of the call's execution wrote it.
    pub(super) fn is_of(&self, call: &Call) -> bool {
        whose(&self.key) == call.execution.0
    }
}

/// The execution's id, with which a stage's key begins.
pub(super) fn whose(key: &str) -> &str {
    key.rsplit_once('/').map_or(key, |(execution, _)| execution)
}

/// Reads the record, if there is one.
pub(super) async fn read(
    session: &Session,
    cluster: &str,
    deadline: Deadline,
) -> Result<Option<Record>, SqlFailure> {
    const READ: &str = "
        SELECT epoch, index, key, stage, region, timeline, owed, extract(epoch FROM since)::float8,
               to_jsonb(fence) ->> 'notes'
          FROM pointsman.fence AS fence WHERE cluster = $1";
    let rows = match session.query(READ, &[&cluster], deadline).await {
        // The schema or the table does not exist.
        Err(error) if error.is(&SqlState::INVALID_SCHEMA_NAME) || error.is(&SqlState::UNDEFINED_TABLE) => {
            return Ok(None);
        }
        rows => rows?,
    };
    let odd = || Failure::rubbish("the table pointsman.fence is not as we made it");
    rows.first().map(|row| record(row).ok_or_else(|| odd().into())).transpose()
}

fn record(row: &Row) -> Option<Record> {
    let number = |n: usize| row.try_get::<_, i64>(n).ok();
    let text = |n: usize| row.try_get::<_, String>(n).ok();
    let key = text(2)?;
    // An earlier version knows no notes, and leaves those that it finds unchanged.
    let notes: Option<String> = row.try_get(8).ok()?;
    let notes = notes.and_then(|notes| serde_json::from_str::<Notes>(&notes).ok());
    let notes = notes.filter(|notes| notes.of == whose(&key)).unwrap_or_default();
    Some(Record {
        token: Token { epoch: number(0)?.cast_unsigned(), index: number(1)?.cast_unsigned() },
        key,
        // An unknown stage of a later version counts as the furthest one.
        stage: Stage::from_word(&text(3)?).unwrap_or(Stage::Writer),
        region: text(4)?,
        timeline: u32::try_from(number(5)?).ok()?,
        owed: row.try_get(6).ok()?,
        since: timestamp(row.try_get(7).ok()?),
        notes,
    })
}

fn timestamp(seconds: f64) -> Timestamp {
    let since_epoch = Duration::try_from_secs_f64(seconds).unwrap_or_default();
    Timestamp::UNIX_EPOCH.saturating_add(since_epoch).unwrap_or(Timestamp::MAX)
}

/// Refuses to continue on a node that has seen a newer token.
pub(super) fn not_stale(record: Option<&Record>, region: &str, task: &Task) -> Step<()> {
    match record {
        Some(record) if record.token > task.call.token => Err(stale(region, Some(record.token))),
        _ => Ok(()),
    }
}

fn stale(region: &str, token: Option<Token>) -> Outcome {
    let which = token.map_or_else(|| "a newer one".to_owned(), |token| token.to_string());
    Outcome::Stale {
        reason: format!("{region} has seen {which}: another attempt owns `pointsman.fence` there"),
    }
}

/// Makes sure that the schema and its tables exist and belong to no other role. An application role
/// that owned them could add a trigger, and have this program run it.
pub(super) async fn prepare(node: &Node, task: &Task) -> Step<()> {
    let failed = |error: SqlFailure| {
        let doing = format!("{}: cannot prepare schema `pointsman` for the fence record", node.region());
        match error.is(&SqlState::INSUFFICIENT_PRIVILEGE) {
            true => {
                let cure = format!(
                    "GRANT CREATE ON DATABASE {} TO {}",
                    quoted(&node.spec.target.database),
                    quoted(&node.spec.target.user)
                );
                not_applied(format!("{doing}: {error}; {cure}"), Retry::Backoff)
            }
            false => stopped(&doing, &error),
        }
    };
    const THERE: &str =
        "SELECT to_regnamespace('pointsman') IS NOT NULL, to_regclass('pointsman.fence') IS NOT NULL,
                                to_regclass('pointsman.fenced_role') IS NOT NULL,
                                EXISTS (SELECT FROM pg_attribute
                                         WHERE attrelid = to_regclass('pointsman.fence') AND attname = 'notes')";
    let there = node.session.row(THERE, &[], task.statement()).await.map_err(failed)?;
    let creations = [
        "CREATE SCHEMA pointsman",
        "CREATE TABLE pointsman.fence (
             cluster text PRIMARY KEY,
             epoch bigint NOT NULL, index bigint NOT NULL, key text NOT NULL,
             stage text NOT NULL, region text NOT NULL, timeline bigint NOT NULL, owed text,
             since timestamptz NOT NULL, notes jsonb NOT NULL DEFAULT '{}')",
        "CREATE TABLE pointsman.fenced_role (cluster text, role text, PRIMARY KEY (cluster, role))",
    ];
    for (n, create) in creations.into_iter().enumerate() {
        if !there.get::<_, bool>(n) {
            node.session.simple(create, task.statement()).await.map_err(failed)?;
        }
    }
    nobody_elses(node, task).await?;
    if there.get::<_, bool>(1) && !there.get::<_, bool>(3) {
        const ADD: &str = "ALTER TABLE pointsman.fence ADD COLUMN notes jsonb NOT NULL DEFAULT '{}'";
        node.session.simple(ADD, task.statement()).await.map_err(failed)?;
    }
    Ok(())
}

/// Refuses a schema `pointsman` that another role owns and could manipulate.
pub(super) async fn nobody_elses(node: &Node, task: &Task) -> Step<()> {
    const OWNERS: &str = "
        SELECT string_agg(DISTINCT pg_get_userbyid(owner), ', ')
          FROM (SELECT nspowner FROM pg_namespace WHERE nspname = 'pointsman'
                UNION ALL
                SELECT relowner FROM pg_class WHERE relnamespace = to_regnamespace('pointsman')) AS owned (owner)
         WHERE pg_get_userbyid(owner) <> current_user
           AND NOT (SELECT rolsuper FROM pg_roles WHERE oid = owner)";
    let row = node.session.row(OWNERS, &[], task.statement()).await;
    let row = row
        .map_err(|error| stopped(&format!("{}: cannot look at schema `pointsman`", node.region()), &error))?;
    match row.get::<_, Option<String>>(0) {
        None => Ok(()),
        Some(owner) => {
            let why = format!(
                "{}: schema `pointsman` belongs to {owner}; it must be {}'s own",
                node.region(),
                node.spec.target.user
            );
            Err(not_applied(why, Retry::Never))
        }
    }
}

/// The content of a record.
pub(super) struct Entry<'a> {
    pub stage: Stage,
    pub region: &'a str,
    pub timeline: u32,
    pub owed: Option<&'a str>,
    /// Added to the notes that the same execution has written.
    pub notes: Notes,
}

/// Writes the record, unless a newer token was seen there. While one execution continues its fence,
/// the record keeps the time at which the fence began.
pub(super) async fn write(node: &Node, task: &Task, entry: &Entry<'_>) -> Step<()> {
    const WRITE: &str = "
        INSERT INTO pointsman.fence AS old (cluster, epoch, index, key, stage, region, timeline, owed, since, notes)
        VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9::text::timestamptz,
                $10::text::jsonb || jsonb_build_object('own', jsonb_build_array(txid_current())))
        ON CONFLICT (cluster) DO UPDATE
           SET (epoch, index, key, stage, region, timeline, owed) =
               (excluded.epoch, excluded.index, excluded.key, excluded.stage, excluded.region,
                excluded.timeline, excluded.owed),
               since = CASE WHEN old.stage <> 'writer' AND excluded.stage <> 'writer'
                             AND regexp_replace(old.key, '/[^/]*$', '') = regexp_replace(excluded.key, '/[^/]*$', '')
                            THEN old.since ELSE excluded.since END,
               notes = CASE WHEN old.notes ->> 'of' = excluded.notes ->> 'of'
                            THEN old.notes || excluded.notes || jsonb_build_object(
                                     'own', (old.notes -> 'own') || (excluded.notes -> 'own'))
                            ELSE excluded.notes END
         WHERE (old.epoch, old.index) <= (excluded.epoch, excluded.index)
        RETURNING 1";
    let Task { call, op, .. } = task;
    let params: (i64, i64) = (call.token.epoch.cast_signed(), call.token.index.cast_signed());
    let (key, now) = (call.idempotency_key(), Clock.now().wall.to_string());
    let promoted = entry.notes.promoted.or(node.promoted());
    let notes = Notes { of: whose(&key).to_owned(), promoted, ..entry.notes.clone() };
    let notes = serde_json::to_string(&notes).expect("notes are texts and numbers");
    let rows = node
        .session
        .query(
            WRITE,
            &[
                &op.cluster,
                &params.0,
                &params.1,
                &key,
                &entry.stage.word(),
                &entry.region,
                &i64::from(entry.timeline),
                &entry.owed,
                &now,
                &notes,
            ],
            task.statement(),
        )
        .await
        .map_err(|error| stopped(&format!("{}: cannot write the fence record", node.region()), &error))?;
    match rows.is_empty() {
        true => Err(stale(node.region(), None)),
        false => Ok(()),
    }
}

/// Roles that a fence has shut out and that were not let in again.
pub(super) async fn fenced_roles(node: &Node, task: &Task) -> Result<Vec<String>, SqlFailure> {
    const ROLES: &str = "
        SELECT role FROM pointsman.fenced_role JOIN pg_roles ON rolname = role
         WHERE cluster = $1 ORDER BY role";
    match node.session.query(ROLES, &[&task.op.cluster], task.statement()).await {
        Err(error) if error.is(&SqlState::INVALID_SCHEMA_NAME) || error.is(&SqlState::UNDEFINED_TABLE) => {
            Ok(Vec::new())
        }
        rows => Ok(rows?.iter().map(|row| row.get(0)).collect()),
    }
}

/// The roles among them that cannot log in now.
pub(super) async fn shut_out(node: &Node, task: &Task) -> Result<Vec<String>, SqlFailure> {
    const OUT: &str =
        "SELECT rolname::text FROM pg_roles WHERE NOT rolcanlogin AND rolname = ANY ($1::text[]) ORDER BY 1";
    let fenced = fenced_roles(node, task).await?;
    Ok(node.session.query(OUT, &[&fenced], task.statement()).await?.iter().map(|row| row.get(0)).collect())
}

/// Runs `work` in one transaction: all of it takes effect, or nothing.
pub(super) async fn in_transaction<T>(
    node: &Node,
    task: &Task,
    doing: &str,
    work: impl Future<Output = Step<T>>,
) -> Step<T> {
    let failed = |error: SqlFailure| stopped(&format!("{}: {doing}", node.region()), &error);
    let session: &Session = &node.session;
    session.simple("BEGIN", task.statement()).await.map_err(failed)?;
    let done = work.await;
    match done {
        Ok(value) => {
            session.simple("COMMIT", task.statement()).await.map_err(failed)?;
            Ok(value)
        }
        Err(outcome) => {
            // If this fails too, the session is gone, and the transaction with it.
            let _ = session.simple("ROLLBACK", task.statement()).await;
            Err(outcome)
        }
    }
}

/// An identifier, quoted for SQL.
pub(super) fn quoted(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_cannot_break_out() {
        assert_eq!(quoted("app"), "\"app\"");
        assert_eq!(quoted("a\"; DROP ROLE x; --"), "\"a\"\"; DROP ROLE x; --\"");
    }

    #[test]
    fn stages_read_back() {
        for stage in [Stage::Fencing, Stage::Fenced, Stage::Writer] {
            assert_eq!(Stage::from_word(stage.word()), Some(stage));
        }
    }
}
