//! Retries a store that could not be opened for writing when the daemon started.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_log::debug;
use pointsman_store::{Batch, EmbeddedStore, WriterEvent};
use serde_json::Value;
use tokio::task::JoinSet;

/// Time between two attempts.
pub(super) const EVERY: Duration = Duration::from_secs(10);
/// A disk that takes longer than this to write a few values is assumed to hang.
const WRITE_WAIT: Duration = Duration::from_secs(30);

/// Values that the store does not have yet; a value of `None` removes its key.
pub(super) type UnwrittenState = BTreeMap<String, Option<Value>>;

/// Attempts to write to the store, one at a time.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// When the next attempt begins; `None` if the store was opened at the start.
    next_attempt_at: Option<Mono>,
    /// The running attempt, if any. It returns what it has written, or `None` if it fails.
    attempt: JoinSet<Option<UnwrittenState>>,
}

impl CatchUp {
    /// Retries a store that could not be opened, first after [`EVERY`].
    pub(super) fn from(now: Mono) -> Self {
        Self {
            next_attempt_at: Some(now + EVERY),
            attempt: JoinSet::new(),
        }
    }

    /// Starts an attempt to write the missing values, if one is due and none is running.
    pub(super) fn try_if_due(
        &mut self,
        directory: &Path,
        unwritten: impl FnOnce() -> UnwrittenState,
        now: Mono,
    ) {
        let is_due = self.next_attempt_at.is_some_and(|due| now >= due);
        if !is_due || !self.attempt.is_empty() {
            return;
        }

        self.next_attempt_at = Some(now + EVERY);
        let directory = directory.to_owned();
        let values = unwritten();
        self.attempt
            .spawn_blocking(move || try_write(&directory, &values).then_some(values));
    }

    /// Waits for the running attempt to end and returns what it wrote, or `Some(None)` if it
    /// failed. `None` if no attempt is running.
    pub(super) async fn ended(&mut self) -> Option<Option<UnwrittenState>> {
        let joined = self.attempt.join_next().await?;
        Some(joined.ok().flatten())
    }
}

/// Opens the store and writes the values. Blocks, and returns whether they were stored.
fn try_write(directory: &Path, values: &UnwrittenState) -> bool {
    let (sender, events) = mpsc::channel();
    let mut store = match EmbeddedStore::open(directory, move |event| drop(sender.send(event))) {
        Ok(opened) => opened.store,
        Err(why) => {
            debug!(%why, "the store cannot be opened yet");
            return false;
        }
    };

    let mut batch = Batch::default();
    let puts = values
        .iter()
        .map(|(key, value)| (key.clone(), value.as_ref().map(Value::to_string)));
    batch.puts.extend(puts);
    if store.append(batch).is_err() {
        return false;
    }

    loop {
        match events.recv_timeout(WRITE_WAIT) {
            Ok(WriterEvent::Stored { .. }) => return true,
            Ok(WriterEvent::Trouble { .. } | WriterEvent::Recovered) => {}
            Ok(WriterEvent::Failed { .. }) | Err(_) => return false,
        }
    }
}
