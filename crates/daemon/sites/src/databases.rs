//! What the other sites and the guards know about databases.

use std::collections::BTreeSet;

use pointsman_config::Config;
use pointsman_store_protocol::guards;
use pointsman_workflow::NodeRole;

use crate::Sites;
use crate::region_votes::has_vote;

/// The keys below `guards/`.
#[derive(Debug, Default)]
pub(super) struct GuardKeys(BTreeSet<String>);

impl GuardKeys {
    pub(super) fn note(&mut self, key: &str, exists: bool) {
        if exists {
            self.0.insert(key.to_owned())
        } else {
            self.0.remove(key)
        };
    }

    fn count(&self, prefix: String) -> usize {
        self.0
            .range(prefix.clone()..)
            .take_while(|key| key.starts_with(&prefix))
            .count()
    }
}

impl Sites {
    /// Whether each of a region's servers has a guard, and all their leases have expired. This only
    /// starts a failover: the promotion proves it again, behind a bar.
    pub fn guards_have_stopped(&self, cluster: &str, region: &str, servers: usize) -> bool {
        let count = |kind: &str| {
            self.guards
                .count(guards::of_region("", cluster, region) + kind)
        };
        self.cut_off().is_none() && count(guards::RECORDS) >= servers && count(guards::LEASES) == 0
    }

    /// A connected site whose release would count heartbeats as lost commits.
    pub fn unaware_of_heartbeats(&self) -> Option<&str> {
        let mut others = self
            .peers
            .reports
            .iter()
            .filter(|(site, _)| **site != self.name);
        others
            .find(|(_, report)| !report.knows_heartbeats)
            .map(|(site, _)| site.as_str())
    }

    /// The other sites that see a database in a region with such a role.
    pub fn others_seeing(
        &self,
        cluster: &str,
        region: &str,
        is: fn(NodeRole) -> bool,
    ) -> Vec<String> {
        let others = self
            .roles(cluster, region)
            .filter(|(site, role)| *site != self.name && is(*role));
        others.map(|(site, _)| site.to_owned()).collect()
    }

    /// Whether as many sites as a loss needs get no answer from a database in a region.
    pub fn agree_on_absence(&self, config: &Config, cluster: &str, region: &str) -> bool {
        let Some(id) = config.regions.id(region) else {
            return false;
        };
        let votes = self
            .roles(cluster, region)
            .filter(|(site, role)| !role.answers() && has_vote(config, site, id));
        votes.count() >= config.evidence
    }

    fn roles(&self, cluster: &str, region: &str) -> impl Iterator<Item = (&str, NodeRole)> {
        let reports = self
            .current_reports()
            .into_iter()
            .flatten()
            .filter(|(_, report)| report.blind.is_none());
        reports.filter_map(move |(site, report)| {
            Some((site.as_str(), *report.databases.get(cluster)?.get(region)?))
        })
    }
}
