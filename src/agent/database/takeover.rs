//! The steps at the new writer: catch up, be promoted, let applications in.

use std::time::Duration;

use tokio_postgres::types::PgLsn;

use super::node::{Node, pause};
use super::record::{self, Entry, Notes, Stage, fenced_roles, in_transaction, quoted};
use super::words::{bytes_between, lag};
use super::{Task, not_applied, patroni, proof, stopped, written};
use crate::agent::{Step, unknown};
use crate::io::Deadline;
use crate::io::postgres::SqlFailure;
use crate::workflow::{Outcome, Retry};

/// Time limit for opening a lost session again at a node that is being promoted, each time.
const OPEN_TIME_MAX: Duration = Duration::from_secs(3);
/// Part of an attempt's time that is kept to confirm the promotion.
const CONFIRM_TIME: Duration = Duration::from_secs(2);
/// The longest time that `pg_promote` itself may wait.
const PROMOTE_TIME_MAX: Duration = Duration::from_secs(300);

/// This many checks in a row must find that replay waits at the same position, with all of the log received: after
/// fewer it may have been about to continue.
const STARVED_LOOKS: u32 = 4;

/// Waits until a standby has replayed every record of the log that ends before a position.
///
/// The position itself may never be reached. A primary writes its log in whole pages, ahead of any commit, so that a
/// position can lie within a record; the rest of that record never arrives if the primary is gone. Replay then waits
/// for it, and has replayed everything that is complete.
pub(super) async fn replay(target: &mut Node, task: &Task, to: PgLsn, until: Deadline) -> Step<()> {
    let region = target.region().to_owned();
    let (mut last, mut starved_looks) = (None, 0);
    loop {
        let facts = target.refresh(task.statement()).await;
        let facts = facts.map_err(|error| stopped(&format!("{region}: cannot see how far it is"), &error))?;
        let seen = Some((facts.replayed, facts.received));
        let starved = facts.starved && facts.received >= to && seen == last;
        starved_looks = if starved { starved_looks + 1 } else { 0 };
        last = seen;
        if !facts.in_recovery {
            let why = format!("{region} was promoted by somebody else meanwhile");
            return Err(not_applied(why, Retry::Backoff));
        }
        if facts.replayed >= to || starved_looks >= STARVED_LOOKS {
            return Ok(());
        }
        if facts.paused {
            return Err(not_applied(paused(&region), Retry::Backoff));
        }
        if !pause(until).await {
            let behind = bytes_between(facts.replayed, to);
            let why = format!(
                "{region} is {behind} bytes short of {to} and has not caught up: {}",
                lag(&region, facts)
            );
            return Err(not_applied(why, Retry::Backoff));
        }
    }
}

/// Why a standby whose replay is paused is not promoted: a promotion would end the pause, which somebody may still
/// need.
pub(super) fn paused(region: &str) -> String {
    format!("replay is paused on {region}: SELECT pg_wal_replay_resume() there, if nobody needs the pause")
}

/// Promotes a standby. Returns the log position at which it took over.
pub(super) async fn promote(target: &mut Node, task: &Task) -> Step<PgLsn> {
    let (region, before) = (target.region().to_owned(), target.facts.timeline);
    tracing::info!(region, "promoting");
    let refused = match &task.op.patroni {
        Some(rest) => match patroni::promote(task, rest, target).await {
            Err(refused @ Outcome::NotApplied { .. }) => return Err(refused),
            // Patroni may have been told, even if its answer was lost.
            _ => None,
        },
        None => ask_to_promote(target, task).await,
    };
    confirm(target, task, before, refused).await?;
    let row = target
        .session
        .row("SELECT coalesce(pg_last_wal_replay_lsn(), pg_current_wal_flush_lsn())", &[], task.statement())
        .await;
    Ok(row.map_or(target.facts.replayed, |row| row.get(0)))
}

/// Has the server promote itself. Returns the outcome if it refuses.
async fn ask_to_promote(target: &Node, task: &Task) -> Option<Outcome> {
    let region = target.region();
    let wait = task.deadline.less(CONFIRM_TIME).left().min(PROMOTE_TIME_MAX);
    let seconds = i32::try_from(wait.as_secs()).unwrap_or(i32::MAX).max(1);
    let asked = target
        .session
        .row("SELECT pg_promote(true, $1)", &[&seconds], task.deadline.less(CONFIRM_TIME / 2))
        .await;
    // An error that the server reports before it has done anything. Class 57 (the server is shutting down) proves
    // nothing; "recovery is not in progress" (55000) means that it was promoted before.
    let refused = asked.as_ref().err().filter(|error| {
        error.state.as_ref().is_some_and(|state| !state.code().starts_with("57") && state.code() != "55000")
    });
    refused.map(|error| not_applied(format!("{region} cannot be promoted: {error}"), Retry::Backoff))
}

/// Checks until the node is out of recovery and on a newer timeline.
async fn confirm(target: &mut Node, task: &Task, before: u32, mut refused: Option<Outcome>) -> Step<()> {
    let region = target.region().to_owned();
    let mut last;
    loop {
        match target.refresh(task.statement()).await {
            Ok(facts) if !facts.in_recovery && facts.timeline > before => return Ok(()),
            Ok(facts) if !facts.in_recovery => {
                last = format!("it is out of recovery on timeline {}, where it was before", facts.timeline);
            }
            Ok(_) => {
                if let Some(outcome) = refused.take() {
                    return Err(outcome);
                }
                last = "it is still in recovery".to_owned();
            }
            Err(error) => {
                last = error.to_string();
                // The session may be gone, and the lock with it.
                if let Ok(again) = Node::open(task, &target.spec, OPEN_TIME_MAX).await {
                    match again.lock(task).await {
                        Ok(()) => *target = again,
                        Err(stale @ Outcome::Stale { .. }) => return Err(stale),
                        // The node was told to become the writer all the same, so keep checking.
                        Err(other) => other.words().1.clone_into(&mut last),
                    }
                }
            }
        }
        if !pause(task.deadline.less(CONFIRM_TIME / 4)).await {
            return Err(unknown(format!(
                "{region} was told to become the writer, and nobody knows whether it has: {last}"
            )));
        }
    }
}

/// The result of letting applications in at a new writer.
pub(super) struct TakenOver {
    /// Roles that got their login back.
    pub roles: Vec<String>,
    /// How it was proven that applications can write.
    pub words: String,
}

/// Makes a promoted node the writer for applications: writes the record, gives logins back, and proves that a commit is
/// acknowledged. Repeating it does no harm.
pub(super) async fn take_over(
    target: &Node,
    task: &Task,
    owed: Option<&str>,
    notes: Notes,
) -> Step<TakenOver> {
    let region = target.region();
    let promoted = notes.promoted;
    let roles = give_logins(target, task, owed, notes).await?;
    let cannot = |why: String| {
        let why = format!("{region} is the writer, but applications cannot write: {why}");
        not_applied(why, Retry::Backoff)
    };
    let mut words = written::prove(target, task).await.map_err(cannot)?;
    if let Some((role, _)) = &task.op.application.proof {
        proof::can_write(target, task, role).await.map_err(cannot)?;
        words.push_str(&format!("; a write as `{role}` succeeds"));
    }
    // Record for later checks that a commit was proven.
    let notes = Notes { written: true, promoted, ..Notes::default() };
    let timeline = target.facts.timeline;
    record::write(target, task, &Entry { stage: Stage::Writer, region, timeline, owed, notes }).await?;
    Ok(TakenOver { roles, words })
}

/// Records that this node is the writer, and gives back the logins that a fence has taken, in one transaction.
pub(super) async fn give_logins(
    target: &Node,
    task: &Task,
    owed: Option<&str>,
    notes: Notes,
) -> Step<Vec<String>> {
    let region = target.region();
    let failed = |error: SqlFailure| stopped(&format!("{region}: cannot give logins back"), &error);
    let entry = Entry { stage: Stage::Writer, region, timeline: target.facts.timeline, owed, notes };
    let roles = in_transaction(target, task, "cannot give logins back", async {
        record::prepare(target, task).await?;
        record::write(target, task, &entry).await?;
        let roles = fenced_roles(target, task).await.map_err(failed)?;
        let alter: String = roles.iter().map(|role| format!("ALTER ROLE {} LOGIN;", quoted(role))).collect();
        if !roles.is_empty() {
            target.session.simple(&alter, task.statement()).await.map_err(failed)?;
        }
        const FORGET: &str = "DELETE FROM pointsman.fenced_role WHERE cluster = $1";
        target.session.query(FORGET, &[&task.op.cluster], task.statement()).await.map_err(failed)?;
        Ok(roles)
    })
    .await?;
    let read_back =
        record::read(&target.session, &task.op.cluster, task.statement()).await.map_err(failed)?;
    if !read_back.is_some_and(|record| record.token == task.call.token && record.stage == Stage::Writer) {
        return Err(not_applied(
            format!("{region}: the fence record does not read back as it was written"),
            Retry::Backoff,
        ));
    }
    tracing::info!(region, roles = roles.join(", "), "application roles have their login back");
    Ok(roles)
}
