//! Records each round of probes of a database, and enforces its last promotion.

use std::collections::BTreeSet;

use pointsman_base::Now;
use pointsman_cluster::WriterClues;
use pointsman_config::Config;
use pointsman_database::{DatabaseModel, Databases, ModelEvent};
use pointsman_sites::Sites;
use pointsman_store_protocol::guards::ServerCondition;
use pointsman_workflow::{Engine, NodeRole, Subject};

use super::review::Review;
use crate::Event;
use crate::databases::{Oversight, describe};
use crate::events::database::DatabaseEvent;
use crate::events::notice::Output;
use crate::situation::Situation;
use crate::storage::Storage;

/// What was done to enforce the last promotion of a database.
#[derive(Default)]
pub(crate) struct Enforcement {
    pub(crate) events: Vec<Event>,
    /// An obligation was opened to restore a fence.
    pub(crate) is_restoring_fence: bool,
}

impl Oversight {
    /// Takes the round that the model has just accepted, and adds what only other sites see.
    pub(crate) fn take_round(
        &mut self,
        config: &Config,
        sites: Option<&Sites>,
        cluster: &str,
        model: &DatabaseModel,
        now: Now,
    ) {
        let Some(database) = self.databases.get_mut(cluster) else {
            return;
        };
        database.take_round(model.views(), now.mono);
        if database.with_role(NodeRole::Writer).next().is_some() {
            database.had_writer_at = Some(now.mono);
        }
        self.with_new_round.insert(cluster.to_owned());

        if let Some(sites) = sites {
            self.compare_with_sites(config, sites, cluster, now.mono);
            self.publish_last_write(cluster, now.wall);
        }
    }

    /// Retries the obligations that may succeed after these events.
    pub(crate) fn retry_obligations(
        &self,
        engine: &mut Engine,
        cluster: &str,
        events: &[ModelEvent],
    ) {
        let Some(database) = self.databases.get(cluster) else {
            return;
        };

        for event in events {
            match *event {
                ModelEvent::Probed => {}
                ModelEvent::RolesChanged => engine.retry_restorations(cluster),
                ModelEvent::Returned(server) => {
                    engine.retry_fences(cluster, &database.scope.op.nodes[server]);
                }
            }
        }
    }

    /// The facts that help to judge the silence of a cluster's writer. `addresses_have_worked`: the
    /// configured addresses are known to be right.
    pub(crate) fn writer_clues(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        addresses_have_worked: bool,
    ) -> WriterClues {
        let Some(model) = situation.databases.get(cluster) else {
            return WriterClues::default();
        };
        let mut clues = model.writer_clues(addresses_have_worked);

        if let Some(writer) = clues.writer
            && let Some(database) = self.databases.get(cluster)
        {
            let region = database.region_of(writer);
            let nodes = &database.scope.op.nodes;
            let servers = nodes.iter().filter(|node| node.region == region).count();

            clues.is_stopped = situation.databases.unguarded(cluster, region).is_none()
                && situation
                    .sites
                    .is_some_and(|sites| sites.guards_have_stopped(cluster, region, servers));
            clues.is_doubtful = database.writes_for_other_sites();

            if let Some(heard) = situation.writer_report(cluster) {
                clues.has_failed = heard.report.condition == Some(ServerCondition::Failed);
                clues.keeps_crashing = heard.report.keeps_crashing;
            }
        }

        clues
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

    /// The databases that have a new round, except those in which a call has `outdated` it.
    pub(crate) fn take_new_rounds(&mut self, outdated: &BTreeSet<String>) -> BTreeSet<String> {
        let mut clusters = std::mem::take(&mut self.with_new_round);
        clusters.retain(|cluster| !outdated.contains(cluster));
        clusters
    }

    /// Keeps the recorded promotion current, and restores fences that were undone.
    #[must_use]
    pub(crate) fn enforce_promotion(
        &mut self,
        model: &mut Databases,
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

        model.keep_promotion(engine, cluster);
        let promotion = model.last_promotion(engine, cluster).cloned();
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
            model.supersede_promotion(engine, cluster);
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
    pub(crate) fn report_and_store(
        &mut self,
        engine: &Engine,
        storage: &mut Storage,
        now: Now,
    ) -> Vec<Output> {
        for (key, value) in self.protection.unprotected.take_changes() {
            storage.set_local(key, value.as_ref());
        }

        let mut outputs = Vec::new();
        if storage.decides() {
            outputs.extend(self.report_losses(engine, now));
        }

        for (key, value) in self.take_shared_changes() {
            storage.remember(&key, value.as_ref());
        }

        outputs
    }
}
