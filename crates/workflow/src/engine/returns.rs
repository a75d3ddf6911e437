//! Starts the executions of returns, and makes them give way to failovers.

use super::{Claim, Claimed, Engine, Gate, Receipt, Refusal, claimed};
use crate::returned::GivingWay;
use crate::{By, Cause, Plan, Promotion, Return};

/// The owner that an execution of a return shows.
const TRIGGER: &str = "trigger";

impl Engine {
    /// Whether a workflow has started for this return, or was not needed for it.
    pub fn has_handled(&self, workflow: &str, returned: &Return) -> bool {
        let mark = returned.mark(workflow);
        self.ran(&mark.workflow, &mark.region).is_some_and(|ran| ran >= mark.generation)
    }

    /// Admits the execution of a return. Unlike [`Engine::start`] it ignores the region's quarantine, because the plan
    /// moves nothing there.
    ///
    /// # Errors
    /// The reason why the execution may not start.
    pub fn start_for_return(
        &mut self,
        plan: Plan,
        returned: Return,
        gate: &Gate,
        rng: &mut fastrand::Rng,
    ) -> Result<Receipt, Refusal> {
        if self.has_handled(&plan.workflow, &returned) {
            let Return { region, promotion: generation, .. } = returned;
            return Err(Refusal::AlreadyRan { workflow: plan.workflow, region, generation });
        }
        // The promotion on record may be outdated while role changes are disarmed, whichever stages the plan has.
        if let Some(why) = self.closed(gate).or_else(|| self.disarmed.clone()) {
            return Err(Refusal::Closed(why));
        }
        self.unclaimed(claimed(&plan).into_iter().chain([Claimed::Cluster(returned.cluster.clone())]))?;
        let Return { cluster, region, .. } = &returned;
        let why = format!("{region} does not follow the writer of `{cluster}` in {}", plan.deactivate);
        // Earlier releases could not read another kind of cause.
        let cause = Cause::Person(By { who: TRIGGER.to_owned(), why });
        self.accept(plan, cause, Some(returned), rng)
    }

    /// Admits an operator's start of a workflow for a return. It gives way to failovers as a triggered one does.
    ///
    /// # Errors
    /// The reason why the execution may not start.
    pub fn order_for_return(
        &mut self,
        plan: Plan,
        (by, returned): (By, Return),
        gate: &Gate,
        rng: &mut fastrand::Rng,
    ) -> Result<Receipt, Refusal> {
        self.admits(&plan, gate)?;
        self.accept(plan, Cause::Person(by), Some(returned), rng)
    }

    /// Ends the executions of returns that keep the failover of a lost region from starting.
    pub(super) fn make_way_for(&mut self, failover: &Plan, lost: &str) {
        for what in claimed(failover) {
            let Some(Claim::Execution(id)) = self.claims.get(&what) else { continue };
            let Some(execution) = id.number().and_then(|number| self.executions.get_mut(&number)) else {
                continue;
            };
            let why = format!("it gives way to `{}`, because {lost} is lost", failover.workflow);
            let awaits_calls = failover.uses().any(|region| region == execution.plan.activate);
            execution.give_way(GivingWay { why, awaits_calls });
        }
    }

    /// Ends the executions of returns whose plan names an earlier writer. A plan without a `database` stage does not
    /// hold its cluster, so the region that it would rebuild may even have become the writer.
    pub(super) fn end_returns_before(&mut self, cluster: &str, promotion: &Promotion) {
        for execution in self.executions.values_mut() {
            let is_earlier =
                |it: &Return| it.cluster == cluster && Some(it.promotion) < promotion.execution.number();
            if execution.returned.as_ref().is_some_and(is_earlier) {
                let why = format!("{} has become the writer of `{cluster}`", promotion.region);
                execution.give_way(GivingWay { why, awaits_calls: false });
            }
        }
    }
}
