//! Counts the commits of a replaced server by their GTIDs.

use pointsman_cluster::GtidSet;
use pointsman_io::mysql::{MysqlFailure, Product, ServerRole};
use pointsman_io::{Clock, Failure};
use pointsman_promotion::{Continuity, Counted};
use pointsman_workflow::TookOver;

use super::node::Node;
use crate::database::task::Task;

/// Counts what a server has beyond a cut.
pub(super) async fn beyond(
    node: &mut Node,
    task: Task<'_>,
    cut: &TookOver,
) -> Result<Counted, MysqlFailure> {
    let read = if node.state.product == Product::Mysql {
        GtidSet::mysql
    } else {
        GtidSet::mariadb
    };
    let taken_over = read(&cut.snapshot)
        .ok_or_else(|| Failure::malformed("the record of the promotion has no valid GTIDs"))?;

    // The server is not read again: a replica may have got more from the writer since the cut.
    let counted = Counted {
        transactions: taken_over.lacks(&node.state.received),
        bytes: None,
        exact: !cut.late,
    };
    let continuity = continuity(node, task, &taken_over, counted.transactions).await?;
    Ok(counted.given(continuity))
}

/// Whether a primary may have given GTIDs of the cut to other transactions. `beyond`: how many it
/// has beyond the cut.
async fn continuity(
    node: &mut Node,
    task: Task<'_>,
    taken_over: &GtidSet,
    beyond: u64,
) -> Result<Continuity, MysqlFailure> {
    if node.state.role() == ServerRole::Replica {
        return Ok(Continuity::Continues);
    }

    // A server that has lost the end of its log, and has been read-only since, has nothing of its own.
    let process = Process::read(node, task).await?;
    if process.logged > 0 && node.state.received.is_behind_on(&node.state.id, taken_over) {
        return Ok(Continuity::Restored);
    }

    let Some(owed) = task.op.owed.as_deref() else {
        return Ok(Continuity::Continues);
    };
    let promoted_at = owed.took_over.as_ref().and_then(|cut| cut.written_until);
    let Some(promoted_at) = promoted_at else {
        return Ok(Continuity::Unknown);
    };

    // Everything that a server has logged since a start after the promotion must be beyond the
    // cut. The counter includes some rollbacks, so a surplus is no proof of a restore.
    let since_promotion = Clock.now().wall.as_microsecond() - promoted_at;

    // The server counts each second that has begun, so its uptime can be one second too long.
    let seconds_max = since_promotion.max(0).unsigned_abs().div_ceil(1_000_000);
    let has_restarted = process.uptime <= seconds_max;
    if owed.undone || (has_restarted && process.logged > beyond) {
        Ok(Continuity::Unknown)
    } else {
        Ok(Continuity::Continues)
    }
}

/// What a server has done since its start.
#[derive(Default)]
struct Process {
    /// In seconds.
    uptime: u64,
    /// How many transactions have written to the binary log.
    logged: u64,
}

impl Process {
    async fn read(node: &mut Node, task: Task<'_>) -> Result<Self, MysqlFailure> {
        let mut process = Self::default();
        for (pattern, total) in [
            ("Uptime", &mut process.uptime),
            ("Binlog%cache_use", &mut process.logged),
        ] {
            let show = format!("SHOW GLOBAL STATUS LIKE '{pattern}'");
            for row in node.sql(task, &show).await? {
                let value = row.get(1).and_then(|cell| cell.as_ref()?.parse().ok());
                *total += value.unwrap_or(0);
            }
        }
        Ok(process)
    }
}
