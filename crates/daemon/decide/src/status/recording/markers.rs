//! Marks when the daemon was serving. Only a caller that serves DNS does so, so the simulators
//! record nothing.

use pointsman_base::{Now, Timestamp};
use pointsman_store_protocol::frame::{Frame, FrameKind};

use super::recorder::Recorder;
use crate::storage::Storage;

impl Recorder {
    /// Records that this process is still serving.
    pub(crate) fn record_alive(&self, storage: &mut Storage, now: Now) {
        if self.has_started() {
            storage.record_frame(marker(FrameKind::Alive, now.wall));
        }
    }

    /// The frame with which this process ends its recording; `None` if frames before it are not
    /// stored.
    pub fn last_frame(&self, storage: &Storage, kind: FrameKind, now: Now) -> Option<Frame> {
        let is_complete = self.has_started() && storage.unrecorded_since().is_none();
        is_complete.then(|| marker(kind, now.wall))
    }

    /// Whether this process records its answers.
    pub fn is_recording(&self) -> bool {
        self.has_started()
    }
}

/// A frame without content.
fn marker(kind: FrameKind, at: Timestamp) -> Frame {
    Frame {
        at,
        kind,
        body: String::new(),
    }
}
