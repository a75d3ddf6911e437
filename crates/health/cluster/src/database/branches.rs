//! Which servers may have different data although their log positions agree.
//!
//! A writer that is restored, or loses the end of its log, uses the same positions and GTIDs for
//! other commits. Its standbys may then connect and continue, so neither a stream nor a position
//! shows that they have its data.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A number for each server, by its configured address. Only logs with the same number can be
/// compared.
///
/// The map is empty while all logs can be compared. Otherwise an address without a number is
/// comparable with no other address, because it may be a new name of any server.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Branches(BTreeMap<String, u64>);

impl Branches {
    /// Whether all logs can be compared.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether each of two servers may have commits that the other lacks, whatever their positions
    /// say.
    pub fn differ(&self, server: &str, other: &str) -> bool {
        if self.is_empty() || server == other {
            return false;
        }

        match (self.0.get(server), self.0.get(other)) {
            (Some(branch), Some(other_branch)) => branch != other_branch,
            _ => true,
        }
    }

    /// Moves the servers in `group` to a new branch, which separates them from the other `servers`.
    pub fn split<'a>(&mut self, servers: &[String], group: impl IntoIterator<Item = &'a String>) {
        if self.is_empty() {
            for server in servers {
                self.0.insert(server.clone(), 0);
            }
        }

        let new_branch = self.0.values().max().map_or(0, |last| last + 1);
        for server in group {
            self.0.insert(server.clone(), new_branch);
        }
    }

    /// Records that `server` has the data of `source`.
    ///
    /// Once all configured `servers` have that data, the numbers are dropped. The result then lists
    /// the addresses that are no longer configured and still had other data.
    pub(super) fn join(&mut self, servers: &[String], server: &str, source: &str) -> Vec<String> {
        if !self.differ(server, source) {
            return Vec::new();
        }

        if !self.0.contains_key(source) {
            self.split(servers, [&source.to_owned()]);
        }
        let source_branch = self.0[source];
        self.0.insert(server.to_owned(), source_branch);

        if servers.iter().any(|other| self.differ(other, source)) {
            return Vec::new();
        }

        std::mem::take(&mut self.0)
            .into_iter()
            .filter(|(_, branch)| *branch != source_branch)
            .map(|(address, _)| address)
            .collect()
    }
}
