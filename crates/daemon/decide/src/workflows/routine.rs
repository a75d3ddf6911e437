//! Tells routine moves from the others.
//!
//! A cooldown keeps a trigger from moving back to a region that has just failed. A region that an
//! operator has left while it was healthy has not failed, and a cooldown would only leave the
//! clients without a failover for an hour.

use std::collections::BTreeMap;

use pointsman_base::{Health, RegionId};
use pointsman_workflow::{Occasion, Plan};

use super::planner::Planner;
use super::schedule::PATRONI;
use crate::situation::Situation;

/// The owner of the orders that other programs give with a workflow's token.
pub const WEBHOOK: &str = "webhook";

impl Planner<'_> {
    /// Whether an order starts a routine move.
    pub(crate) fn is_routine(&self, plan: &Plan, owner: &str) -> bool {
        // These react to something, and may do so again.
        if [PATRONI, WEBHOOK].contains(&owner) {
            return false;
        }

        // The promotion of a shared database leaves a fenced server behind, which degrades the
        // source for the rest of its services.
        let follows_routine_move = plan.ties.follows.keys().any(|cluster| {
            let promotion = self
                .oversight
                .last_promotion(self.situation.engine, cluster);
            promotion.is_some_and(|it| it.occasion == Some(Occasion::Routine))
        });
        let health = self.situation.source_health(plan);
        health == Health::Healthy || (health.serves() && follows_routine_move)
    }
}

impl Situation<'_> {
    pub(crate) fn source_health(&self, plan: &Plan) -> Health {
        let source = self.setup.config.regions.id(&plan.deactivate);
        source.map_or(Health::Unknown, |source| {
            self.health_for(&plan.workflow, source)
        })
    }

    /// A region's health, as the triggers of a workflow see it.
    pub(crate) fn health_for(&self, workflow: &str, region: RegionId) -> Health {
        self.for_triggers_of(workflow).agreement().health(region)
    }

    /// Whether each region that these shares take a service out of is healthy for that service.
    pub(crate) fn leaves_only_healthy_regions(
        &self,
        service: &str,
        shares: &BTreeMap<String, u32>,
    ) -> bool {
        let config = &self.setup.config;
        let Some(service) = config.services.id(service) else {
            return false;
        };
        let Some(choice) = self.traffic.choice(service) else {
            return false;
        };

        let is_left = |region: &RegionId| {
            shares
                .get(&**config.regions.name(*region))
                .is_none_or(|it| *it == 0)
        };
        choice.regions().into_iter().filter(is_left).all(|region| {
            self.agreement()
                .fitness_for(service, region)
                .is_some_and(|it| it.known == Some(Health::Healthy))
        })
    }
}
