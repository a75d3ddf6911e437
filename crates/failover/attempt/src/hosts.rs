//! Lets a promotion use the agents on the servers' hosts that will rejoin them.

use std::time::Duration;

use futures_util::future::join_all;
use pointsman_promotion::{self as promotion, ServerId, Snapshot, WriteRole};
use pointsman_workflow::{Act, PlannedAgent, PlannedRejoin};

use crate::host_messages::{Description, HostAnswer, HostFailure, HostOrder, HostRequest};
use crate::platform::{AttemptProgress, CallDeadline, Platform, Task};

/// Time limit of a description. A move continues without an agent that misses it.
const DESCRIBE_TIME_MAX: Duration = Duration::from_secs(3);

/// The agents that have described their servers; `None` until they are needed.
#[derive(Default)]
pub(super) struct Hosts(Option<Vec<(PlannedRejoin, Description)>>);

async fn ask<P: Platform>(
    task: Task<'_, P>,
    agent: &PlannedAgent,
    request: HostRequest,
    until: CallDeadline<P>,
) -> Result<HostAnswer, HostFailure> {
    let order = HostOrder {
        request,
        execution: task.call.execution.0.clone(),
        token: task.call.token,
        timeout_seconds: until.left().as_secs_f64(),
        op: task.op.planned(),
    };
    task.agents.ask_host(agent, &order, until).await
}

/// Asks the agents of the regions for which `is_wanted` holds.
async fn describe<P: Platform>(
    task: Task<'_, P>,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<(PlannedRejoin, Description)> {
    let rejoins = task
        .op
        .rejoins
        .iter()
        .filter(|rejoin| rejoin.region.as_deref().is_none_or(&is_wanted));
    let each = rejoins.map(|rejoin| async move {
        match ask(
            task,
            &rejoin.agent,
            HostRequest::Describe,
            task.deadline.within(DESCRIBE_TIME_MAX),
        )
        .await
        {
            Ok(HostAnswer::Described(description)) => Some((rejoin.clone(), description)),
            _ => None,
        }
    });
    join_all(each).await.into_iter().flatten().collect()
}

impl Hosts {
    /// Adds to the profiles what the agents can do.
    pub async fn complete<P: Platform>(&mut self, task: Task<'_, P>, snapshot: &mut Snapshot) {
        let Task { op, call, .. } = task;

        // An ordinary failover must not wait for any agent.
        let is_needed = snapshot.reachable().any(|(_, state)| {
            let is_planned = state.is_primary() && snapshot.absent().next().is_none();
            is_planned
                || state
                    .profile
                    .synchronous
                    .as_ref()
                    .is_some_and(|waits| !waits.is_met())
        });
        if self.0.is_none() && is_needed && (call.act == Act::Apply || call.stage.is_empty()) {
            let answers = |region: &str| {
                snapshot
                    .reachable()
                    .any(|(id, _)| op.nodes[id].region == region)
            };
            self.0 = Some(describe(task, answers).await);
        }

        for (node, server) in op.nodes.iter().zip(&mut snapshot.servers) {
            let promotion::Server::Answers(state) = server else {
                continue;
            };

            let own = self
                .0
                .iter()
                .flatten()
                .filter(|(_, it)| it.server == node.target.address);
            for (rejoin, name) in
                own.filter_map(|(rejoin, it)| Some((rejoin, it.standby_name.as_ref()?)))
            {
                state.profile.can_retire = state.role != WriteRole::Standby;
                if rejoin.is_immediate {
                    state.profile.rejoins_as = Some(name.clone());
                }
            }
        }
    }

    async fn order<P: Platform>(
        &self,
        task: Task<'_, P>,
        id: ServerId,
        request: HostRequest,
        until: CallDeadline<P>,
    ) -> Result<HostAnswer, HostFailure> {
        match self
            .0
            .iter()
            .flatten()
            .find(|(_, it)| it.server == task.op.nodes[id].target.address)
        {
            Some((rejoin, _)) => ask(task, &rejoin.agent, request, until).await,
            None => Err(HostFailure {
                why: "its agent does not answer".to_owned(),
                may_take_effect: false,
            }),
        }
    }

    pub async fn checkpoint<P: Platform>(
        &self,
        task: Task<'_, P>,
        id: ServerId,
        until: CallDeadline<P>,
    ) {
        if let Err(HostFailure { why, .. }) =
            self.order(task, id, HostRequest::Checkpoint, until).await
        {
            task.agents.note(AttemptProgress::NoCheckpoint(&why));
        }
    }

    /// Shuts a fenced server down, and returns the position of its last record.
    pub async fn retire<P: Platform>(
        &self,
        task: Task<'_, P>,
        id: ServerId,
        until: CallDeadline<P>,
    ) -> Result<u64, HostFailure> {
        match self.order(task, id, HostRequest::Retire, until).await? {
            HostAnswer::Retired(last_record) => Ok(last_record),
            _ => Err(HostFailure {
                why: "its agent sent an invalid response".to_owned(),
                may_take_effect: true,
            }),
        }
    }

    /// Whether an earlier attempt of this execution has shut a server down.
    pub async fn has_retired<P: Platform>(&mut self, task: Task<'_, P>, id: ServerId) -> bool {
        let described = describe(task, |_| true).await;
        let has = described.iter().any(|(_, it)| {
            it.server == task.op.nodes[id].target.address
                && it.retired_by.as_ref() == Some(&task.call.execution.0)
        });
        self.0 = has.then_some(described);
        has
    }

    /// Starts a retired server as a primary.
    pub async fn resume<P: Platform>(
        &mut self,
        task: Task<'_, P>,
        id: ServerId,
    ) -> Result<(), String> {
        let resumed = self
            .order(task, id, HostRequest::Resume, task.deadline)
            .await;
        resumed
            .map(|_| self.0 = None)
            .map_err(|failure| format!("the old writer cannot be started: {}", failure.why))
    }
}
