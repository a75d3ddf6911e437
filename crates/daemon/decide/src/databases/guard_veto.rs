//! Finds out whether a guard keeps its server from running as a primary, and notifies the channels
//! if that is an outage.
//!
//! A guard without etcd cannot report its stop. The sites conclude it from the guard's lease and
//! their own probes, which works for the guards of every release.

use std::time::Duration;

use pointsman_base::Now;
use pointsman_config::Mode;
use pointsman_incident::condition::Condition;
use pointsman_incident::findings::GuardVeto;
use pointsman_sites::Sites;
use pointsman_workflow::NodeRole;

use super::Oversight;
use super::database::Database;
use crate::incidents::{Incidents, Present, Reporter, Source};
use crate::situation::Situation;

/// A guard renews its lease every second. A server that has accepted writes for this long after the
/// last renewal has not been lost together with its guard, as in a reboot.
const OUTLIVES_RENEWAL_BY: Duration = Duration::from_secs(4);
/// A guard that reaches etcd just too late has started its server again by then.
const NOTIFY_AFTER: Duration = Duration::from_secs(3);

impl Database {
    /// Why the guard of a server that is stopped or read-only would not let it run as it is. A bar is
    /// not considered.
    pub(crate) fn guard_veto(&self, situation: Situation<'_>, server: usize) -> Option<GuardVeto> {
        let sites = situation.sites?;
        let cluster = &self.scope.op.cluster;
        let region = self.region_of(server);

        let role = self.probed().get(server)?.role;
        let is_closed = role == NodeRole::Refuses
            || (role == NodeRole::Fenced && self.is_read_only_without_fence(server));
        if !is_closed || situation.databases.unguarded(cluster, region).is_some() {
            return None;
        }

        let is_last_writer = situation.databases.get(cluster)?.writer_region() == Some(region)
            && self.with_role(NodeRole::Writer).next().is_none();
        if is_last_writer {
            self.veto_of_writer(sites, region, &situation.setup.config.site.name)
        } else {
            self.is_unrecorded_primary(sites, region)
                .then_some(GuardVeto::NotRecorded)
        }
    }

    /// The server that an operator could force to be the writer, while this site has lost etcd.
    /// `writer` is the server that has ceased to accept writes.
    pub(crate) fn survivor(&self, situation: Situation<'_>, writer: usize) -> Option<usize> {
        let sites = situation.sites.filter(|it| it.alone().is_some())?;

        // The writer has every commit.
        if self.guard_veto(situation, writer).is_some() {
            return Some(writer);
        }
        self.with_role(NodeRole::Standby).find(|server| {
            let guards = sites.guards_in(&self.scope.op.cluster, self.region_of(*server));
            guards.registered > 0
        })
    }

    fn veto_of_writer(&self, sites: &Sites, region: &str, site: &str) -> Option<GuardVeto> {
        let cluster = &self.scope.op.cluster;
        let guards = sites.guards_in(cluster, region);
        if guards.is_barred {
            return None;
        }

        if sites.alone().is_some() {
            let has_guard = guards.registered > 0 || guards.has_stood_down;
            let site = site.to_owned();
            return has_guard.then_some(GuardVeto::NoEtcd { site });
        }
        if guards.registered == 0 || guards.with_lease > 0 {
            return None;
        }

        match sites.last_renewal(cluster, region).zip(self.had_writer_at) {
            Some((renewed, wrote)) if wrote.since(renewed) >= OUTLIVES_RENEWAL_BY => {
                Some(GuardVeto::LostEtcd)
            }
            _ => Some(GuardVeto::NoLease),
        }
    }

    /// Whether the only guard in a region reports a primary's files, as after a restore.
    fn is_unrecorded_primary(&self, sites: &Sites, region: &str) -> bool {
        let op = &self.scope.op;
        let [(_, heard)] = sites.guard_reports(&op.cluster, region)[..] else {
            return false;
        };

        let is_other_recorded = sites
            .writer_record(&op.cluster)
            .is_some_and(|record| record.region != region);
        is_other_recorded
            && !op.properties().guard_spares_read_only
            && heard.report.condition.is_some()
            && !heard.report.is_standby
    }
}

/// Reports the databases whose guard keeps the primary stopped for lack of etcd.
pub(crate) struct StoppedWriters<'a> {
    pub oversight: &'a Oversight,
    pub situation: Situation<'a>,
    pub now: Now,
}

impl Reporter for StoppedWriters<'_> {
    const SOURCE: Source = Source::Guards;

    fn conditions(&self, _: &Incidents) -> Vec<Present> {
        if self.situation.setup.config.mode == Mode::Observe {
            return Vec::new();
        }

        let mut conditions = Vec::new();
        for (cluster, database) in &self.oversight.databases {
            let servers = 0..database.probed().len();
            let mut vetoes = servers.filter_map(|it| database.guard_veto(self.situation, it));
            if vetoes.any(|veto| veto.causes_outage()) {
                let began = self.now.wall.strftime("%Y%m%dT%H%M%SZ");
                let key = format!("{cluster}-stopped_by_guard-{began}");
                let condition = Condition::StoppedByGuard(cluster.clone());
                conditions.push(Present::new(condition, key, NOTIFY_AFTER));
            }
        }
        conditions
    }
}
