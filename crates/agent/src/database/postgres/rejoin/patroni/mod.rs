//! Makes servers that Patroni runs follow the writer: observes, asks [`pointsman_promotion::patroni_rejoin`] for the
//! next step, and has Patroni perform it.

mod api;
mod data;
mod steps;

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::{DatabaseHost, PatroniRest, PostgresHost};
use pointsman_io::Clock;
use pointsman_promotion::patroni_rejoin::{Awaited, Next, Phase, Situation, Standing, seems_to_follow};
use pointsman_promotion::rejoin::{self, Installation, Lineage};
use pointsman_promotion::{Counted, Kinship, Log, Request, ServerId, State};
use pointsman_workflow::{Act, Call, DatabaseOp, Finding, LostCommits, Outcome, RejoinOp, Retry};

use self::api::{Api, Cluster};
use self::data::LogOf;
use super::directory::Directory;
use super::tools::Source;
use super::{RESERVE, STARTED_WITHIN, facts, failed, is_local, lacks_privileges};
use crate::database::driver::ended_by;
use crate::database::host;
use crate::database::postgres::node::Node;
use crate::database::server::Depth;
use crate::database::survey::Survey;
use crate::database::task::Task;
use crate::{CallResult, not_applied};

/// Time between two observations. Each of them wakes Patroni.
const OBSERVE_EVERY: Duration = Duration::from_secs(1);
/// An attempt ends after this many steps for each member, in case Patroni undoes them.
const STEPS_MAX: usize = 16;

/// Performs an attempt. The caller holds the lock of the work directory.
pub(super) async fn perform(
    task: Task<'_>,
    call: &Call,
    (op, rest): (&RejoinOp, &PatroniRest),
    (host, local): (&DatabaseHost<PostgresHost>, ServerId),
) -> CallResult<Outcome> {
    // Every server is observed, not only the leaders.
    let plain = DatabaseOp { patroni: None, ..op.database.clone() };
    let task = Task { op: &plain, ..task };
    let is_member = |id: &ServerId| match rest.spans_regions {
        true => *id == local,
        false => plain.nodes[*id].region == plain.nodes[local].region,
    };
    let attempt = Attempt {
        task,
        op: &op.database,
        call,
        key: call.idempotency_key(),
        began: Clock.now().wall,
        policy: op.lost_commits,
        host,
        local,
        members: (0..plain.nodes.len()).filter(is_member).collect(),
        api: Api { task, rest, local },
        survey: Survey::open(task, |id| !is_member(&id)).await,
        goal: None,
        caught_up: BTreeSet::new(),
        has_asked_to_lead: false,
        method: None,
        lost: None,
    };
    Box::pin(attempt.run()).await
}

/// Tests the access to Patroni. Changes nothing.
pub(super) async fn ready(task: Task<'_>, rest: &PatroniRest, local: ServerId) -> Option<Finding> {
    match (Api { task, rest, local }).cluster().await {
        Err(outcome) => Some(Finding::stops(outcome.kind_and_text().1)),
        Ok(cluster) => (!cluster.uses_rewind()).then(|| {
            Finding::advice(
                "Patroni's dynamic configuration lacks `use_pg_rewind`, so a rejoin copies all data",
            )
        }),
    }
}

/// The result of one observation.
enum Turn {
    Done,
    /// A step was performed.
    Again,
    /// Observe again shortly, unless Patroni's time is over.
    Wait(String),
    /// The same while a server is down, which may be rewinding or copying.
    WaitLong(String),
}

struct Attempt<'a> {
    /// Observes the servers as if Patroni did not run them. Its call has no token.
    task: Task<'a>,
    /// The operation as it was planned.
    op: &'a DatabaseOp,
    call: &'a Call,
    key: String,
    began: Timestamp,
    policy: LostCommits,
    host: &'a DatabaseHost<PostgresHost>,
    local: ServerId,
    /// See [`Situation::members`].
    members: Vec<ServerId>,
    api: Api<'a>,
    survey: Survey<'a, Node>,
    /// The writer's position when a member was first seen to follow it.
    goal: Option<u64>,
    caught_up: BTreeSet<ServerId>,
    has_asked_to_lead: bool,
    /// The output `method`.
    method: Option<&'static str>,
    /// The commits that were given up.
    lost: Option<Counted>,
}

fn replayed(state: &State) -> u64 {
    match state.log {
        Log::Wal { replayed, .. } => replayed,
        _ => 0,
    }
}

impl<'a> Attempt<'a> {
    fn request(&self) -> Request<'_> {
        let (op, act, token, approval) = (self.op, Act::Apply, self.call.token, self.call.approval());
        Request { op, act, key: &self.key, token, approval, began: self.began, done: &[], patient: true }
    }

    fn directory(&self) -> Directory<'a> {
        Directory::of(self.host)
    }

    fn name(&self, id: ServerId) -> String {
        self.op.name_of(&self.op.nodes[id])
    }

    fn source(&self, id: ServerId) -> Source<'a> {
        Source { host: self.host, address: &self.op.nodes[id].target.address, deadline: self.task.deadline }
    }

    /// The writer, provided that the rules let every member follow it.
    fn writer(&self) -> CallResult<ServerId> {
        let source = |id| rejoin::source(self.survey.snapshot(), &self.request(), id).map_err(ended_by);
        self.members.iter().try_for_each(|id| source(*id).map(drop))?;
        source(self.local)
    }

    /// The timeline and the replayed position of a server.
    fn position(&self, id: ServerId) -> Option<(u32, u64)> {
        self.survey.snapshot().state(id).map(|state| (state.timeline(), replayed(state)))
    }

    /// The log that a server has replayed.
    async fn log(&mut self, id: ServerId) -> CallResult<LogOf<'a>> {
        let (server, node) = (self.source(id), self.survey.session(id)?);
        let segment_size = facts::settings(node, self.task).await.map_err(failed)?.segment_size;
        Ok(LogOf { server, timeline: node.facts.timeline, end: node.facts.replayed.into(), segment_size })
    }

    async fn run(mut self) -> CallResult<Outcome> {
        let missing = self.source(self.writer()?).missing_privileges().await.map_err(failed)?;
        if !missing.is_empty() {
            return Err(not_applied(lacks_privileges(&missing), Retry::Backoff));
        }
        let (mut before, mut since, mut steps) = (Vec::new(), Clock.mono(), 0);
        while steps < STEPS_MAX * self.members.len() {
            let (writer, cluster) = (self.writer()?, self.api.cluster().await?);
            let pending = self.members.iter().filter(|id| !self.caught_up.contains(id));
            let progress: Vec<_> = pending.map(|id| self.position(*id)).collect();
            if progress != before {
                (before, since) = (progress, Clock.mono());
            }
            let waited = Clock.mono().since(since);
            let situation = self.situation(writer, &cluster, waited >= cluster.patience()).await;
            match self.turn(&situation, &cluster).await? {
                Turn::Done => return Ok(self.finished(writer).await),
                Turn::Again => (since, steps) = (Clock.mono(), steps + 1),
                Turn::Wait(why) if situation.is_stalled => return Err(not_applied(why, Retry::Backoff)),
                Turn::Wait(why) | Turn::WaitLong(why) => {
                    // An observation that runs out of time would find no writer, and hide the reason.
                    let until = self.task.deadline.less(RESERVE * 2);
                    if waited >= STARTED_WITHIN || until.sleep(OBSERVE_EVERY).await.is_err() {
                        return Err(not_applied(why, Retry::Backoff));
                    }
                }
            }
            self.survey.retry(Depth::State).await;
        }
        let why = format!("Patroni does not let {} follow the writer: see its log", self.name(self.local));
        Err(not_applied(why, Retry::Backoff))
    }

    async fn situation(&mut self, writer: ServerId, cluster: &Cluster, is_stalled: bool) -> Situation {
        let mut members = Vec::new();
        for id in self.members.clone() {
            let standing = self.standing(id, writer, is_stalled).await;
            if standing == Standing::CaughtUp {
                self.caught_up.insert(id);
            } else {
                self.caught_up.remove(&id);
            }
            members.push((id, standing));
        }
        Situation {
            patroni: cluster.report(self.source(writer).address),
            members,
            local: self.local,
            writer,
            spans_regions: self.api.rest.spans_regions,
            is_stopped: self.directory().installation() != Installation::Running,
            copy: data::copy_in(&self.host.data),
            is_stalled,
        }
    }

    async fn standing(&mut self, id: ServerId, writer: ServerId, is_stalled: bool) -> Standing {
        let snapshot = self.survey.snapshot();
        let Some((own, state)) = snapshot.state(id).zip(snapshot.state(writer)) else {
            return Standing::Silent;
        };
        if own.is_primary() {
            return Standing::Primary;
        } else if !seems_to_follow(own, state) {
            return Standing::Apart;
        } else if self.caught_up.contains(&id) {
            return Standing::CaughtUp;
        }
        let has_reached_goal = replayed(own) >= *self.goal.get_or_insert(replayed(state));
        if !has_reached_goal && !is_stalled {
            return Standing::Behind;
        }
        let lineage = async { self.log(id).await?.lineage(self.log(writer).await?).await.map_err(failed) };
        match lineage.await {
            Ok(Lineage::Shared(Kinship::Same)) if has_reached_goal => Standing::CaughtUp,
            Ok(Lineage::Shared(_)) => Standing::Behind,
            // If the comparison keeps failing, the examination reports why.
            Ok(Lineage::Differs | Lineage::Unknown) | Err(_) => Standing::Apart,
        }
    }

    /// Performs at most one step.
    async fn turn(&mut self, situation: &Situation, cluster: &Cluster) -> CallResult<Turn> {
        match situation.next() {
            Next::Done => return Ok(Turn::Done),
            Next::Wait(awaited) => return Ok(self.wait(awaited)),
            Next::ExamineLeader(leader) => return self.examine_leader(leader, situation, cluster).await,
            Next::ExamineMember(id) => return self.examine_member(id, situation).await,
            Next::Lead => return Ok(self.lead(cluster).await),
            Next::Start => {
                self.api.start().await;
                tokio::time::sleep(OBSERVE_EVERY).await;
            }
            Next::AbandonCopy => drop(self.api.change(&cluster.entering(Phase::Gathered)).await?),
            Next::Spread => self.spread(situation, cluster).await?,
            Next::Release => self.release().await?,
        }
        Ok(Turn::Again)
    }

    fn wait(&self, awaited: Awaited) -> Turn {
        let region = &self.op.nodes[self.local].region;
        Turn::Wait(match awaited {
            Awaited::Resumption => format!("Patroni is paused in {region}: patronictl resume"),
            Awaited::Leader if self.api.rest.spans_regions => {
                "Patroni's leader is not the writer: write hosts and ports as `patronictl list` shows them"
                    .to_owned()
            }
            Awaited::Leader => format!("Patroni has no leader in {region}"),
            Awaited::Role(id) => {
                format!("Patroni has yet to change the role of {}: see its log", self.name(id))
            }
            Awaited::Stream(id) => format!("{} does not replicate: see its log and Patroni's", self.name(id)),
            Awaited::Replay(id) => format!("{} follows the writer, but has not caught up", self.name(id)),
            Awaited::Answer(id) => {
                let absence = self.survey.snapshot().absent().find(|(absent, _)| *absent == id);
                let why = absence.map_or("", |(_, absence)| &absence.why);
                return Turn::WaitLong(format!("{} does not answer: {why}", self.name(id)));
            }
        })
    }

    /// Makes sure that the agent's file describes the server on this host.
    async fn check_local(&mut self) -> CallResult<()> {
        let settings = facts::settings(self.survey.session(self.local)?, self.task).await.map_err(failed)?;
        is_local(self.host, &settings).map_err(|why| not_applied(why, Retry::Backoff))
    }

    async fn finished(self, writer: ServerId) -> Outcome {
        let (name, writer) = match self.api.rest.spans_regions {
            true => (self.name(self.local), self.name(writer)),
            false => (self.op.nodes[self.local].region.clone(), self.name(writer)),
        };
        let method = self.method.unwrap_or(if self.call.attempt > 1 { "resumed" } else { "none" });
        self.directory().remove_replaced().await;
        let (sentences, outputs) =
            host::summary(self.directory(), self.call, (&name, &writer), (method, "follows"), self.lost);
        Outcome::Applied { detail: sentences.join("; "), outputs, owed: None, also_owed: Vec::new() }
    }
}
