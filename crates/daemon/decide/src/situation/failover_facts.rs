//! Collects the facts from which the crate `failover` decides.

use std::collections::BTreeMap;

use pointsman_base::{ClusterId, Mono, Now, RegionId, ServiceId};
use pointsman_cluster::DatabaseFacts;
use pointsman_config::{Layer, LayerChecks};
use pointsman_database::{DatabaseModel, facts};
use pointsman_failover::{
    Case, MoveDecision, NeededPromotion, Repair, RunningCase, ServiceHealth, TargetFailure, decide,
};
use pointsman_region::{RegionState, Why};
use pointsman_sites::LISTED_MAX;
use pointsman_workflow::{
    Call, Cause, DatabaseRole, Direction, NodeRole, Plan, Side, Spec, Workflow, WriterHealth,
};

use crate::situation::Situation;

/// A promotion would end the errors of the application, and there is no doubt that the writer is
/// lost.
const CERTAIN_REPAIR: Repair = Repair::Application(None);

impl<'a> Situation<'a> {
    /// Decides again for the triggered executions that have changed nothing yet. Returns the
    /// numbers of those that must end, each with the reason.
    pub(crate) fn reconsider(&self, now: Now) -> BTreeMap<u64, String> {
        let mut to_end = BTreeMap::new();
        for (number, cause, plan) in self.engine.provisional() {
            if let Some(why) = self.reason_to_stay(cause, plan, now) {
                to_end.insert(number, why);
            }
        }

        to_end
    }

    /// Why a failover that a flip has started is no longer needed; `None` if it should continue.
    fn reason_to_stay(&self, cause: &Cause, plan: &Plan, now: Now) -> Option<String> {
        let Cause::Flip { region, health, .. } = cause else {
            return None;
        };

        let config = &self.setup.config;
        let (scope, region) = config.read_health_key(&plan.health_key(region))?;
        let scoped = self.in_scope(scope);

        // Thousands of executions may wait while their region stays down, so that case returns
        // before the more costly steps.
        if !scoped.agreed(region).last_health().serves() {
            return None;
        }

        let workflow = &config.workflows[self.setup.fleet.position(&plan.workflow)?];
        let trigger = workflow
            .when
            .iter()
            .find(|trigger| trigger.region == region && trigger.turns.contains(health))?;
        let case = RunningCase {
            region: config.regions.name(region),
            agreed: scoped.agreed(region),
            trigger,
            has_writer_elsewhere: self.has_writer_elsewhere(plan),
        };

        match decide(&Case::Running(case), now).action {
            MoveDecision::Stay(why) => Some(why.to_string()),
            MoveDecision::Wait(_) | MoveDecision::Ask(_) | MoveDecision::Move => None,
        }
    }

    /// Whether a database that the plan moves, or that its services use, has its writer outside the
    /// plan's source region.
    fn has_writer_elsewhere(&self, plan: &Plan) -> bool {
        let config = &self.setup.config;
        let moved = plan.clusters().filter_map(|name| config.clusters.id(name));
        let used = plan
            .dialled()
            .filter_map(|name| config.services.id(name))
            .flat_map(|service| self.clusters_of(service));

        moved
            .chain(used)
            .filter_map(|cluster| self.writer_of(cluster))
            .any(|region| **config.regions.name(region) != plan.deactivate)
    }

    /// The region whose writer a call must not fence if it finds that writer working.
    pub(crate) fn lost_writer(&self, call: &Call, now: Mono) -> Option<String> {
        let cluster = &call.op.database()?.cluster;

        // A writer in a crash loop is fenced even if it works at the moment; see `is_crashing`.
        if self.is_crashing(cluster) {
            return None;
        }

        let lost_at = |region: &str| {
            let known = self.agreed(self.setup.config.regions.id(region)?).known()?;
            known.health.is_bad().then_some(known.since)
        };
        self.engine
            .lost_writer(call, self.databases.get(cluster)?.regions()?, &lost_at, now)
    }

    /// Whether a cluster's writer cannot commit, or is in a region that serves; `None` if neither
    /// is known.
    pub(crate) fn writer_health(&self, cluster: &str) -> Option<WriterHealth> {
        let cluster = self.setup.config.clusters.id(cluster)?;
        let group = self.servers(cluster)?;
        let round = self.health_tracker.groups[group].round.as_ref()?;

        let mut servers = round.views.iter().filter_map(facts);
        if servers.any(DatabaseFacts::cannot_commit) {
            return Some(WriterHealth::CannotCommit);
        }

        let region_health = self.agreement().health(self.writer_of(cluster)?);
        region_health.serves().then_some(WriterHealth::Serves)
    }

    /// Whether a cluster's writer is in a crash loop. When such a writer comes back, the outage is
    /// not over. It is the best moment to fail over, because a writer that is up can be left
    /// without losing commits.
    pub(crate) fn is_crashing(&self, cluster: &str) -> bool {
        let cluster = self.setup.config.clusters.id(cluster);
        let group = cluster.and_then(|cluster| self.servers(cluster));
        group.is_some_and(|group| self.health_tracker.groups[group].has_crashing_writer())
    }

    /// Whether a region fails only because a writer is certainly lost.
    pub(crate) fn lacks_only_writer(&self, region: RegionId) -> bool {
        if !self.agreement().health(region).is_bad() {
            return false;
        }

        let all_promotions = self.promotions(self.setup.config.clusters.ids());
        self.repair(region, &all_promotions) == Some(CERTAIN_REPAIR)
    }

    /// The databases whose lost writer explains the errors of a region's application, by this
    /// site's own checks.
    pub(crate) fn lacked_writers(&self, region: RegionId) -> Vec<String> {
        let config = &self.setup.config;
        let state = &self.health_tracker.regions[region];
        if !state.known().is_some_and(|known| known.why.replies) {
            return Vec::new();
        }

        let failure = self.target_failure(config.layers_in(None, region), state, None);
        let explains_errors = |promotion: &NeededPromotion| {
            promotion.loss.is_some()
                && failure.repair(config, &[*promotion]) == Some(CERTAIN_REPAIR)
        };

        self.promotions(config.clusters.ids())
            .into_iter()
            .filter(explains_errors)
            .take(LISTED_MAX)
            .map(|promotion| config.clusters.name(promotion.cluster).to_string())
            .collect()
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
            } if region == Side::Activated || region == Side::Region(target) => Some(cluster),
            _ => None,
        });
        self.repair(target, &self.promotions(promoted))
    }

    /// What these promotions would repair in a target region; `None` if they do not explain its
    /// failure.
    pub(crate) fn repair(
        &self,
        target: RegionId,
        promotions: &[NeededPromotion],
    ) -> Option<Repair> {
        let config = &self.setup.config;
        let is_promoted = |cluster: &str| {
            promotions
                .iter()
                .any(|promotion| **config.clusters.name(promotion.cluster) == *cluster)
        };
        if let Some(sites) = self.sites
            && sites.agree_on_lacked_writer(config, self.scope, target, &is_promoted)
        {
            return Some(CERTAIN_REPAIR);
        }

        let agreed_reason = self
            .agreement()
            .consensus(target)
            .filter(|consensus| consensus.health.is_bad())
            .map(|consensus| consensus.why);
        let layers = config.layers_in(self.scope, target);
        let failure = self.target_failure(layers, self.local_region_state(target), agreed_reason);
        failure.repair(config, promotions)
    }

    fn target_failure(
        &self,
        layers: Vec<(&'a Layer, &'a LayerChecks)>,
        state: &RegionState,
        agreed_reason: Option<&'a Why>,
    ) -> TargetFailure<'a> {
        let since = state
            .known()
            .filter(|known| known.health.is_bad())
            .map(|known| known.since);

        TargetFailure {
            layers,
            checks: &self.health_tracker.checks,
            since,
            agreed: agreed_reason,
        }
    }

    /// For each of these clusters: whether, when and how it has lost its writer.
    pub(crate) fn promotions(
        &self,
        clusters: impl Iterator<Item = ClusterId>,
    ) -> Vec<NeededPromotion> {
        clusters
            .map(|cluster| self.needed_promotion(cluster))
            .collect()
    }

    fn needed_promotion(&self, cluster: ClusterId) -> NeededPromotion {
        let config = &self.setup.config;
        let database = self.database(cluster).and_then(DatabaseModel::regions);
        let lost_at = database.and_then(|database| database.nobody_since);
        let is_stuck = database
            .into_iter()
            .flat_map(|database| database.nodes.values())
            .any(|node| node.role == NodeRole::Stuck);

        let loss = if lost_at.is_some()
            && let Some(writer_region) = self.writer_of(cluster)
            && let Some(check) = config.database_check(cluster, writer_region)
        {
            self.health_tracker.checks[check].loss()
        } else {
            None
        };

        NeededPromotion {
            cluster,
            lost_at,
            is_stuck,
            loss,
        }
    }

    /// Whether a service works in the source of a move, and whether it would work in the target.
    pub(crate) fn service_health(
        &self,
        service: ServiceId,
        direction: Direction,
        promotions: &[NeededPromotion],
    ) -> ServiceHealth<'a> {
        ServiceHealth {
            name: self.setup.config.services.name(service),
            works_in_source: !self.is_lost(service, direction.deactivate),
            failure_in_target: self.service_failure(service, direction.activate, promotions),
        }
    }

    /// Why a service's own checks fail in a region. `None` if they do not fail, if an operator has
    /// forced the region, or if the promotions may end the failure.
    fn service_failure(
        &self,
        service: ServiceId,
        region: RegionId,
        promotions: &[NeededPromotion],
    ) -> Option<Why> {
        let config = &self.setup.config;
        let place = self.health_tracker.places.get(&(service, region))?;
        let is_forced = self
            .traffic
            .eligibility_of(region)
            .is_some_and(|eligibility| eligibility.forced);
        if !place.health().is_bad() || is_forced {
            return None;
        }

        let layers = config.services[service].layers.get(&region)?;
        let failure = self.target_failure(layers.iter().collect(), place, None);
        if failure.may_end_with(config, promotions) {
            return None;
        }

        Some(place.why())
    }
}
