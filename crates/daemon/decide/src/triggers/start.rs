//! Gives the crate `failover` the facts for a trigger's decision, and the means to plan a start.

use pointsman_base::{ClusterId, Health, Mono, Now, RegionId};
use pointsman_config::Trigger;
use pointsman_failover::{
    Case, FailoverDecision, FlipCase, HiddenDatabase, ScopeFacts, SourceRegion, StartPlanner,
    TargetFacts, TargetRegion, Veto, VetoKind, decide,
};
use pointsman_order::OrderGuard;
use pointsman_region::Agreed;
use pointsman_workflow::{Direction, Plan, Workflow};

use super::{Triggers, Watch};
use crate::safety::refusal::BlockerKind;
use crate::safety::target_region::Targets;
use crate::safety::workflow_start::{Initiator, blockers_to_start};
use crate::situation::Situation;
use crate::workflows::planner::Planner;

impl Triggers {
    /// What will happen once a trigger is due, unless a veto prevents it.
    pub(crate) fn forecast<'a>(
        &self,
        situation: Situation<'a>,
        watch: &Watch,
        now: Now,
    ) -> FailoverDecision<'a> {
        self.decide(situation, watch, None, now)
    }

    pub(super) fn decide<'a>(
        &self,
        situation: Situation<'a>,
        watch: &Watch,
        planner: Option<&dyn StartPlanner>,
        now: Now,
    ) -> FailoverDecision<'a> {
        let setup = situation.setup;
        let workflow = &setup.workflows[watch.workflow];
        let trigger = watch.trigger(setup);

        let first_recovery = watch.forecast.target_recovered(&watch.state);
        let recovered = |region: &str| first_recovery.or_else(|| self.recoveries.of(region));
        let is_outside_cooldown = |region| {
            let cooldown = situation.cooldown_since(workflow, trigger, region, now.wall);
            cooldown.is_none()
        };
        let facts_in = |situation| TriggerScope {
            situation,
            workflow,
            trigger,
            targets: Targets::new(situation, workflow, &is_outside_cooldown),
            recovered: &recovered,
            now,
        };

        let own = facts_in(situation.for_triggers_of(&workflow.name));
        let wider = facts_in(situation.for_targets_of(&workflow.name));
        let is_wider = wider.situation.scope != own.situation.scope;
        let case = FlipCase {
            config: &setup.config,
            workflow,
            trigger,
            state: &watch.state,
            writers: watch.writers,
            precedent: self.precedent(situation, watch),
            scope: &own,
            database_scope: if is_wider { Some(&wider) } else { None },
            planner,
        };
        decide(&Case::Flip(case), now)
    }
}

/// The regions of one scope, as one trigger sees them.
struct TriggerScope<'a, 'f> {
    situation: Situation<'a>,
    workflow: &'a Workflow,
    trigger: &'a Trigger,
    targets: Targets<'f>,
    /// When the last outage of a region ended.
    recovered: &'f dyn Fn(&str) -> Option<Mono>,
    now: Now,
}

impl<'a> ScopeFacts<'a> for TriggerScope<'a, '_> {
    fn agreed(&self) -> Agreed<'a> {
        self.situation.agreed(self.trigger.region)
    }

    fn too_few_voters(&self) -> Option<String> {
        self.situation.too_few_voting_sites(self.trigger.region)
    }

    fn targets(&self) -> &dyn TargetFacts {
        &self.targets
    }

    fn source(&self, region: RegionId) -> SourceRegion<'a> {
        let Self {
            situation,
            workflow,
            now,
            ..
        } = *self;

        SourceRegion {
            name: situation.setup.config.regions.name(region),
            health: situation.agreement().health(region),
            order: situation.traffic.override_of(region),
            holds: situation.still_in(workflow, region),
            bystander: find_bystander(situation, workflow, region),
            recoveries: situation.writer_recoveries(workflow, region, now.mono),
            lost_hosts: situation.lost_hosts(workflow, region),
        }
    }

    fn target(&self, region: RegionId) -> TargetRegion<'a> {
        let Self {
            situation,
            workflow,
            trigger,
            now,
            ..
        } = *self;
        let config = &situation.setup.config;

        TargetRegion {
            name: config.regions.name(region),
            eligibility: situation.agreement().fitness(region),
            repair: situation.repair_by(workflow, region),
            recovered: (self.recovered)(&config.health_key(situation.scope, region)),
            left: situation.last_left(workflow, region),
            cooldown_since: situation.cooldown_since(workflow, trigger, region, now.wall),
        }
    }
}

/// Plans the automatic starts of one workflow.
pub(super) struct WorkflowPlanner<'a> {
    pub(super) planner: Planner<'a>,
    pub(super) workflow: &'a Workflow,
    pub(super) now: Now,
}

impl StartPlanner for WorkflowPlanner<'_> {
    fn plan(&self, direction: Direction) -> Result<Plan, String> {
        let config = &self.planner.situation.setup.config;
        let plan = self.workflow.plan(config, direction);
        Ok(self.planner.informed(plan.map_err(|why| why.to_string())?))
    }

    fn vetoes(&self, plan: &Plan) -> Vec<Veto> {
        let situation = self.planner.situation;
        let blockers = blockers_to_start(situation, plan, Initiator::Order, self.now);

        let vetoes = blockers.into_iter().map(|blocker| Veto {
            kind: match blocker.kind {
                BlockerKind::Closed => VetoKind::Closed,
                BlockerKind::Busy => VetoKind::Busy,
                BlockerKind::Owed(_) => VetoKind::OwedFence,
                BlockerKind::Guard(OrderGuard::Unfit) => VetoKind::UnfitTarget,
                BlockerKind::Guard(_) => VetoKind::Harmful,
            },
            why: blocker.why,
        });
        vetoes.collect()
    }

    fn hidden_databases(&self, plan: &Plan) -> Vec<HiddenDatabase> {
        let config = &self.planner.situation.setup.config;
        self.planner.oversight.hidden_databases(config, plan)
    }
}

/// See [`SourceRegion::bystander`]. A workflow whose databases are all its own moves them together.
fn find_bystander<'a>(
    situation: Situation<'a>,
    workflow: &Workflow,
    source: RegionId,
) -> Option<&'a str> {
    let member = situation
        .setup
        .fleet
        .get(&workflow.name)
        .filter(|it| it.promoted.len() > 1 && !it.shared.is_empty())?;
    let region = situation.in_scope(None).agreement().health(source);
    let is_only_scope_lost = region.serves() && situation.agreement().health(source).is_bad();
    let has_left = |id: &ClusterId| situation.writer_of(*id).is_some_and(|it| it != source);
    let works = member
        .promoted
        .iter()
        .find(|id| situation.sole_writer(**id) == Some(source))?;
    (is_only_scope_lost || (region == Health::NoQuorum && member.shared.iter().any(has_left)))
        .then(|| &**situation.setup.config.clusters.name(*works))
}
