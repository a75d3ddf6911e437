//! Collects the facts from which the crate `failover` decides.

use std::collections::BTreeMap;

use pointsman_base::{ClusterId, Mono, Now, RegionId, ServiceId};
use pointsman_cluster::{Facts, NodeView};
use pointsman_config::{Layer, LayerChecks, Trigger};
use pointsman_failover::{
    Case, FailoverProgress, MoveDecision, NeededPromotion, Repair, ServiceHealth, TargetFailure,
    decide,
};
use pointsman_region::{RegionState, Why};
use pointsman_sites::LISTED_MAX;
use pointsman_workflow::{
    Call, Cause, DatabaseRole, Direction, NodeRole, Plan, Side, Spec, Workflow, WriterHealth,
};

use crate::situation::Situation;

impl<'a> Situation<'a> {
    /// Whether the region has had a health that the trigger waits for during a whole hold-down.
    pub(crate) fn has_outlasted(&self, trigger: &Trigger, now: Now) -> bool {
        let agreed = self.agreed(trigger.region);
        let known = if trigger.leaves() && agreed.is_current() && !agreed.wavers() {
            agreed.known()
        } else {
            None
        };
        known.is_some_and(|it| {
            it.armed
                && trigger.turns.contains(&it.health)
                && now.wall.duration_since(it.since).unsigned_abs() >= trigger.hold
        })
    }

    /// Decides again for the executions that have changed nothing yet. Returns those that must end,
    /// with the reason.
    pub(crate) fn reconsider(&self, now: Now) -> BTreeMap<u64, String> {
        let ended = self
            .engine
            .provisional()
            .filter_map(|(number, cause, plan)| {
                let Cause::Flip { region, health, .. } = cause else {
                    return None;
                };

                // Thousands of executions may wait while their region stays down.
                let (scope, region) = self
                    .setup
                    .config
                    .read_health_key(&plan.health_key(region))?;
                let scoped = Some(self.in_scope(scope))
                    .filter(|it| it.agreed(region).last_health().serves())?;
                let mut own = self.setup.config.workflows
                    [self.setup.fleet.position(&plan.workflow)?]
                .when
                .iter();
                let trigger = own.find(|it| it.region == region && it.turns.contains(health))?;
                let progress = FailoverProgress::Started {
                    trigger,
                    has_writer_elsewhere: self.has_writer_elsewhere(plan),
                };
                match scoped.decide(region, progress, now) {
                    MoveDecision::Stay(why) => Some((number, why.to_string())),
                    MoveDecision::Wait(_) | MoveDecision::Ask(_) | MoveDecision::Move => None,
                }
            });
        ended.collect()
    }

    fn has_writer_elsewhere(&self, plan: &Plan) -> bool {
        let config = &self.setup.config;
        let moved = plan.clusters().filter_map(|name| config.clusters.id(name));
        let used = plan
            .dialled()
            .filter_map(|name| config.services.id(name))
            .flat_map(|id| self.clusters_of(id));
        let mut writers = moved
            .chain(used)
            .filter_map(|cluster| self.writer_of(cluster));
        writers.any(|region| **config.regions.name(region) != plan.deactivate)
    }

    /// The region whose writer a call must not fence if it finds that writer working.
    pub(crate) fn lost_writer(&self, call: &Call, now: Mono) -> Option<String> {
        let lost_at = |region: &str| {
            let known = self.agreed(self.setup.config.regions.id(region)?).known()?;
            known.health.is_bad().then_some(known.since)
        };
        let cluster = Some(&call.op.database()?.cluster).filter(|it| !self.is_crashing(it))?;
        self.engine
            .lost_writer(call, self.nodes.of(cluster)?, &lost_at, now)
    }

    pub(crate) fn writer_health(&self, cluster: &str) -> Option<WriterHealth> {
        let id = self.setup.config.clusters.id(cluster)?;
        let views = &self.health_tracker.groups[self.servers(id)?]
            .round
            .as_ref()?
            .views;
        if views.iter().any(
            |view| matches!(view, NodeView::Answered(Facts::Database(it)) if it.cannot_commit()),
        ) {
            Some(WriterHealth::CannotCommit)
        } else {
            self.agreement()
                .health(self.writer_of(id)?)
                .serves()
                .then_some(WriterHealth::Serves)
        }
    }

    /// Whether the writer is in a crash loop. Its return then ends no outage, and is the chance to
    /// lose nothing.
    pub(crate) fn is_crashing(&self, cluster: &str) -> bool {
        let group = self
            .setup
            .config
            .clusters
            .id(cluster)
            .and_then(|id| self.servers(id));
        group.is_some_and(|group| self.health_tracker.groups[group].has_crashing_writer())
    }

    /// Whether a region fails only because a writer is certainly lost.
    pub(crate) fn lacks_only_writer(&self, region: RegionId) -> bool {
        self.agreement().health(region).is_bad()
            && self.repair(region, &self.promotions(self.setup.config.clusters.ids()))
                == Some(Repair::Application(None))
    }

    /// The databases whose lost writer explains the errors of a region's application, by this
    /// site's own checks.
    pub(crate) fn lacked_writers(&self, region: RegionId) -> Vec<String> {
        let config = &self.setup.config;
        let state = &self.health_tracker.regions[region];
        if !state.known().is_some_and(|known| known.why.replies) {
            return Vec::new();
        }

        let failure = self.failure(config.layers_in(None, region), state, None);
        let all = self.promotions(config.clusters.ids()).into_iter();
        let lacked = all.filter(|it| {
            it.loss.is_some() && failure.repair(config, &[*it]) == Some(Repair::Application(None))
        });
        lacked
            .take(LISTED_MAX)
            .map(|it| config.clusters.name(it.cluster).to_string())
            .collect()
    }

    pub(crate) fn decide(
        &self,
        region: RegionId,
        progress: FailoverProgress<'a>,
        now: Now,
    ) -> MoveDecision<'a> {
        decide(&Case {
            region: self.setup.config.regions.name(region),
            agreed: self.agreed(region),
            progress,
            now,
        })
    }

    /// What the promotions of a workflow would repair in a target region that fails.
    pub(crate) fn repair_by(&self, workflow: &Workflow, target: RegionId) -> Option<Repair> {
        if !self.agreement().health(target).is_bad() {
            return None;
        }

        let promoted = workflow.stages.iter().filter_map(|stage| match stage.spec {
            Spec::Database {
                cluster,
                role: DatabaseRole::Writer,
                region,
            } => [Side::Activated, Side::Region(target)]
                .contains(&region)
                .then_some(cluster),
            _ => None,
        });
        self.repair(target, &self.promotions(promoted))
    }

    pub(crate) fn repair(
        &self,
        target: RegionId,
        promotions: &[NeededPromotion],
    ) -> Option<Repair> {
        let config = &self.setup.config;
        let is_promoted = |name: &str| {
            promotions
                .iter()
                .any(|it| **config.clusters.name(it.cluster) == *name)
        };
        if self.sites.is_some_and(|sites| {
            sites.agree_on_lacked_writer(config, self.scope, target, &is_promoted)
        }) {
            return Some(Repair::Application(None));
        }

        let agreed = self
            .agreement()
            .consensus(target)
            .filter(|it| it.health.is_bad())
            .map(|it| it.why);
        self.failure(
            config.layers_in(self.scope, target),
            self.seen_here(target),
            agreed,
        )
        .repair(config, promotions)
    }

    fn failure(
        &self,
        layers: Vec<(&'a Layer, &'a LayerChecks)>,
        state: &RegionState,
        agreed: Option<&'a Why>,
    ) -> TargetFailure<'a> {
        let since = state
            .known()
            .filter(|known| known.health.is_bad())
            .map(|known| known.since);
        TargetFailure {
            layers,
            checks: &self.health_tracker.checks,
            since,
            agreed,
        }
    }

    pub(crate) fn promotions(
        &self,
        clusters: impl Iterator<Item = ClusterId>,
    ) -> Vec<NeededPromotion> {
        let config = &self.setup.config;
        let loss = |cluster| {
            self.health_tracker.checks[config.database_check(cluster, self.writer_of(cluster)?)?]
                .loss()
        };
        let promotion = |cluster| {
            let seen = self.nodes.of(config.clusters.name(cluster));
            let lost_at = seen.and_then(|it| it.nobody_since);
            let is_stuck =
                seen.is_some_and(|it| it.nodes.values().any(|node| node.role == NodeRole::Stuck));
            NeededPromotion {
                cluster,
                lost_at,
                is_stuck,
                loss: lost_at.and_then(|_| loss(cluster)),
            }
        };

        clusters.map(promotion).collect()
    }

    pub(crate) fn service_health(
        &self,
        service: ServiceId,
        direction: Direction,
        promotions: &[NeededPromotion],
    ) -> ServiceHealth<'a> {
        let config = &self.setup.config;
        let failure_in_target = || {
            let place = self
                .health_tracker
                .places
                .get(&(service, direction.activate))
                .filter(|it| it.health().is_bad())?;
            let layers = config.services[service].layers.get(&direction.activate)?;
            let is_forced = self
                .traffic
                .eligibility_of(direction.activate)
                .is_some_and(|it| it.forced);
            (!is_forced
                && !self
                    .failure(layers.iter().collect(), place, None)
                    .may_end_with(config, promotions))
            .then(|| place.why())
        };

        ServiceHealth {
            name: config.services.name(service),
            works_in_source: !self.is_lost(service, direction.deactivate),
            failure_in_target: failure_in_target(),
        }
    }
}
