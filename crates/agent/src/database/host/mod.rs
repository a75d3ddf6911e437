//! What the rejoins of all products share: the agent's own server, its directories and its service, and the waiting
//! between two steps.

pub(super) mod command;
pub(super) mod directory;
pub(super) mod progress;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use pointsman_config::{DatabaseHost, HostProduct};
use pointsman_io::Deadline;
use pointsman_promotion::{Counted, ServerId};
use pointsman_workflow::{Act, Call, DatabaseOp, Outcome, Retry};

use self::directory::{Directory, Layout};
use crate::{Agents, CallResult, not_applied};

/// Time between two observations while the attempt waits.
const OBSERVE_EVERY: Duration = Duration::from_millis(250);
/// An attempt ends with the reason if it has waited this long without progress, however long it may take otherwise.
pub(super) const STALLED_AFTER: Duration = Duration::from_secs(60);
/// The same for a server that is starting, whose progress is not visible.
pub(super) const STARTED_WITHIN: Duration = Duration::from_secs(600);
/// Part of the time limit that is left for the outcome.
pub(super) const RESERVE: Duration = Duration::from_millis(500);

/// The server on this host, and its position among the operation's servers. `product` selects the settings that the
/// operation needs.
pub(super) fn local_server<P>(
    agents: &Agents,
    op: &DatabaseOp,
    product: impl Fn(&HostProduct) -> Option<P>,
) -> CallResult<(DatabaseHost<P>, ServerId)> {
    let refuse = |why: String| not_applied(why, Retry::Never);
    let host = agents.host.as_deref();
    let host = host
        .ok_or_else(|| refuse("this agent has no database server: start it with `--database FILE`".into()))?;
    if host.cluster != op.cluster {
        return Err(refuse(format!(
            "this agent's server belongs to `{}`, not to `{}`",
            host.cluster, op.cluster
        )));
    }
    let id = op.nodes.iter().position(|node| node.target.address == host.server).ok_or_else(|| {
        let hint = "write `server` in the agent's file as in the daemon's configuration";
        refuse(format!("{} is not a server of `{}`: {hint}", host.server, op.cluster))
    })?;
    let product = product(&host.product).ok_or_else(|| {
        refuse(format!("the agent's file describes another database product than that of `{}`", op.cluster))
    })?;
    Ok((host.with(product), id))
}

#[allow(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn failed(error: io::Error) -> Outcome {
    not_applied(error.to_string(), Retry::Backoff)
}

/// The faults of the agent's file that would stop a rejoin halfway. `programs` are listed with the keys that name them.
pub(super) fn obstacles<P>(
    host: &DatabaseHost<P>,
    directory: Directory<'_, impl Layout>,
    programs: impl IntoIterator<Item = (&'static str, PathBuf)>,
) -> Vec<String> {
    let programs = programs.into_iter().map(|(key, path)| (key, path.to_string_lossy().into_owned()));
    let commands = [("stop", &host.stop), ("start", &host.start)];
    let commands = commands.into_iter().filter_map(|(key, command)| Some((key, command.first()?.clone())));
    let missing = commands.chain(programs).filter(|(_, program)| !crate::ready::can_run(program));
    let missing = missing
        .map(|(key, program)| format!("`{program}` is not a program: correct `{key}` in the agent's file"));
    directory.check().err().map(|why| why.to_string()).into_iter().chain(missing).collect()
}

/// Begins an attempt, which excludes all others until the file is dropped.
pub(super) fn begin(directory: Directory<'_, impl Layout>, call: &Call) -> CallResult<File> {
    let busy =
        || not_applied(format!("another stage is working on {}", directory.data.display()), Retry::Backoff);
    let alone = directory.lock().map_err(failed)?.ok_or_else(busy)?;
    if call.act == Act::Observe {
        return Err(not_applied("the next attempt continues where the last one ended", Retry::Backoff));
    }
    Ok(alone)
}

/// The result of one observation.
pub(super) enum Turn {
    Done,
    /// Observe again at once.
    Again,
    /// Observe again shortly. The attempt ends if `progress` stays the same for the time `limit`.
    Wait {
        why: String,
        progress: u64,
        limit: Duration,
    },
}

pub(super) fn wait(why: String) -> Turn {
    Turn::Wait { why, progress: 0, limit: STALLED_AFTER }
}

/// The progress and limit of the current wait, and when it ends.
#[derive(Default)]
pub(super) struct Waiting(Option<((u64, Duration), Deadline)>);

impl Waiting {
    /// Pauses before the next observation if `turn` asks for that.
    pub async fn after(&mut self, turn: Turn, deadline: Deadline) -> CallResult<()> {
        let before = self.0.take();
        let Turn::Wait { why, progress, limit } = turn else { return Ok(()) };
        let unchanged = before.filter(|(before, _)| *before == (progress, limit));
        let until = unchanged.map_or_else(|| deadline.within(limit), |(_, until)| until);
        self.0 = Some(((progress, limit), until));
        // An observation that runs out of time would find no writer, and hide the reason.
        let until = until.within(deadline.left().saturating_sub(RESERVE * 2));
        until.sleep(OBSERVE_EVERY).await.map_err(|_| not_applied(why, Retry::Backoff))
    }
}

/// Stops the server, which operators know as `name`, and waits until it has ended.
pub(super) async fn stop<P>(
    host: &DatabaseHost<P>,
    directory: Directory<'_, impl Layout>,
    name: &str,
    deadline: Deadline,
) -> CallResult<()> {
    pointsman_log::info!(server = %host.server, "stopping the database server");
    command::run(&host.stop, None, deadline).await.map_err(failed)?;
    let until = deadline.within(STALLED_AFTER);
    while directory.is_in_use() {
        let why = || format!("{name} still runs after the `stop` command");
        until.sleep(OBSERVE_EVERY).await.map_err(|_| not_applied(why(), Retry::Backoff))?;
    }
    Ok(())
}

/// Starts the server after a `change`, which is logged.
pub(super) async fn start<P>(
    host: &DatabaseHost<P>,
    name: &str,
    change: impl Debug,
    deadline: Deadline,
) -> CallResult<Turn> {
    pointsman_log::info!(server = %host.server, ?change, "starting the database server");
    command::run(&host.start, None, deadline).await.map(|_| Turn::Again).map_err(|why| {
        not_applied(
            format!("{name} may be down, because its `start` command has failed: {why}"),
            Retry::Backoff,
        )
    })
}

/// The sentences and the outputs of a completed rejoin. `lost` is the count of the data that this attempt has replaced.
pub(super) fn summary(
    directory: Directory<'_, impl Layout>,
    call: &Call,
    (name, writer): (&str, &str),
    (method, how): (&str, &str),
    lost: Option<Counted>,
) -> (Vec<String>, BTreeMap<String, String>) {
    let mut sentences = vec![format!("{name} {how} {writer}")];
    let mut outputs = BTreeMap::from([("method".to_owned(), method.to_owned())]);
    if let Some(lost) = lost.filter(|lost| !lost.is_nothing()) {
        sentences.push(format!("it had {} that {writer} lacks", lost.quantity()));
        outputs.extend(lost.exact.then(|| ("saved_transactions".to_owned(), lost.transactions.to_string())));
    }
    // An earlier attempt may have saved the data.
    let saved = directory.saved_for(&call.execution.0);
    let saved: Vec<String> = saved.iter().map(|path| path.display().to_string()).collect();
    if !saved.is_empty() {
        sentences.push(format!("its old data is saved on the agent's host, in {}", saved.join(" and ")));
        outputs.insert("saved".to_owned(), saved.join(", "));
    }
    (sentences, outputs)
}
