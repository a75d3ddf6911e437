//! Makes the MySQL or MariaDB server on this host follow the writer.

mod attempt;
mod backup;
mod clone;
mod contents;
pub(in crate::database) mod installation;
mod replace;
mod source;

use std::io;
use std::path::PathBuf;

use pointsman_config::{CopyMethod, HostProduct};
use pointsman_io::Deadline;
use pointsman_promotion::ServerId;
use pointsman_workflow::{Call, DatabaseOp, Outcome, ReadinessFinding, RejoinOp, RetryAdvice};

use self::attempt::Attempt;
use self::installation::{Directory, Host};
use crate::database::host::{self, RESERVE};
use crate::database::rejoin::{Terms, drive};
use crate::database::task::{Task, inspection};
use crate::{Agents, CallResult, not_applied};

pub(crate) async fn perform(
    agents: &Agents,
    call: &Call,
    op: &RejoinOp,
    deadline: Deadline,
) -> Outcome {
    let attempt = async {
        let (host, id) = local_server(agents, &op.database)?;
        settle_exchange(Directory::of(&host))
            .await
            .map_err(host::failed)?;
        if let Some(why) = blockers(&host).into_iter().next() {
            return Err(not_applied(why, RetryAdvice::Backoff));
        }

        let _alone = host::begin(Directory::of(&host), call)?;
        let deadline = deadline.less(RESERVE);
        let observing = inspection("rejoin", &op.database, deadline);
        let task = Task {
            agents,
            call: &observing,
            op: &op.database,
            deadline,
        };
        let mut attempt = Attempt::open(task, Terms::new(call, op), &host, id).await;
        attempt.discard_copies().await;
        drive(attempt, deadline).await
    };
    Box::pin(attempt).await.unwrap_or_else(|outcome| outcome)
}

/// Tests the agent's configuration, and whether the server could get a copy of another one. Changes
/// nothing.
pub(crate) async fn ready(
    agents: &Agents,
    op: &RejoinOp,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    let text = |outcome: Outcome| outcome.kind_and_text().1.to_owned();
    let (host, id) = match local_server(agents, &op.database) {
        Ok(found) => found,
        Err(outcome) => return vec![ReadinessFinding::stops(text(outcome))],
    };
    let mut found: Vec<ReadinessFinding> = blockers(&host)
        .into_iter()
        .map(ReadinessFinding::stops)
        .collect();
    let observing = inspection("ready", &op.database, deadline);
    let task = Task {
        agents,
        call: &observing,
        op: &op.database,
        deadline,
    };
    let mut attempt = Attempt::open(task, Terms::new(&observing, op), &host, id).await;
    if !found.is_empty() {
        return found;
    }

    found = host::findings(Directory::of(&host), attempt.name(id)).await;
    let tables = Directory::of(&host)
        .blocking(|own| installation::memory_tables(own.data))
        .await
        .unwrap_or_default();
    if let Some(first) = tables.first() {
        found.push(ReadinessFinding::stops(format!(
            "replication stops when a restarted or rejoined replica opens a MEMORY table, because \
             it logs a transaction that empties it: {}. For each, on the primary: ALTER TABLE \
             {first} ENGINE = InnoDB;",
            pointsman_base::listed(&tables)
        )));
    }

    if attempt.survey.snapshot().state(id).is_none() {
        return found;
    }

    let other = attempt
        .survey
        .snapshot()
        .reachable()
        .map(|(other, _)| other)
        .find(|other| *other != id);
    if let Err(outcome) = attempt.check_server().await {
        found.push(ReadinessFinding::stops(text(outcome)));
    } else if let Some(other) = other
        && let Err(outcome) = attempt.check_copy(other).await
    {
        found.push(ReadinessFinding::advice(format!(
            "a rejoin may fail, and cannot copy the data: {}",
            text(outcome)
        )));
    }

    found
}

/// Completes or undoes an interrupted exchange of the data, which keeps the server from starting.
pub(in crate::database) async fn settle_exchange(directory: Directory<'_>) -> io::Result<()> {
    if !contents::is_unfinished(directory.work) {
        return Ok(());
    }

    let settled = directory.blocking(|own| match host::directory::lock(own.work)? {
        Some(_alone) => contents::settle(own),
        // An attempt is at work.
        None => Ok(()),
    });
    settled.await?
}

fn local_server(agents: &Agents, op: &DatabaseOp) -> CallResult<(Host, ServerId)> {
    host::local_server(agents, op, |product| match product {
        HostProduct::Mysql(own) => Some(own.clone()),
        HostProduct::Postgres(_) => None,
    })
}

/// The faults of the agent's file that would stop a rejoin halfway.
fn blockers(host: &Host) -> Vec<String> {
    if contents::is_unfinished(&host.work) {
        return vec![format!(
            "the data in {} is being exchanged for a copy; if that lasts, see the agent's log",
            host.data.display()
        )];
    }

    let mut programs = vec![("program", host.product.program.clone())];
    if let CopyMethod::Backup { command, tools } = &host.product.copy {
        programs.extend(
            command
                .first()
                .map(|program| ("backup", PathBuf::from(program))),
        );
        programs.extend(backup::TOOLS.map(|name| ("tools", tools.join(name))));
    }

    host::blockers(host, Directory::of(host), programs)
}
