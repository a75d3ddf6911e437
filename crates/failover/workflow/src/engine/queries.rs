//! Queries about executions and obligations.

use std::time::Duration;

use pointsman_base::{Now, Timestamp};

use super::{Claim, Claimed, Engine};
use crate::execution::Execution;
use crate::obligation::Obligation;
use crate::stage::Phase;
use crate::view::{ExecutionView, ObligationView};
use crate::{Drill, ExecutionId, Plan, State};

impl Engine {
    /// The newest flip (generation) of a region that a workflow has run for.
    pub fn ran(&self, workflow: &str, region: &str) -> Option<u64> {
        self.marks
            .get(&(workflow.to_owned(), region.to_owned()))
            .copied()
    }

    /// Why new work is not allowed, as of the last [`Engine::advance`].
    pub fn held(&self) -> Option<&str> {
        self.blocker.as_ref().map(|blocker| blocker.why.as_str())
    }

    /// Why the engine does not continue with a plan; `None` if it does.
    pub(super) fn blocker_for(&self, plan: &Plan) -> Option<&str> {
        self.held().or_else(|| self.why_disarmed_for(plan))
    }

    fn view(&self, execution: &Execution, now: Now) -> ExecutionView {
        execution.current_view(now, self.blocker_for(&execution.plan))
    }

    /// The stage of an execution whose attempt a leader before this epoch has begun, and the
    /// attempt's timeout. The present leader waits for that long, because the attempt may still run.
    pub fn inherited_attempt(&self, id: &ExecutionId, epoch: u64) -> Option<(&str, Duration)> {
        let stage = self.open_execution(id)?.stages.iter().find(|stage| {
            matches!(stage.phase, Phase::Running { intent } if intent.epoch < epoch)
                && !stage.plan.op.refuses_old_tokens()
        })?;
        Some((&stage.plan.name, stage.plan.policy.attempt_timeout))
    }

    /// Whether a workflow has an open execution. A start that is not durable yet does not count.
    pub fn has_open(&self, workflow: &str) -> bool {
        self.conflicting_claims(&Claimed::Workflow(workflow.to_owned()))
            .any(|claim| matches!(claim, Claim::Execution(_)))
    }

    /// Whether the open execution of a workflow that leaves a region is paused; `None` if there is
    /// none, or if it is ending.
    pub fn is_paused_leaving(&self, workflow: &str, region: &str) -> Option<bool> {
        let workflow = Claimed::Workflow(workflow.to_owned());
        let execution = self
            .conflicting_claims(&workflow)
            .filter_map(|claim| self.open_execution(claim.execution()?))
            .find(|execution| execution.plan.deactivate == region && execution.ending.is_none())?;

        Some(self.blocker_for(&execution.plan).is_some() || execution.waits_for_operator())
    }

    /// The open executions, oldest first.
    pub fn executions(&self, now: Now) -> impl Iterator<Item = ExecutionView> {
        self.executions
            .values()
            .map(move |execution| self.view(execution, now))
    }

    /// Open executions that need an operator's decision.
    pub fn waiting(&self, now: Now) -> Vec<ExecutionView> {
        self.watched_executions()
            .map(|execution| self.view(execution, now))
            .filter(|view| !view.decisions.is_empty())
            .collect()
    }

    /// The finished executions, oldest first.
    pub fn settled(&self) -> impl DoubleEndedIterator<Item = &ExecutionView> {
        self.settled.values()
    }

    /// Finds an execution by its id, by its id without the tag (`petstore-failover-417`), or by the
    /// workflow's name, which selects the newest execution.
    pub fn execution(&self, name: &str, now: Now) -> Option<ExecutionView> {
        if let Some(view) = self.view_by_id(&ExecutionId(name.to_owned()), now) {
            return Some(view);
        }

        let has_name = |id: &ExecutionId, workflow: &str| {
            let without_tag = id.0.rsplit_once('-').map(|(head, _)| head);
            id.0 == name || without_tag == Some(name) || workflow == name
        };

        for execution in self.executions.values().rev() {
            if has_name(&execution.id, &execution.plan.workflow) {
                return Some(self.view(execution, now));
            }
        }

        let mut newest_first = self.settled.values().rev();
        newest_first
            .find(|view| has_name(&view.id, &view.workflow))
            .cloned()
    }

    /// Finds an execution by its complete id, which needs no search.
    fn view_by_id(&self, id: &ExecutionId, now: Now) -> Option<ExecutionView> {
        match self.open_execution(id) {
            Some(execution) => Some(self.view(execution, now)),
            None => self.ended_execution(id).cloned(),
        }
    }

    /// The ended execution with this id.
    pub fn ended_execution(&self, id: &ExecutionId) -> Option<&ExecutionView> {
        let view = self.settled.get(&id.number()?);
        view.filter(|view| view.id == *id)
    }

    /// Open executions that move to this region, and whose workflow name ends with `suffix`.
    pub fn drills(&self, suffix: &str, region: &str) -> Vec<ExecutionId> {
        self.executions
            .values()
            .filter(|execution| {
                execution.plan.workflow.ends_with(suffix) && execution.plan.activate == region
            })
            .map(|execution| execution.id.clone())
            .collect()
    }

    /// Open executions that move everything for a whole drill and are not ending yet, each with the
    /// end of the drill.
    pub fn whole_drills(&self) -> impl Iterator<Item = (&ExecutionId, &Plan, Timestamp)> {
        self.executions
            .values()
            .filter(|execution| execution.ending.is_none())
            .filter_map(|execution| match execution.plan.drill {
                Some(Drill::There { until }) => Some((&execution.id, &execution.plan, until)),
                _ => None,
            })
    }

    /// The plan of an open execution.
    pub fn plan(&self, id: &ExecutionId) -> Option<&Plan> {
        Some(&self.open_execution(id)?.plan)
    }

    /// Whether an execution of a workflow is open or starting.
    pub fn runs(&self, workflow: &str) -> bool {
        self.conflicting_claims(&Claimed::Workflow(workflow.to_owned()))
            .next()
            .is_some()
    }

    /// Open obligations, oldest first.
    pub fn obligations(&self, now: Now) -> impl Iterator<Item = ObligationView> {
        let not_due = self.obligations_not_due(now.mono);
        self.obligations.values().map(move |obligation| {
            let mut view = obligation.view(now);
            if not_due.contains_key(&obligation.id) {
                "deferred until another server is promoted".clone_into(&mut view.why);
                view.next = None;
            }
            view
        })
    }

    /// Whether an execution or an obligation may have a call in flight, which a change of leader
    /// would leave in doubt.
    pub fn is_working(&self, now: Now) -> bool {
        self.obligations.values().any(Obligation::is_running)
            || self.executions(now).any(|view| view.state != State::Paused)
    }

    /// Retries all obligations of a region now, because it seems to be back.
    pub fn retry_obligations_in(&mut self, region: &str) {
        for obligation in self.obligations.values_mut() {
            let server_region = obligation.owed.within().unwrap_or(&obligation.owed.region);
            if server_region == region {
                obligation.retry_now();
            }
        }
    }

    /// The number of open executions.
    pub fn len(&self) -> usize {
        self.executions.len()
    }

    /// Whether no execution is open.
    pub fn is_empty(&self) -> bool {
        self.executions.is_empty()
    }
}
