//! What SQL shows of the Kubernetes operator that manages a server.

use std::time::Duration;

use pointsman_io::postgres::SqlFailure;
use pointsman_promotion::{Concern, Defect};

use super::node::Node;
use crate::CallResult;
use crate::database::task::{Task, stopped};

/// How long an operator may take to begin the restart. With `primaryUpdateStrategy: supervised` it
/// never does.
const RESTART_BEGINS_WITHIN: Duration = Duration::from_secs(20);
/// How long it may take to replace the pod of each replica before that.
const REPLICA_RESTARTS_WITHIN: Duration = Duration::from_secs(45);
const CHECK_EVERY: Duration = Duration::from_millis(200);
const OPEN_TIME_MAX: Duration = Duration::from_secs(2);

/// The defect if an operator would undo a change of this server's role that is made by SQL or
/// through Patroni.
pub(super) async fn interference(
    node: &Node,
    task: Task<'_>,
) -> Result<Option<Defect>, SqlFailure> {
    // Roles stay in a database that has left its operator, so a setting must agree.
    const MARKS: &str = "
        SELECT current_setting('cnpg.config_sha256', true) IS NOT NULL,
               to_regrole('_crunchyrepl') IS NOT NULL AND current_setting('cluster_name') LIKE '%-ha',
               to_regrole('robot_zmon') IS NOT NULL AND current_setting('bg_mon.listen_address', true) IS NOT NULL";
    const OPERATORS: [&str; 3] = [
        "CloudNativePG, which demotes a server that SQL has promoted. Name its Cluster in \
         `cloudnative_pg`",
        "Crunchy's or Percona's operator, which undoes a promotion. Change its object with an \
         `exec` or `http` stage",
        "Zalando's operator, which lifts the fence. Change its object with an `exec` or `http` \
         stage",
    ];
    if task.op.provider().is_some() || task.op.spanning_patroni().is_some() {
        return Ok(None);
    }

    let row = node.session.row(MARKS, &[], task.statement()).await?;
    let Some(operator) = (0..OPERATORS.len())
        .find(|at| row.get(at))
        .map(|at| OPERATORS[at])
    else {
        return Ok(None);
    };

    let what = format!(
        "{} seems to be managed by {operator}",
        task.op.name_of(&node.spec)
    );
    if task.op.ignore_operator {
        return Ok(Some(Defect::new(
            Concern::Note,
            format!("{what}; `ignore_operator` allows the move"),
        )));
    }

    // Neither concern keeps a replaced writer from being fenced.
    let concern = if node.facts.in_recovery {
        Concern::Promotion
    } else {
        Concern::Handover
    };
    Ok(Some(
        Defect::new(
            concern,
            format!("{what}, or set `ignore_operator: true` on the cluster"),
        )
        .permanent(),
    ))
}

/// Waits for the restart with which CloudNativePG changes `archive_mode` after a promotion. The
/// server refuses logins until its sessions have ended, so clients must not be sent there before.
pub(super) async fn await_restart(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let patience =
        RESTART_BEGINS_WITHIN + REPLICA_RESTARTS_WITHIN * node.restarts.saturating_sub(1);
    let begun = task
        .deadline
        .within(patience.min(task.deadline.left() * 2 / 3));
    if node.has_awaited_restart || !needs_restart(node, task).await {
        return Ok(());
    }

    loop {
        // The statement ends its own session, so it always fails.
        let _ = node
            .session
            .simple(
                "SELECT pg_terminate_backend(pg_backend_pid())",
                task.statement(),
            )
            .await;
        let has_time = task
            .deadline
            .less(OPEN_TIME_MAX)
            .sleep(CHECK_EVERY)
            .await
            .is_ok();
        match Node::connect(task, &node.spec, task.or_distant(OPEN_TIME_MAX)).await {
            Ok(again) => *node = again,
            Err(_) if has_time => continue,
            Err(error) => {
                return Err(stopped(
                    &format!("{} is being restarted by its operator", node.region()),
                    &error,
                ));
            }
        }

        if !has_time
            || (!node.facts.in_recovery && (begun.over() || !needs_restart(node, task).await))
        {
            node.has_awaited_restart = true;
            return node.take_lock(task).await;
        }
    }
}

pub(super) async fn needs_restart(node: &Node, task: Task<'_>) -> bool {
    if task.op.provider().is_none() {
        return false;
    }

    let row = node
        .session
        .row(
            "SELECT current_setting('archive_mode') = 'always'",
            &[],
            task.statement(),
        )
        .await;
    row.map_or(true, |row| row.get(0))
}
