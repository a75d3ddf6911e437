//! For how long the writers of databases with `failover_after` have been absent.

use std::collections::BTreeMap;

use pointsman_base::{ClusterId, Mono, RegionId};
use pointsman_cluster::Standing;
use pointsman_failover::WriterOutlook;

use crate::situation::Situation;

impl Situation<'_> {
    /// What is known about the writers that a workflow would move out of a region.
    pub(crate) fn writer_outlook(&self, workflow: usize, region: RegionId) -> WriterOutlook {
        let promoted = self.setup.fleet[workflow].promoted.iter();
        WriterOutlook::of_all(promoted.map(|cluster| self.outlook_of(*cluster, region)))
    }

    fn outlook_of(&self, cluster: ClusterId, region: RegionId) -> WriterOutlook {
        let config = &self.setup.config;
        let Some(setting) = config.clusters[cluster].failover_after else {
            return WriterOutlook::Unremarkable;
        };
        if self.writer_of(cluster) != Some(region) {
            return WriterOutlook::Unremarkable;
        }

        let is_lost = match self.sites {
            Some(sites) => {
                sites.agree_on_lost_writer(config, config.clusters.name(cluster), region)
            }
            None => self.region_of_lost_writer(cluster).is_some(),
        };
        if is_lost {
            return WriterOutlook::Lost;
        }

        match self.writer_absent_since(cluster) {
            Some(since) => WriterOutlook::Absent {
                lost_at: since + setting.time_to_loss(),
                setting,
            },
            None => WriterOutlook::Unremarkable,
        }
    }

    pub(crate) fn writer_absent_since(&self, cluster: ClusterId) -> Option<Mono> {
        let group = &self.health_tracker.groups[self.servers(cluster)?];
        group.writer_absent_since()
    }

    /// The databases whose writer this site has missed for their `failover_after`, each with the
    /// writer's region.
    pub(crate) fn lost_writers(&self) -> BTreeMap<String, String> {
        let config = &self.setup.config;
        let lost = config.clusters.ids().filter_map(|cluster| {
            let region = config.regions.name(self.region_of_lost_writer(cluster)?);
            Some((
                config.clusters.name(cluster).to_string(),
                region.to_string(),
            ))
        });
        lost.collect()
    }

    fn region_of_lost_writer(&self, cluster: ClusterId) -> Option<RegionId> {
        let config = &self.setup.config;
        config.clusters[cluster].failover_after?;
        let region = self.writer_of(cluster)?;

        // The check keeps failing for some rounds after the writer's return.
        let group = &self.health_tracker.groups[self.servers(cluster)?];
        let (judgement, _) = group.judgement.as_ref()?;
        let check = &self.health_tracker.checks[config.database_check(cluster, region)?];
        (judgement.verdict == Standing::NoQuorum && check.loss().is_some()).then_some(region)
    }
}
