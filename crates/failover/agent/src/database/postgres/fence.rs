//! Fences one primary: no application can write there any more, and that is proven.
//!
//! ```text
//!  roles lose LOGIN, and are recorded (one transaction)
//!    └► sessions of theirs are ended, until two checks in a row find none
//!         └► a login as one of them is refused: proof
//!              └► `fenced` is recorded: everything that applications wrote lies before it
//! ```
//! `default_transaction_read_only` is no fence, because any session can switch it off. `ALTER ROLE`
//! reaches the standbys with the log, so the promotion gives the recorded roles their LOGIN back on
//! the new writer. In between, applications cannot log in at a standby either.

use pointsman_io::postgres::SqlFailure;
use pointsman_promotion::{Notes, RejoinStage};
use pointsman_workflow::RetryAdvice;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{PgLsn, ToSql};

use super::node::Node;
use super::proof::{self, ShutOut};
use super::record::{self, in_transaction, quoted};
use super::{disk, sessions};
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};
use pointsman_attempt::{Fencing, ProvenFence, WriterEntry};

/// The role that `init` and the manual create for the heartbeat. It does not show that applications
/// have an ordinary role.
pub(super) const HEARTBEAT_ROLE: &str = "pointsman_heartbeat";

/// A role that a fence shuts out.
pub(super) struct Role {
    pub name: String,
    pub can_login: bool,
    has_sessions: bool,
    /// A fence has taken its login.
    is_recorded: bool,
}

/// The roles that a fence shuts out: the configured ones, or else all that can log in except
/// superusers, replication roles, the readers, the checks', the provider's own and the role of this
/// session; and those that an earlier fence has recorded.
pub(super) async fn roles(node: &Node, task: Task<'_>) -> Result<Vec<Role>, SqlFailure> {
    const RECORDED: &str = "SELECT role FROM pointsman.fenced_role WHERE cluster = $3";
    const NONE_RECORDED: &str = "SELECT $3::text AS role WHERE false";

    let select = async |recorded: &str| {
        let sql = format!(
            "WITH recorded AS ({recorded})
             SELECT rolname::text, rolcanlogin, EXISTS (SELECT FROM pg_stat_activity WHERE usename = rolname),
                    rolname IN (SELECT role FROM recorded)
               FROM pg_roles
              WHERE rolname = ANY ($1::text[]) OR rolname IN (SELECT role FROM recorded)
                 OR (cardinality($1::text[]) = 0 AND rolcanlogin AND NOT rolsuper AND NOT rolreplication
                     AND rolname <> ALL ($2::text[])
                     AND rolname NOT IN (session_user, current_user, 'cnpg_metrics_exporter', 'cnpg_pooler_pgbouncer'))
              ORDER BY rolname"
        );
        let op = task.op;
        let params: [&(dyn ToSql + Sync); _] =
            [&op.application.roles, &op.unfenced_roles(), &op.cluster];
        node.session.query(&sql, &params, task.statement()).await
    };

    // The table is missing before the first fence. Both queries share one round trip.
    let rows = match tokio::join!(select(RECORDED), select(NONE_RECORDED)) {
        (Err(error), rows) if record::is_missing(&error) => rows?,
        (rows, _) => rows?,
    };
    let role = |row: &tokio_postgres::Row| Role {
        name: row.get(0),
        can_login: row.get(1),
        has_sessions: row.get(2),
        is_recorded: row.get(3),
    };
    Ok(rows.iter().map(role).collect())
}

/// Whether a proven fence is still up.
pub(super) fn stands(node: &Node, roles: &[Role]) -> bool {
    node.record
        .as_ref()
        .is_some_and(|record| record.stage == RejoinStage::Fenced)
        && !roles.iter().any(|role| role.can_login || role.has_sessions)
}

/// The roles whose login a fence has taken.
pub(super) fn shut_out(roles: &[Role]) -> Vec<String> {
    roles
        .iter()
        .filter(|role| role.is_recorded && !role.can_login)
        .map(|role| role.name.clone())
        .collect()
}

/// Fences a primary. The caller holds its lock.
pub(super) async fn fence(
    node: &Node,
    task: Task<'_>,
    fencing: Fencing,
    shut: &mut Option<Vec<String>>,
) -> CallResult<ProvenFence> {
    let region = node.region();
    let unread = |error: SqlFailure| stopped(&format!("{region}: cannot read the fence"), &error);
    let roles = roles(node, task).await.map_err(unread)?;
    let all: Vec<String> = roles.iter().map(|role| role.name.clone()).collect();
    let losing = roles
        .iter()
        .filter(|role| role.can_login || role.is_recorded);
    let losing: Vec<String> = losing.map(|role| role.name.clone()).collect();
    let notes = Notes {
        was_writer: Some(fencing.was_writer),
        is_bypassed: fencing.is_bypassed,
        ..Notes::default()
    };
    let entry = WriterEntry {
        number: None,
        owed: None,
        notes,
    };

    // Write as little as possible, because standbys may still replicate from a replaced server.
    let is_new = fencing.record || !stands(node, &roles);
    if is_new {
        // From here on applications may be without a writer, even if Pointsman ends.
        *shut = Some(losing.clone());
        let taking = take_logins(node, task, &roles, &entry);
        if let Err(outcome) = in_transaction(
            node,
            task,
            "cannot take the application roles' login",
            taking,
        )
        .await
        {
            // The transaction was rolled back, if the server can still confirm that.
            if let Ok(false) = any_lost(node, task, &roles).await {
                *shut = None;
            }

            // Small updates still commit on a full disk. Clients that reconnect by name reach the
            // new writer. Their login stays, because a standby could receive that change without
            // the record that undoes it.
            if task.op.owed.is_some() && disk::fails(node, task).await {
                let _ = sessions::end(node, task, &all).await;
            }

            return Err(outcome);
        }

        pointsman_log::info!(
            region,
            roles = losing.join(", "),
            "application roles have lost their login"
        );
    }

    // A refused login proves more for a role that had a login than for one that never had.
    let tried = if losing.is_empty() { &all } else { &losing };
    let ending = async {
        if is_new {
            sessions::end(node, task, &all).await?;
        }
        CallResult::Ok(())
    };
    let proving = async { Ok(proof::shut_out(node, task, tried).await) };
    let ((), shut_out) = tokio::try_join!(biased; ending, proving)?;

    let mut proof = match shut_out {
        ShutOut::Proven { role } => format!("a login as `{role}` is refused"),
        ShutOut::Broken { role } => {
            let address = &node.spec.target.address;
            let why = format!(
                "{region}: the fence does not hold: `{role}` can still log in at {address}"
            );
            return Err(not_applied(why, RetryAdvice::Backoff));
        }
        ShutOut::Unproven { why } => {
            format!(
                "by the catalog alone: no application role may log in, and none is logged in \
                     ({why})"
            )
        }
    };

    if is_new {
        record::write(node, task, RejoinStage::Fenced, &entry).await?;
    }

    let (lsn, remarks) = tokio::try_join!(position(node, task), remarks(node, task, &all, fencing))
        .map_err(unread)?;
    for remark in remarks {
        proof.push_str(&format!("; {remark}"));
    }

    pointsman_log::info!(region, %lsn, proof, "fenced");
    Ok(ProvenFence {
        proof,
        position: ("fence_lsn", lsn.to_string()),
    })
}

/// Within a transaction: takes the roles' LOGIN, and records which roles had it.
async fn take_logins(
    node: &Node,
    task: Task<'_>,
    roles: &[Role],
    entry: &WriterEntry<'_>,
) -> CallResult<()> {
    record::prepare(node, task).await?;

    // After an error, all later statements fail too. `biased` reports the first one.
    let writing = record::write(node, task, RejoinStage::Fencing, entry);
    tokio::try_join!(biased; alter_roles(node, task, roles), writing).map(drop)
}

async fn alter_roles(node: &Node, task: Task<'_>, roles: &[Role]) -> CallResult<()> {
    const RECORD: &str = "
        INSERT INTO pointsman.fenced_role (cluster, role) SELECT $1, unnest($2::text[]) ON CONFLICT DO NOTHING";
    let names: Vec<&str> = with_login(roles).collect();
    if names.is_empty() {
        return Ok(());
    }

    let failed = |error: SqlFailure| {
        let why = format!(
            "{}: cannot take the login of {}: {error}",
            node.region(),
            names.join(", ")
        );
        not_applied(
            why,
            if error.is(&SqlState::INSUFFICIENT_PRIVILEGE) {
                RetryAdvice::Never
            } else {
                RetryAdvice::Backoff
            },
        )
    };

    let alter: String = names
        .iter()
        .map(|name| format!("ALTER ROLE {} NOLOGIN;", quoted(name)))
        .collect();
    let params: [&(dyn ToSql + Sync); _] = [&task.op.cluster, &names];
    let recording = node.session.query(RECORD, &params, task.statement());
    let altering = node.session.simple(&alter, task.statement());
    tokio::try_join!(biased; recording, altering)
        .map(drop)
        .map_err(failed)
}

fn with_login(roles: &[Role]) -> impl Iterator<Item = &str> {
    roles
        .iter()
        .filter(|role| role.can_login)
        .map(|role| role.name.as_str())
}

/// Whether any of the roles that had a login has lost it.
async fn any_lost(node: &Node, task: Task<'_>, roles: &[Role]) -> Result<bool, SqlFailure> {
    const LOST: &str =
        "SELECT count(*) FROM pg_roles WHERE NOT rolcanlogin AND rolname = ANY ($1::text[])";
    let names: Vec<&str> = with_login(roles).collect();
    Ok(node
        .session
        .row(LOST, &[&names], task.statement())
        .await?
        .get::<_, i64>(0)
        > 0)
}

async fn position(node: &Node, task: Task<'_>) -> Result<PgLsn, SqlFailure> {
    // Pointsman's own commit has just been flushed, and with it everything before it.
    Ok(node
        .session
        .row("SELECT pg_current_wal_flush_lsn()", &[], task.statement())
        .await?
        .get(0))
}

/// Sessions and other writers that the fence does not cover, for operators.
pub(super) async fn remarks(
    node: &Node,
    task: Task<'_>,
    shut: &[String],
    fencing: Fencing,
) -> Result<Vec<String>, SqlFailure> {
    const OTHERS: &str = "
        SELECT (SELECT string_agg(DISTINCT usename::text, ', ')
                  FROM pg_stat_activity JOIN pg_roles ON pg_roles.oid = usesysid
                 WHERE rolsuper AND pid <> pg_backend_pid() AND application_name NOT LIKE 'pointsman %'
                   AND coalesce(backend_type, 'client backend') = 'client backend' AND usename <> ALL ($2::text[])),
               (SELECT string_agg(DISTINCT usename::text, ', ')
                  FROM pg_stat_activity JOIN pg_roles ON pg_roles.oid = usesysid
                 WHERE NOT rolsuper AND NOT rolreplication AND pid <> pg_backend_pid()
                   AND application_name NOT LIKE 'pointsman %' AND NOT usename = ANY ($1::text[] || $2::text[])),
               (SELECT count(*) FROM pg_prepared_xacts),
               (SELECT count(*) FROM pg_stat_subscription WHERE pid IS NOT NULL)";
    let row = node
        .session
        .row(
            OTHERS,
            &[&shut, &task.op.unfenced_roles()],
            task.statement(),
        )
        .await?;
    let mut remarks = Vec::new();
    if shut.iter().all(|role| role == HEARTBEAT_ROLE) {
        remarks.push(
            "there is no application role: only superusers could write, whom no fence shuts out"
                .to_owned(),
        );
    }

    if let Some(superusers) = row.get::<_, Option<String>>(0) {
        remarks.push(format!(
            "superusers are logged in ({superusers}), whom no fence shuts out"
        ));
    }

    if let Some(others) = row.get::<_, Option<String>>(1) {
        remarks.push(format!(
            "roles that were not to be shut out are logged in ({others})"
        ));
    }

    match row.get::<_, i64>(2) {
        0 => {}
        n if fencing.was_writer => {
            remarks.push(format!(
                "{n} prepared transactions are open, and end at the new primary"
            ));
        }
        n => remarks.push(format!(
            "{n} prepared transactions are open; those that the primary lacks count as lost"
        )),
    }

    match row.get::<_, i64>(3) {
        0 => {}
        n => remarks.push(format!("{n} subscriptions continue to write there")),
    }

    Ok(remarks)
}
