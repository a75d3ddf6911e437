//! Starts the executions of returns, and makes them give way to failovers.

use super::{Claimed, Engine, Gate, Receipt, Refusal, claimed};
use crate::returned_writer::GivingWay;
use crate::{By, Cause, Plan, Promotion, Return};

impl Engine {
    /// Whether a workflow has started for this return, or was not needed for it.
    pub fn has_handled(&self, workflow: &str, returned: &Return) -> bool {
        let mark = returned.mark(workflow);
        self.ran(&mark.workflow, &mark.region)
            .is_some_and(|ran| ran >= mark.generation)
    }

    /// Sets whether a workflow may run for the returns of several regions at once. Earlier releases
    /// refuse a journal in which it does.
    pub fn allow_parallel_returns(&mut self, allowed: bool) {
        self.parallel_returns = allowed;
    }

    /// Whether a workflow has an execution that may concern the return of this region.
    pub fn runs_for(&self, workflow: &str, region: &str) -> bool {
        self.holders(&Claimed::Return(workflow.to_owned(), region.to_owned()))
            .next()
            .is_some()
    }

    /// Admits the execution of a return. Unlike [`Engine::start`] it ignores the region's
    /// quarantine, because the plan moves nothing there.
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
            let Return {
                region,
                promotion: generation,
                ..
            } = returned;
            return Err(Refusal::AlreadyRan {
                workflow: plan.workflow,
                region,
                generation,
            });
        }

        // The promotion on record may be outdated while role changes are disarmed, whichever stages
        // the plan has.
        if let Some(why) = self.closed(gate).or_else(|| self.disarmed.clone()) {
            return Err(Refusal::Closed(why));
        }

        self.unclaimed(claimed(&plan, self.parallel_returns.then_some(&returned)))?;

        // The promotion may be waiting for this very standby. The rejoin itself tests that the
        // writer can commit.
        if !self.awaits_standbys(&returned.cluster) {
            self.unclaimed([Claimed::Cluster(returned.cluster.clone())])?;
        }

        let Return {
            cluster, region, ..
        } = &returned;
        let why = format!(
            "{region} does not follow the writer of `{cluster}` in {}",
            plan.deactivate
        );

        // Earlier releases could not read another kind of cause.
        let cause = Cause::Person(By::trigger(why));
        self.accept(plan, cause, Some(returned), rng)
    }

    /// Admits an operator's start of a workflow for a return. It gives way to failovers as a
    /// triggered one does.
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
        for number in self.in_the_way_of(failover) {
            let Some(execution) = self
                .executions
                .get_mut(&number)
                .filter(|it| it.returned.is_some())
            else {
                continue;
            };

            let why = format!(
                "it gives way to `{}`, because {lost} is lost",
                failover.workflow
            );
            let awaits_calls = failover
                .uses()
                .any(|region| region == execution.plan.activate);
            execution.give_way(GivingWay { why, awaits_calls });
        }
    }

    /// Ends the returns and followers whose plan names an earlier writer. A plan without a
    /// `database` stage does not hold its cluster, so the region that it would rebuild may even
    /// have become the writer.
    pub(super) fn end_returns_before(&mut self, cluster: &str, promotion: &Promotion) {
        for execution in self.executions.values_mut() {
            let is_earlier = |it: &Return| {
                it.cluster == cluster && Some(it.promotion) < promotion.execution.number()
            };
            let followed = if execution.plan.activate == promotion.region {
                None
            } else {
                execution.plan.ties.follows.get(cluster)
            };
            let is_astray =
                followed.is_some_and(|earlier| Some(*earlier) < promotion.execution.number());
            if is_astray || execution.returned.as_ref().is_some_and(is_earlier) {
                let why = format!("{} has become the writer of `{cluster}`", promotion.region);
                execution.give_way(GivingWay {
                    why,
                    awaits_calls: is_astray,
                });
            }
        }
    }
}
