//! Makes the servers of a region follow the writer, over the network: observes, asks [`pointsman_promotion::resync`] for
//! the next step, and performs it, until they have caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_base::Timestamp;
use pointsman_io::{Clock, Deadline, Failure};
use pointsman_promotion::resync::{self, Change, Known, Next};
use pointsman_promotion::{Log, Request, ServerId};
use pointsman_workflow::{Act, Call, DatabaseNode, Finding, LostCommits, Outcome, RejoinOp, Retry};

use super::changes::DETACH;
use super::node::{Node, REWRITE};
use super::save::{Files, KEPT, until_idle};
use super::{inspect, lock, sentinels};
use crate::database::driver::ended_by;
use crate::database::server::Depth;
use crate::database::survey::Survey;
use crate::database::task::{Task, inspection, stopped};
use crate::{Agents, CallResult, not_applied};

/// Time between two observations while the attempt waits.
const OBSERVE_EVERY: Duration = Duration::from_millis(250);
/// An attempt ends with the reason if it has waited this long without progress, however long it may take otherwise.
const STALLED_AFTER: Duration = Duration::from_secs(60);
/// The same for a server that receives or loads a copy. Redis itself ends a transfer that stalls.
const COPIED_WITHIN: Duration = Duration::from_secs(3600);
/// Part of the time limit that a wait leaves for the last observation and the outcome.
const RESERVE: Duration = Duration::from_secs(2);

pub(crate) async fn perform(agents: &Agents, call: &Call, op: &RejoinOp, deadline: Deadline) -> Outcome {
    if call.act == Act::Observe {
        return not_applied("the next attempt continues where the last one ended", Retry::Backoff);
    }
    // Without a token, its locks yield to every move.
    let yielding = Call { act: Act::Apply, ..inspection("rejoin", &op.database, deadline) };
    let task = Task { agents, call: &yielding, op: &op.database, deadline };
    let attempt = Attempt {
        task,
        call,
        key: call.idempotency_key(),
        began: Clock.now().wall,
        policy: op.lost_commits,
        survey: Survey::open(task, |_| true).await,
        saved: Vec::new(),
        files: Vec::new(),
        done: BTreeMap::new(),
    };
    attempt.run().await.unwrap_or_else(|outcome| outcome)
}

/// Tests whether the region's servers could save their data and follow a writer. Changes nothing.
pub(crate) async fn ready(agents: &Agents, op: &RejoinOp, deadline: Deadline) -> Vec<Finding> {
    let call = inspection("ready", &op.database, deadline);
    let task = Task { agents, call: &call, op: &op.database, deadline };
    let own = task.op.nodes.iter().filter(|spec| spec.region == task.op.region);
    let findings = join_all(own.map(|spec| async move {
        let found = obstacle(task, spec).await.unwrap_or_else(|failure| {
            Some(format!("{} cannot be inspected: {}", task.op.name_of(spec), failure.description))
        });
        found.map(Finding::stops)
    }));
    findings.await.into_iter().flatten().collect()
}

async fn obstacle(task: Task<'_>, spec: &DatabaseNode) -> Result<Option<String>, Failure> {
    let (mut node, name) =
        (Node::connect(task, spec, task.deadline.left() / 2).await?, task.op.name_of(spec));
    if let Some(defect) = inspect::permissions(&mut node, task, &name).await? {
        return Ok(Some(defect.what));
    }
    Ok((node.setting(task, "enable-protected-configs").await? == "no").then(|| cannot_keep(&name)))
}

fn cannot_keep(name: &str) -> String {
    format!(
        "{name} cannot save its data under a name that a resynchronisation does not overwrite: start it with \
         `enable-protected-configs yes`, or copy its RDB file and rejoin it by hand"
    )
}

/// A reason to observe again shortly. The attempt ends if `progress` stays the same for the time `limit`.
struct Wait {
    why: String,
    progress: u64,
    limit: Duration,
}

struct Attempt<'a> {
    task: Task<'a>,
    call: &'a Call,
    key: String,
    began: Timestamp,
    policy: LostCommits,
    survey: Survey<'a, Node>,
    /// The servers that it has saved, each with its log at that time.
    saved: Vec<(ServerId, Log)>,
    /// The files that hold their data.
    files: Vec<(ServerId, String)>,
    /// The last change to each server.
    done: BTreeMap<ServerId, Change>,
}

impl Attempt<'_> {
    fn request(&self) -> Request<'_> {
        let (op, act, token, approval) = (self.task.op, Act::Apply, self.call.token, self.call.approval());
        Request { op, act, key: &self.key, token, approval, began: self.began, done: &[], patient: true }
    }

    fn name(&self, id: ServerId) -> String {
        self.task.op.name_of(&self.task.op.nodes[id])
    }

    fn offset(&self, id: ServerId) -> u64 {
        self.survey.snapshot().state(id).map_or(0, |state| state.log.position())
    }

    fn next(&mut self) -> CallResult<(ServerId, Next)> {
        let nodes = &self.task.op.nodes;
        let source = |id: ServerId| {
            let address = &self.survey.session(id).ok()?.state.source.as_ref()?.address;
            nodes.iter().position(|node| node.target.address == *address)
        };
        let sources: Vec<Option<ServerId>> = (0..nodes.len()).map(source).collect();
        let known = Known { sources: &sources, saved: &self.saved };
        resync::next(self.survey.snapshot(), &self.request(), known, self.policy).map_err(ended_by)
    }

    async fn run(mut self) -> CallResult<Outcome> {
        let (mut goal, mut stalled) = (None, None::<((u64, Duration), Deadline)>);
        loop {
            let (writer, next) = self.next()?;
            let wait = match next {
                Next::Change(id, change) => self.change(id, writer, change).await.map(|()| None)?,
                Next::Await(id) => Some(self.awaited(id, writer)),
                Next::CatchUp => match self.behind(*goal.get_or_insert(self.offset(writer))) {
                    None => return Ok(self.finished(writer).await),
                    wait => wait,
                },
            };
            if let Some(Wait { why, progress, limit }) = wait {
                let unchanged = stalled.filter(|(before, _)| *before == (progress, limit));
                let until = unchanged.map_or_else(|| self.patience().within(limit), |(_, until)| until);
                stalled = Some(((progress, limit), until));
                until.sleep(OBSERVE_EVERY).await.map_err(|_| not_applied(why, Retry::Backoff))?;
            }
            self.survey.retry(Depth::State).await;
        }
    }

    /// When every wait ends.
    fn patience(&self) -> Deadline {
        self.task.deadline.less(RESERVE.min(self.call.timeout / 4))
    }

    fn awaited(&mut self, id: ServerId, writer: ServerId) -> Wait {
        let (name, writer) = (self.name(id), self.name(writer));
        let absence =
            self.survey.snapshot().absent().find(|(absent, _)| *absent == id).map(|(_, it)| it.clone());
        let is_copying =
            self.survey.session(id).is_ok_and(|node| node.state.source.as_ref().is_some_and(|it| it.copying));
        let (why, limit) = match absence {
            // A server refuses commands while it loads a copy, and may not answer while it discards its data.
            Some(absence) => {
                let limit = match (self.done.contains_key(&id), absence.down) {
                    (true, false) => COPIED_WITHIN,
                    (false, true) => Duration::ZERO,
                    _ => STALLED_AFTER,
                };
                (format!("{name} does not answer: {}", absence.why), limit)
            }
            None if is_copying => (format!("{name} is still receiving a copy from {writer}"), COPIED_WITHIN),
            None => (
                format!("{name} cannot connect to {writer}: check its log, masteruser and masterauth"),
                STALLED_AFTER,
            ),
        };
        Wait { why, progress: id as u64, limit }
    }

    /// Waits for the slowest server, unless all have reached the offset `goal`.
    fn behind(&self, goal: u64) -> Option<Wait> {
        let targets = resync::targets(self.survey.snapshot(), &self.request());
        let (progress, id) = targets.into_iter().map(|id| (self.offset(id), id)).min()?;
        let why = format!("{} follows the writer, but has only {progress} of {goal} bytes", self.name(id));
        (progress < goal).then_some(Wait { why, progress, limit: STALLED_AFTER })
    }

    /// Performs a change, but only if the rules chose it while this attempt held the server's lock. A promotion of the
    /// server ends the session with that lock, so that no command of this attempt can follow it.
    async fn change(&mut self, id: ServerId, writer: ServerId, change: Change) -> CallResult<()> {
        let (task, name, source) = (self.task, self.name(id), &self.task.op.nodes[writer]);
        let failed = |failure: Failure| stopped(&name, &failure);
        let node = self.survey.session(id)?;
        if !node.locked {
            lock::take(node, task).await?;
            if let Some(why) = sentinels::release(node, task, source).await.map_err(failed)? {
                return Err(not_applied(format!("{name} was not changed, because {why}"), Retry::Backoff));
            }
            return node.change(task, "a restart would undo a change of its source", &[REWRITE]).await;
        }
        if !lock::holders(self.survey.session(writer)?, task).await.map_err(failed)?.is_empty() {
            return Err(not_applied(
                format!("another stage is acting on {}", self.name(writer)),
                Retry::Backoff,
            ));
        }
        let (until, node) = (self.patience(), self.survey.session(id)?);
        match change {
            Change::Detach => {
                node.change(task, "cannot end its replication", &[DETACH[0], DETACH[1], REWRITE]).await?
            }
            Change::Save => {
                let log = node.log();
                self.files.push((id, save(node, task, until).await?));
                self.saved.push((id, log));
            }
            Change::Repoint | Change::Replace(_) => {
                let (host, port) = (&source.target.address.host, source.target.address.port.to_string());
                let saved = self.files.iter().rfind(|(saved, _)| *saved == id).map(|(_, path)| path.as_str());
                pointsman_log::info!(server = name, saved, "following the writer");
                node.change(task, "cannot follow the writer", &[&["REPLICAOF", host, &port], REWRITE])
                    .await?;
                lock::release(node, task).await;
            }
        }
        self.done.insert(id, change);
        Ok(())
    }

    async fn finished(mut self, writer: ServerId) -> Outcome {
        let (writer, mut sentences, mut outputs) = (self.name(writer), Vec::new(), BTreeMap::new());
        let is_resumed = self.call.attempt > 1;
        for id in resync::targets(self.survey.snapshot(), &self.request()) {
            let name = self.name(id);
            sentences.push(match self.done.get(&id) {
                Some(Change::Replace(None)) => format!("{name} has a new copy of the data, and follows {writer}"),
                Some(Change::Replace(Some(bytes))) => format!(
                    "{name} has a new copy of the data, and follows {writer}; it had {bytes} bytes of replication \
                     stream that {writer} lacks"
                ),
                Some(_) => format!("{name} was repointed, and follows {writer}"),
                None => format!("{name} follows {writer}"),
            });
            let own = self.files.iter().filter(|(saved, _)| *saved == id);
            sentences.extend(own.map(|(_, path)| format!("its old data is saved on its host, in {path}")));
            if is_resumed
                && !self.done.contains_key(&id)
                && let Ok(node) = self.survey.session(id)
                && let Ok(files) = Files::of(node, self.task).await
            {
                sentences.push(format!(
                    "if an earlier attempt saved its old data, that is in {}{KEPT}*",
                    files.usual()
                ));
            }
        }
        let replaced = self.done.values().filter_map(|change| match change {
            Change::Replace(bytes) => Some(*bytes),
            _ => None,
        });
        let replaced: Vec<Option<u64>> = replaced.collect();
        let method = match (replaced.is_empty(), self.done.is_empty()) {
            (false, _) => "copy",
            (true, false) => "repoint",
            (true, true) if is_resumed => "resumed",
            (true, true) => "none",
        };
        outputs.insert("method".to_owned(), method.to_owned());
        // Servers of one history hold the same writes.
        let bytes = replaced.into_iter().collect::<Option<Vec<u64>>>().and_then(|all| all.into_iter().max());
        outputs.extend(bytes.map(|bytes| ("saved_bytes".to_owned(), bytes.to_string())));
        let paths: Vec<&str> = self.files.iter().map(|(_, path)| path.as_str()).collect();
        outputs.extend((!paths.is_empty()).then(|| ("saved".to_owned(), paths.join(", "))));
        Outcome::applied_owing(sentences.join("; "), outputs, Vec::new())
    }
}

/// Saves all of a server's data in a file that is kept, and returns its path.
async fn save(node: &mut Node, task: Task<'_>, until: Deadline) -> CallResult<String> {
    let name = node.name(task);
    let failed = |failure: Failure| stopped(&format!("{name} cannot save its data"), &failure);
    let refuse = |why: String| not_applied(format!("{why}. Its data was not changed"), Retry::Backoff);
    until_idle(node, task, until).await.map_err(failed)?;
    let files = Files::of(node, task).await.map_err(failed)?;
    let saving = files.begin(node, task).await.map_err(failed)?;
    let saving = saving.map_err(|why| refuse(format!("{name} cannot save its data: {why}")))?;
    if !saving.is_kept {
        return Err(refuse(cannot_keep(&name)));
    }
    match saving.finish(node, task, until).await.map_err(failed)? {
        Some(true) => Ok(saving.path),
        Some(false) => {
            Err(refuse(format!("{name} could not save {}: check its log and disk space", saving.path)))
        }
        None => Err(refuse(format!("{name} is still saving its data: raise the stage's `attempt_timeout`"))),
    }
}
