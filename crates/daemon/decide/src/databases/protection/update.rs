//! Updates the protection of each database from its rounds, and shows it.

use pointsman_base::Now;

use super::ProtectionView;
use crate::databases::Oversight;
use crate::situation::log_positions::Positions;

impl Oversight {
    /// The protection of every database that a workflow moves.
    pub fn protection(&self) -> Vec<ProtectionView> {
        self.watched_databases()
            .map(|cluster| self.protection.view(cluster))
            .collect()
    }

    /// Marks a database whose writer has moved as unprotected. Operators wait for the protection
    /// before they move back, so a finding from before the move must not be shown.
    pub(crate) fn end_protection(&mut self, cluster: &str, now: Now) {
        self.protection.end(cluster, now);
    }

    /// Judges the newest round of a database.
    pub(crate) fn update_protection(&mut self, positions: &Positions, cluster: &str, now: Now) {
        let Some(database) = self.databases.get(cluster) else {
            return;
        };

        let finding = database
            .replication()
            .protection(positions, database.has_hidden_writer());
        if let Some(finding) = finding {
            self.protection.update(cluster, finding, now);
        }
    }
}
