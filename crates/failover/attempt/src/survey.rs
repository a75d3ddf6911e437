//! Holds sessions at all servers of a database, and observes them into a [`Snapshot`].

mod returned;
mod stuck;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_base::{Failure, FailureClass, Mono};
use pointsman_promotion::{
    self as promotion, Absence, Concern, Defect, ReportedState, ServerId, ServerProfile, Snapshot,
    Stuck, WriteRole,
};
use pointsman_workflow::RetryAdvice;

use super::guards::ClusterGuards;
use super::hosts::Hosts;
use super::pulse::Pulse;
use super::server::{NoAnswer, ServerSession};
use crate::outcome::{CallResult, not_applied};
use crate::platform::{AttemptProgress, Depth, Platform, RegionLeaders, Task};
use crate::preparation::take_prepared;

/// A server counts as unreachable after this many tries, so that one lost packet decides nothing.
const TRIES: u32 = 3;
/// Time between two tries.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(700);
/// Time limit of all tries together, unless a quarter of the attempt's time is less.
const PATIENCE_MAX: Duration = Duration::from_secs(9);
/// Time limit of a single try at a server that clients should not wait for.
const QUICK_TRY: Duration = Duration::from_secs(1);
/// Time limit of the first try at a writer that has been absent for its `failover_after`.
const LOST_WRITER_TRY: Duration = Duration::from_millis(1500);
/// For this long, [`Depth::Changes`] relies on an inspection. It covers the wait for a guard.
const INSPECTION_LASTS: Duration = Duration::from_secs(10);

/// The sessions of one call, and what it has observed through them.
pub struct Survey<'a, S: ServerSession> {
    task: Task<'a, S::Platform>,
    slots: Vec<Slot<S>>,
    snapshot: Snapshot,
    pub(crate) hosts: Hosts,
}

/// One configured server.
struct Slot<S> {
    session: Option<S>,
    locked: bool,
    /// Another server of its region holds Patroni's leader key.
    passive: bool,
    /// What it reported last.
    seen: Result<ReportedState, Failure>,
    pulse: Option<Pulse>,
    /// It has refused the last login only because it is starting, or has no free connection.
    may_open_soon: bool,
    /// When a series of unanswered tries has ended, during which the attempt waited for a guard.
    silent_until: Option<Mono>,
    /// When it was last inspected for defects.
    inspected_at: Option<Mono>,
    /// Why it cannot commit, and where its log ended then.
    stuck: Option<(Stuck, u64)>,
}

impl<'a, S: ServerSession> Survey<'a, S> {
    /// Opens a session at every server. Those for which `patient` holds get several tries.
    pub async fn open(task: Task<'a, S::Platform>, patient: impl Fn(ServerId) -> bool) -> Self {
        let closed = |_| Slot {
            session: None,
            locked: false,
            passive: false,
            seen: Err(Failure::unmeasured("it was not asked")),
            pulse: None,
            may_open_soon: false,
            silent_until: None,
            inspected_at: None,
            stuck: None,
        };

        let slots = task.op.nodes.iter().map(closed).collect();
        let mut survey = Self {
            task,
            slots,
            snapshot: Snapshot::new(Vec::new(), task.now().wall),
            hosts: Hosts::default(),
        };
        let patient: Vec<bool> = (0..task.op.nodes.len()).map(patient).collect();
        survey.reach(&patient, Depth::State).await;
        survey
    }

    /// Keeps the sessions and their locks, and observes the servers within the time limits of
    /// another task.
    pub async fn continue_as(&mut self, task: Task<'a, S::Platform>) {
        self.task = task;
        self.refresh(Depth::State).await;
    }

    /// Ends all sessions, which releases their locks, and opens new ones within the time limits of
    /// another task.
    pub async fn reopen(&mut self, task: Task<'a, S::Platform>) {
        self.slots.clear();
        *self = Self {
            hosts: std::mem::take(&mut self.hosts),
            ..Self::open(task, |_| true).await
        };
    }

    /// Ends all sessions, which would delay a provider's restart of their servers. [`Self::retry`]
    /// opens them again.
    pub fn close(&mut self) {
        for slot in &mut self.slots {
            slot.session = None;
            slot.locked = false;
        }
    }

    /// The last observation.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// Observes all servers again, and tries those that did not answer once more.
    pub async fn retry(&mut self, depth: Depth) {
        self.reach(&vec![false; self.slots.len()], depth).await;
    }

    async fn reach(&mut self, patient: &[bool], depth: Depth) {
        let task = self.task;
        let RegionLeaders {
            passive,
            leaderless,
        } = S::Platform::leadership(task).await;
        self.snapshot.leaderless = leaderless
            .iter()
            .map(|(id, failure)| (*id, absence(failure)))
            .collect();
        let slots = self.slots.iter_mut().enumerate();
        join_all(slots.map(|(id, slot)| slot.open(task, id, passive[id], patient[id]))).await;
        self.refresh(depth).await;
    }

    /// Observes the servers that have answered again.
    pub async fn refresh(&mut self, depth: Depth) {
        let task = self.task;
        join_all(
            self.slots
                .iter_mut()
                .enumerate()
                .map(|(id, slot)| slot.observe(task, id, depth)),
        )
        .await;

        // Primaries once more, after all standbys.
        let is_primary = |slot: &Slot<S>| slot.seen.as_ref().is_ok_and(ReportedState::is_primary);
        let primaries = self
            .slots
            .iter_mut()
            .enumerate()
            .filter(|(_, slot)| is_primary(slot));
        join_all(primaries.map(|(id, slot)| slot.read_state(task, id))).await;
        self.publish();
        self.ask_others(depth).await;
        task.agents.note(AttemptProgress::Observed(&self.snapshot));
    }

    /// Observes one server again, after a step has changed it.
    pub async fn read_state(&mut self, id: ServerId) -> CallResult<&ReportedState> {
        let slot = &mut self.slots[id];
        slot.read_state(self.task, id).await;
        let state = slot
            .seen
            .as_ref()
            .map_err(|failure| lost(self.task, id, failure))?;
        self.snapshot.servers[id] = promotion::Server::Answers(state.clone());
        Ok(state)
    }

    /// Reads the profiles of the servers that answer, without inspecting them.
    pub async fn read_profiles(&mut self) {
        let task = self.task;
        let each = self
            .slots
            .iter_mut()
            .filter_map(|slot| slot.session.as_mut().zip(slot.seen.as_mut().ok()));
        join_all(each.map(|(session, state)| async move {
            state.profile = session.profile(task).await.unwrap_or_default();
        }))
        .await;
        self.publish();
    }

    /// Substitutes an earlier state for a server that has stopped responding.
    pub fn assume(&mut self, id: ServerId, state: &ReportedState) {
        if self.snapshot.state(id).is_none() {
            self.snapshot.servers[id] = promotion::Server::Answers(ReportedState {
                stream: None,
                ..state.clone()
            });
        }
    }

    /// The session at a server.
    pub fn session(&mut self, id: ServerId) -> CallResult<&mut S> {
        let Slot { session, seen, .. } = &mut self.slots[id];
        let closed = Failure::refused("the session has ended");
        session
            .as_mut()
            .ok_or_else(|| lost(self.task, id, seen.as_ref().err().unwrap_or(&closed)))
    }

    /// The session at a server, holding its lock.
    pub async fn locked(&mut self, id: ServerId) -> CallResult<&mut S> {
        if !self.is_locked(id) {
            let task = self.task;
            self.session(id)?.lock(task).await?;
            self.slots[id].locked = true;
        }
        self.session(id)
    }

    /// Whether the session at a server holds its lock.
    pub fn is_locked(&self, id: ServerId) -> bool {
        self.slots[id].locked
    }

    fn publish(&mut self) {
        let task = self.task;
        let mut absent_regions = BTreeSet::new();
        let by_region = task
            .op
            .patroni()
            .is_some_and(|patroni| !patroni.spans_regions);
        absent_regions.extend(
            self.snapshot
                .leaderless
                .iter()
                .map(|(id, _)| &task.op.nodes[*id].region),
        );
        let servers = self
            .slots
            .iter()
            .zip(&task.op.nodes)
            .map(|(slot, node)| match &slot.seen {
                _ if slot.passive => promotion::Server::Passive,
                Ok(state) => match slot.still_stuck() {
                    Some(stuck) => promotion::Server::Absent(stuck.into()),
                    None => promotion::Server::Answers(state.clone()),
                },
                // Such a region has one writer at most, however many of its servers do not answer.
                Err(_) if by_region && !absent_regions.insert(&node.region) => {
                    promotion::Server::Passive
                }
                Err(failure) => promotion::Server::Absent(match slot.still_stuck() {
                    Some(stuck) => stuck.into(),
                    // Commits that hang use up all connections, and no statement can repair that.
                    None if slot.may_open_soon
                        && failure.class == FailureClass::Denied
                        && node.region != task.op.region =>
                    {
                        Absence {
                            why: failure.description.clone(),
                            ..Stuck::Crowded.into()
                        }
                    }
                    None => absence(failure),
                }),
            });
        self.snapshot.servers = servers.collect();
        self.snapshot.late_positions = task
            .agents
            .memory()
            .late_positions
            .of(&task.call.idempotency_key());
        self.snapshot.at = task.now().wall;
        if self.snapshot.absent().next().is_none() {
            return;
        }

        for (id, slot) in self.slots.iter().enumerate() {
            let is_unseen = self
                .snapshot
                .state(id)
                .is_some_and(|state| self.snapshot.upstream(state).is_none());
            if let (
                promotion::Server::Answers(ReportedState {
                    stream: Some(stream),
                    ..
                }),
                Some(pulse),
                true,
            ) = (&mut self.snapshot.servers[id], slot.pulse, is_unseen)
            {
                task.agents.memory().pulses.compare(
                    (task.call.idempotency_key(), id),
                    pulse,
                    task.mono(),
                    stream,
                );
            }
        }
    }

    /// Adds what Patroni, the guards and the agents on the servers' hosts know.
    async fn ask_others(&mut self, depth: Depth) {
        let task = self.task;
        if depth == Depth::State {
            return;
        }

        S::Platform::add_patroni(task, &mut self.snapshot, depth).await;
        self.snapshot.declarations = S::Platform::declarations(task, &self.snapshot).await;
        self.hosts.complete(task, &mut self.snapshot).await;
        if depth == Depth::Notes {
            test_replicas(task, &mut self.snapshot).await;
        }

        let Snapshot {
            servers,
            leaderless,
            ..
        } = &mut self.snapshot;
        let silent = servers
            .iter_mut()
            .enumerate()
            .filter_map(|(id, server)| match server {
                promotion::Server::Absent(absence) => Some((id, absence)),
                _ => None,
            });
        let absent: Vec<_> = silent
            .chain(leaderless.iter_mut().map(|(id, absence)| (*id, absence)))
            .collect();
        for (id, absence) in absent {
            let region = &task.op.nodes[id].region;
            let guards = ClusterGuards::new(task.agents, &task.op.cluster);
            let guards = guards.of_region(task.op, region).await;

            absence.guarded = guards.lease.is_some();
            absence.serves_clients = absence.down && guards.has_working_writer;
        }
    }
}

impl<S: ServerSession> Slot<S> {
    async fn open(
        &mut self,
        task: Task<'_, S::Platform>,
        id: ServerId,
        passive: bool,
        patient: bool,
    ) {
        self.passive = passive;
        if passive {
            self.session = None;
            self.locked = false;
        }
        if passive || self.session.is_some() || self.was_just_silent(task) {
            return;
        }

        let node = &task.op.nodes[id];
        if let Some(session) = Box::pin(take_prepared::<S>(task, node)).await {
            return self.session = Some(session);
        }

        let patience = (task.call.timeout / 4).min(PATIENCE_MAX);
        let until = task.deadline.within(patience);
        let budget = if patient { patience / TRIES } else { QUICK_TRY };

        // The daemon's checks stand in for the earlier tries. The call cannot succeed without its
        // own region, so more tries there delay no client.
        let has_failed =
            node.region != task.op.region && task.op.refusing.contains(&node.target.address);

        // A triggered failover tries the lost writer again just before it bars its region, and from
        // then on. A long try now would only make clients wait.
        let is_first_try = patient && task.call.attempt == 1 && task.op.lost_writer.is_some();
        let is_lost = has_failed && is_first_try && task.op.context.failover_after.is_some();
        if is_lost && let Some(silence) = task.agents.memory().silences.of(node, task.mono()) {
            return self.seen = Err(silence.failure);
        }
        let budget = if is_lost {
            budget.min(LOST_WRITER_TRY)
        } else {
            budget
        };

        let is_silent = has_failed
            || self
                .seen
                .as_ref()
                .is_err_and(|failure| failure.class == FailureClass::Silent);
        let budget = if is_silent {
            budget
        } else {
            task.or_distant(budget).min(budget.max(task.share()))
        };
        for tries in 1.. {
            let NoAnswer { failure, soon } = match S::open(task, node, budget).await {
                Ok(session) => return self.session = Some(session),
                Err(error) => error,
            };
            let is_certain = match failure.class {
                FailureClass::Denied | FailureClass::Malformed => true,
                FailureClass::Refused | FailureClass::Silent => has_failed && tries == 1,
                FailureClass::Unmeasured => false,
            };
            self.may_open_soon = soon;
            let again = soon || (tries < TRIES && !is_certain);
            if !patient || !again || until.sleep(TRY_AGAIN_AFTER).await.is_err() {
                return self.seen = Err(failure);
            }
        }
    }

    /// Reads the server's state, and keeps the defects and the profile that were found before.
    async fn read_state(&mut self, task: Task<'_, S::Platform>, id: ServerId) {
        for is_last in [false, true] {
            let Some(session) = &mut self.session else {
                return;
            };

            // A server that hangs must not use up the attempt's time.
            let within = task
                .deadline
                .within(task.share().min(task.or_distant(PATIENCE_MAX)));
            match session
                .read_state(Task {
                    deadline: within,
                    ..task
                })
                .await
            {
                Ok((mut state, pulse)) => {
                    if let Ok(seen) = &mut self.seen {
                        state.defects = std::mem::take(&mut seen.defects);
                        state.profile = std::mem::take(&mut seen.profile);
                    }
                    self.seen = Ok(state);
                    self.pulse = pulse;
                    return;
                }
                Err(error) => {
                    self.session = None;
                    self.locked = false;
                    self.inspected_at = None;
                    self.seen = Err(error.failure);
                }
            }

            // A session that was ended says nothing about the server.
            if !is_last {
                self.open(task, id, false, false).await;
            }
        }
    }

    async fn observe(&mut self, task: Task<'_, S::Platform>, id: ServerId, depth: Depth) {
        let role_before = self.seen.as_ref().ok().map(|state| state.role);
        self.read_state(task, id).await;

        let has_same_role = self.seen.as_ref().ok().map(|state| state.role) == role_before;
        let is_recent = |at| task.mono().since(at) < INSPECTION_LASTS;
        if depth == Depth::Changes && has_same_role && self.inspected_at.is_some_and(is_recent) {
            return;
        }

        // Some queries of an inspection would hang with the commits.
        let inspects = depth > Depth::State && self.still_stuck().is_none();
        let (Some(session), Ok(state), true) = (&mut self.session, &mut self.seen, inspects) else {
            return;
        };

        let failed = |error: NoAnswer| {
            let what = format!(
                "{} cannot be inspected: {}",
                task.op.name_of(&task.op.nodes[id]),
                error.failure.description
            );
            vec![Defect::new(
                if state.role == WriteRole::Fenced {
                    Concern::Fence
                } else {
                    Concern::Access
                },
                what,
            )]
        };

        let inspected = async {
            Ok((
                session
                    .inspect(task, state, depth.max(Depth::Defects))
                    .await?,
                session.profile(task).await?,
            ))
        };
        let inspected = inspected.await;
        self.inspected_at = inspected.is_ok().then(|| task.mono());
        (state.defects, state.profile) =
            inspected.unwrap_or_else(|error| (failed(error), ServerProfile::default()));
    }
}

/// Gives each replica a defect that the cloud service would not promote.
async fn test_replicas<P: Platform>(task: Task<'_, P>, snapshot: &mut Snapshot) {
    let each = snapshot
        .servers
        .iter_mut()
        .enumerate()
        .map(|(id, server)| async move {
            if let promotion::Server::Answers(state) = server
                && !state.is_primary()
            {
                state.defects.extend(
                    P::test_cloud(task, id)
                        .await
                        .err()
                        .map(|what| Defect::new(Concern::Promotion, what)),
                );
            }
        });
    join_all(each).await;
}

fn absence(failure: &Failure) -> Absence {
    Absence {
        why: failure.description.clone(),
        down: matches!(failure.class, FailureClass::Refused | FailureClass::Silent),
        denied: failure.class == FailureClass::Denied,
        garbled: failure.class == FailureClass::Malformed,
        guarded: false,
        serves_clients: false,
        stuck: None,
    }
}

/// The outcome if a step needs a server that has stopped answering.
fn lost<P: Platform>(
    task: Task<'_, P>,
    id: ServerId,
    failure: &Failure,
) -> pointsman_workflow::Outcome {
    let name = task.op.name_of(&task.op.nodes[id]);
    not_applied(
        format!("{name} has stopped answering: {}", failure.description),
        RetryAdvice::Backoff,
    )
}
