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
/// It is empty while all can. Otherwise an address without a number is comparable with no other,
/// because it may be a new name of any of them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Branches(BTreeMap<String, u64>);

impl Branches {
    /// Whether all logs can be compared.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether each of two servers may have commits that the other lacks, whatever their positions
    /// say.
    pub fn differ(&self, one: &str, other: &str) -> bool {
        !self.is_empty()
            && one != other
            && self
                .0
                .get(one)
                .is_none_or(|own| self.0.get(other) != Some(own))
    }

    /// Separates some of the `servers` from all others.
    pub fn split<'a>(&mut self, servers: &[String], group: impl IntoIterator<Item = &'a String>) {
        if self.is_empty() {
            self.0
                .extend(servers.iter().map(|server| (server.clone(), 0)));
        }
        let number = self.0.values().max().map_or(0, |last| last + 1);
        self.0
            .extend(group.into_iter().map(|server| (server.clone(), number)));
    }

    /// Records that a server has the data of `source`. If all `servers` have it then, returns the
    /// other addresses that did not.
    pub(super) fn join(&mut self, servers: &[String], server: &str, source: &str) -> Vec<String> {
        if !self.differ(server, source) {
            return Vec::new();
        }
        if !self.0.contains_key(source) {
            self.split(servers, [&source.to_owned()]);
        }

        self.0.insert(server.to_owned(), self.0[source]);
        if servers.iter().any(|server| self.differ(server, source)) {
            return Vec::new();
        }

        let common = self.0[source];
        std::mem::take(&mut self.0)
            .into_iter()
            .filter(|(_, it)| *it != common)
            .map(|(it, _)| it)
            .collect()
    }
}
