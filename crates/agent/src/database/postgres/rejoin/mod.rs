//! Makes the PostgreSQL server on this host follow the writer: observes, asks [`pointsman_promotion::rejoin`] for the
//! next step, and performs it, until the server has caught up.

mod analyze;
mod directory;
mod facts;
mod patroni;
mod replace;
mod tools;

use pointsman_base::Timestamp;
use pointsman_config::{DatabaseHost, HostProduct, PostgresHost};
use pointsman_io::{Clock, Deadline};
use pointsman_promotion::rejoin::{self, Comparison, Installation, Method, Next, Replacement};
use pointsman_promotion::{Counted, Log, Request, ServerId, Timelines, log_is_intact, lsn};
use pointsman_workflow::{Act, Call, DatabaseOp, Finding, LostCommits, Outcome, RejoinOp, Retry, TookOver};

use self::directory::Directory;
use self::facts::Settings;
use self::replace::Connection;
use self::tools::Source;
use super::commits;
use super::node::Node;
use crate::database::driver::ended_by;
use crate::database::host::{self, RESERVE, STALLED_AFTER, STARTED_WITHIN, Turn, Waiting, failed, wait};
use crate::database::server::Depth;
use crate::database::survey::Survey;
use crate::database::task::{Task, inspection};
use crate::{Agents, CallResult, not_applied};

pub(crate) async fn perform(agents: &Agents, call: &Call, op: &RejoinOp, deadline: Deadline) -> Outcome {
    let attempt = async {
        let (host, id) = local_server(agents, &op.database)?;
        let (host, directory) = (&host, Directory::of(&host));
        if let Some(why) = obstacles(host, &op.database).into_iter().next() {
            return Err(not_applied(why, Retry::Backoff));
        }
        let _alone = host::begin(directory, call)?;
        directory.remove_scratch().await;
        let deadline = deadline.less(RESERVE);
        let observing = inspection("rejoin", &op.database, deadline);
        let task = Task { agents, call: &observing, op: &op.database, deadline };
        if let Some(rest) = &op.database.patroni {
            return patroni::perform(task, call, (op, rest), (host, id)).await;
        }
        let survey = Survey::open(task, |other| other != id).await;
        let (key, began, policy) = (call.idempotency_key(), Clock.now().wall, op.lost_commits);
        Attempt { task, call, key, began, policy, host, id, survey, locked_by: None, done: Vec::new() }
            .run()
            .await
    };
    Box::pin(attempt).await.unwrap_or_else(|outcome| outcome)
}

/// Tests the agent's configuration and login. Changes nothing.
pub(crate) async fn ready(agents: &Agents, op: &RejoinOp, deadline: Deadline) -> Vec<Finding> {
    let (host, id) = match local_server(agents, &op.database) {
        Ok(found) => found,
        Err(outcome) => return vec![Finding::stops(outcome.kind_and_text().1)],
    };
    let host = &host;
    let mut found: Vec<Finding> = obstacles(host, &op.database).into_iter().map(Finding::stops).collect();
    if Directory::of(host).has_outside_parts() {
        let what =
            "has tablespaces or a link `pg_wal`, so the server can be repointed, but not rewound or copied";
        found.push(Finding::advice(format!("{} {what}", host.data.display())));
    }
    let observing = inspection("ready", &op.database, deadline);
    let task = Task { agents, call: &observing, op: &op.database, deadline };
    if let Some(rest) = &op.database.patroni {
        found.extend(patroni::ready(task, rest, id).await);
    }
    let identity = async {
        let node = Node::connect(task, &op.database.nodes[id], deadline.left() / 2).await.ok()?;
        is_local(host, &facts::settings(&node, task).await.ok()?).err()
    };
    let others = op.database.nodes.iter().enumerate().filter(|(other, _)| *other != id);
    let logins = others.map(|(_, node)| async move {
        (node, Source { host, address: &node.target.address, deadline }.missing_privileges().await)
    });
    let (identity, logins) = tokio::join!(identity, futures_util::future::join_all(logins));
    found.extend(identity.map(Finding::stops));
    // One server may be down, which does not prevent a rejoin with another writer.
    let has_login = logins.iter().any(|(_, statements)| statements.is_ok());
    found.extend(logins.into_iter().filter_map(|(node, statements)| match statements {
        Ok(statements) => (!statements.is_empty()).then(|| Finding::stops(lacks_privileges(&statements))),
        Err(why) => {
            let what =
                format!("the agent of {} cannot log in at {}: {why}", host.server, op.database.name_of(node));
            Some(if has_login { Finding::advice(what) } else { Finding::stops(what) })
        }
    }));
    found
}

/// The faults of the agent's file that would stop a rejoin halfway.
fn obstacles(host: &DatabaseHost<PostgresHost>, op: &DatabaseOp) -> Vec<String> {
    if op.patroni.is_some() != host.stop.is_empty() {
        let fix =
            if op.patroni.is_some() { "runs the server: remove" } else { "does not run the server: set" };
        return vec![format!("Patroni {fix} `stop` and `start` in the agent's file")];
    }
    let tools = tools::PROGRAMS.into_iter().chain(op.patroni.as_ref().map(|_| "pg_ctl"));
    let tools = tools.map(|name| ("programs", host.product.programs.join(name)));
    host::obstacles(host, Directory::of(host), tools)
}

/// Makes sure that the server with these settings is the one on this host.
fn is_local(host: &DatabaseHost<PostgresHost>, settings: &Settings) -> Result<(), String> {
    if directory::has_process(&host.data, settings.backend).unwrap_or(false) {
        return Ok(());
    }
    Err(format!(
        "the server at {} is not seen to run on {}: correct `server` and `data` in the agent's file, and run the agent \
         on the server's host, with its user and group",
        host.server,
        host.data.display()
    ))
}

/// Counts the commits of a server beyond the cut, if there is one. `host`: the server's own, if it is this one.
async fn lost_commits(
    node: &Node,
    task: Task<'_>,
    host: Option<&DatabaseHost<PostgresHost>>,
    cut: Option<&TookOver>,
    name: &str,
) -> CallResult<Option<Counted>> {
    let Some(cut) = cut else { return Ok(None) };
    let mut lost = commits::beyond(node, task, cut).await.map_err(|error| {
        not_applied(format!("the commits of {name} cannot be counted: {error}"), Retry::Backoff)
    })?;
    if let Some(host) = host.filter(|_| lost.exact && lost.transactions > 0) {
        let harmless = analyze::count(node, task, (&host.product.programs, &host.data), cut).await;
        lost.transactions -= harmless.filter(|it| *it <= lost.transactions).unwrap_or(0);
    }
    Ok(Some(lost))
}

fn lacks_privileges(statements: &str) -> String {
    format!("the agent's `login` lacks privileges; on the writer: {statements}")
}

fn local_server(agents: &Agents, op: &DatabaseOp) -> CallResult<(DatabaseHost<PostgresHost>, ServerId)> {
    host::local_server(agents, op, |product| match product {
        HostProduct::Postgres(own) => Some(own.clone()),
        HostProduct::Mysql(_) => None,
    })
}

/// What an attempt has done to the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    Started,
    Detached,
    Repointed,
    Replaced(Replacement),
}

struct Attempt<'a> {
    /// Observes the servers. Its call has no token, so that it never ends the session of a move.
    task: Task<'a>,
    call: &'a Call,
    key: String,
    began: Timestamp,
    policy: LostCommits,
    host: &'a DatabaseHost<PostgresHost>,
    id: ServerId,
    survey: Survey<'a, Node>,
    /// The server process of the session that holds the server's lock.
    locked_by: Option<i32>,
    done: Vec<Change>,
}

impl<'a> Attempt<'a> {
    fn request(&self) -> Request<'_> {
        let (op, act, token, approval) = (self.task.op, Act::Apply, self.call.token, self.call.approval());
        Request { op, act, key: &self.key, token, approval, began: self.began, done: &[], patient: true }
    }

    fn directory(&self) -> Directory<'a> {
        Directory::of(self.host)
    }

    fn name(&self, id: ServerId) -> String {
        self.task.op.name_of(&self.task.op.nodes[id])
    }

    fn source(&self, writer: ServerId) -> Source<'a> {
        Source {
            host: self.host,
            address: &self.task.op.nodes[writer].target.address,
            deadline: self.task.deadline,
        }
    }

    fn writer(&self) -> CallResult<ServerId> {
        rejoin::source(self.survey.snapshot(), &self.request(), self.id).map_err(ended_by)
    }

    async fn run(mut self) -> CallResult<Outcome> {
        let (mut goal, mut waiting) = (None, Waiting::default());
        loop {
            let writer = self.writer()?;
            match self.turn(writer, &mut goal).await? {
                Turn::Done => return Ok(self.finished(writer).await),
                turn => waiting.after(turn, self.task.deadline).await?,
            }
            self.survey.retry(Depth::State).await;
        }
    }

    /// Performs at most one step. `goal` is the writer's position when the server was first seen to follow it.
    async fn turn(&mut self, writer: ServerId, goal: &mut Option<u64>) -> CallResult<Turn> {
        let (name, installation) = (self.name(self.id), self.directory().installation());
        let settings = match self.survey.snapshot().state(self.id) {
            Some(_) => Some(self.settings().await?),
            None => None,
        };
        let has_started = !self.done.is_empty();
        match (rejoin::next(self.survey.snapshot(), self.id, writer, installation), settings) {
            (Next::CatchUp, _) => Ok(self.catch_up(writer, goal)),
            (Next::Start | Next::StartDetached, _) if has_started => {
                Ok(wait(format!("{name} does not run although it was started: see the server's log")))
            }
            (Next::Start, _) => self.start(Change::Started).await,
            (Next::StartDetached, _) => {
                replace::detach(&self.host.data).map_err(failed)?;
                self.start(Change::Detached).await
            }
            (Next::Compare, Some(settings)) => self.compare(writer, &settings).await,
            _ => {
                let absence = self.survey.snapshot().absent().find(|(id, _)| *id == self.id);
                let why = absence.map_or("", |(_, absence)| &absence.why);
                let why = format!("{name} runs, but does not answer: {why}");
                Ok(Turn::Wait { why, progress: 0, limit: STARTED_WITHIN })
            }
        }
    }

    /// Reads the settings of the answering server, and makes sure that it is the one on this host.
    async fn settings(&mut self) -> CallResult<Settings> {
        let settings = facts::settings(self.survey.session(self.id)?, self.task).await.map_err(failed)?;
        is_local(self.host, &settings).map_err(|why| not_applied(why, Retry::Backoff))?;
        Ok(settings)
    }

    fn catch_up(&self, writer: ServerId, goal: &mut Option<u64>) -> Turn {
        let replayed = |id| match self.survey.snapshot().state(id).map(|state| &state.log) {
            Some(Log::Wal { replayed, .. }) => *replayed,
            _ => 0,
        };
        let (progress, goal) = (replayed(self.id), *goal.get_or_insert(replayed(writer)));
        if progress >= goal {
            return Turn::Done;
        }
        let why = format!(
            "{} follows the writer, but has replayed only {} of {}",
            self.name(self.id),
            lsn(progress),
            lsn(goal)
        );
        Turn::Wait { why, progress, limit: STALLED_AFTER }
    }

    async fn compare(&mut self, writer: ServerId, settings: &Settings) -> CallResult<Turn> {
        let (task, id, name) = (self.task, self.id, self.name(self.id));
        if self.done.iter().any(|change| matches!(change, Change::Repointed | Change::Replaced(_))) {
            let why = format!("{name} does not replicate from {}: see the server's log", self.name(writer));
            let progress = self.survey.session(id)?.facts.replayed.into();
            return Ok(Turn::Wait { why, progress, limit: STALLED_AFTER });
        }
        if self.locked_by != Some(settings.backend) {
            let is_locked = facts::try_lock(self.survey.session(id)?, task).await.map_err(failed)?;
            self.locked_by = is_locked.then_some(settings.backend);
            return Ok(if is_locked {
                Turn::Again
            } else {
                wait(format!("another stage is acting on {name}"))
            });
        }
        let awaited = facts::awaited_record(&self.host.data, self.survey.session(id)?, settings.segment_size);
        log_is_intact(self.survey.snapshot(), &self.request(), (id, writer), awaited.map_err(failed)?)
            .map_err(ended_by)?;
        let (source, timelines) = (self.source(writer), self.timelines(writer).await?);
        let cut = rejoin::cut(self.survey.snapshot(), &self.request(), id, writer);
        let node = self.survey.session(id)?;
        let counted = lost_commits(node, task, Some(self.host), cut.as_ref(), &name).await?;
        let log = (node.facts.timeline, node.facts.received.into());
        let is_detached =
            node.facts.in_recovery && node.facts.receiver.is_none() && settings.primary_conninfo.is_empty();
        let lineage = facts::lineage(&self.host.data, log, settings.segment_size, (source, &timelines)).await;
        let comparison = Comparison {
            lineage: lineage.map_err(failed)?,
            counted,
            is_detached,
            can_rewind: settings.can_rewind,
        };
        let next =
            rejoin::method(self.survey.snapshot(), &self.request(), (id, writer), comparison, self.policy);
        let next = next.map_err(ended_by)?;
        Connection::keep(self.directory(), settings).map_err(failed)?;
        match next {
            Next::Repoint => {
                let connection = Connection::to(source).await.map_err(failed)?;
                self.stop(writer).await?;
                connection.apply(&self.host.data, &timelines).map_err(failed)?;
                self.start(Change::Repointed).await
            }
            Next::Detach(_) if self.done.contains(&Change::Detached) => {
                let why =
                    format!("{name} still has a source: remove `primary_conninfo` from its command line");
                Err(not_applied(why, Retry::Backoff))
            }
            Next::Detach(plan) => {
                let files = facts::writer_files(self.survey.session(writer)?, task).await.map_err(failed)?;
                replace::check(self.directory(), plan.method, files).await.map_err(failed)?;
                Connection::to(source).await.map_err(failed)?;
                self.stop(writer).await?;
                replace::detach(&self.host.data).map_err(failed)?;
                self.start(Change::Detached).await
            }
            Next::Replace(plan) => self.replace(writer, &timelines, plan).await,
            Next::CatchUp | Next::AwaitAnswer | Next::Start | Next::StartDetached | Next::Compare => {
                Ok(wait(format!("{name} or the writer has stopped answering")))
            }
        }
    }

    async fn timelines(&mut self, writer: ServerId) -> CallResult<Timelines> {
        let (source, timeline) = (self.source(writer), self.survey.session(writer)?.facts.timeline);
        let statements = source.missing_privileges().await.map_err(failed)?;
        if !statements.is_empty() {
            return Err(not_applied(lacks_privileges(&statements), Retry::Backoff));
        }
        facts::writer_timelines(source, timeline).await.map_err(failed)
    }

    async fn replace(
        &mut self,
        writer: ServerId,
        timelines: &Timelines,
        plan: Replacement,
    ) -> CallResult<Turn> {
        let (source, directory) = (self.source(writer), self.directory());
        let files = facts::writer_files(self.survey.session(writer)?, self.task).await.map_err(failed)?;
        replace::check(self.directory(), plan.method, files).await.map_err(failed)?;
        if plan.method == Method::Rewind
            && !files.is_checkpointed
            && let Err(error) = source.checkpoint().await
        {
            let name = self.name(writer);
            return Ok(wait(format!(
                "a rewind needs a checkpoint on {name}: run CHECKPOINT there ({error})"
            )));
        }
        let connection = Connection::to(source).await.map_err(failed)?;
        self.stop(writer).await?;
        let control = directory.control_file().map_err(failed)?;
        let replaced = async {
            let (method, new) = match (plan.method, replace::fetch(source, plan.method).await) {
                (Method::Rewind, Err(error)) => {
                    pointsman_log::warn!(%error, "the rewind has failed, so the server gets a new copy");
                    directory.remove_scratch().await;
                    (Method::Copy, replace::fetch(source, Method::Copy).await)
                }
                fetched => fetched,
            };
            let new = new.map_err(failed)?;
            connection.apply(&new, timelines).map_err(failed)?;
            self.recheck(writer).await?;
            // Nothing holds the lock of a stopped server, so it may have been promoted and stopped again during a copy.
            if directory.control_file().map_err(failed)? != control {
                return Err(not_applied("the server was started meanwhile", Retry::Backoff));
            }
            directory.install(&new, plan.save.then_some(&self.call.execution.0)).map_err(failed)?;
            Ok(Replacement { method, ..plan })
        };
        match replaced.await {
            Ok(plan) => self.start(Change::Replaced(plan)).await,
            Err(outcome) => {
                // The old data is intact, and is needed if the writer has failed.
                directory.remove_scratch().await;
                if directory.installation() == Installation::StoppedStandby {
                    self.start(Change::Started).await?;
                }
                Err(outcome)
            }
        }
    }

    /// Asks the rules again, immediately before the server is stopped and before its data is changed.
    async fn recheck(&mut self, writer: ServerId) -> CallResult<()> {
        let history = |attempt: &Self| {
            attempt.survey.snapshot().state(writer).map(|it| (it.timeline(), it.promotion()))
        };
        let before = history(self);
        self.survey.retry(Depth::State).await;
        if self.writer()? != writer || history(self) != before {
            return Err(not_applied("the writer has changed meanwhile", Retry::Backoff));
        }
        Ok(())
    }

    async fn stop(&mut self, writer: ServerId) -> CallResult<()> {
        // The preparations take time. The server may have restarted, which ends its lock, and become the writer.
        self.recheck(writer).await?;
        if Some(self.settings().await?.backend) != self.locked_by {
            return Err(not_applied("the session that held the server's lock has ended", Retry::Backoff));
        }
        host::stop(self.host, self.directory(), &self.name(self.id), self.task.deadline).await
    }

    async fn start(&mut self, change: Change) -> CallResult<Turn> {
        self.done.push(change);
        host::start(self.host, &self.name(self.id), change, self.task.deadline).await
    }

    async fn finished(mut self, writer: ServerId) -> Outcome {
        let (name, writer) = (self.name(self.id), self.name(writer));
        let (method, how) = match self.done.last() {
            Some(Change::Replaced(Replacement { method: Method::Rewind, .. })) => {
                ("rewind", "was rewound, and follows")
            }
            Some(Change::Replaced(_)) => ("copy", "has a new copy of the data, and follows"),
            Some(Change::Repointed) => ("repoint", "was repointed, and follows"),
            _ if self.call.attempt > 1 => ("resumed", "follows"),
            Some(Change::Started | Change::Detached) | None => ("none", "follows"),
        };
        self.directory().remove_replaced().await;
        let lost = match self.done.last() {
            Some(Change::Replaced(plan)) => Some(plan.lost),
            _ => None,
        };
        let (mut sentences, outputs) =
            host::summary(self.directory(), self.call, (&name, &writer), (method, how), lost);
        if let Ok(node) = self.survey.session(self.id)
            && let Ok(Some(slots)) = facts::unused_slots(node, self.task).await
        {
            sentences
                .push(format!("its unused replication slots keep log files until you drop them: {slots}"));
        }
        Outcome::Applied { detail: sentences.join("; "), outputs, owed: None, also_owed: Vec::new() }
    }
}
