//! Moves what belongs to the role of MySQL's writer besides `read_only`: its semi-synchronous
//! replication.
//!
//! No failure here fails a stage. The daemon's checks see the result, and alert with the statements
//! that fix it.

use std::time::Duration;

use pointsman_io::mysql::{MysqlFailure, Product, ServerRole};
use pointsman_promotion::{Concern, Defect};

use super::node::Node;
use crate::database::task::{Task, pause};

/// How long a replica may take to connect after it was repointed. Clients wait meanwhile.
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);

/// MySQL keeps the value, because a replica that restarts with the source side on stops applying.
async fn set(node: &mut Node, task: Task<'_>, statement: &str) -> Result<(), MysqlFailure> {
    let scope = if node.state.product == Product::Mysql {
        "PERSIST"
    } else {
        "GLOBAL"
    };
    node.sql(task, &statement.replacen("GLOBAL", scope, 1))
        .await
        .map(drop)
}

/// Enables semi-synchronous replication on the writer. Without a replica that would stop its
/// commits, so it is then left to the call that makes one follow.
pub(super) async fn assume(
    node: &mut Node,
    task: Task<'_>,
    expects_replica: bool,
) -> Option<String> {
    let wanted = task.op.context.semi_sync.as_ref()?;
    let name = task.op.name_of(&node.spec);
    let is_repointed =
        expects_replica && task.op.mysql().is_some_and(|it| it.replication.is_some());
    let until = task.deadline.within(
        CONNECTS_WITHIN
            .max(task.op.context.timeout)
            .min(task.deadline.left() / 2),
    );
    let mut own = node
        .semi_sync(task)
        .await
        .ok()
        .filter(|own| !own.as_writer(wanted).is_empty())?;
    while !own.has_replicas_for(wanted) {
        if !is_repointed || !pause(until).await {
            return Some(format!(
                "{name} gets the semi-synchronous settings once a replica follows it"
            ));
        }
        own = node.semi_sync(task).await.ok()?;
    }

    for statement in own.as_writer(wanted) {
        if let Err(error) = set(node, task, &statement).await {
            return Some(format!(
                "{name} lacks the semi-synchronous settings: {error}"
            ));
        }
    }

    Some(format!("semi-synchronous replication is enabled on {name}"))
}

/// Prepares a server that is about to follow the writer. A replica that was asynchronous stays so.
pub(super) async fn give_up(node: &mut Node, task: Task<'_>) {
    let Ok(own) = node.semi_sync(task).await else {
        return;
    };

    let was_writer = own.is_enabled() || node.role() != ServerRole::Replica;
    if was_writer && task.op.context.semi_sync.is_some() {
        for statement in own.as_replica().iter() {
            if let Err(error) = set(node, task, statement).await {
                pointsman_log::warn!(
                    region = node.region(),
                    %error,
                    "semi-synchronous replication cannot be changed"
                );
            }
        }
    }
}

/// What would keep a move from carrying the settings to or from this server.
pub(super) async fn blocker(
    node: &mut Node,
    task: Task<'_>,
) -> Result<Option<Defect>, MysqlFailure> {
    const PRIVILEGE: &str = "REPLICATION MASTER ADMIN";
    if task.op.context.semi_sync.is_none() {
        return Ok(None);
    }

    let lost = format!(
        "a move from or to {} cannot carry semi-synchronous replication over",
        task.op.name_of(&node.spec)
    );
    if !node.semi_sync(task).await?.has_both_sides() {
        let what = format!("{lost}: load the plug-ins semisync_source and semisync_replica there");
        return Ok(Some(Defect::new(Concern::Readiness, what)));
    }
    if node.state.product == Product::Mysql {
        return Ok(None);
    }

    let grant = node.missing_grant(task, PRIVILEGE).await?;
    Ok(grant.map(|grant| {
        Defect::new(Concern::Readiness, format!("{lost} without {PRIVILEGE}")).fix_on_writer(grant)
    }))
}
