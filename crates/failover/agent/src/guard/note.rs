//! What one guard process leaves for the next, until the host reboots.
//!
//! A guard stops its server by exiting, so it is always the next process that confirms the stop,
//! reports it, and lets the server start again. Without the note, that process only waits longer.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_guard::GuardPredecessor;
use pointsman_io::Clock;
use pointsman_store_protocol::guards::{GuardStop, WriterRecord};
use serde::{Deserialize, Serialize};

const FILE: &str = "note.json";
/// The cause of a stop that the previous process had no time to record.
const DIED: &str = "the guard was killed or did not respond, so systemd has killed the server";

#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Content {
    /// The server runs, so the end of an armed guard stops it.
    has_server: bool,
    last_stop: Option<GuardStop>,
    /// See [`GuardPredecessor::permitted_until`]; counted from the boot.
    permitted_until: Option<Duration>,
    /// See [`GuardPredecessor::stood_down_since`].
    stood_down_since: Option<i64>,
    /// The last record of the writer that a guard has trusted.
    record: Option<WriterRecord>,
    /// MySQL's data directory, which only a running server can be asked for.
    data: Option<PathBuf>,
}

impl Content {
    fn read(file: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(file).ok()?).ok()
    }
}

/// The last record of the writer that the guard with this runtime directory has read.
pub fn last_writer_record(directory: &Path) -> Option<WriterRecord> {
    Content::read(&directory.join(FILE))?.record
}

/// The note of the running process.
pub(super) struct Note {
    file: Option<PathBuf>,
    content: Content,
}

impl Note {
    /// Reads the previous process's note, and replaces it. `is_armed`: that process's end has
    /// stopped the server, if it was running.
    pub fn take(directory: Option<PathBuf>, is_armed: bool) -> (Self, GuardPredecessor) {
        let file = directory.map(|directory| directory.join(FILE));
        let content = file.as_deref().and_then(Content::read);
        let mut note = Self {
            file,
            content: content.unwrap_or_default(),
        };

        if is_armed {
            note.record_stop(DIED);
            note.content.stood_down_since = None;
        }
        note.content.has_server = false;

        // This process may see a bar, so no later one must find the permission.
        let permitted_until = note.content.permitted_until.take();
        let is_taken = note.store();

        let predecessor = GuardPredecessor {
            is_armed,
            permitted_until: if is_taken {
                permitted_until.map(Mono)
            } else {
                None
            },
            stood_down_since: note.content.stood_down_since,
            last_stop: note.content.last_stop.clone(),
            forced: None,
        };
        (note, predecessor)
    }

    pub fn data(&self) -> Option<PathBuf> {
        self.content.data.clone()
    }

    pub fn record_server(&mut self, has_server: bool, data: Option<PathBuf>) {
        let content = Content {
            has_server,
            data: data.or_else(|| self.data()),
            ..self.content.clone()
        };
        if content != self.content {
            self.content = content;
            self.store();
        }
    }

    pub fn record_permission(&mut self, until: Mono) {
        self.content.permitted_until = Some(until.0);
        self.store();
    }

    pub fn record_stand_down(&mut self, since: Option<i64>) {
        self.content.stood_down_since = since;
        self.store();
    }

    pub fn record_writer(&mut self, record: WriterRecord) {
        self.content.record = Some(record);
        self.store();
    }

    /// Records why the server is being stopped, unless it does not run.
    pub fn record_stop(&mut self, cause: &str) {
        if std::mem::take(&mut self.content.has_server) {
            self.content.last_stop = Some(GuardStop {
                at: Clock.now().wall,
                cause: cause.to_owned(),
            });
            self.store();
        }
    }

    /// Returns whether the file was written. One that is written only in part cannot be read.
    fn store(&self) -> bool {
        let text = serde_json::json!(self.content).to_string();
        self.file
            .as_ref()
            .is_some_and(|file| fs::write(file, text).is_ok())
    }
}
