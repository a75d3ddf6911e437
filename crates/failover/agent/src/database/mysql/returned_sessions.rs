//! Ends the sessions that applications have opened at an old writer since its fence.
//!
//! Pointsman's user cannot see the privileges of other users, so it recognises monitoring and
//! backups by how they connect, by what they do, and by their names.

use pointsman_io::mysql::{MysqlFailure, ServerRole};
use pointsman_workflow::DatabaseNode;

use super::fence::kill;
use super::node::Node;
use crate::database::task::Task;

/// The idle sessions over TCP. A physical backup uses the Unix socket, whose host has no port. A dump
/// runs a statement or keeps one transaction open, while a pool without autocommit keeps beginning
/// new ones.
const IDLE: &str = "SELECT id, user FROM information_schema.processlist WHERE command = 'Sleep' \
     AND host LIKE '%:%' AND user <> SUBSTRING_INDEX(USER(), '@', 1) AND id NOT IN (SELECT \
     trx_mysql_thread_id FROM information_schema.innodb_trx WHERE trx_started < NOW() - INTERVAL 3 \
     SECOND)";

/// A user is no application if its name has one of these words, as `mysqld_exporter` does.
const OTHER_USERS: [&str; 16] = [
    "backup",
    "datadog",
    "dump",
    "exporter",
    "mariabackup",
    "monitor",
    "monitoring",
    "mysqldump",
    "orchestrator",
    "pmm",
    "pointsman",
    "reader",
    "readonly",
    "root",
    "xtrabackup",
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
    replication.is_none_or(|(replicator, _)| replicator != user) && !names_another_purpose(user)
}

fn names_another_purpose(user: &str) -> bool {
    let name = user.to_lowercase();
    let mut words = name.split(|letter: char| !letter.is_alphabetic());
    words.any(|word| OTHER_USERS.contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_word_names_another_purpose() {
        for user in ["mysqld_exporter", "Backup2", "shop-readonly", "root"] {
            assert!(names_another_purpose(user), "{user}");
        }
        for user in ["shop", "dumpling_shop", "beetroot"] {
            assert!(!names_another_purpose(user), "{user}");
        }
    }
}
