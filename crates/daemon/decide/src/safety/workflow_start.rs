//! Decides whether a workflow may start. Triggers, schedules, webhooks, operators, drills,
//! `workflow plan` and `workflow ready` all call [`Situation::against_start`], so the same guards
//! apply to automation and people.

use pointsman_base::{ClusterId, Now, RegionId};
use pointsman_failover::{Repair, unfit};
use pointsman_workflow::{Direction, Gate, Plan, Refusal, RequestedDirection, Workflow};

use crate::safety::harmful_orders::Stages;
use crate::safety::refusal::{BlockerKind, OrderBlocker};
use crate::situation::Situation;
use crate::situation::nodes::facts;

/// Who wants to start a workflow.
#[derive(Clone, Copy)]
pub(crate) enum Initiator {
    /// An operator, or a trigger, schedule or webhook that an operator has set up.
    Order,
    /// A read-only inquiry. The order would be forwarded if another site is the leader.
    Inquiry,
}

impl Situation<'_> {
    /// All blockers to starting a plan now. Changes nothing.
    pub(crate) fn against_start(
        &self,
        plan: &Plan,
        initiator: Initiator,
        now: Now,
    ) -> Vec<OrderBlocker> {
        let mut blockers = self.against_plan(&Stages::of(plan), now);
        if let Some(site) = self.sites.and_then(|it| it.site_without_cloud_services())
            && plan
                .stages
                .iter()
                .any(|it| it.op.database().is_some_and(|op| op.cloud.is_some()))
        {
            let why =
                format!("site {site} runs a release without `promote_with`: upgrade or stop it");
            blockers.push(OrderBlocker::new(BlockerKind::Closed, why));
        }

        let gate = match (self.gate(), initiator) {
            (Gate::Elsewhere(_), Initiator::Inquiry) if self.has_leader() => Gate::Open,
            (gate, _) => gate,
        };
        if let Err(refusal) = self.engine.admits(plan, &gate) {
            let kind = match refusal {
                Refusal::Owes { obligation, .. } => BlockerKind::Owed(obligation),
                Refusal::Busy { .. } => BlockerKind::Busy,
                _ => BlockerKind::Closed,
            };
            if !blockers.iter().any(|known| known.kind == kind) {
                blockers.push(OrderBlocker::new(kind, refusal.to_string()));
            }
        }

        blockers
    }

    /// Chooses the source and target regions of a workflow. A healthy target is preferred to a
    /// degraded one, and a target for which `may` is true is preferred to both. Among those, one
    /// with all commits of a lost writer comes first.
    pub(crate) fn direction(
        &self,
        workflow: &Workflow,
        requested: RequestedDirection,
        may: &dyn Fn(RegionId) -> bool,
    ) -> Result<Direction, String> {
        if let (None, narrowed @ Situation { scope: Some(_), .. }) =
            (self.scope, self.for_targets_of(&workflow.name))
        {
            return narrowed.direction(workflow, requested, may);
        }

        let config = &self.setup.config;
        let eligibility = |region: RegionId| self.agreement().fitness(region);
        let healthy = |region: RegionId| {
            eligibility(region).is_some_and(|eligibility| eligibility.fully_fit())
        };
        let serves = |region: RegionId| {
            eligibility(region).is_some_and(|eligibility| {
                unfit(config.regions.name(region), &eligibility).is_none()
            })
        };
        let is_repaired = |region| {
            matches!(
                self.repair_by(workflow, region),
                Some(Repair::Application(_))
            )
        };
        let is_failing = |region| {
            eligibility(region)
                .and_then(|it| unfit(config.regions.name(region), &it))
                .is_some_and(|it| it.is_by_health())
        };
        let lacks_only_writer = |region| is_failing(region) && is_repaired(region);
        let is_best = |region| {
            may(region)
                && !workflow
                    .clusters()
                    .into_iter()
                    .any(|it| self.is_behind(it, region))
        };

        let direction = workflow.direction(config, requested, &|region| {
            healthy(region) && is_best(region)
        });
        let direction = direction.or_else(|_| {
            workflow.direction(config, requested, &|region| {
                serves(region) && is_best(region)
            })
        });
        let direction = direction.or_else(|_| {
            workflow.direction(config, requested, &|region| healthy(region) && may(region))
        });
        let direction = direction.or_else(|_| {
            workflow.direction(config, requested, &|region| serves(region) && may(region))
        });
        let direction = direction.or_else(|_| workflow.direction(config, requested, &healthy));
        let direction = direction.or_else(|_| workflow.direction(config, requested, &serves));
        let direction = direction.or_else(|_| {
            workflow.direction(config, requested, &|region| {
                lacks_only_writer(region) && is_best(region)
            })
        });
        let direction =
            direction.or_else(|_| workflow.direction(config, requested, &lacks_only_writer));
        direction.map_err(|why| why.to_string())
    }

    /// Whether a standby elsewhere has more of a lost writer's log than any that could be promoted
    /// in this region.
    pub(crate) fn is_behind(&self, cluster: ClusterId, region: RegionId) -> bool {
        let config = &self.setup.config;
        let Some(group) = self.servers(cluster) else {
            return false;
        };

        let views = self.health_tracker.groups[group]
            .round
            .iter()
            .flat_map(|round| &round.views);
        let answers = config.groups[group]
            .members
            .iter()
            .zip(views)
            .filter_map(|(member, view)| Some((member, facts(view)?)));
        let newest = answers.clone().map(|(_, it)| it.timeline).max();
        if answers
            .clone()
            .any(|(_, it)| !it.standby && Some(it.timeline) == newest && !it.cannot_commit())
        {
            return false;
        }

        let standbys = answers.filter(|(member, it)| {
            let has_diverged = self
                .positions
                .has_diverged(config.clusters.name(cluster), &member.endpoint.to_string());
            it.standby && !it.no_failover && !it.replays_late && !has_diverged
        });
        let furthest = |is_own: bool| {
            let some = standbys
                .clone()
                .filter(|(member, _)| (member.region == region) == is_own);
            some.map(|(_, it)| (it.timeline, it.received)).max()
        };
        furthest(true) < furthest(false)
    }
}
