//! Follows the record that names the database's writer, and decides whether the guarded server may
//! start as a primary.
//!
//! The record only adds a reason to refuse a start. It never stops a running server, and never
//! overrides a bar. Without a record, as under a leader of an earlier release, only the bars count.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_stored_state::guards::WriterRecord;

use super::terms::GuardTerms;
use super::trust::{Doubt, Reading};

/// Time between two tries to read a record that the guard's role in etcd does not cover.
const RETRY_DENIED_AFTER: Duration = Duration::from_secs(30);

/// For this long after its promotion, a server may restart although the record does not name it.
/// The record follows a promotion by hand only once the sites have seen the new primary.
const FOLLOWS_PROMOTION_WITHIN: Duration = Duration::from_secs(30);

/// What one guard process knows of the record.
#[derive(Debug, Default)]
pub(super) struct RecordedWriter {
    /// The last record that the guard has had no reason to doubt.
    trusted: Option<WriterRecord>,
    /// An operator has just allowed a primary in this region.
    is_overridden: bool,
    /// The leader maintains the records.
    is_maintained: bool,
    /// etcd went backwards, and the sites have until this time to say so.
    doubted_until: Mono,
    /// The revision that the key `head` had just after that. No leader writes to a store that has
    /// lost its state, so the doubt lasts while this is unchanged, as when a site is missing.
    doubted_head: Option<i64>,
    /// When etcd last refused a read that included the record.
    denied_at: Option<Mono>,
    /// The read that is under way includes the record.
    is_asked_for: bool,
    /// When the running server became a primary, unless the record has changed since.
    promoted_at: Option<Mono>,
}

impl RecordedWriter {
    /// Decides whether the next read includes the record.
    pub fn begin_read(&mut self, now: Mono) {
        self.is_asked_for = match self.denied_at {
            Some(at) => self.is_maintained && now.since(at) >= RETRY_DENIED_AFTER,
            None => true,
        };
    }

    pub fn is_asked_for(&self) -> bool {
        self.is_asked_for
    }

    /// etcd has refused the read. A role that an earlier release has created lacks the permission,
    /// and that must not cost the guard its lease.
    pub fn note_denial(&mut self, now: Mono) {
        self.denied_at = Some(now);
        self.trusted = None;
    }

    /// Whether there may be a record that the guard is not allowed to read.
    pub fn is_denied(&self) -> bool {
        self.denied_at.is_some() && self.is_maintained
    }

    /// The reading shows that etcd went backwards. Keeps the last trusted record until a leader has
    /// written again, and at least until this time.
    pub fn note_rollback(&mut self, reading: &Reading, until: Mono) {
        self.doubted_until = until;
        self.doubted_head = Some(reading.position.head);
    }

    /// Returns the record if the guard begins to trust it.
    pub fn note_reading(&mut self, reading: &Reading, now: Mono) -> Option<WriterRecord> {
        self.is_overridden = reading.overridden;
        self.is_maintained = reading.has_series;
        self.promoted_at
            .take_if(|at| now.since(*at) >= FOLLOWS_PROMOTION_WITHIN);
        if !self.is_asked_for {
            return None;
        }
        self.denied_at = None;

        // A guard that holds its permission does not read the sites' reports.
        self.doubted_head
            .take_if(|head| *head != reading.position.head);
        let is_doubted =
            self.doubted_head.is_some() || !matches!(reading.doubt, None | Some(Doubt::NoSite));
        if is_doubted || now < self.doubted_until || self.trusted == reading.record {
            return None;
        }

        self.trusted.clone_from(&reading.record);
        self.promoted_at = None;
        self.trusted.clone()
    }

    /// The server has changed from a standby to a primary while it ran.
    pub fn note_promotion(&mut self, now: Mono) {
        self.promoted_at = Some(now);
    }

    /// The record, if it names another server.
    pub fn other(&self, terms: &GuardTerms) -> Option<&WriterRecord> {
        let record = self.trusted.as_ref()?;
        let is_named = record.names(&terms.region, terms.address.as_deref());
        (!is_named && !self.is_overridden).then_some(record)
    }

    /// Why the server may not start as a primary; `None` if it may.
    pub fn refusal(&self, terms: &GuardTerms) -> Option<String> {
        if terms.starts_read_only || self.promoted_at.is_some() {
            return None;
        }

        Some(refusal_because_of(&self.other(terms)?.name(), terms))
    }
}

/// Explains that the server may not start as a primary beside this writer.
pub(super) fn refusal_because_of(writer: &str, terms: &GuardTerms) -> String {
    let GuardTerms {
        cluster, region, ..
    } = terms;
    format!(
        "the primary of `{cluster}` is in {writer}, so this server may start only as a standby. If \
         it must be the primary instead, stop the one in {writer}, and run `pointsman guard \
         {cluster} {region} --forget`"
    )
}
