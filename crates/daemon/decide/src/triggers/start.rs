//! Decides whether a trigger starts its workflow, and towards which region.

use pointsman_base::{ClusterId, Health, Mono, Now, RegionId};
use pointsman_config::Trigger;
use pointsman_failover::{
    Blocker, FailoverProgress, MoveDecision, Precedent, Proposal, SourceRegion, TargetRegion, Wait,
};
use pointsman_workflow::{Direction, RequestedDirection, Workflow};

use crate::situation::Situation;

impl<'a> Situation<'a> {
    /// Decides for a trigger whose region has flipped, and returns the regions that it has chosen.
    /// `recovered`: when a region's last outage ended.
    pub(crate) fn decide_start(
        &self,
        workflow: &Workflow,
        trigger: &'a Trigger,
        precedent: Option<&Precedent>,
        recovered: &dyn Fn(&str) -> Option<Mono>,
        now: Now,
    ) -> (MoveDecision<'a>, Option<Direction>) {
        let own = self.for_triggers_of(&workflow.name);
        let wider = self.for_targets_of(&workflow.name);
        match own.decide_in_scope(workflow, trigger, precedent, recovered, now) {
            // A service that fails in the target too must not keep the rest of the workflow in a
            // lost region.
            (
                MoveDecision::Wait(Wait::Blocked(Blocker::UnfitTarget(_) | Blocker::NoTarget(_))),
                _,
            ) if wider.scope != own.scope && wider.has_outlasted_hold_down(trigger, now) => {
                wider.decide_in_scope(workflow, trigger, precedent, recovered, now)
            }
            decided => decided,
        }
    }

    /// See [`SourceRegion::bystander`]. A workflow whose databases are all its own moves them
    /// together.
    fn bystander(&self, workflow: &Workflow, source: RegionId) -> Option<&'a str> {
        let member = self
            .setup
            .fleet
            .get(&workflow.name)
            .filter(|it| it.promoted.len() > 1 && !it.shared.is_empty())?;
        let region = self.in_scope(None).agreement().health(source);
        let is_only_scope_lost = region.serves() && self.agreement().health(source).is_bad();
        let has_left = |id: &ClusterId| self.writer_of(*id).is_some_and(|it| it != source);
        let works = member
            .promoted
            .iter()
            .find(|id| self.sole_writer(**id) == Some(source))?;
        (is_only_scope_lost || (region == Health::NoQuorum && member.shared.iter().any(has_left)))
            .then(|| &**self.setup.config.clusters.name(*works))
    }

    fn decide_in_scope(
        &self,
        workflow: &Workflow,
        trigger: &'a Trigger,
        precedent: Option<&Precedent>,
        recovered: &dyn Fn(&str) -> Option<Mono>,
        now: Now,
    ) -> (MoveDecision<'a>, Option<Direction>) {
        let regions = &self.setup.config.regions;
        let is_fresh = |region| {
            self.cooldown_since(workflow, trigger, region, now.wall)
                .is_none()
        };
        let chosen = self.direction(workflow, RequestedDirection::of(trigger), &is_fresh);
        let direction = chosen.clone().map(
            |Direction {
                 activate,
                 deactivate,
             }| {
                let source = SourceRegion {
                    name: regions.name(deactivate),
                    health: self.agreement().health(deactivate),
                    order: self.traffic.override_of(deactivate),
                    holds: self.still_in(workflow, deactivate),
                    bystander: self.bystander(workflow, deactivate),
                    recoveries: self.writer_recoveries(workflow, deactivate, now.mono),
                };
                let target = TargetRegion {
                    name: regions.name(activate),
                    eligibility: self.agreement().fitness(activate),
                    repair: self.repair_by(workflow, activate),
                    recovered: recovered(&self.setup.config.health_key(self.scope, activate)),
                    left: self.last_left(workflow, activate),
                    cooldown_since: self.cooldown_since(workflow, trigger, activate, now.wall),
                };
                (source, target)
            },
        );
        let proposal = Proposal {
            trigger,
            precedent: precedent.cloned(),
            too_few_voters: self.too_few_voting_sites(trigger.region),
            direction,
        };
        (
            self.decide(
                trigger.region,
                FailoverProgress::Triggered(Box::new(proposal)),
                now,
            ),
            chosen.ok(),
        )
    }
}
