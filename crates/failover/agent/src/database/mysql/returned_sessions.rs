//! Ends the sessions that applications have opened at an old writer since its fence.
//!
//! Pointsman's user cannot see the privileges of other users, so it recognises monitoring and
//! backups by how they connect, by what they do, and by their names.

use pointsman_io::mysql::{MysqlFailure, ServerRole};
use pointsman_workflow::DatabaseNode;

use super::fence::kill;
use super::node::Node;
use crate::database::task::Task;

/// The idle sessions over TCP. A physical backup uses the Unix socket, whose host has no port, and a
/// dump runs a statement or holds a transaction open.
const IDLE: &str = "SELECT id, user FROM information_schema.processlist WHERE command = 'Sleep' \
     AND host LIKE '%:%' AND user <> SUBSTRING_INDEX(USER(), '@', 1) AND id NOT IN (SELECT \
     trx_mysql_thread_id FROM information_schema.innodb_trx)";

/// A user whose name contains one of these is no application.
const OTHER_USERS: [&str; 9] = [
    "backup",
    "datadog",
    "dump",
    "exporter",
    "monitor",
    "orchestrator",
    "pmm",
    "pointsman",
    "zabbix",
];

/// Returns the number of sessions that were ended.
pub(in crate::database) async fn end(
    task: Task<'_>,
    spec: &DatabaseNode,
) -> Result<usize, MysqlFailure> {
    let mut node = Node::connect(task, spec, task.deadline.left() / 2).await?;
    if !matches!(node.role(), ServerRole::Replica | ServerRole::Idle) {
        return Ok(0);
    }

    let mut count = 0;
    for row in node.sql(task, IDLE).await? {
        if let [Some(id), Some(user)] = row.as_slice()
            && is_application(task, user)
        {
            kill(&mut node, task, id).await?;
            count += 1;
        }
    }

    Ok(count)
}

fn is_application(task: Task<'_>, user: &str) -> bool {
    let proof = task.op.application.proof.as_ref();
    if proof.is_some_and(|(application, _)| application == user) {
        return true;
    }

    let replication = task.op.mysql().and_then(|it| it.replication.as_ref());
    let name = user.to_lowercase();
    user != "root"
        && replication.is_none_or(|(replicator, _)| replicator != user)
        && !OTHER_USERS.iter().any(|other| name.contains(other))
}
