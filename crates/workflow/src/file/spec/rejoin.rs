//! The `spec` of a `database` stage with `role: standby`.

use pointsman_base::ClusterId;
use pointsman_config::ClusterKind;

use super::Reader;
use crate::Spec;
use crate::file::shape;

impl Reader<'_> {
    pub(super) fn rejoin(&mut self, spec: &shape::Database, cluster: ClusterId) -> Option<Spec> {
        if matches!(self.config.clusters[cluster].kind, ClusterKind::Redis(_)) {
            return self.rejoin_redis(spec, cluster);
        }
        if let Some(region) = &spec.region {
            self.diagnostics
                .error(&region.place, "the stage acts on the server of the agent that runs it")
                .help("leave out `region`, and name that agent in `runs_on`");
        }
        if let ClusterKind::Mysql(own) = &self.config.clusters[cluster].kind {
            if own.replication.is_none() {
                self.diagnostics
                    .error(&spec.cluster.place, "`role: standby` needs the login that replicas use")
                    .help("add `replication: {user: NAME, password: {file: FILE}}` to the cluster");
                return None;
            }
        } else if !matches!(&self.config.clusters[cluster].kind, ClusterKind::Postgres(_)) {
            let name = self.config.clusters.name(cluster);
            self.diagnostics
                .error(
                    &spec.cluster.place,
                    format!("`role: standby` needs PostgreSQL, MySQL, MariaDB, Redis or Valkey, and `{name}` is not"),
                )
                .help("name a `postgres`, `mysql` or `redis` cluster");
            return None;
        }
        let lost_commits = spec.lost_commits.as_ref().map(|policy| policy.value).unwrap_or_default();
        Some(Spec::Rejoin { cluster, lost_commits })
    }

    fn rejoin_redis(&mut self, spec: &shape::Database, cluster: ClusterId) -> Option<Spec> {
        if let Some(region) = &spec.region {
            self.diagnostics
                .error(&region.place, "the stage acts on the servers of the workflow's target region")
                .help("leave out `region`");
            return None;
        }
        let lost_commits = spec.lost_commits.as_ref().map(|policy| policy.value).unwrap_or_default();
        Some(Spec::Rejoin { cluster, lost_commits })
    }
}
