//! Shares the rewinds of databases between the sites, and ends them after a rebuild.
//!
//! A rewind is a writer's log going backwards, as after a restore. Its standbys then count as
//! diverged until they are rebuilt, or an operator confirms that they have the writer's data.

use pointsman_base::Timestamp;

use super::Databases;

impl Databases {
    /// Applies the shared record of rewinds. The leader site adds the rewinds that only it has
    /// seen.
    pub(super) fn share_rewinds(&mut self, cluster: &str, is_leader: bool) {
        let database = self.by_name.get_mut(cluster);
        let Some(own) = database.and_then(|database| database.log.record.as_mut()) else {
            return;
        };

        if let Some(record) = own.rewinds.reconcile(self.rewinds.get(cluster))
            && is_leader
        {
            self.rewinds.set(cluster, Some(record.clone()));
            self.role_changes += 1;
        }
    }

    /// Records that a server has the data of `source`, because it was rebuilt or an operator says
    /// so. Both are named by their configured addresses.
    pub fn note_rebuilt(
        &mut self,
        cluster: &str,
        server: &str,
        source: &str,
        is_leader: bool,
        now: Timestamp,
    ) {
        // Start from the shared record, change it, and then share the result.
        self.share_rewinds(cluster, is_leader);

        if let Some(database) = self.by_name.get_mut(cluster)
            && let Some(op) = &database.op
            && let Some(own) = &mut database.log.record
        {
            own.rewinds.settle(&op.addresses(), server, source, now);
        }

        self.share_rewinds(cluster, is_leader);
    }
}
