//! Queries about executions and obligations.

use pointsman_base::{Now, Timestamp};

use super::{Claim, Claimed, Engine};
use crate::execution::Execution;
use crate::view::{ExecutionView, ObligationView};
use crate::{Drill, ExecutionId, Plan, State};

impl Engine {
    /// The newest flip (generation) of a region that a workflow has run for.
    pub fn ran(&self, workflow: &str, region: &str) -> Option<u64> {
        self.ran
            .get(&(workflow.to_owned(), region.to_owned()))
            .copied()
    }

    /// Why new work is not allowed, as of the last [`Engine::advance`].
    pub fn held(&self) -> Option<&str> {
        self.held.as_ref().map(|(why, _)| why.as_str())
    }

    /// Why the engine does not continue with a plan.
    pub(super) fn holds(&self, plan: &Plan) -> Option<&str> {
        let disarmed = if plan.clusters().next().is_some() {
            self.disarmed.as_deref()
        } else {
            None
        };
        self.held().or(disarmed)
    }

    fn view(&self, execution: &Execution, now: Now) -> ExecutionView {
        execution.view(Some((now, self.holds(&execution.plan))))
    }

    /// Whether a workflow has an open execution. A start that is not durable yet does not count.
    pub fn has_open(&self, workflow: &str) -> bool {
        self.holders(&Claimed::Workflow(workflow.to_owned()))
            .any(|claim| matches!(claim, Claim::Execution(_)))
    }

    /// Whether the open execution of a workflow that leaves a region is paused; `None` if there is
    /// none, or if it is ending.
    pub fn is_paused_leaving(&self, workflow: &str, region: &str) -> Option<bool> {
        self.holders(&Claimed::Workflow(workflow.to_owned()))
            .find_map(|claim| {
                let Claim::Execution(id) = claim else {
                    return None;
                };
                let execution = self
                    .open_execution(id)
                    .filter(|it| it.plan.deactivate == region && it.ending.is_none())?;
                Some(self.holds(&execution.plan).is_some() || execution.waits_for_operator())
            })
    }

    /// The open executions, oldest first.
    pub fn executions(&self, now: Now) -> impl Iterator<Item = ExecutionView> {
        self.executions
            .values()
            .map(move |execution| self.view(execution, now))
    }

    /// Open executions that need an operator's decision.
    pub fn waiting(&self, now: Now) -> Vec<ExecutionView> {
        let watched = self
            .watched
            .iter()
            .filter_map(|number| self.executions.get(number));
        let views = watched.map(|execution| self.view(execution, now));
        views.filter(|view| !view.decisions.is_empty()).collect()
    }

    /// The finished executions, oldest first.
    pub fn settled(&self) -> impl DoubleEndedIterator<Item = &ExecutionView> {
        self.settled.values()
    }

    /// Finds an execution by its id, by its id without the tag (`petstore-failover-417`), or by the
    /// workflow's name, which selects the newest execution.
    pub fn execution(&self, name: &str, now: Now) -> Option<ExecutionView> {
        // A complete id needs no search.
        if let Some(number) = ExecutionId(name.to_owned()).number() {
            let open = self
                .executions
                .get(&number)
                .map(|execution| self.view(execution, now));
            let found = open.or_else(|| self.settled.get(&number).cloned());
            if found.as_ref().is_some_and(|view| view.id.0 == name) {
                return found;
            }
        }

        let fits = |id: &ExecutionId, workflow: &str| {
            id.0 == name
                || id.0.rsplit_once('-').is_some_and(|(head, _)| head == name)
                || workflow == name
        };
        let live = self
            .executions
            .values()
            .rev()
            .find(|execution| fits(&execution.id, &execution.plan.workflow));
        if let Some(execution) = live {
            return Some(self.view(execution, now));
        }

        self.settled
            .values()
            .rev()
            .find(|view| fits(&view.id, &view.workflow))
            .cloned()
    }

    /// Open executions that move to this region, and whose workflow name ends with `ending`.
    pub fn drills(&self, ending: &str, region: &str) -> Vec<ExecutionId> {
        let drills = self.executions.values().filter(|execution| {
            execution.plan.workflow.ends_with(ending) && execution.plan.activate == region
        });
        drills.map(|execution| execution.id.clone()).collect()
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
        let execution = id.number().and_then(|number| self.executions.get(&number));
        execution
            .filter(|execution| execution.id == *id)
            .map(|execution| &execution.plan)
    }

    /// Whether an execution of a workflow is open or starting.
    pub fn runs(&self, workflow: &str) -> bool {
        self.holders(&Claimed::Workflow(workflow.to_owned()))
            .next()
            .is_some()
    }

    /// Open obligations, oldest first.
    pub fn obligations(&self, now: Now) -> impl Iterator<Item = ObligationView> {
        let not_due = self.not_due(now.mono);
        self.obligations.values().map(move |obligation| {
            let mut view = obligation.view(now);
            if not_due.contains_key(&obligation.id.0) {
                "deferred until another server is promoted".clone_into(&mut view.why);
                view.next = None;
            }
            view
        })
    }

    /// Whether an execution or an obligation may have a call in flight, which a change of leader
    /// would leave in doubt.
    pub fn is_working(&self, now: Now) -> bool {
        self.obligations
            .values()
            .any(|obligation| obligation.is_running())
            || self.executions(now).any(|view| view.state != State::Paused)
    }

    /// Retries all obligations of a region now, because it seems to be back.
    pub fn nudge(&mut self, region: &str) {
        let obligations = self.obligations.values_mut();
        for obligation in
            obligations.filter(|open| open.owed.within().unwrap_or(&open.owed.region) == region)
        {
            obligation.nudge();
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
