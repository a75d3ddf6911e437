//! Spreads revocations and reinstatements of access.
//!
//! A site applies a revocation at once, and includes it in its report until the leader has stored
//! it. The revocation therefore reaches the connected sites even without a leader, and is written
//! again to a store that was restored.

use std::collections::BTreeMap;

use pointsman_order::{AccessRecord, Revocations};
use pointsman_store_protocol::StateKey;

use crate::Sites;
use crate::content::from_json;

/// Maximum number of records in a site's report. The rest follow once the leader has stored these.
const REPORTED_MAX: usize = 100;

impl Sites {
    /// Notes that this site has learned of a new revocation or reinstatement.
    pub fn note_access_changed(&mut self) {
        self.unshared_access = None;
    }

    /// Puts the known records that the store lacks into this site's report. The leader also stores
    /// them.
    pub fn offer_revocations(&mut self, known: &Revocations) {
        let unshared = match self.unshared_access.take() {
            Some(unshared) => unshared,
            None => self.find_unshared_access(known),
        };

        if self.leads() {
            for (id, record) in &unshared {
                self.share(StateKey::Access(id), Some(record));
            }
        }
        self.unshared_access = Some(unshared);
    }

    fn find_unshared_access(&self, known: &Revocations) -> BTreeMap<String, AccessRecord> {
        known
            .records()
            .iter()
            .filter(|(id, _)| self.copy.text(StateKey::Access(id)).is_none())
            .take(REPORTED_MAX)
            .map(|(id, record)| (id.clone(), record.clone()))
            .collect()
    }

    /// The records in the store and in the sites' reports that `known` lacks.
    pub fn unknown_access_records(&self, known: &Revocations) -> BTreeMap<String, AccessRecord> {
        let mut unknown = BTreeMap::new();
        for report in self.peers.reports.values() {
            for (id, record) in &report.unshared_access {
                if !known.has(id) {
                    unknown.insert(id.clone(), record.clone());
                }
            }
        }

        // A change of a stored record resets `unshared_access`. While that is set, the copy has
        // nothing new.
        if self.unshared_access.is_some() {
            return unknown;
        }

        let prefix = StateKey::Access("").shared();
        for (key, text) in self.copy.with_prefix(prefix.clone()) {
            let id = &key[prefix.len()..];
            if !known.has(id)
                && let Some(record) = from_json(text)
            {
                unknown.insert(id.to_owned(), record);
            }
        }
        unknown
    }
}
