//! Record sets in the canonical form and order that signatures cover (RFC 4034 §6).

use pointsman_wire::expand_rdata;

use super::set::{QUESTION_AT, Set};

/// The data of a set's records, in canonical form and order. It is reused for its buffers.
#[derive(Debug, Default)]
pub struct Canonical {
    /// The set in a message after its owner's name, so that compressed names in it can be read.
    message: Vec<u8>,
    data: Vec<u8>,
    spans: Vec<(usize, usize)>,
}

impl Canonical {
    /// Loads a set that was encoded for `owner`.
    pub fn take(&mut self, owner: &[u8], set: &Set<'_>) {
        let Self {
            message,
            data,
            spans,
        } = self;
        message.clear();
        data.clear();
        spans.clear();
        message.resize(QUESTION_AT, 0);
        message.extend_from_slice(owner);
        message.extend([0; 4]);
        let base = message.len();
        message.extend_from_slice(set.records);
        for (at, len) in set.data_spans() {
            let start = data.len();
            if expand_rdata(set.rtype, message, base + at, len, data).is_none() {
                // The data does not have the form of its type, which RFC 3597 allows in zone files:
                // use it unchanged.
                data.truncate(start);
                data.extend_from_slice(set.records.get(at..at + len).unwrap_or_default());
            }
            spans.push((start, data.len()));
        }

        spans.sort_unstable_by(|a, b| data[a.0..a.1].cmp(&data[b.0..b.1]));
    }

    /// The data in canonical order. There are no duplicates (RFC 4034 §6.3), because no set
    /// contains a record twice.
    pub fn rdatas(&self) -> impl Iterator<Item = &[u8]> {
        self.spans
            .iter()
            .map(|(start, end)| &self.data[*start..*end])
    }
}
