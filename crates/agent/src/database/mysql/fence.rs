//! Fences one server: no application can write there any more.
//!
//! ```text
//!  `fencing` is recorded, and replicates
//!    └► read_only: waits for commits under way, then refuses all others; open transactions cannot end in a commit
//!         └► sessions are ended, so that applications look for the new writer
//!              └► a write as an application is refused: proof
//!                   └► `fenced` is recorded: everything that applications wrote lies before it
//!                        └► MySQL: super_read_only, kept over restarts
//! ```

use std::time::Duration;

use pointsman_io::mysql::{MysqlFailure, Product, ServerRole};
use pointsman_promotion::{Notes, Stage};
use pointsman_workflow::Retry;

use super::node::Node;
use super::proof::{self, Writes};
use super::settings::starts_read_only;
use super::{record, writers};
use crate::database::server::{Entry, Fence, Fencing};
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};

/// How long `read_only` may wait for statements that hold locks, before their sessions are ended.
const COMMITS_END_WITHIN: &str = "SET SESSION lock_wait_timeout = 1";
/// Lock wait timeout.
const LOCKED: u16 = 1205;
/// How long it may take in all until the server refuses writes.
const SHUT_TIME_MAX: Duration = Duration::from_secs(15);
/// How long ending sessions may take. Those that are left can only read.
const SESSIONS_TIME_MAX: Duration = Duration::from_secs(3);
/// The sessions of applications and people, without those of Pointsman, of standbys and of the server itself.
const SESSIONS: &str = "SELECT id FROM information_schema.processlist \
    WHERE command NOT IN ('Binlog Dump', 'Binlog Dump GTID', 'Daemon') \
      AND user NOT IN ('system user', 'event_scheduler', 'unauthenticated user', SUBSTRING_INDEX(USER(), '@', 1)) \
    ORDER BY id LIMIT 500";
/// The session has already ended, or belongs to an administrator whose sessions this user may not kill.
const LEFT_ALONE: [u16; 3] = [1094, 1095, 1227];

/// How long a user whose privileges are not visible is given to connect again and show that it can still write.
const RECONNECTS_WITHIN: Duration = Duration::from_secs(1);

/// Fences a server. The caller holds its lock.
pub(super) async fn fence(
    node: &mut Node,
    task: Task<'_>,
    fencing: Fencing,
    begun: &mut Option<Vec<String>>,
) -> CallResult<Fence> {
    let region = node.region().to_owned();
    let (wrote, recorded) = (node.role() != ServerRole::Idle, fencing.record);
    let notes = Notes { was_writer: Some(fencing.was_writer), ..Notes::default() };
    let entry = Entry { number: None, owed: None, notes };
    let may_bypass =
        recorded && writers::sessions(node, task).await.is_ok_and(|users| !users.unknown.is_empty());
    // Read this first: once the fence sets `read_only`, the configured value is no longer visible.
    let comes_back = starts_read_only(node, task).await.is_ok_and(|known| known == Some(false));
    if recorded {
        unseal(node, task).await?;
        record::write(node, task, Stage::Fencing, &entry).await?;
    }
    // From here on applications may be without a writer, even if Pointsman ends.
    *begun = wrote.then(Vec::new);
    shut(node, task).await?;
    pointsman_log::info!(region, "the server refuses writes");
    end_sessions(node, task).await.map_err(|error| unfinished(&region, &error))?;
    let mut description = match proof::writes(node, task).await {
        Writes::Refused { user } => format!("a write as `{user}` is refused"),
        Writes::Accepted { user } => {
            let why = format!(
                "{region}: the fence does not hold: `{user}` can still write at {}, because it has a privilege that bypasses read_only (READ ONLY ADMIN, SUPER)",
                node.spec.target.address
            );
            return Err(not_applied(why, Retry::Backoff));
        }
        Writes::NotTried => "read_only is ON".to_owned(),
        Writes::Unproven { why } => format!("read_only is ON; no write was tried: {why}"),
    };
    if recorded {
        record::write(node, task, Stage::Fenced, &entry).await?;
    }
    seal(node, task).await?;
    if comes_back {
        description.push_str(
            "; it would accept writes again after a restart: write `read_only = ON` into its configuration",
        );
    }
    let executed = node.current(task).await?.executed.clone();
    pointsman_log::info!(region, %executed, proof = description, "fenced");
    let position = ("fence_gtids", executed.to_string());
    node.fenced_at = Some(executed);
    if may_bypass {
        let _ = task.deadline.sleep(RECONNECTS_WITHIN).await;
    }
    Ok(Fence { proof: description, position })
}

/// Lets administrators write again, which is needed to write the fence record.
pub(super) async fn unseal(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    if node.state.product != Product::Mysql {
        return Ok(());
    }
    node.change(task, "cannot let administrators write", "SET GLOBAL super_read_only = OFF").await
}

/// Shuts out administrators as well, now and after every restart.
pub(super) async fn seal(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    if node.state.product != Product::Mysql {
        return Ok(());
    }
    node.change(task, "cannot keep the fence over restarts", "SET PERSIST super_read_only = ON").await
}

async fn shut(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let region = node.region().to_owned();
    let until = task.deadline.within(SHUT_TIME_MAX);
    node.change(task, "cannot fence", COMMITS_END_WITHIN).await?;
    loop {
        match node.sql(task, "SET GLOBAL read_only = ON").await {
            Ok(_) => return Ok(()),
            Err(MysqlFailure { code: Some(LOCKED), .. }) if !until.over() => {
                end_sessions(node, task).await.map_err(|error| unfinished(&region, &error))?;
            }
            Err(error) => return Err(stopped(&format!("{region}: cannot refuse writes"), &error)),
        }
    }
}

async fn end_sessions(node: &mut Node, task: Task<'_>) -> Result<(), MysqlFailure> {
    let until = task.deadline.within(SESSIONS_TIME_MAX);
    loop {
        let sessions = node.sql(task, SESSIONS).await?;
        for id in sessions.iter().flatten().flatten() {
            match node.sql(task, &format!("KILL {id}")).await {
                Err(MysqlFailure { code: Some(code), .. }) if LEFT_ALONE.contains(&code) => {}
                killed => drop(killed?),
            }
            if until.over() {
                return Ok(());
            }
        }
        if sessions.is_empty() || until.sleep(Duration::from_millis(50)).await.is_err() {
            return Ok(());
        }
    }
}

fn unfinished(region: &str, error: &MysqlFailure) -> pointsman_workflow::Outcome {
    stopped(&format!("{region}: cannot end the applications' sessions"), error)
}
