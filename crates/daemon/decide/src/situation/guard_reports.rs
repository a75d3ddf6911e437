//! What the guards report about the writers of databases.

use pointsman_base::{Mono, RegionId};
use pointsman_failover::{RecoveryKind, WriterRecovery};
use pointsman_sites::HeardReport;
use pointsman_store_protocol::guards::ServerCondition;
use pointsman_workflow::Workflow;

use crate::situation::Situation;

impl<'a> Situation<'a> {
    /// The report of the guard beside the last writer of a database.
    pub(crate) fn writer_report(&self, cluster: &str) -> Option<&'a HeardReport> {
        let model = self.databases.get(cluster)?;
        let topology = model.topology()?;
        let writer = model.writer_clues(true).writer?;
        let region = topology.region(writer);
        if self.databases.unguarded(cluster, region).is_some() {
            return None;
        }
        let reports = self.sites?.guard_reports(cluster, region);

        // MySQL's guards are named after their servers' addresses. PostgreSQL's may have any name,
        // but can tell a primary from a standby even while it is down.
        let address = topology.address(writer);
        let is_only_server = topology.in_region(region).count() == 1;
        let mut matching = reports.into_iter().filter(|(name, heard)| {
            if topology.op.properties().guard_logs_in {
                is_only_server || *name == address
            } else {
                !heard.report.is_standby
            }
        });

        let (_, heard) = matching.next()?;
        matching.next().is_none().then_some(heard)
    }

    /// The writers that a workflow would move out of a region, and that may be back soon.
    pub(crate) fn writer_recoveries(
        &self,
        workflow: &Workflow,
        region: RegionId,
        now: Mono,
    ) -> Vec<WriterRecovery<'a>> {
        let clusters = &self.setup.config.clusters;

        let mut recoveries = Vec::new();
        for id in workflow.clusters() {
            let database: &'a str = clusters.name(id);
            if self.writer_of(id) == Some(region)
                && !self.is_crashing(database)
                && let Some((kind, since)) = self.recovery_of(database, now)
            {
                let shutdown = self.writer_report(database).and_then(|it| it.shutdown);
                recoveries.push(WriterRecovery {
                    shutdown_took: shutdown
                        .map(|it| it.progressed.since(it.began))
                        .unwrap_or_default(),
                    database,
                    kind,
                    since,
                    restart_time: clusters[id].restart_time(),
                });
            }
        }

        recoveries
    }

    /// Whether a writer that a workflow would move out of a region is in a shutdown that makes
    /// progress.
    pub(crate) fn awaits_shutdown(&self, workflow: &Workflow, region: RegionId, now: Mono) -> bool {
        let recoveries = self.writer_recoveries(workflow, region, now);
        recoveries.iter().any(|it| it.is_progressing(now))
    }

    /// Whether the restarted writer of a cluster is being reopened, or was reopened after the
    /// newest round. Its health is then about to change, so no failover should start.
    pub(crate) fn is_reopening(&self, cluster: &str) -> bool {
        let model = self.databases.get(cluster);
        self.engine.is_reopening(cluster) || model.is_some_and(|model| model.was_just_reopened())
    }

    fn recovery_of(&self, cluster: &str, now: Mono) -> Option<(RecoveryKind, Mono)> {
        if self.is_reopening(cluster) {
            return Some((RecoveryKind::Reopening, now));
        }

        let heard = self.writer_report(cluster)?;
        let kind = match heard.report.condition? {
            ServerCondition::Starting => RecoveryKind::Starting,
            ServerCondition::Stopped => RecoveryKind::Stopped,
            ServerCondition::Serving => return Some((RecoveryKind::Started, heard.back_since?)),
            ServerCondition::Failed | ServerCondition::Other => {
                return None;
            }
        };
        Some((kind, heard.down_since?))
    }

    /// Whether a workflow would replace a writer in this region that cannot start, according to its
    /// guard, and that the sites cannot reach either.
    pub(crate) fn has_failed_writer(&self, workflow: &Workflow, region: RegionId) -> bool {
        let config = &self.setup.config;
        let Some(sites) = self.sites else {
            return false;
        };

        workflow.clusters().into_iter().any(|id| {
            let cluster = config.clusters.name(id);
            let condition = self
                .writer_report(cluster)
                .and_then(|it| it.report.condition);

            condition == Some(ServerCondition::Failed)
                && self.writer_of(id) == Some(region)
                && sites.agree_on_absence(config, cluster, config.regions.name(region))
        })
    }
}
