//! Updates the protection of each database from its rounds, and shows it.

use pointsman_base::Now;
use pointsman_database::Databases;

use super::ProtectionView;
use crate::databases::Oversight;
use crate::databases::protection::judge;

impl Oversight {
    /// The protection of every database that a workflow moves.
    pub fn protection(&self) -> Vec<ProtectionView> {
        self.watched_databases()
            .map(|cluster| self.protection.view(cluster))
            .collect()
    }

    /// The protection of one database.
    pub(crate) fn protection_of(&self, cluster: &str) -> ProtectionView {
        self.protection.view(cluster)
    }

    /// Marks a database whose writer has moved as unprotected. Operators wait for the protection
    /// before they move back, so a finding from before the move must not be shown.
    pub(crate) fn end_protection(&mut self, cluster: &str, now: Now) {
        self.protection.end(cluster, now);
    }

    /// Judges the newest round of a database.
    pub(crate) fn update_protection(&mut self, databases: &Databases, cluster: &str, now: Now) {
        let Some(database) = self.databases.get(cluster) else {
            return;
        };
        let Some(model) = databases.get(cluster) else {
            return;
        };

        let finding = judge::protection(database.topology(), model, database.has_hidden_writer());
        if let Some(finding) = finding {
            self.protection.update(cluster, finding, now);
        }
    }
}
