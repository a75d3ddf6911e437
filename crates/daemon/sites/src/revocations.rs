//! Spreads revocations. A site applies one at once, and carries it in its report until the leader
//! has stored it. So it reaches the connected sites without a leader, and returns to a store that
//! was restored.

use std::collections::BTreeMap;

use pointsman_order::{AccessRecord, Revocations};
use pointsman_store_protocol::StateKey;

use super::Sites;
use super::content::read;

/// Most records in a site's report. The others follow once the leader has stored these.
const REPORTED_MAX: usize = 100;

impl Sites {
    /// Notes that this site knows another revocation or reinstatement.
    pub fn note_access_changed(&mut self) {
        self.unshared_access = None;
    }

    /// Offers the other sites the known records that the store lacks.
    pub fn offer_revocations(&mut self, known: &Revocations) {
        let unshared = self.unshared_access.take().unwrap_or_else(|| {
            let lacking = known
                .records()
                .iter()
                .filter(|(id, _)| self.copy.text(StateKey::Access(id)).is_none());
            lacking
                .take(REPORTED_MAX)
                .map(|(id, record)| (id.clone(), record.clone()))
                .collect()
        });
        if self.leads() {
            unshared
                .iter()
                .for_each(|(id, record)| self.share(StateKey::Access(id), Some(record)));
        }

        self.unshared_access = Some(unshared);
    }

    /// The records of the store and of the other sites that are not known here.
    pub fn records_beyond(&self, known: &Revocations) -> BTreeMap<String, AccessRecord> {
        let reported = self
            .peers
            .reports
            .values()
            .flat_map(|report| &report.unshared_access);
        let mut found: BTreeMap<_, _> = reported
            .filter(|(id, _)| !known.has(id))
            .map(|(id, it)| (id.clone(), it.clone()))
            .collect();
        if self.unshared_access.is_none() {
            let prefix = StateKey::Access("").shared();
            let stored = self
                .copy
                .below(prefix.clone())
                .map(|(key, text)| (&key[prefix.len()..], text));
            found.extend(
                stored
                    .filter(|(id, _)| !known.has(id))
                    .filter_map(|(id, text)| Some((id.to_owned(), read(text)?))),
            );
        }

        found
    }

    /// Whether the leader's release would let one person bypass an approval, by a dial or with
    /// single sign-on.
    pub fn has_lenient_leader(&self) -> bool {
        !self.leads()
            && self
                .leader()
                .and_then(|leader| self.report_of(&leader))
                .is_some_and(|report| report.access_digest.is_none())
    }
}
