//! Finds the faults of guards that `workflow ready` reports.

use pointsman_base::show_span;
use pointsman_config::{DEFAULT_STOP_TIME, FailoverAfter};
use pointsman_workflow::{DatabaseOp, ReadinessFinding};

use super::ClusterGuards;
use crate::platform::Platform;

impl<P: Platform> ClusterGuards<'_, P> {
    /// What is wrong with the guards of a region whose server answers. `writes`: it is the writer.
    pub(crate) async fn first_fault(
        &self,
        op: &DatabaseOp,
        region: &str,
        writes: bool,
    ) -> Option<ReadinessFinding> {
        let cluster = self.cluster;
        let stored = self.read(region).await.ok()?;

        let mut unverified = stored.unverified.iter();
        if let Some((_, why)) = unverified.find(|(name, _)| !stored.guards.contains_key(*name)) {
            return Some(ReadinessFinding::stops(format!(
                "a failover from {region} would need an approval, because its guard cannot vouch \
                 for the server: {why}"
            )));
        }

        if let Some(why) = stored.why_stood_down() {
            return Some(ReadinessFinding::stops(format!(
                "a failover from {region} would need an approval, because its guard has stood \
                 down: {why}"
            )));
        }

        if stored.reports.values().any(|it| it.report.has_twin) {
            return Some(ReadinessFinding::stops(format!(
                "two running guards in {region} have the same name, as after cloning a host, so \
                 neither proves that a primary has stopped: shut the clone down, or run `pointsman \
                 guard {cluster} {region} --uninstall` there"
            )));
        }

        if stored.lacks_lease(writes) {
            let consequence = if writes {
                "its server runs without one, so a promotion would wrongly assume that it is \
                 stopped"
            } else {
                "it would stop its server if that became the primary"
            };

            // `--forget` would also lift the bar, while another region has the writer.
            let removal = if stored.barred.is_some() {
                "--uninstall` on its host"
            } else {
                "--forget`"
            };
            return Some(ReadinessFinding::stops(format!(
                "the guard in {region} has no lease, and {consequence}: start it, or run \
                 `pointsman guard {cluster} {region} {removal}"
            )));
        }

        if writes && op.context.unguarded_regions.contains(region) {
            return Some(ReadinessFinding::stops(format!(
                "a failover from {region} would need an approval, because its guard does not watch \
                 the server that commits there: run `pointsman install` on that host again, or \
                 `pointsman guard {cluster} {region} --install`"
            )));
        }

        if stored.guards.values().any(|guard| guard.is_record_denied) {
            return Some(ReadinessFinding::advice(format!(
                "the guard in {region} would let a restored copy start as a second primary, because \
                 its role in etcd may not read the key `writers/{cluster}`: run `pointsman install` \
                 on a host with etcd, or grant that permission"
            )));
        }

        if stored.guards.values().any(|guard| !guard.can_withdraw) {
            return Some(ReadinessFinding::advice(format!(
                "the server in {region} is bound to its guard with `BindsTo=`, so restarting \
                 either one crashes the server, and a guard that was not upgraded also vouches \
                 for a server outside its unit: replace the guard with `pointsman guard \
                 {cluster} {region} --install`"
            )));
        }

        None
    }

    /// Advice if a guard of a region has a lease that does not suit the database's `failover_after`.
    /// A longer lease may be due to `--stops-within`, which etcd does not know.
    pub(crate) async fn unsuitable_lease(
        &self,
        region: &str,
        setting: FailoverAfter,
    ) -> Option<ReadinessFinding> {
        let registered = self.read(region).await.ok()?.longest();
        let usual = setting.guard_lease(DEFAULT_STOP_TIME);
        if registered.is_zero() || registered == usual {
            return None;
        }

        let effect = if registered < usual {
            "a shorter partition may stop the primary"
        } else {
            "a failover takes longer"
        };
        Some(ReadinessFinding::advice(format!(
            "the guard in {region} has a lease of {}, but `failover_after: {}` needs {}, so \
             {effect}. Unless that is intended, update the configuration on its host, and repeat \
             `pointsman guard {} {region} --install` without `--lease`",
            show_span(registered),
            show_span(setting.get()),
            show_span(usual),
            self.cluster
        )))
    }
}
