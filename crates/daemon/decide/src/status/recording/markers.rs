//! Marks when the daemon was serving. Only a caller that serves DNS does so, so the simulators
//! record nothing.

use pointsman_base::Now;
use pointsman_store_protocol::frame::{Frame, FrameKind};

use super::recorder::{Recorder, marker};
use crate::storage::Storage;

impl Recorder {
    pub(crate) fn record_alive(&self, storage: &mut Storage, now: Now) {
        if self.has_started() {
            storage.record_frame(marker(FrameKind::Alive, now.wall));
        }
    }

    /// The frame with which this process ends its recording; `None` if frames before it are not
    /// stored.
    pub fn last_frame(&self, storage: &Storage, kind: FrameKind, now: Now) -> Option<Frame> {
        (self.has_started() && storage.unrecorded_since().is_none()).then(|| marker(kind, now.wall))
    }

    /// Whether this process records its answers.
    pub fn is_recording(&self) -> bool {
        self.has_started()
    }
}
