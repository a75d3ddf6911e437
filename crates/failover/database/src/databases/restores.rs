//! Notices that a database was restored to a point before its last promotion.
//!
//! The daemon tells each agent the token of the last promotion, and a server without that promotion
//! in its history counts as outdated. After such a restore no server has it, so every failover
//! would ask. The probes only show that the writer or its log has changed;
//! the fence records say how.

use std::time::Duration;

use pointsman_database_types::{DatabaseOp, NodeFenceRecord, PromotionJournal};

use super::Databases;
use crate::DatabaseModel;

/// How long the roles must have been unchanged. This is far longer than a reading of the fence
/// records takes, so that no promotion can lie between the reading and its evaluation.
const SETTLED_AFTER: Duration = Duration::from_secs(15);

impl Databases {
    /// The databases whose fence records must be read, because they may have lost their last
    /// promotion.
    pub fn possibly_restored<'a>(
        &'a self,
        journal: &'a dyn PromotionJournal,
    ) -> impl Iterator<Item = &'a DatabaseOp> {
        self.by_name
            .iter()
            .filter(|(cluster, database)| self.awaits_fence_records(journal, cluster, database))
            .filter_map(|(_, database)| database.op.as_deref())
    }

    fn awaits_fence_records(
        &self,
        journal: &dyn PromotionJournal,
        cluster: &str,
        database: &DatabaseModel,
    ) -> bool {
        database.succession.may_be_restored()
            && database.is_settled()
            && !journal.is_held(cluster)
            && self.last_promotion(journal, cluster).is_some()
    }

    /// Takes the fence records of one database. If no server has the last promotion any more, it
    /// supersedes that promotion and returns the cluster's name.
    pub fn note_fence_records<'a>(
        &mut self,
        journal: &dyn PromotionJournal,
        found: &'a [NodeFenceRecord],
    ) -> Option<&'a str> {
        let cluster = &found.first()?.cluster;
        if !self.awaits_fence_records(journal, cluster, self.get(cluster)?) {
            return None;
        }

        // If a record cannot be read, the next reading waits for another quiet period.
        let database = self.by_name.get_mut(cluster)?;
        database.changed_at = database.probed_at?.mono;
        if found.len() != database.views.len() {
            return None;
        }

        let mut newest = None;
        for node in found {
            let fence = node.last_move.as_ref().ok()?;
            newest = newest.max(fence.as_ref().map(|fence| fence.token));
        }

        let promoted = self.last_promotion(journal, cluster)?.token;
        self.update_succession(cluster, |succession, _| succession.note_history_read());
        if newest >= promoted {
            return None;
        }

        self.supersede_promotion(journal, cluster);
        Some(cluster)
    }
}

impl DatabaseModel {
    /// Whether all other servers have followed the only writer for a while. A server that is absent
    /// or replicates from elsewhere may still have the promotion, and the commits that followed it.
    fn is_settled(&self) -> bool {
        let Some(topology) = self.topology() else {
            return false;
        };
        let Some(writer) = topology.only_writer() else {
            return false;
        };

        let changed_at = self.changed_at.max(self.last_call.unwrap_or_default());
        self.probed_at
            .is_some_and(|at| at.mono.since(changed_at) >= SETTLED_AFTER)
            && self.branches().is_none()
            && topology
                .servers()
                .all(|server| server == writer || topology.follows(server, writer))
    }
}
