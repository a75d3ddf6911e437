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
pub(super) type Owed = BTreeMap<String, Option<Value>>;

/// Attempts to write to the store, one at a time.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// When the next attempt begins; `None` if the store was opened at the start.
    at: Option<Mono>,
    trying: JoinSet<Option<Owed>>,
}

impl CatchUp {
    /// Retries a store that could not be opened, first after [`EVERY`].
    pub(super) fn from(now: Mono) -> Self {
        Self {
            at: Some(now + EVERY),
            trying: JoinSet::new(),
        }
    }

    /// Starts an attempt to write the missing values, if one is due and none is running.
    pub(super) fn try_if_due(&mut self, directory: &Path, owed: impl FnOnce() -> Owed, now: Mono) {
        if self.at.is_none_or(|at| now < at) || !self.trying.is_empty() {
            return;
        }
        self.at = Some(now + EVERY);
        let directory = directory.to_owned();
        let owed = owed();
        self.trying
            .spawn_blocking(move || write(&directory, &owed).then_some(owed));
    }

    /// Waits for the running attempt to end and returns what it wrote, or `Some(None)` if it
    /// failed. `None` if no attempt is running.
    pub(super) async fn ended(&mut self) -> Option<Option<Owed>> {
        Some(self.trying.join_next().await?.ok().flatten())
    }
}

fn write(directory: &Path, owed: &Owed) -> bool {
    let (sender, events) = mpsc::channel();
    let mut store = match EmbeddedStore::open(directory, move |event| drop(sender.send(event))) {
        Ok(opened) => opened.store,
        Err(why) => {
            debug!(%why, "the store cannot be opened yet");
            return false;
        }
    };

    let mut batch = Batch::default();
    let puts = owed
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
