//! The fence record in schema `pointsman`, and the roles that a fence has shut out.

use std::time::Duration;

use pointsman_base::{Timestamp, Token};
use pointsman_io::postgres::{Session, SqlFailure};
use pointsman_io::{Clock, Deadline, Failure};
use pointsman_promotion::{FenceRecord, Notes, RejoinStage, execution_of};
use pointsman_workflow::{Outcome, RetryAdvice};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;

use super::node::Node;
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};
use pointsman_attempt::WriterEntry;

/// The tables of the record, with their columns. Logical subscribers have copies of these tables,
/// and stop at a column that their copy lacks.
pub(super) const FENCE_TABLE: &str = "pointsman.fence (cluster text PRIMARY KEY, epoch bigint NOT \
     NULL, index bigint NOT NULL, key text NOT NULL, stage text NOT NULL, region text NOT NULL, \
     timeline bigint NOT NULL, owed text, since timestamptz NOT NULL, notes jsonb NOT NULL DEFAULT \
     '{}')";
pub(super) const FENCED_ROLE_TABLE: &str =
    "pointsman.fenced_role (cluster text, role text, PRIMARY KEY (cluster, role))";

/// Whether a statement has failed because the schema or one of its tables does not exist.
pub(super) fn is_missing(error: &SqlFailure) -> bool {
    error.is(&SqlState::INVALID_SCHEMA_NAME) || error.is(&SqlState::UNDEFINED_TABLE)
}

/// Reads the record, if there is one.
pub(super) async fn read(
    session: &Session,
    cluster: &str,
    deadline: Deadline,
) -> Result<Option<FenceRecord>, SqlFailure> {
    const READ: &str = "
        SELECT epoch, index, key, stage, region, timeline, owed, extract(epoch FROM since)::float8,
               to_jsonb(fence) ->> 'notes'
          FROM pointsman.fence AS fence WHERE cluster = $1";
    let rows = match session.query(READ, &[&cluster], deadline).await {
        Err(error) if is_missing(&error) => return Ok(None),
        rows => rows?,
    };

    let odd = || Failure::malformed("the table pointsman.fence has an unexpected format");
    rows.first()
        .map(|row| record(row).ok_or_else(|| odd().into()))
        .transpose()
}

fn record(row: &Row) -> Option<FenceRecord> {
    let number = |n: usize| row.try_get::<_, i64>(n).ok();
    let text = |n: usize| row.try_get::<_, String>(n).ok();
    let key = text(2)?;
    let notes = Notes::read(
        row.try_get::<_, Option<&str>>(8).ok()?.unwrap_or_default(),
        &key,
    );
    Some(FenceRecord {
        token: Token {
            epoch: number(0)?.cast_unsigned(),
            index: number(1)?.cast_unsigned(),
        },
        key,
        stage: RejoinStage::named(&text(3)?),
        region: text(4)?,
        timeline: u32::try_from(number(5)?).ok()?,
        owed: row.try_get(6).ok()?,
        since: timestamp(row.try_get(7).ok()?),
        notes,
    })
}

fn timestamp(seconds: f64) -> Timestamp {
    let since_epoch = Duration::try_from_secs_f64(seconds).unwrap_or_default();
    Timestamp::UNIX_EPOCH
        .saturating_add(since_epoch)
        .unwrap_or(Timestamp::MAX)
}

/// Creates the schema and its tables, if they do not exist.
pub(super) async fn prepare(node: &Node, task: Task<'_>) -> CallResult<()> {
    let failed = |error: SqlFailure| {
        stopped(
            &format!(
                "{}: cannot prepare schema `pointsman` for the fence record",
                node.region()
            ),
            &error,
        )
    };

    const THERE: &str =
        "SELECT to_regnamespace('pointsman') IS NOT NULL, to_regclass('pointsman.fence') IS NOT NULL,
                                to_regclass('pointsman.fenced_role') IS NOT NULL,
                                EXISTS (SELECT FROM pg_attribute
                                         WHERE attrelid = to_regclass('pointsman.fence') AND attname = 'notes'),
                                (SELECT rolname::text FROM pg_roles WHERE rolname = $1::text)";
    let monitor = task.op.application.monitor.as_deref();
    let parameters: [&(dyn ToSql + Sync); _] = [&monitor];
    let there = node.session.row(THERE, &parameters, task.statement());
    let (there, foreign) = tokio::try_join!(there, foreign_owner(node, task)).map_err(failed)?;
    if let Some(what) = foreign {
        return Err(not_applied(what, RetryAdvice::Never));
    }

    // Checks that cannot read the record would take the fenced server for a second writer.
    let monitor = there.get::<_, Option<&str>>(4).map(quoted);
    let grant = |privilege: &str| match &monitor {
        Some(monitor) => format!("; GRANT {privilege} TO {monitor}"),
        None => String::new(),
    };
    let creations = [
        format!(
            "CREATE SCHEMA pointsman{}",
            grant("USAGE ON SCHEMA pointsman")
        ),
        format!(
            "CREATE TABLE {FENCE_TABLE}{}",
            grant("SELECT ON pointsman.fence")
        ),
        format!(
            "CREATE TABLE {FENCED_ROLE_TABLE}{}",
            grant("SELECT ON pointsman.fenced_role")
        ),
    ];
    let missing: Vec<&str> = (0..creations.len())
        .filter(|n| !there.get::<_, bool>(*n))
        .map(|n| creations[n].as_str())
        .collect();
    if !missing.is_empty() {
        node.session
            .simple(&missing.join("; "), task.statement())
            .await
            .map_err(failed)?;
    }

    if there.get::<_, bool>(1) && !there.get::<_, bool>(3) {
        const ADD: &str =
            "ALTER TABLE pointsman.fence ADD COLUMN notes jsonb NOT NULL DEFAULT '{}'";
        node.session
            .simple(ADD, task.statement())
            .await
            .map_err(failed)?;
    }

    Ok(())
}

/// Describes a schema `pointsman` that another role owns. That role could add a trigger, and have
/// Pointsman run it.
pub(super) async fn foreign_owner(
    node: &Node,
    task: Task<'_>,
) -> Result<Option<String>, SqlFailure> {
    const OWNERS: &str = "
        SELECT string_agg(DISTINCT pg_get_userbyid(owner), ', ')
          FROM (SELECT nspowner FROM pg_namespace WHERE nspname = 'pointsman'
                UNION ALL
                SELECT relowner FROM pg_class WHERE relnamespace = to_regnamespace('pointsman')) AS owned (owner)
         WHERE pg_get_userbyid(owner) <> current_user
           AND NOT (SELECT rolsuper FROM pg_roles WHERE oid = owner)";
    let owner: Option<String> = node
        .session
        .row(OWNERS, &[], task.statement())
        .await?
        .get(0);
    let region = node.region();
    let user = &node.spec.target.user;
    Ok(owner.map(|owner| {
        format!("{region}: schema `pointsman` belongs to {owner}; it must belong to {user}")
    }))
}

/// Writes the record, unless a newer token was seen there. While one execution continues its fence,
/// the record keeps the time at which the fence began. A fence that continues any other keeps its
/// transactions, which would otherwise be counted as lost.
pub(super) async fn write(
    node: &Node,
    task: Task<'_>,
    stage: RejoinStage,
    entry: &WriterEntry<'_>,
) -> CallResult<()> {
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
                            WHEN old.stage <> 'writer' AND excluded.stage <> 'writer'
                            THEN excluded.notes || jsonb_build_object(
                                     'own', coalesce(old.notes -> 'own', '[]') || (excluded.notes -> 'own'))
                            ELSE excluded.notes END
         WHERE (old.epoch, old.index) <= (excluded.epoch, excluded.index)
        RETURNING 1";
    let Task { call, op, .. } = task;
    let params: (i64, i64) = (
        call.token.epoch.cast_signed(),
        call.token.index.cast_signed(),
    );
    let key = call.idempotency_key();
    let now = Clock.now().wall.to_string();
    let failed = |error| {
        stopped(
            &format!("{}: cannot write the fence record", node.region()),
            &error,
        )
    };
    let known = read(&node.session, &op.cluster, task.statement())
        .await
        .map_err(failed)?;
    let promoted = entry.notes.promoted.or(known
        .as_ref()
        .map_or(Some(Token::default()), FenceRecord::promotion));
    let mut notes = Notes {
        of: execution_of(&key).to_owned(),
        promoted,
        ..entry.notes.clone()
    };

    // Only the checks know what has been repaired since another execution noted it.
    let unrepaired = match &known {
        Some(known) if known.notes.of == notes.of => Some(&known.notes.left_behind),
        _ => op.attachments_of(&node.spec).map(|it| &it.left_behind),
    };
    if let Some(unrepaired) = unrepaired {
        notes.left_behind.include(unrepaired);
    }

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
                &stage.name(),
                &node.region(),
                &i64::from(node.facts.timeline),
                &entry.owed,
                &now,
                &notes,
            ],
            task.statement(),
        )
        .await
        .map_err(failed)?;
    if rows.is_empty() {
        Err(Outcome::Stale {
            reason: format!(
                "{} has seen a newer token: another attempt owns `pointsman.fence` there",
                node.region()
            ),
        })
    } else {
        Ok(())
    }
}

/// Roles that a fence has shut out and that were not let in again.
pub(super) async fn fenced_roles(node: &Node, task: Task<'_>) -> Result<Vec<String>, SqlFailure> {
    const ROLES: &str = "
        SELECT role FROM pointsman.fenced_role JOIN pg_roles ON rolname = role
         WHERE cluster = $1 ORDER BY role";
    match node
        .session
        .query(ROLES, &[&task.op.cluster], task.statement())
        .await
    {
        Err(error) if is_missing(&error) => Ok(Vec::new()),
        rows => Ok(rows?.iter().map(|row| row.get(0)).collect()),
    }
}

/// Runs `work` in one transaction: all of it takes effect, or nothing.
///
/// The first statements of `work` share a round trip with `BEGIN`, so they must change nothing.
pub(super) async fn in_transaction<T>(
    node: &Node,
    task: Task<'_>,
    doing: &str,
    work: impl Future<Output = CallResult<T>>,
) -> CallResult<T> {
    let failed = |error: SqlFailure| stopped(&format!("{}: {doing}", node.region()), &error);
    let session: &Session = &node.session;
    let begin = async {
        session
            .simple("BEGIN", task.statement())
            .await
            .map_err(failed)
    };
    match tokio::try_join!(biased; begin, work) {
        Ok((_, value)) => {
            session
                .simple("COMMIT", task.statement())
                .await
                .map_err(failed)?;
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
}
