//! Passes the observed facts to the workflow engine.

use std::collections::BTreeSet;

use pointsman_policy::UNKNOWN;
use pointsman_region::Known;
use pointsman_workflow::{Seen, SeenDatabase, SeenRegion, SeenService};

use crate::situation::Situation;

impl Situation<'_> {
    /// The current facts about every region, every database, and these services.
    pub(crate) fn seen<'a>(&self, services: impl IntoIterator<Item = &'a str>) -> Seen {
        let Situation {
            setup,
            traffic,
            storage,
            ..
        } = *self;
        let config = &setup.config;

        // Another site only shows executions, by what the leader has written.
        let follows = storage.is_connected() && !storage.decides();
        let keys = BTreeSet::from_iter(
            config
                .regions
                .names()
                .map(str::to_owned)
                .chain(self.engine.health_keys()),
        );
        let regions = keys.into_iter().filter_map(|key| {
            let (scope, id) = config.read_health_key(&key)?;
            let situation = self.in_scope(scope);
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
        let databases = self.databases.iter().filter_map(|(name, database)| {
            let seen = SeenDatabase {
                is_crashing: self.is_crashing(name),
                ..database.probed_regions()?.clone()
            };
            Some((name.to_owned(), seen))
        });
        Seen {
            regions: regions.collect(),
            databases: databases.collect(),
            services: services.collect(),
        }
    }
}
