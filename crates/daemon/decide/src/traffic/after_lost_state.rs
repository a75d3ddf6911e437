//! Finds out where clients belong after the state directory was lost: a service that a workflow
//! moves along with its database is dialled to the region of the database's writer.

use std::collections::BTreeMap;

use pointsman_base::{ClusterId, Now, RegionId, ServiceId};
use pointsman_policy::Dial;
use pointsman_routing::Setup;
use pointsman_workflow::DialOp;

use crate::situation::arming::Arming;
use crate::situation::nodes::Nodes;
use crate::traffic::editor::TrafficEditor;

impl TrafficEditor<'_> {
    /// Runs once, as soon as every node of these databases has been seen after a state directory
    /// was created.
    pub(crate) fn follow_forgotten(&mut self, arming: &mut Arming, nodes: &Nodes, now: Now) {
        if !arming.forgot_dials {
            return;
        }

        let seen: BTreeMap<_, _> = nodes
            .probed()
            .map(|(name, it)| (name.as_str(), it))
            .collect();
        let config = &self.setup.config;
        if moved_together(self.setup)
            .iter()
            .all(|(_, cluster)| seen.contains_key(&**config.clusters.name(*cluster)))
        {
            arming.forgot_dials = false;
            self.follow_writers(nodes, false, now);
        }
    }

    /// Dials services to the region of their database's writer, if exactly one node writes and
    /// clients are sent elsewhere. `dialled_too`: also services that have a dial already. Returns
    /// what was done, for the operator.
    pub(crate) fn follow_writers(
        &mut self,
        nodes: &Nodes,
        dialled_too: bool,
        now: Now,
    ) -> Vec<String> {
        let config = &*self.setup.config;
        let mut lines = Vec::new();
        for (service, cluster) in moved_together(self.setup) {
            let name = config.services.name(service);
            let database = config.clusters.name(cluster);
            let Some(writer) = nodes.only_writer(self.setup, database) else {
                continue;
            };

            let elsewhere = self
                .traffic
                .choice(service)
                .is_some_and(|choice| !choice.has(writer));
            let served_there = config.services[service].regions.contains(&writer);
            let known = self.traffic.dial(service).is_some() && !dialled_too;
            if known || !elsewhere || !served_there {
                continue;
            }

            let region = config.regions.name(writer).to_string();
            let shares = BTreeMap::from([(region.clone(), 100)]);
            let dial = Dial {
                shares: shares.clone(),
                token: self.storage.order_token(),
                by: "pointsman".to_owned(),
                reason: format!(
                    "the writer of `{database}` is in {region}, which the state directory had not \
                     recorded"
                ),
                expires: None,
            };
            let description = match self.dial(&DialOp::of(name, shares), dial, now) {
                Ok(()) => {
                    format!("`{name}` is dialled to {region}, which has the writer of `{database}`")
                }
                Err(why) => {
                    format!(
                        "`{name}` is not dialled to {region}, which has the writer of \
                         `{database}`: {why}"
                    )
                }
            };

            lines.push(description);
        }

        lines
    }
}

impl Nodes {
    /// The region of the only node that accepts writes; `None` unless every node has been seen and
    /// exactly one is a writer.
    fn only_writer(&self, setup: &Setup, database: &str) -> Option<RegionId> {
        let mut writers = self
            .probed()
            .find(|(name, _)| *name == database)?
            .1
            .writers();
        let region = writers.next()?.0;
        if writers.next().is_some() {
            return None;
        }

        setup.config.regions.id(region)
    }
}

/// Services that some workflow dials, with the database whose writer it moves.
fn moved_together(setup: &Setup) -> Vec<(ServiceId, ClusterId)> {
    let each = setup.workflows.iter().flat_map(|workflow| {
        let clusters = workflow.clusters();

        // With more than one cluster it is unclear which one the clients follow.
        let cluster = if clusters.len() == 1 {
            clusters.first().copied()
        } else {
            None
        };
        workflow
            .services()
            .into_iter()
            .filter_map(move |service| Some((service, cluster?)))
    });
    let mut each: Vec<_> = each.collect();
    each.sort_unstable();
    each.dedup();
    each
}
