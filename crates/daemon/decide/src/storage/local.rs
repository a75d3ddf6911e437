//! The writes to this site's own store.

use pointsman_base::Mono;
use pointsman_store_protocol::frame::Frame;
use pointsman_store_protocol::{Write, Written};
use serde::Serialize;
use serde_json::Value;

use super::Storage;
use crate::storage::update_log::UpdateLog;

impl Storage {
    /// Stores a value for the next process of this site, or removes it.
    pub(crate) fn set_local(&mut self, key: impl ToString, value: Option<&impl Serialize>) {
        self.outbox.set(key, value);
    }

    pub(crate) fn put_local(&mut self, key: impl ToString, value: &impl Serialize) {
        self.outbox.put(key, value);
    }

    pub(crate) fn remove_local(&mut self, key: impl ToString) {
        self.outbox.remove(key);
    }

    /// Stores a value that is already encoded.
    pub(crate) fn write_local(&mut self, change: (String, Option<Value>)) {
        self.outbox.extend([change]);
    }

    pub(crate) fn record_frame(&mut self, frame: Frame) {
        self.outbox.frame(frame);
    }

    /// Returns whether a store that fails has cost recorded answers.
    pub(crate) fn drop_excess_frames(&mut self) -> bool {
        self.outbox.drop_excess_frames()
    }

    /// The write that is due. It has the dynamic updates too, unless the sites share a store.
    pub(crate) fn next_write(&mut self, updates: &mut UpdateLog, now: Mono) -> Option<Write> {
        let mut write = self
            .outbox
            .next(now, !self.is_shared() && updates.waiting() > 0)?;
        if !self.is_shared() {
            write
                .state
                .extend(updates.next_write(self.outbox.writes_until(), None));
        }

        Some(write)
    }

    pub(crate) fn write_failed(&mut self, why: &str, now: Mono) -> Option<Written> {
        self.outbox.failed(why, now)
    }

    pub(crate) fn retry_at(&self) -> Option<Mono> {
        self.outbox.retry_at()
    }

    pub(crate) fn watch_disk(&mut self, now: Mono) {
        self.outbox.watch_disk(now);
    }

    pub(crate) fn note_disk_trouble(&mut self, why: Option<String>) {
        self.outbox.trouble(why);
    }

    /// Holds all writes back, because another process still has the store.
    pub(crate) fn hold(&mut self) {
        self.outbox.hold();
    }

    pub(crate) fn release(&mut self) {
        self.outbox.release();
    }

    pub(crate) fn is_held(&self) -> bool {
        self.outbox.is_held()
    }
}
