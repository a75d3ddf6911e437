//! Fences one server: no application can write there any more.
//!
//! ```text
//!  `fencing` is recorded, and replicates
//!    └► read_only: waits for statements and commits under way, then refuses all others; open transactions cannot end in a commit
//!         └► sessions are ended, so that applications look for the new writer
//!              └► a write as an application is refused: proof
//!                   └► `fenced` is recorded: everything that applications wrote lies before it
//!                        └► MySQL: super_read_only, kept over restarts
//! ```

use std::time::Duration;

use pointsman_io::mysql::{MysqlFailure, Product, ServerRole};
use pointsman_promotion::{Concern, Defect, Notes, RejoinStage};
use pointsman_workflow::RetryAdvice;

use super::node::Node;
use super::proof::{self, Writes};
use super::settings::starts_read_only;
use super::{record, writers};
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};
use pointsman_attempt::{Fencing, ProvenFence, WriterEntry};

/// How long `read_only` may wait for statements that hold locks, before their sessions are ended.
const COMMITS_END_WITHIN: &str = "SET SESSION lock_wait_timeout = 1";
/// The first version of MariaDB with `read_only = NO_LOCK_NO_ADMIN`.
const NO_ADMIN_SINCE: (u32, u32, u32) = (12, 0, 0);
/// Lock wait timeout.
const LOCKED: u16 = 1205;
/// How long it may take in all until the server refuses writes.
const SHUT_TIME_MAX: Duration = Duration::from_secs(15);
/// How long ending sessions may take. Those that are left can only read.
const SESSIONS_TIME_MAX: Duration = Duration::from_secs(3);
/// The sessions of applications and people, without those of Pointsman, of standbys and of the
/// server itself.
const SESSIONS: &str = "SELECT id FROM information_schema.processlist WHERE command NOT IN \
     ('Binlog Dump', 'Binlog Dump GTID', 'Daemon') AND user NOT IN ('system user', \
     'event_scheduler', 'unauthenticated user', SUBSTRING_INDEX(USER(), '@', 1))";
const SOME: &str = "ORDER BY id LIMIT 500";
/// Sessions that may hold locks, and whose next statement has not begun to change anything.
const BETWEEN_STATEMENTS: &str = "time >= 1 AND (command = 'Sleep' OR state IN ('Waiting for \
                                  backup lock', 'Waiting for global read lock'))";
/// How long the fence of the current writer waits for running statements. New writes wait
/// meanwhile.
const STATEMENTS_END_WITHIN: Duration = Duration::from_secs(8);
const NOT_ENDED: &str = "The fence does not end it, because changes to MyISAM, Aria or MEMORY \
                         tables cannot be rolled back";
/// The session has already ended, or belongs to an administrator whose sessions this user may not
/// kill.
const LEFT_ALONE: [u16; 3] = [1094, 1095, 1227];

/// How long a user whose privileges are not visible is given to connect again and show that it can
/// still write.
const RECONNECTS_WITHIN: Duration = Duration::from_secs(1);

/// Fences a server. The caller holds its lock.
pub(super) async fn fence(
    node: &mut Node,
    task: Task<'_>,
    fencing: Fencing,
    begun: &mut Option<Vec<String>>,
) -> CallResult<ProvenFence> {
    let region = node.region().to_owned();
    let wrote = node.role() != ServerRole::Idle;
    let recorded = fencing.record;
    let notes = Notes {
        was_writer: Some(fencing.was_writer),
        ..Notes::default()
    };
    let entry = WriterEntry {
        number: None,
        owed: None,
        notes,
    };
    let may_bypass = recorded
        && writers::sessions(node, task)
            .await
            .is_ok_and(|users| !users.unknown.is_empty());

    // Read this first: once the fence sets `read_only`, the configured value is no longer visible.
    let comes_back = starts_read_only(node, task)
        .await
        .is_ok_and(|known| known == Some(false));

    // The fence sets `read_only = ON`, which would lower a stricter value of MariaDB for good.
    if recorded || node.state.product == Product::Mariadb {
        unseal(node, task).await?;
    }
    if recorded {
        record::write(node, task, RejoinStage::Fencing, &entry).await?;
    }

    // From here on applications may be without a writer, even if Pointsman ends.
    *begun = wrote.then(Vec::new);
    if fencing.was_writer {
        shut_between_statements(node, task).await?;
    } else {
        shut(node, task).await?;
    }

    pointsman_log::info!(region, "the server refuses writes");
    end_sessions(node, task)
        .await
        .map_err(|error| unfinished(&region, &error))?;
    let mut description = match proof::writes(node, task).await {
        Writes::Refused { user } => format!("a write as `{user}` is refused"),
        Writes::Accepted { user } => {
            let why = format!(
                "{region}: the fence does not hold: `{user}` can still write at {}, because it has \
                 a privilege that bypasses read_only (READ ONLY ADMIN, SUPER)",
                node.spec.target.address
            );
            return Err(not_applied(why, RetryAdvice::Backoff));
        }
        Writes::NotTried => "read_only is ON".to_owned(),
        Writes::Unproven { why } => format!("read_only is ON; no write was tried: {why}"),
    };

    if recorded {
        record::write(node, task, RejoinStage::Fenced, &entry).await?;
    }

    seal(node, task).await?;
    if comes_back {
        description.push_str(
            "; it would accept writes again after a restart: write `read_only = ON` into its \
             configuration",
        );
    }

    let executed = node.current(task).await?.executed.clone();
    pointsman_log::info!(region, %executed, proof = description, "fenced");
    let position = ("fence_gtids", executed.to_string());
    node.fenced_at = Some(executed);
    if may_bypass {
        let _ = task.deadline.sleep(RECONNECTS_WITHIN).await;
    }

    Ok(ProvenFence {
        proof: description,
        position,
    })
}

/// Lets administrators write again, which is needed to write the fence record.
pub(super) async fn unseal(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let statement = match node.state.product {
        Product::Mysql => "SET GLOBAL super_read_only = OFF",
        Product::Mariadb => {
            if node.version() < NO_ADMIN_SINCE || !node.current(task).await?.super_read_only {
                return Ok(());
            }
            node.has_lowered_read_only = true;
            "SET GLOBAL read_only = ON"
        }
    };
    node.change(task, "cannot let administrators write", statement)
        .await
}

/// Shuts out administrators as well: on MySQL now and after every restart, and on MariaDB if they
/// were shut out before [`unseal`].
pub(super) async fn seal(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let (doing, statement) = match node.state.product {
        Product::Mysql => (
            "cannot keep the fence over restarts",
            "SET PERSIST super_read_only = ON",
        ),
        Product::Mariadb if node.has_lowered_read_only => (
            "cannot shut out administrators",
            "SET GLOBAL read_only = NO_LOCK_NO_ADMIN",
        ),
        Product::Mariadb => return Ok(()),
    };
    node.has_lowered_read_only = false;
    node.change(task, doing, statement).await
}

/// Lets running statements finish. One that changes a table without transactions cannot be rolled
/// back, and its half would stop the replicas. Pointsman's user cannot see which tables a statement
/// changes.
async fn shut_between_statements(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let region = node.region().to_owned();
    let failed = |error: MysqlFailure| stopped(&format!("{region}: cannot refuse writes"), &error);
    let spec = node.spec.clone();
    let wait = STATEMENTS_END_WITHIN
        .min(task.deadline.left() / 2)
        .as_secs()
        .max(1);
    node.change(
        task,
        "cannot fence",
        &format!("SET SESSION lock_wait_timeout = {wait}"),
    )
    .await?;
    let end_idle_sessions = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let mut helper = Node::connect(task, &spec, task.statement().left()).await?;
        loop {
            let sessions = helper
                .sql(task, &format!("{SESSIONS} AND {BETWEEN_STATEMENTS} {SOME}"))
                .await?;
            for id in sessions.iter().flatten().flatten() {
                kill(&mut helper, task, id).await?;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };

    // The statement must end either way, because its session is used again.
    let helping = async {
        let ended: Result<(), MysqlFailure> = end_idle_sessions.await;
        pointsman_log::warn!(region, ?ended, "idle sessions cannot be ended");
        std::future::pending().await
    };
    let shut = tokio::select! {
        shut = node.sql(task, "SET GLOBAL read_only = ON") => shut,
        never = helping => never,
    };
    node.change(task, "cannot fence", COMMITS_END_WITHIN)
        .await?;
    let Err(MysqlFailure {
        code: Some(LOCKED), ..
    }) = shut
    else {
        return shut.map(drop).map_err(failed);
    };

    let running = node
        .sql(
            task,
            &format!("{SESSIONS} AND command <> 'Sleep' AND time >= {wait} {SOME}"),
        )
        .await;
    let running = running.map_err(failed)?.into_iter().flatten().flatten();
    let ends: String = running.take(20).map(|id| format!(" KILL {id};")).collect();
    let how = if ends.is_empty() {
        String::new()
    } else {
        format!(", or end it on {region}:{ends}")
    };
    let why = format!(
        "{region}: a statement still holds a write lock after {wait} s. {NOT_ENDED}. Wait for \
         it{how}"
    );
    Err(not_applied(why, RetryAdvice::After(STATEMENTS_END_WITHIN)))
}

/// The defect if a write has been running for so long that a fence would probably stop all others
/// in vain.
pub(super) async fn long_write(
    node: &mut Node,
    task: Task<'_>,
    name: &str,
) -> Result<Option<Defect>, MysqlFailure> {
    const WRITES: &str = "info RLIKE \
         '^[[:space:]]*(insert|update|delete|replace|load|alter|create|optimize|repair)'";
    let seconds = STATEMENTS_END_WITHIN.as_secs();
    let sessions = node
        .sql(
            task,
            &format!("{SESSIONS} AND time >= {seconds} AND {WRITES} {SOME}"),
        )
        .await?;
    let ends: Vec<String> = sessions
        .into_iter()
        .flatten()
        .flatten()
        .take(20)
        .map(|id| format!("KILL {id};"))
        .collect();
    let what = format!(
        "a write has been running on {name} for more than {seconds} s. {NOT_ENDED}. Wait for it, \
         or end it"
    );
    Ok((!ends.is_empty()).then(|| Defect::new(Concern::Handover, what).fix(ends)))
}

/// Ends the statements that hold locks. What a replaced server commits is lost anyway.
async fn shut(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let region = node.region().to_owned();
    let until = task.deadline.within(SHUT_TIME_MAX);
    node.change(task, "cannot fence", COMMITS_END_WITHIN)
        .await?;
    loop {
        match node.sql(task, "SET GLOBAL read_only = ON").await {
            Ok(_) => return Ok(()),
            Err(MysqlFailure {
                code: Some(LOCKED), ..
            }) if !until.over() => {
                end_sessions(node, task)
                    .await
                    .map_err(|error| unfinished(&region, &error))?;
            }
            Err(error) => return Err(stopped(&format!("{region}: cannot refuse writes"), &error)),
        }
    }
}

async fn end_sessions(node: &mut Node, task: Task<'_>) -> Result<(), MysqlFailure> {
    let until = task.deadline.within(SESSIONS_TIME_MAX);
    loop {
        let sessions = node.sql(task, &format!("{SESSIONS} {SOME}")).await?;
        for id in sessions.iter().flatten().flatten() {
            kill(node, task, id).await?;
            if until.over() {
                return Ok(());
            }
        }

        if sessions.is_empty() || until.sleep(Duration::from_millis(50)).await.is_err() {
            return Ok(());
        }
    }
}

pub(super) async fn kill(node: &mut Node, task: Task<'_>, id: &str) -> Result<(), MysqlFailure> {
    match node.sql(task, &format!("KILL {id}")).await {
        Err(MysqlFailure {
            code: Some(code), ..
        }) if LEFT_ALONE.contains(&code) => Ok(()),
        killed => killed.map(drop),
    }
}

fn unfinished(region: &str, error: &MysqlFailure) -> pointsman_workflow::Outcome {
    stopped(
        &format!("{region}: cannot end the applications' sessions"),
        error,
    )
}
