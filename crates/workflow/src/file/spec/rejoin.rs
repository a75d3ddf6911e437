//! The `spec` of a `database` stage with `role: standby`.

use pointsman_base::ClusterId;
use pointsman_config::ClusterKind;

use super::Reader;
use crate::Spec;
use crate::file::shape;

impl Reader<'_> {
    pub(super) fn rejoin(&mut self, spec: &shape::Database, cluster: ClusterId) -> Option<Spec> {
        if let Some(region) = &spec.region {
            self.diagnostics
                .error(&region.place, "the stage acts on the server of the agent that runs it")
                .help("leave out `region`, and name that agent in `runs_on`");
        }
        if !matches!(&self.config.clusters[cluster].kind, ClusterKind::Postgres(_)) {
            let name = self.config.clusters.name(cluster);
            self.diagnostics
                .error(&spec.cluster.place, format!("`role: standby` needs PostgreSQL, and `{name}` is not"))
                .help("a `role: reader` stage makes the old writer follow if it can, or prints how to do so");
            return None;
        }
        let lost_commits = spec.lost_commits.as_ref().map(|policy| policy.value).unwrap_or_default();
        Some(Spec::Rejoin { cluster, lost_commits })
    }
}
