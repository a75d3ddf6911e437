//! Decides whether a workflow may start. Triggers, schedules, webhooks, operators, drills, `workflow plan` and
//! `workflow ready` all call [`Situation::admit`], so the same guards apply to automation and people.

use pointsman_base::{Now, RegionId};
use pointsman_config::Trigger;
use pointsman_region::OverrideKind;
use pointsman_routing::trigger::{objection, target_objection};
use pointsman_sites::spare_sites;
use pointsman_workflow::{Ends, Gate, Plan, Refusal, Wish, Workflow};

use super::guard::Stages;
use super::objection::{Objection, Obstacle};
use super::situation::Situation;
use super::text::moment;

/// Who wants to start a workflow.
#[derive(Clone, Copy)]
pub(crate) enum Initiator<'a> {
    /// A trigger of this workflow, which has chosen these regions.
    Trigger(&'a Workflow, &'a Trigger, Ends),
    /// An operator, or a schedule or webhook that an operator has set up.
    Order,
    /// A read-only inquiry. The order would be forwarded if another site is the leader.
    Inquiry,
}

impl Situation<'_> {
    /// All objections to starting a plan now. Changes nothing.
    pub(super) fn admit(&self, plan: &Plan, initiator: Initiator<'_>, now: Now) -> Vec<Objection> {
        let mut objections = Vec::new();
        if let Initiator::Trigger(_, trigger, ends) = initiator {
            objections.extend(self.against_unattended(trigger, ends));
        }
        objections.extend(self.against_plan(&Stages::of(plan), now));
        let gate = match (self.gate(), initiator) {
            (Gate::Elsewhere(_), Initiator::Inquiry) if self.has_leader() => Gate::Open,
            (gate, _) => gate,
        };
        if let Err(refusal) = self.engine.admits(plan, &gate) {
            let kind = match refusal {
                Refusal::Owes { obligation, .. } => Obstacle::Owed(obligation),
                Refusal::Busy { .. } => Obstacle::Busy,
                _ => Obstacle::Closed,
            };
            if !objections.iter().any(|known| known.kind == kind) {
                objections.push(Objection::new(kind, refusal.to_string()));
            }
        }
        if let Initiator::Trigger(workflow, trigger, ends) = initiator {
            objections.extend(self.question_for_operator(workflow, trigger, ends, now));
        }
        objections
    }

    /// Chooses the source and target regions of a workflow. A healthy target is preferred to a degraded one, and a
    /// target for which `may` is true is preferred to both.
    pub(super) fn ends(
        &self,
        workflow: &Workflow,
        wish: Wish,
        may: &dyn Fn(RegionId) -> bool,
    ) -> Result<Ends, String> {
        let config = &self.setup.config;
        let eligibility = |region: RegionId| self.agreement().fitness(region);
        let healthy =
            |region: RegionId| eligibility(region).is_some_and(|eligibility| eligibility.fully_fit());
        let serves = |region: RegionId| {
            eligibility(region)
                .is_some_and(|eligibility| target_objection(config, region, &eligibility).is_none())
        };
        let ends = workflow.ends(config, wish, &|region| healthy(region) && may(region));
        let ends = ends.or_else(|_| workflow.ends(config, wish, &|region| serves(region) && may(region)));
        let ends = ends.or_else(|_| workflow.ends(config, wish, &healthy));
        let ends = ends.or_else(|_| workflow.ends(config, wish, &serves));
        ends.map_err(|why| why.to_string())
    }

    /// The objections that apply only to a trigger and can clear without an operator.
    fn against_unattended(&self, trigger: &Trigger, ends: Ends) -> impl Iterator<Item = Objection> {
        let config = &self.setup.config;
        let forced = self
            .traffic
            .override_of(ends.deactivate)
            .filter(|region_override| region_override.kind == OverrideKind::Force);
        let forced = forced.map(|region_override| {
            let name = config.regions.name(ends.deactivate);
            format!("{name} is kept in service ({region_override}); `pointsman region release {name}` allows the workflow to start")
        });
        // An operator may promote a region that is unhealthy only because it has no writer. A trigger needs a region
        // that serves.
        let target = self.agreement().fitness(ends.activate);
        let target = target.and_then(|eligibility| target_objection(config, ends.activate, &eligibility));
        let whys = [objection(config, trigger, self.agreed(trigger.region)), forced, target];
        whys.into_iter().flatten().map(|why| Objection::new(Obstacle::Unattended, why))
    }

    /// The objection that a trigger reports before its hold-down is over, because waiting would not remove it.
    pub(super) fn question_for_operator(
        &self,
        workflow: &Workflow,
        trigger: &Trigger,
        ends: Ends,
        now: Now,
    ) -> Option<Objection> {
        let regions = &self.setup.config.regions;
        let ask = |why: String| Some(Objection::new(Obstacle::NeedsOperator, why));
        if let Some(why) = self.too_few_voting_sites(trigger.region) {
            let (name, health) = (regions.name(trigger.region), self.agreed(trigger.region).last_health());
            return ask(format!("{name} is {health}, and {why}"));
        }
        let (from, to) = (regions.name(ends.deactivate), regions.name(ends.activate));
        let health = self.agreement().health(ends.deactivate);
        let drained = self.traffic.override_of(ends.deactivate);
        if let Some(region_override) =
            drained.filter(|region_override| trigger.leaves() && region_override.kind == OverrideKind::Drain)
        {
            let still = self.still_in(workflow, ends.deactivate);
            let still = still.map_or_else(
                || "the workflow's services and writers".to_owned(),
                |still| still.join(" and "),
            );
            return ask(format!(
                "{from} is {health} and drained ({region_override}), with {still} still there"
            ));
        }
        let at = self.left_within(workflow, ends.activate, trigger.cooldown, now.wall)?;
        let until = at.saturating_add(trigger.cooldown).unwrap_or(at);
        let why = format!(
            "{from} is {health}, and {to} was left at {}: the cooldown prevents an automatic move back until {}",
            moment(at),
            moment(until)
        );
        // While the source region still serves, waiting does not affect clients.
        if health.is_bad() { ask(why) } else { Some(Objection::new(Obstacle::Cooldown(until), why)) }
    }

    /// Why the configured sites can never agree on the loss of a region; `None` if they can.
    pub(super) fn too_few_voting_sites(&self, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        (self.sites.is_some() && spare_sites(config, region).is_none()).then(|| {
            let outside = config.sites.iter().filter(|site| config.site_regions.get(*site) != Some(&region));
            let (name, needed) = (config.regions.name(region), config.evidence);
            format!(
                "{needed} sites must agree that {name} is lost, but only {} are outside that region",
                outside.count()
            )
        })
    }
}
