//! Holds sessions at all servers of a database, and observes them into a [`Snapshot`].

mod returned;
mod slot;
mod stuck;

use std::collections::BTreeSet;

use futures_util::future::join_all;
use pointsman_base::{Failure, FailureClass};
use pointsman_promotion::{
    self as promotion, Absence, Concern, Defect, ReportedState, ServerId, Snapshot, Stuck,
};
use pointsman_workflow::RetryAdvice;

use self::slot::Slot;
use super::guards::{ClusterGuards, guarded_logs};
use super::hosts::Hosts;
use super::server::ServerSession;
use crate::outcome::{CallResult, not_applied};
use crate::platform::{AttemptProgress, Depth, Platform, RegionLeaders, Task};

/// The sessions of one call, and what it has observed through them.
pub struct Survey<'a, S: ServerSession> {
    task: Task<'a, S::Platform>,
    slots: Vec<Slot<S>>,
    snapshot: Snapshot,
    pub(crate) hosts: Hosts,
}

impl<'a, S: ServerSession> Survey<'a, S> {
    /// Opens a session at every server. Those for which `patient` holds get several tries.
    pub async fn open(task: Task<'a, S::Platform>, patient: impl Fn(ServerId) -> bool) -> Self {
        let slots = task.op.nodes.iter().map(|_| Slot::closed()).collect();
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

    /// The servers that did not answer in that observation.
    pub fn absent(&self) -> Vec<ServerId> {
        self.snapshot.absent().map(|(id, _)| id).collect()
    }

    /// Observes all servers again, and tries those that did not answer once more.
    pub async fn retry(&mut self, depth: Depth) {
        self.reach(&vec![false; self.slots.len()], depth).await;
    }

    /// Opens the missing sessions, and observes all servers. `patient` is indexed by server.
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

        // The primaries are read once more, after all standbys. A standby could otherwise seem to
        // have commits that its busy primary lacks.
        let is_primary = |slot: &Slot<S>| slot.seen.as_ref().is_ok_and(ReportedState::is_primary);
        let primaries = self
            .slots
            .iter_mut()
            .enumerate()
            .filter(|(_, slot)| is_primary(slot));
        join_all(primaries.map(|(id, slot)| slot.read_state(task, id))).await;
        self.publish();
        self.add_facts_of_other_systems(depth).await;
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
        let slot = &self.slots[id];
        debug_assert!(
            !slot.locked || slot.session.is_some(),
            "a lock ends with its session"
        );
        slot.locked
    }

    /// Builds the snapshot from what the servers have last reported.
    fn publish(&mut self) {
        let task = self.task;
        let key = task.call.idempotency_key();

        self.snapshot.servers = self.servers_for_rules();
        self.snapshot.late_positions = task.agents.memory().late_positions.of(&key);
        self.snapshot.at = task.now().wall;

        if self.snapshot.absent().next().is_some() {
            self.compare_pulses();
        }
    }

    fn servers_for_rules(&self) -> Vec<promotion::Server> {
        let op = self.task.op;

        // A region with a Patroni cluster of its own has one writer at most, so it counts as absent
        // only once, however many of its servers do not answer.
        let has_patroni_per_region = op.patroni().is_some_and(|patroni| !patroni.spans_regions);
        let leaderless = self.snapshot.leaderless.iter();
        let mut absent_regions: BTreeSet<_> =
            leaderless.map(|(id, _)| &op.nodes[*id].region).collect();

        let mut servers = Vec::new();
        for (slot, node) in self.slots.iter().zip(&op.nodes) {
            let is_counted_already = !slot.passive
                && slot.seen.is_err()
                && has_patroni_per_region
                && !absent_regions.insert(&node.region);

            if slot.passive || is_counted_already {
                servers.push(promotion::Server::Passive);
            } else {
                servers.push(server_for_rules(slot, node.region == op.region));
            }
        }
        servers
    }

    /// Finds out whether messages still arrive at the standbys whose source is not among the servers
    /// that answer. If they do, that source is alive.
    fn compare_pulses(&mut self) {
        let task = self.task;

        for (id, slot) in self.slots.iter().enumerate() {
            let is_source_unseen = self
                .snapshot
                .state(id)
                .is_some_and(|state| self.snapshot.upstream(state).is_none());

            if is_source_unseen
                && let Some(pulse) = slot.pulse
                && let promotion::Server::Answers(state) = &mut self.snapshot.servers[id]
                && let Some(stream) = &mut state.stream
            {
                let key = (task.call.idempotency_key(), id);
                let pulses = &task.agents.memory().pulses;
                pulses.compare(key, pulse, task.mono(), stream);
            }
        }
    }

    /// Adds to the snapshot what Patroni, a provider, the agents on the servers' hosts, a cloud
    /// service and the guards know.
    async fn add_facts_of_other_systems(&mut self, depth: Depth) {
        let task = self.task;
        if depth == Depth::State {
            return;
        }

        S::Platform::add_patroni(task, &mut self.snapshot, depth).await;
        self.snapshot.declarations = S::Platform::declarations(task, &self.snapshot).await;
        self.hosts
            .add_agent_abilities(task, &mut self.snapshot)
            .await;
        if depth == Depth::Notes {
            test_replicas(task, &mut self.snapshot).await;
        }
        self.add_guards_of_absent_servers().await;
    }

    /// Notes for each absent server whether a guard can stop it, whether it still serves clients,
    /// and how far its log has got.
    async fn add_guards_of_absent_servers(&mut self) {
        let task = self.task;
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
            let stored = guards.read(region).await.unwrap_or_default();
            absence.guarded_logs = guarded_logs(&stored, task.now().wall);

            let guards = guards.judge(task.op, region, &stored).await;

            absence.guarded = guards.lease_length.is_some();
            absence.stood_down = guards.stood_down;
            absence.serves_clients = absence.down && guards.has_working_writer;
        }
    }
}

/// How the rules get a server that is not passive. `is_target`: it is in the call's own region.
fn server_for_rules<S: ServerSession>(slot: &Slot<S>, is_target: bool) -> promotion::Server {
    if let Some(stuck) = slot.still_stuck() {
        return promotion::Server::Absent(stuck.into());
    }
    let failure = match &slot.seen {
        Ok(state) => return promotion::Server::Answers(state.clone()),
        Err(failure) => failure,
    };

    // Commits that hang use up all connections, and no statement can repair that.
    let has_no_free_connection = slot.may_open_soon && failure.class == FailureClass::Denied;
    if has_no_free_connection && !is_target {
        return promotion::Server::Absent(Absence {
            why: failure.description.clone(),
            ..Stuck::Crowded.into()
        });
    }

    promotion::Server::Absent(absence(failure))
}

/// Gives each replica a defect that the cloud service would not promote.
async fn test_replicas<P: Platform>(task: Task<'_, P>, snapshot: &mut Snapshot) {
    let servers = snapshot.servers.iter_mut().enumerate();
    let tests = servers.map(|(id, server)| async move {
        if let promotion::Server::Answers(state) = server
            && !state.is_primary()
            && let Err(what) = P::test_cloud(task, id).await
        {
            state.defects.push(Defect::new(Concern::Promotion, what));
        }
    });
    join_all(tests).await;
}

fn absence(failure: &Failure) -> Absence {
    Absence {
        why: failure.description.clone(),
        down: matches!(failure.class, FailureClass::Refused | FailureClass::Silent),
        denied: failure.class == FailureClass::Denied,
        garbled: failure.class == FailureClass::Malformed,
        guarded: false,
        stood_down: None,
        serves_clients: false,
        guarded_logs: Vec::new(),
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
