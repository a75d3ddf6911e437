//! Collects the facts from which the crate `failover` decides.

use std::collections::BTreeMap;

use pointsman_base::{ClusterId, Mono, RegionId, ServiceId};
use pointsman_cluster::DatabaseFacts;
use pointsman_config::{Layer, LayerChecks};
use pointsman_database::{DatabaseModel, facts};
use pointsman_failover::{
    NeededPromotion, OldWriter, Repair, RunningCase, RunningDecision, RunningFlip, ServiceHealth,
    TargetFailure, decide_while_running,
};
use pointsman_region::{RegionState, Why};
use pointsman_sites::LISTED_MAX;
use pointsman_workflow::{
    Call, Cause, DatabaseRole, Direction, NodeRole, Plan, Side, Spec, Withdrawal, Workflow,
    WriterHealth,
};

use crate::situation::Situation;

/// A promotion would end the errors of the application, and there is no doubt that the writer is
/// lost.
const CERTAIN_REPAIR: Repair = Repair::Application(None);

impl<'a> Situation<'a> {
    /// Decides again for the running failovers. Returns those that must make no change, by the
    /// numbers of their executions.
    pub(crate) fn reconsider(&self, now: Mono) -> BTreeMap<u64, Withdrawal> {
        let mut withdrawals = BTreeMap::new();

        for (number, failover) in self.engine.running_failovers() {
            let case = RunningCase {
                failover,
                flip: self.flip_in_doubt(failover.cause, failover.plan),
                old_writer: None,
            };
            let withdrawal = match decide_while_running(&case, now) {
                RunningDecision::End(why) => Withdrawal::End(why),
                RunningDecision::Suspend(why) => Withdrawal::Suspend(why),
                RunningDecision::Continue | RunningDecision::YieldToOldWriter => continue,
            };
            withdrawals.insert(number, withdrawal);
        }

        withdrawals
    }

    /// The flip that has started a failover; `None` if its region is certainly still down.
    fn flip_in_doubt(&self, cause: &Cause, plan: &Plan) -> Option<RunningFlip<'a>> {
        let Cause::Flip { region, health, .. } = cause else {
            return None;
        };

        let config = &self.setup.config;
        let (scope, region) = config.read_health_key(&plan.health_key(region))?;
        let agreed = self.in_scope(scope).agreed(region);

        // Thousands of executions may wait while their region stays down, so that case returns
        // before the more costly steps.
        let known = agreed.known()?;
        let serves_for_too_few_sites = !agreed.is_current()
            && self
                .sites
                .is_some_and(|sites| sites.do_all_votes_say_serving(config, scope, region));
        if !known.health.serves() && !known.why.unproven && !serves_for_too_few_sites {
            return None;
        }

        let workflow = &config.workflows[self.setup.fleet.position(&plan.workflow)?];
        let trigger = workflow
            .when
            .iter()
            .find(|trigger| trigger.region == region && trigger.turns.contains(health))?;
        Some(RunningFlip {
            region: config.regions.name(region),
            agreed,
            trigger,
            serves_for_too_few_sites,
            do_writers_work: self.do_writers_work_in_source(plan),
            has_writer_elsewhere: self.has_writer_elsewhere(plan),
        })
    }

    /// Whether this site sees every database of a plan accept writes in the plan's source region.
    fn do_writers_work_in_source(&self, plan: &Plan) -> bool {
        let role_in_source = |cluster: &str| {
            let nodes = &self.databases.get(cluster)?.regions()?.nodes;
            Some(nodes.get(&plan.deactivate)?.role)
        };

        let mut clusters = plan.clusters();
        clusters.all(|cluster| role_in_source(cluster) == Some(NodeRole::Writer))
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
        let failover = self.engine.failover_of(call)?;
        let source = &failover.plan.deactivate;

        // What the checks say about the flip reaches the call through `reconsider`.
        let case = RunningCase {
            failover,
            flip: None,
            old_writer: self.old_writer(&call.op.database()?.cluster, source),
        };
        if decide_while_running(&case, now) == RunningDecision::YieldToOldWriter {
            Some(source.clone())
        } else {
            None
        }
    }

    /// The server of a cluster in the region `source`; `None` unless that region is lost.
    fn old_writer(&self, cluster: &str, source: &str) -> Option<OldWriter> {
        let known = self.agreed(self.setup.config.regions.id(source)?).known()?;
        if !known.health.is_bad() {
            return None;
        }

        Some(OldWriter {
            node: *self.databases.get(cluster)?.regions()?.nodes.get(source)?,
            region_lost_at: known.since,
            is_crashing: self.is_crashing(cluster),
        })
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
