//! Sends clients to a writer that Patroni has moved to another region on its own.
//!
//! Patroni may be faster than a trigger: with a new writer elsewhere, the region that lost the old
//! one counts as degraded, and nothing would start. So the workflow that would leave that region
//! runs, towards the writer.

use std::time::Duration;

use pointsman_base::{ClusterId, Timestamp};
use pointsman_config::{ClusterKind, Trigger};
use pointsman_order::{EvenIf, Order, OrderKind};
use pointsman_workflow::Workflow;

use super::schedule::{PATRONI, is_due};
use crate::events::text::moment;
use crate::situation::Situation;

/// How often a start that was refused is tried again.
const AGAIN_EVERY: Duration = Duration::from_secs(10);

impl Situation<'_> {
    /// The orders that became due between two moments, each with the name of its workflow.
    pub(crate) fn writers_to_follow(
        &self,
        after: Timestamp,
        now: Timestamp,
    ) -> Vec<(String, Order)> {
        let config = &self.setup.config;
        let spans_regions = |cluster: &ClusterId| match &config.clusters[*cluster].kind {
            ClusterKind::Postgres(own) => own
                .patroni
                .as_ref()
                .is_some_and(|patroni| patroni.spans_regions),
            _ => false,
        };

        if !config.clusters.ids().any(|cluster| spans_regions(&cluster)) {
            return Vec::new();
        }

        let uses = self.setup.workflows.iter().zip(&config.workflows);
        let due = uses.filter_map(|(workflow, use_)| {
            // With more clusters the workflow would move writers that nothing has happened to.
            let [cluster] = Vec::from_iter(workflow.clusters())[..] else {
                return None;
            };

            let mut triggers = use_
                .when
                .iter()
                .filter(|trigger| trigger.leaves() && spans_regions(&cluster));
            let order = triggers
                .find_map(|trigger| self.follow(workflow, cluster, trigger, (after, now)))?;
            Some((workflow.name.clone(), order))
        });
        due.collect()
    }

    /// The order that sends a workflow's clients from the region of a trigger to the writer, if
    /// that is due.
    fn follow(
        &self,
        workflow: &Workflow,
        cluster: ClusterId,
        trigger: &Trigger,
        (after, now): (Timestamp, Timestamp),
    ) -> Option<Order> {
        let config = &self.setup.config;
        let from = config.regions.name(trigger.region);
        let to = config.regions.name(self.writer_of(cluster)?);
        let moved = self.writer_moved(cluster)?;
        if from == to {
            return None;
        }

        // A later dial away from the writer is deliberate, and is respected.
        let stranded = workflow.services().into_iter().any(|service| {
            self.traffic.is_dialled_to(config, service, trigger.region)
                && self
                    .traffic
                    .departures(service)
                    .left(to)
                    .is_none_or(|left| left < moved)
        });
        if !stranded
            || !is_due(moved + trigger.hold, AGAIN_EVERY, after, now)
            || self.engine.runs(&workflow.name)
        {
            return None;
        }

        // An execution that has failed or was cancelled since is not repeated.
        if self
            .engine
            .settled()
            .any(|view| view.workflow == workflow.name && view.ended > Some(moved))
        {
            return None;
        }

        let what = OrderKind::Run {
            workflow: workflow.name.clone(),
            activate: Some(to.to_string()),
            deactivate: from.to_string(),
            parameters: Default::default(),
            even_if: EvenIf::default(),
        };
        let reason = format!(
            "the writer of {} has moved to {to} at {}",
            config.clusters.name(cluster),
            moment(moved)
        );
        Some(Order {
            owner: PATRONI.to_owned(),
            reason,
            what,
        })
    }
}
