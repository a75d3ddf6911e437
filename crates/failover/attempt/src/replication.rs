//! Keeps the replication of a database synchronous for as long as a standby keeps up.
//!
//! The leader site holds a session at the writer, and asks it about its standbys twice a second. The
//! regular checks would be too slow, because a round waits for the lost standby. The open session
//! also works when waiting commits have used up all connections.

mod changes;

use std::time::Duration;

use pointsman_base::{TimeLimit, Timer, Token};
use pointsman_promotion::{
    ReplicationAction, ReplicationDuty, ReplicationSample, ReplicationWatch,
};
use pointsman_store_protocol::guards::ReplicationRecord;
use pointsman_workflow::Call;

use self::changes::{Change, FailedRaise};
use crate::duties::ReplicationKeeper;
use crate::guards::{ClusterGuards, SeenRecord};
use crate::platform::{AttemptProgress, Platform, Task, inspection};
use crate::server::ServerSession;

/// Time between two samples.
const SAMPLE_EVERY: Duration = Duration::from_millis(500);
/// Time limit of a login at a server.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(3);
/// Time limit of one sample together with the change that follows from it.
const STEP_TIME_MAX: Duration = Duration::from_secs(30);

/// The statements with which Pointsman manages synchronous replication. Each change has a token of
/// its own in `task.call`. An error is a clause for operators.
pub trait ReplicationSession: ServerSession {
    /// Asks a writer about its standbys.
    async fn sample(&mut self, task: Task<'_, Self::Platform>)
    -> Result<ReplicationSample, String>;

    /// Takes the lock under which one change at a time acts on the server. It ends the session of
    /// an older change, and fails if a newer one has the lock.
    async fn lock_setting(&mut self, task: Task<'_, Self::Platform>) -> Result<(), String>;

    /// Releases that lock, if the session has it.
    async fn unlock_setting(&mut self, task: Task<'_, Self::Platform>) -> Result<(), String>;

    /// Commits the token without waiting for a standby. Fails unless it is the highest so far.
    async fn store_token(&mut self, task: Task<'_, Self::Platform>) -> Result<(), String>;

    /// Writes `synchronous_standby_names`, and has the server reload its settings.
    async fn write_setting(
        &mut self,
        task: Task<'_, Self::Platform>,
        value: &str,
    ) -> Result<(), String>;

    /// Commits once, and returns whether another session has seen that commit wait for a standby.
    async fn commit_is_seen_waiting(
        &mut self,
        task: Task<'_, Self::Platform>,
    ) -> Result<bool, String>;

    /// Commits the marker of this change.
    async fn write_marker(&mut self, task: Task<'_, Self::Platform>) -> Result<(), String>;

    /// The token of the marker that the server has, unless a later change has begun.
    async fn read_marker(
        &mut self,
        task: Task<'_, Self::Platform>,
    ) -> Result<Option<Token>, String>;
}

/// Performs a keeper's duty until that ends.
pub async fn keep_replication<S: ReplicationSession>(
    agents: &S::Platform,
    keeper: ReplicationKeeper,
) {
    let mut state = Keeping::<S> {
        session: None,
        watch: ReplicationWatch::default(),
        record: None,
        failed_raise: None,
    };

    while let Some(duty) = agents.memory().duties.of(&keeper) {
        if let Err(why) = Box::pin(state.step(agents, &duty)).await {
            agents.note(AttemptProgress::ReplicationUnchanged {
                cluster: &duty.op.cluster,
                why: &why,
            });
            agents.timer().sleep(SAMPLE_EVERY).await;
        }
        agents.timer().sleep(SAMPLE_EVERY).await;
    }
}

struct Keeping<S> {
    /// The session at the writer.
    session: Option<S>,
    watch: ReplicationWatch,
    /// The record as it was last read or written, and what the daemon's copy had at that time.
    record: Option<(SeenRecord, Option<ReplicationRecord>)>,
    /// Why the last raise has failed. It may have left commits waiting, so a lowering follows.
    failed_raise: Option<String>,
}

impl<S: ReplicationSession> Keeping<S> {
    /// Takes one sample, and makes the change that follows from it.
    async fn step(&mut self, agents: &S::Platform, duty: &ReplicationDuty) -> Result<(), String> {
        let deadline = TimeLimit::after(agents.timer(), STEP_TIME_MAX);
        let call = inspection("replication", &duty.op, deadline);
        let task = Task {
            agents,
            call: &call,
            op: &duty.op,
            deadline,
        };

        // The record is read first. A sample from before a raise would look like a changed setting.
        let Some(seen) = self.read_record(agents, duty).await? else {
            return Ok(());
        };
        let Some((mut session, sample)) = self.sample(task, duty).await else {
            self.watch = ReplicationWatch::default();
            return Ok(());
        };

        let recorded = seen.replication.as_ref();
        let decided = self.watch.decide(duty, recorded, &sample, task.mono());
        let action = match self.failed_raise.take() {
            Some(why) if sample.is_primary => Some(ReplicationAction::Lower(why)),
            _ => decided,
        };
        let Some(action) = action else {
            self.session = Some(session);
            return Ok(());
        };

        // Two servers would acknowledge commits.
        if matches!(action, ReplicationAction::Lower(_))
            && Box::pin(is_standby_promoted::<S>(task, recorded, &sample)).await
        {
            self.session = Some(session);
            return Err("the synchronous standby was promoted outside Pointsman".to_owned());
        }

        let call = Call {
            token: next_token(duty, &seen, &sample),
            ..call.clone()
        };
        let task = Task {
            call: &call,
            ..task
        };
        let mut change = Change { task, duty, seen };
        let result = match action {
            ReplicationAction::Raise(standby) => {
                match Box::pin(change.raise(&mut session, standby)).await {
                    Ok(()) => Ok(()),
                    Err(FailedRaise::Unrecorded(why)) => Err(why),
                    Err(FailedRaise::AtServer(why)) => {
                        self.failed_raise = Some(why.clone());
                        self.watch.restart();
                        Err(why)
                    }
                }
            }
            ReplicationAction::Lower(why) => Box::pin(change.lower(&mut session, why)).await,
            ReplicationAction::Explain(why) => change.explain(why).await,
            ReplicationAction::AddConnections => change.add_connections().await,
            ReplicationAction::Forget => change.forget().await,
        };

        // A write of the record may have taken effect even if it has failed.
        self.record = result.is_ok().then(|| (change.seen, duty.recorded.clone()));

        // A session that does not answer at once has a commit that waits. The next change ends it.
        let deadline = task.deadline.within(task.or_distant(SAMPLE_EVERY));
        let unlocked = session.unlock_setting(Task { deadline, ..task }).await;
        self.session = unlocked.is_ok().then_some(session);
        result
    }

    /// The writer's record; `None` if it names another server by now.
    async fn read_record(
        &mut self,
        agents: &S::Platform,
        duty: &ReplicationDuty,
    ) -> Result<Option<SeenRecord>, String> {
        let known = self.record.take();
        let seen = match known.filter(|(_, copied)| *copied == duty.recorded) {
            Some((seen, _)) => seen,
            None => {
                let guards = ClusterGuards::new(agents, &duty.op.cluster);
                guards.read_record(duty.series).await?
            }
        };

        if !seen.names(&duty.op, duty.writer) {
            return Ok(None);
        }
        self.record = Some((seen.clone(), duty.recorded.clone()));
        Ok(Some(seen))
    }

    /// `None` if the writer does not answer, which the checks report.
    async fn sample(
        &mut self,
        task: Task<'_, S::Platform>,
        duty: &ReplicationDuty,
    ) -> Option<(S, ReplicationSample)> {
        let open = self.session.take();
        if duty.is_refusing {
            return None;
        }

        let mut session = match open {
            Some(session) => session,
            None => {
                let writer = &duty.op.nodes[duty.writer];
                let budget = task.or_distant(LOGIN_TIME_MAX);
                S::open(task, writer, budget).await.ok()?
            }
        };
        let sample = session.sample(task).await.ok()?;
        Some((session, sample))
    }
}

/// Whether the standby for which commits wait has left because it is a primary now.
async fn is_standby_promoted<S: ReplicationSession>(
    task: Task<'_, S::Platform>,
    recorded: Option<&ReplicationRecord>,
    sample: &ReplicationSample,
) -> bool {
    let standby = recorded.and_then(ReplicationRecord::synchronous_standby);
    let Some(id) = standby.and_then(|it| task.op.position_of(it)) else {
        return false;
    };

    // A silent standby is still listed, so commits wait for no login at a lost host.
    let node = &task.op.nodes[id];
    let name = task.op.standby_name(node);
    if sample.setting.is_empty() || sample.senders.iter().any(|it| it.name == name) {
        return false;
    }

    // Commits wait meanwhile. But a host that has closed its connection nearly always answers or
    // refuses at once, and giving up early on a distant one would leave two writers.
    let budget = task.or_distant(LOGIN_TIME_MAX);
    let deadline = task.deadline.within(budget);
    let task = Task { deadline, ..task };
    let Ok(mut session) = S::open(task, node, budget).await else {
        return false;
    };
    session.sample(task).await.is_ok_and(|it| it.is_primary)
}

/// The token of a change that replaces the record `seen`.
///
/// Revisions order the changes of one etcd, and terms those before and after its restore. A token
/// that the writer has from another etcd must not keep it from being lowered.
fn next_token(duty: &ReplicationDuty, seen: &SeenRecord, sample: &ReplicationSample) -> Token {
    let recorded = seen.replication.as_ref().map(|it| it.token);
    let highest = sample.token.max(recorded.unwrap_or_default());

    let own = Token {
        epoch: duty.term,
        index: seen.revision(),
    };
    own.max(Token {
        index: highest.index + 1,
        ..highest
    })
}
