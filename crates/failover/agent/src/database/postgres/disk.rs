//! Tells whether the server's disk keeps it from committing.

use pointsman_io::postgres::{NEEDS_DISK_SPACE, SqlFailure};
use pointsman_promotion::Stuck;
use tokio_postgres::error::SqlState;

use super::node::Node;
use crate::database::task::Task;

pub(super) async fn waiting_commit(
    node: &Node,
    task: Task<'_>,
) -> Result<Option<Stuck>, SqlFailure> {
    // Versions 13 and 17 have changed the spelling of these events.
    const WAITING: &str = "
        SELECT (SELECT reset_val = 'off' FROM pg_settings WHERE name = 'synchronous_commit')
               OR EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS setting
                           WHERE setting ~* '^synchronous_commit=(off|false|no|0)$')
         WHERE EXISTS (SELECT FROM pg_stat_activity
                        WHERE wait_event ~* '^wal(init)?(write|sync)(lock)?$')";
    let rows = node.session.simple(WAITING, task.statement()).await?;
    Ok(rows.first().map(|row| {
        if row.get(0) == Some("t") {
            Stuck::HangsAndAcknowledges
        } else {
            Stuck::Hangs
        }
    }))
}

pub(super) async fn fails(node: &Node, task: Task<'_>) -> bool {
    let tried = node
        .session
        .simple(NEEDS_DISK_SPACE, task.statement())
        .await;
    tried.is_err_and(|error| error.is(&SqlState::DISK_FULL) || error.is(&SqlState::IO_ERROR))
}
