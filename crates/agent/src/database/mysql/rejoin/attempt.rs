//! One attempt: the loop of observations and steps.

use pointsman_base::Timestamp;
use pointsman_cluster::GtidSet;
use pointsman_io::Clock;
use pointsman_io::mysql::Product;
use pointsman_promotion::rejoin::gtids::{self, Replication, Trial};
use pointsman_promotion::rejoin::{self, Next, Replacement};
use pointsman_promotion::{Request, ServerId};
use pointsman_workflow::{Act, Call, LostCommits, Outcome, Retry};

use super::super::node::Node;
use super::installation::{self, Directory, Host, Variables};
use super::source;
use crate::database::driver::ended_by;
use crate::database::host::{self, STALLED_AFTER, STARTED_WITHIN, Turn, Waiting, failed, wait};
use crate::database::server::Depth;
use crate::database::survey::Survey;
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};

/// What an attempt has done to the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Change {
    Started,
    Repointed,
    Replaced(Replacement),
}

pub(super) struct Attempt<'a> {
    /// Observes the servers. Its call has no token, so that it never ends the session of a move.
    pub task: Task<'a>,
    pub call: &'a Call,
    pub host: &'a Host,
    pub id: ServerId,
    pub survey: Survey<'a, Node>,
    key: String,
    began: Timestamp,
    policy: LostCommits,
    /// The writer that the server was pointed at since its last start, and the result.
    trial: Option<(ServerId, Trial)>,
    /// The writer's transactions when the server was first seen to follow it.
    goal: Option<GtidSet>,
    /// This attempt has stopped a replication that worked.
    has_interrupted: bool,
    done: Vec<Change>,
}

/// Whether a server neither receives nor applies transactions.
pub(super) fn is_detached(node: &Node) -> bool {
    node.state.source.as_ref().is_none_or(|source| !source.started && !source.applies)
}

impl<'a> Attempt<'a> {
    pub async fn open(
        task: Task<'a>,
        call: &'a Call,
        policy: LostCommits,
        host: &'a Host,
        id: ServerId,
    ) -> Self {
        let survey = Survey::open(task, |other| other != id).await;
        let (key, began, done) = (call.idempotency_key(), Clock.now().wall, Vec::new());
        Self {
            task,
            call,
            host,
            id,
            survey,
            key,
            began,
            policy,
            trial: None,
            goal: None,
            has_interrupted: false,
            done,
        }
    }

    fn request(&self) -> Request<'_> {
        let (op, act, token, approval) = (self.task.op, Act::Apply, self.call.token, self.call.approval());
        Request { op, act, key: &self.key, token, approval, began: self.began, done: &[], patient: true }
    }

    pub fn directory(&self) -> Directory<'a> {
        Directory::of(self.host)
    }

    pub fn name(&self, id: ServerId) -> String {
        self.task.op.name_of(&self.task.op.nodes[id])
    }

    pub fn writer(&self) -> CallResult<ServerId> {
        rejoin::source(self.survey.snapshot(), &self.request(), self.id).map_err(ended_by)
    }

    pub async fn run(mut self) -> CallResult<Outcome> {
        let ended = self.converge().await;
        // A replica that keeps its data protects the database better while it replicates.
        if ended.is_err()
            && self.has_interrupted
            && let Ok(node) = self.survey.session(self.id)
            && let Err(error) = node.sql(self.task, &node.of_replica("START REPLICA")).await
        {
            pointsman_log::warn!(region = node.region(), %error, "a replica cannot be started again");
        }
        ended
    }

    async fn converge(&mut self) -> CallResult<Outcome> {
        let mut waiting = Waiting::default();
        loop {
            let writer = self.writer()?;
            match self.turn(writer).await? {
                Turn::Done => return Ok(self.finished(writer)),
                turn => waiting.after(turn, self.task.deadline).await?,
            }
            self.survey.retry(Depth::State).await;
        }
    }

    /// Performs at most one step.
    async fn turn(&mut self, writer: ServerId) -> CallResult<Turn> {
        let (task, id, name) = (self.task, self.id, self.name(self.id));
        if self.survey.snapshot().state(id).is_none() {
            return self.await_answer().await;
        }
        self.check_server().await?;
        let node = self.survey.session(id)?;
        self.trial = match self.trial.filter(|(tried, _)| *tried == writer) {
            Some((_, Trial::Running)) => Some((writer, source::trial(node, task).await?)),
            other => other,
        };
        let trial = match self.trial {
            Some((_, trial)) => trial,
            None => source::earlier_trial(node, task, &task.op.nodes[writer]).await?,
        };
        let replication = Replication { trial, is_detached: is_detached(node) };
        let next =
            gtids::next(self.survey.snapshot(), &self.request(), (id, writer), replication, self.policy);
        match next.map_err(ended_by)? {
            Next::CatchUp => self.catch_up(writer).await,
            Next::Detach(_) | Next::Replace(_) if self.replacement().is_some() => {
                let why = format!(
                    "{name} has a new copy, but cannot follow {}{}",
                    self.name(writer),
                    self.stalled()
                );
                Err(not_applied(why, Retry::Backoff))
            }
            _ if !self.is_locked().await? => Ok(wait(format!("another stage is acting on {name}"))),
            Next::Repoint => {
                source::repoint(self.survey.session(id)?, task, self.host, &task.op.nodes[writer]).await?;
                self.trial = Some((writer, Trial::Running));
                self.done.push(Change::Repointed);
                Ok(Turn::Again)
            }
            Next::Detach(_) => {
                self.check_copy(writer).await?;
                self.has_interrupted |= gtids::follows(self.survey.snapshot(), id, writer);
                source::detach(self.survey.session(id)?, task).await?;
                Ok(wait(format!("the replication of {name} does not stop")))
            }
            Next::Replace(plan) => Box::pin(self.replace(writer, plan)).await,
            Next::AwaitAnswer | Next::Start | Next::StartDetached | Next::Compare => {
                Ok(wait(format!("{name} or the writer has stopped answering")))
            }
        }
    }

    /// Starts a server that is stopped, for example by its guard.
    async fn await_answer(&mut self) -> CallResult<Turn> {
        let name = self.name(self.id);
        if self.directory().is_in_use() {
            let absence = self.survey.snapshot().absent().find(|(id, _)| *id == self.id);
            let why = format!("{name} runs, but does not answer: {}", absence.map_or("", |(_, it)| &it.why));
            return Ok(Turn::Wait { why, progress: 0, limit: STARTED_WITHIN });
        }
        if !self.done.is_empty() {
            return Ok(wait(format!("{name} does not run although it was started: see the server's log")));
        }
        installation::starts_read_only(self.host, self.task.statement()).await.map_err(failed)?;
        self.start(Change::Started).await
    }

    pub async fn variables(&mut self, id: ServerId) -> CallResult<Variables> {
        let variables = Variables::of(self.survey.session(id)?, self.task).await;
        variables.map_err(|error| stopped(&format!("cannot inspect {}", self.name(id)), &error))
    }

    /// Makes sure that the answering server is the one on this host, and that its replication is of a supported kind.
    pub async fn check_server(&mut self) -> CallResult<()> {
        let (variables, name) = (self.variables(self.id).await?, self.name(self.id));
        let state = &self.survey.session(self.id)?.state;
        let is_mysql = state.product == Product::Mysql;
        let has_channel = is_mysql && state.source.as_ref().is_some_and(|source| !source.channel.is_empty());
        let why = if let Err(why) = installation::is_local(self.host, state.product, &variables) {
            why
        } else if state.sources > 1 || has_channel {
            format!("{name} has several sources or a named channel: remove them with RESET REPLICA ALL")
        } else if !is_mysql && variables.get("gtid_strict_mode") != "ON" {
            format!(
                "{name} could replicate past transactions that the writer lacks: set `gtid_strict_mode = ON`"
            )
        } else {
            return Ok(());
        };
        Err(not_applied(why, Retry::Backoff))
    }

    /// Whether the last observation was made under the lock, and found no other stage at work. Takes the lock for the
    /// next observation.
    pub async fn is_locked(&mut self) -> CallResult<bool> {
        let (task, name) = (self.task, self.name(self.id));
        if self.survey.snapshot().state(self.id).is_none_or(|state| state.busy) {
            return Ok(false);
        }
        let (node, cannot) =
            (self.survey.session(self.id)?, |error| stopped(&format!("cannot lock {name}"), &error));
        let is_held = node.has_rejoin_lock(task).await.map_err(cannot)?;
        if !is_held {
            node.lock_for_rejoin(task).await.map_err(cannot)?;
        }
        Ok(is_held)
    }

    async fn catch_up(&mut self, writer: ServerId) -> CallResult<Turn> {
        let (name, theirs) = (self.name(self.id), self.executed(writer)?);
        let released = self.survey.session(self.id)?.release_rejoin_lock(self.task).await;
        released.map_err(|error| stopped(&format!("cannot unlock {name}"), &error))?;
        let own = self.executed(self.id)?;
        let why = match gtids::follows(self.survey.snapshot(), self.id, writer) {
            false => format!("{name} does not replicate from {}{}", self.name(writer), self.stalled()),
            true => match own.lacks(self.goal.get_or_insert(theirs)) {
                0 => return Ok(Turn::Done),
                short => format!("{name} follows the writer, but still lacks {short} of its transactions"),
            },
        };
        Ok(Turn::Wait { why, progress: own.count(), limit: STALLED_AFTER })
    }

    /// Why the server does not replicate, as the end of a sentence.
    fn stalled(&self) -> String {
        let why = self.survey.snapshot().state(self.id).and_then(|state| state.stalled.as_ref());
        why.map_or_else(String::new, |why| format!(": {why}"))
    }

    pub async fn start(&mut self, change: Change) -> CallResult<Turn> {
        (self.trial, self.has_interrupted) = (None, false);
        self.done.push(change);
        host::start(self.host, &self.name(self.id), change, self.task.deadline).await
    }

    fn replacement(&self) -> Option<Replacement> {
        self.done.iter().find_map(|change| match change {
            Change::Replaced(plan) => Some(*plan),
            Change::Started | Change::Repointed => None,
        })
    }

    fn finished(&self, writer: ServerId) -> Outcome {
        let is_saved = !self.directory().saved_for(&self.call.execution.0).is_empty();
        let method = match self.done.last() {
            _ if is_saved => ("copy", "has a new copy of the data, and follows"),
            Some(Change::Repointed) => ("repoint", "was repointed, and follows"),
            _ if self.call.attempt > 1 => ("resumed", "follows"),
            _ => ("none", "follows"),
        };
        source::forget(self.host);
        let (name, writer, lost) =
            (self.name(self.id), self.name(writer), self.replacement().map(|plan| plan.lost));
        let (sentences, outputs) = host::summary(self.directory(), self.call, (&name, &writer), method, lost);
        Outcome::Applied { detail: sentences.join("; "), outputs, owed: None, also_owed: Vec::new() }
    }
}
