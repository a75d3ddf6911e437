//! Feeds the protection of databases from their rounds, and shows it.

use pointsman_base::Now;

use super::ProtectionView;
use crate::Daemon;

impl Daemon {
    /// The protection of every database that a workflow moves.
    pub fn protection(&self) -> Vec<ProtectionView> {
        self.watched_databases().map(|cluster| self.oversight.protection.view(cluster)).collect()
    }

    /// Judges the newest round of a database.
    pub(in crate::oversight) fn update_protection(&mut self, cluster: &str, now: Now) {
        let Some(database) = self.oversight.databases.get(cluster) else { return };
        let finding =
            database.replication().protection(self.positions.of(cluster), database.has_hidden_writer());
        if let Some(finding) = finding {
            self.oversight.protection.update(cluster, finding, now);
        }
    }
}
