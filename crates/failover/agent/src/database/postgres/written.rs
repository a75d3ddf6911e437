//! Proves that applications can write: a commit with the settings that they get must be
//! acknowledged.
//!
//! A server that is out of recovery may accept every write and let none of them finish: with
//! `synchronous_standby_names` a commit waits for a standby, and after a promotion there may be
//! none. So a promotion is complete only once a commit was acknowledged, and one that hangs is
//! reported at once, with the fix.

use std::time::Duration;

use pointsman_io::Deadline;
use pointsman_io::postgres::{Session, SqlFailure};

use super::node::Node;
use crate::database::task::Task;

/// A commit is acknowledged within this time, even by a standby on another continent.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(3);

/// The settings that applications get when they log in: by role and database, by role, by database,
/// or for all, in this order of precedence. Of several roles, the one whose commits wait for most
/// counts; transactions count as read-only if they are so for all roles.
const SETTINGS: &str = "
WITH application AS (
    SELECT oid FROM pg_roles
     WHERE CASE WHEN cardinality($1::text[]) > 0 THEN rolname = ANY ($1::text[])
                ELSE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname <> session_user
                     AND rolname <> ALL ($3::text[]) END),
given AS (
    SELECT DISTINCT ON (application.oid, name) application.oid, name, lower(value) AS value
      FROM application
      JOIN pg_db_role_setting ON setrole IN (0, application.oid)
                             AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = $2::text)),
           unnest(setconfig) AS setting,
           split_part(setting, '=', 1) AS name, substr(setting, length(split_part(setting, '=', 1)) + 2) AS value
     ORDER BY application.oid, name, setrole <> 0 DESC, setdatabase <> 0 DESC),
gets AS (
    SELECT coalesce((SELECT value FROM given WHERE given.oid = application.oid AND name = 'synchronous_commit'),
                    (SELECT reset_val FROM pg_settings WHERE name = 'synchronous_commit')) AS waits,
           coalesce((SELECT value FROM given
                      WHERE given.oid = application.oid AND name = 'default_transaction_read_only'),
                    (SELECT reset_val FROM pg_settings WHERE name = 'default_transaction_read_only')) AS read_only
      FROM (SELECT oid FROM application UNION ALL SELECT 0 WHERE NOT EXISTS (SELECT FROM application)) AS application)
SELECT (ARRAY['off', 'local', 'remote_write', 'on', 'remote_apply'])
           [max(CASE WHEN waits IN ('off', 'false', 'no', '0') THEN 1 WHEN waits = 'local' THEN 2
                     WHEN waits = 'remote_write' THEN 3 WHEN waits = 'remote_apply' THEN 5 ELSE 4 END)] AS waits,
       bool_and(read_only IN ('on', 'true', 'yes', '1')) AS read_only,
       current_setting('synchronous_standby_names') AS standbys
  FROM gets";

/// The settings that applications get.
struct Settings {
    /// The value of `synchronous_commit`.
    waits: String,
    /// Whether `default_transaction_read_only` is on.
    read_only: bool,
    /// The value of `synchronous_standby_names`.
    standbys: String,
}

impl Settings {
    async fn of(node: &Node, task: Task<'_>) -> Result<Self, SqlFailure> {
        let application = &task.op.application;
        let database = application
            .database
            .as_deref()
            .unwrap_or(&node.spec.target.database);
        let row = node
            .session
            .row(
                SETTINGS,
                &[&application.roles, &database, &task.op.unfenced_roles()],
                task.statement(),
            )
            .await?;
        Ok(Self {
            waits: row.get("waits"),
            read_only: row.get("read_only"),
            standbys: row.get("standbys"),
        })
    }

    /// Whether a commit waits for a standby at all.
    fn wait(&self) -> bool {
        !self.standbys.is_empty() && !matches!(self.waits.as_str(), "off" | "local")
    }
}

/// Commits with the applications' settings. Returns a description.
///
/// # Errors
/// Why applications cannot commit, for operators, with the fix.
pub(super) async fn prove(node: &Node, task: Task<'_>) -> Result<String, String> {
    commit(
        node,
        task,
        Settings::of(node, task)
            .await
            .map_err(|error| error.to_string())?,
    )
    .await
}

/// Like [`prove`], but the commit waits for no standby.
pub(super) async fn prove_locally(node: &Node, task: Task<'_>) -> Result<String, String> {
    let settings = Settings::of(node, task)
        .await
        .map_err(|error| error.to_string())?;
    commit(
        node,
        task,
        Settings {
            waits: "local".to_owned(),
            ..settings
        },
    )
    .await
}

async fn commit(node: &Node, task: Task<'_>, settings: Settings) -> Result<String, String> {
    let description = |error: SqlFailure| error.to_string();
    if settings.read_only {
        return Err(format!(
            "applications get read-only transactions: default_transaction_read_only is on; on {}: \
             {}",
            node.region(),
            "ALTER SYSTEM SET default_transaction_read_only = off; SELECT pg_reload_conf();"
        ));
    }

    let session = node.spare_session(task).await.map_err(description)?;
    let commit = format!("SET synchronous_commit = '{}'", settings.waits);
    let (set, written) = tokio::join!(biased;
        session.simple(&commit, task.statement()),
        write(node, task, &session)
    );
    set.map_err(description)?;
    match written {
        Ok(()) => Ok(format!(
            "a commit with synchronous_commit = {} is acknowledged",
            settings.waits
        )),
        Err(error) => Err(format!(
            "a commit with synchronous_commit = {} is not acknowledged: {error}{}",
            settings.waits,
            synchronous_standby_hint(node, &settings)
        )),
    }
}

/// The hint for commits that wait for standbys which are not connected.
fn synchronous_standby_hint(node: &Node, settings: &Settings) -> String {
    if !settings.wait() {
        return String::new();
    }
    format!(
        "; it waits for a standby that synchronous_standby_names = '{}' asks for: connect one to \
         {region}, or on {region}: ALTER SYSTEM SET synchronous_standby_names = ''; SELECT \
         pg_reload_conf();",
        settings.standbys.replace('\'', "''"),
        region = node.region()
    )
}

/// Makes a write that any role may make, that needs no table, fails on a standby, and is waited for
/// at commit like any other: it creates and removes a large object. (A transaction that only gets
/// an id is committed without waiting.)
pub(super) async fn write(
    node: &Node,
    task: Task<'_>,
    session: &Session,
) -> Result<(), SqlFailure> {
    const WRITE: &str = "SELECT lo_unlink(lo_create(0))";

    // If a timeout cancelled the wait, the server would report the transaction as committed.
    let prepared = "SET statement_timeout = 0; SELECT pg_backend_pid()";
    let rows = session.simple(prepared, task.statement()).await?;
    let pid: i32 = rows
        .first()
        .and_then(|row| row.get(0))
        .and_then(|pid| pid.parse().ok())
        .unwrap_or_default();
    let deadline: Deadline = task.deadline.within(COMMIT_TIME_MAX);
    let written = session.query(WRITE, &[], deadline).await;
    if written.is_err() {
        // The commit would wait until a standby connects, and occupy a connection.
        let _ = node
            .session
            .query("SELECT pg_terminate_backend($1)", &[&pid], task.statement())
            .await;
    }

    written.map(drop)
}

/// The value of `synchronous_standby_names`, if the commits of applications wait for standbys.
pub(super) async fn awaited_standbys(
    node: &Node,
    task: Task<'_>,
) -> Result<Option<String>, SqlFailure> {
    let settings = Settings::of(node, task).await?;
    Ok(settings.wait().then_some(settings.standbys))
}

/// Whether applications get read-only transactions by default.
pub(super) async fn is_read_only(node: &Node, task: Task<'_>) -> Result<bool, SqlFailure> {
    Ok(Settings::of(node, task).await?.read_only)
}
