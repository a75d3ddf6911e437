//! Counts the results that do not only confirm what is known, and remembers whom they concern.

use pointsman_base::{IdSet, Named, ServiceId};
use pointsman_config::Config;

#[derive(Clone, Debug)]
pub(crate) struct Revisions {
    newest: u64,
    /// The newest revision that may concern any service.
    of_all: u64,
    /// The newest revision that concerns only each service.
    of_services: Named<ServiceId, u64>,
}

impl Revisions {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            newest: 0,
            of_all: 0,
            of_services: config.services.map(|_, _| 0),
        }
    }

    pub(crate) fn newest(&self) -> u64 {
        self.newest
    }

    pub(crate) fn note_general_change(&mut self) {
        self.newest += 1;
        self.of_all = self.newest;
    }

    pub(crate) fn note_change_of(&mut self, service: ServiceId) {
        self.newest += 1;
        self.of_services[service] = self.newest;
    }

    pub(crate) fn services_changed_since(&self, revision: u64) -> Option<IdSet<ServiceId>> {
        if revision == self.newest {
            return Some(IdSet::default());
        }
        if revision < self.of_all || revision > self.newest {
            return None;
        }

        let changed = self.of_services.iter().filter(|(_, it)| **it > revision);
        Some(changed.map(|(service, _)| service).collect())
    }
}
