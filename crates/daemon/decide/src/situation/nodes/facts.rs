//! Passes the observed facts to the workflow engine.

use std::collections::BTreeSet;

use pointsman_policy::UNKNOWN;
use pointsman_region::Known;
use pointsman_workflow::SeenDatabase;

use pointsman_workflow::{Seen, SeenNode, SeenRegion, SeenService};

use crate::situation::Situation;
use crate::situation::nodes::Nodes;

impl Nodes {
    /// The current facts about every region, every database, and these services.
    pub(crate) fn seen<'a>(
        &self,
        situation: Situation<'_>,
        services: impl IntoIterator<Item = &'a str>,
    ) -> Seen {
        let Situation {
            setup,
            traffic,
            storage,
            ..
        } = situation;
        let config = &setup.config;

        // Another site only shows executions, by what the leader has written.
        let follows = storage.is_connected() && !storage.decides();
        let keys = BTreeSet::from_iter(
            config
                .regions
                .names()
                .map(str::to_owned)
                .chain(situation.engine.health_keys()),
        );
        let regions = keys.into_iter().filter_map(|key| {
            let (scope, id) = config.read_health_key(&key)?;
            let situation = situation.in_scope(scope);
            let agreed = situation.agreed(id);
            if !follows && !agreed.is_current() {
                return None;
            }

            let Known {
                health,
                since,
                episode,
                ref why,
                ..
            } = *agreed.known()?;
            let presumed = why.presumed || why.cluster_loss;
            Some((
                key,
                SeenRegion {
                    health,
                    since,
                    episode,
                    wavers: agreed.wavers(),
                    presumed,
                    lacks_only_writer: situation.lacks_only_writer(id),
                },
            ))
        });
        let services = services.into_iter().filter_map(|name| {
            let id = config.services.id(name)?;
            let outcome = traffic.choice(id)?.outcome(UNKNOWN)?;
            let regions = outcome.pick.regions();
            let regions = regions
                .into_iter()
                .map(|region| config.regions.name(region).to_string());
            let dialled_by = traffic.dial(id).map(|dial| dial.by.clone());
            Some((
                name.to_owned(),
                SeenService {
                    regions: regions.collect(),
                    dialled_by,
                },
            ))
        });
        let databases = self.probed().map(|(name, database)| {
            (
                name.clone(),
                SeenDatabase {
                    is_crashing: situation.is_crashing(name),
                    ..database.clone()
                },
            )
        });
        Seen {
            regions: regions.collect(),
            databases: databases.collect(),
            services: services.collect(),
        }
    }

    /// The databases of which this process has probed every node.
    pub(crate) fn probed(&self) -> impl Iterator<Item = (&String, &SeenDatabase)> {
        let seen = |node: &SeenNode| node.seen != Default::default();
        self.databases
            .iter()
            .filter(move |(_, database)| database.nodes.values().all(seen))
    }
}
