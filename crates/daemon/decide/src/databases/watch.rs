//! Records each round of probes of a database, and enforces its last promotion.

use std::collections::BTreeSet;

use pointsman_base::Now;
use pointsman_cluster::Round;
use pointsman_health_tracker::HealthTracker;
use pointsman_routing::Setup;
use pointsman_sites::Sites;
use pointsman_workflow::{Engine, NodeFenceRecord, Subject};

use super::review::Review;
use crate::Event;
use crate::databases::{Oversight, describe};
use crate::events::database::DatabaseEvent;
use crate::events::notice::Output;
use crate::storage::Storage;

/// What was done to enforce the last promotion of a database.
#[derive(Default)]
pub(crate) struct Enforcement {
    pub(crate) events: Vec<Event>,
    /// An obligation was opened to restore a fence.
    pub(crate) is_restoring_fence: bool,
}

impl Oversight {
    /// Records a round of probes, and retries the fences of servers that answer again.
    pub(crate) fn oversee_round(
        &mut self,
        setup: &Setup,
        health_tracker: &HealthTracker,
        sites: Option<&Sites>,
        engine: &mut Engine,
        round: &Round,
        now: Now,
    ) {
        let config = &setup.config;
        let cluster: &str = config.clusters.name(config.groups[round.group].cluster);
        let Some(database) = self.databases.get_mut(cluster) else {
            return;
        };

        // A blind site would wrongly record all servers as unreachable. A round that arrives just
        // after an agent's call may not show the effect of that call.
        if health_tracker.self_check.blind().is_some() || self.with_ended_call.contains(cluster) {
            return;
        }
        let Some(changes) = database.record_round(round, now.mono) else {
            return;
        };
        self.with_new_round.insert(cluster.to_owned());

        if changes.roles_changed {
            self.role_changes += 1;
            engine.retry_restorations(cluster);
        }
        for server in changes.returned {
            engine.retry_fences(cluster, &database.scope.op.nodes[server]);
        }

        self.record_followers(cluster);
        if let Some(sites) = sites {
            self.compare_with_sites(config, sites, cluster, now.mono);
        }
    }

    /// Retries the fences of the servers that answer. A new leader would otherwise begin their
    /// backoff again.
    pub(crate) fn retry_fences(&self, engine: &mut Engine) {
        for (cluster, database) in &self.databases {
            for (node, probed) in database.scope.op.nodes.iter().zip(database.probed()) {
                if probed.role.answers() {
                    engine.retry_fences(cluster, node);
                }
            }
        }
    }

    /// Drops the recorded promotions that the databases do not confirm.
    pub(crate) fn adopt_promotions(&mut self, engine: &Engine, found: &[NodeFenceRecord]) {
        for cluster in self.databases.keys() {
            self.history.adopt(engine, cluster, found);
        }
    }

    /// The databases that have a new round which no call has outdated.
    pub(crate) fn take_new_rounds(&mut self, now: Now) -> BTreeSet<String> {
        for cluster in std::mem::take(&mut self.with_ended_call) {
            self.with_new_round.remove(&cluster);
            if let Some(database) = self.databases.get_mut(&cluster) {
                database.call_ended(now.mono);
            }
        }

        std::mem::take(&mut self.with_new_round)
    }

    /// Keeps the recorded promotion current, and restores fences that were undone.
    #[must_use]
    pub(crate) fn enforce_promotion(
        &mut self,
        engine: &mut Engine,
        cluster: &str,
        review: &Review,
        now: Now,
    ) -> Enforcement {
        let Some(database) = self.databases.get_mut(cluster) else {
            return Enforcement::default();
        };
        let assessment = &review.assessment;
        let event = |kind, description| Event::Database {
            cluster: cluster.to_owned(),
            what: kind,
            description,
        };

        self.history.keep(engine, cluster);
        let promotion = self.history.last(engine, cluster).cloned();
        let enforced_token = match &promotion {
            Some(promotion) if assessment.may_restore => promotion.token,
            _ => None,
        };
        engine.allow_restoring(cluster, enforced_token);

        let is_superseded = database.stays_superseded(assessment, now.mono);
        let Some(promotion) = promotion else {
            return Enforcement::default();
        };

        let mut events = Vec::new();
        if is_superseded {
            self.history.supersede(engine, cluster);
            let description = describe::superseded(database, &promotion);
            events.push(event(DatabaseEvent::Superseded, description));
        }

        let mut opened = Vec::new();
        for server in database.take_servers_to_fence(&promotion, assessment, now.mono) {
            // Under Patroni one obligation covers all servers of a region.
            let obligation = database.fence_obligation(&promotion, server);
            if opened.contains(&obligation.what) {
                continue;
            }
            opened.push(obligation.what.clone());

            let description = describe::fence_undone(database, server, &promotion);
            events.push(event(DatabaseEvent::FenceUndone, description));

            let stage = Subject::Stage {
                execution: promotion.execution.clone(),
                stage: promotion.stage.clone(),
            };
            engine.owe(stage, obligation);
        }

        Enforcement {
            events,
            is_restoring_fence: !opened.is_empty(),
        }
    }

    /// Reports losses and resolved alerts, and stores what has changed.
    #[must_use]
    pub(crate) fn report_and_store(&mut self, storage: &mut Storage, now: Now) -> Vec<Output> {
        for (key, value) in self.take_local_changes() {
            storage.set_local(key, value.as_ref());
        }

        let mut outputs = Vec::new();
        if storage.decides() {
            outputs.extend(self.report_losses(now));
            outputs.extend(self.notify_of_resolved_alerts(now));
        }

        for (key, value) in self.take_shared_changes() {
            storage.remember(&key, value.as_ref());
        }

        outputs
    }
}
