//! The daemon's access to its recorder. Only a caller that serves DNS uses it, so the simulators record nothing.

use pointsman_base::{Now, Timestamp};
use pointsman_stored::frame::{Frame, FrameKind};

use super::recorder::{Recorder, Sources, marker};
use crate::{Daemon, Event};

impl Daemon {
    /// Records what the last conclusion has changed. Call it after the table is published and before
    /// [`Daemon::aftermath`], with the time of the conclusion.
    pub fn record_answers(&mut self, now: Now) {
        if self.storeless.is_some() {
            return;
        }
        if self.outbox.drop_excess_frames() {
            self.recorder = Recorder::default();
        }
        let Self { setup, senses, traffic, aliases, outside, recorder, .. } = self;
        // A new dial can leave the answers as they are.
        for event in &self.events {
            if let Event::Dialled { service, .. } | Event::DialReleased { service, .. } = event
                && let Some(id) = setup.config.services.id(service)
            {
                recorder.note_dialled(id);
            }
        }
        if let Some(frame) = recorder.frame(Sources { setup, senses, traffic, aliases, outside, now }) {
            self.outbox.frame(frame);
        }
    }

    /// Records that the last frame is still valid, which limits what is unknown after a crash.
    pub fn record_alive(&mut self, now: Now) {
        if self.recorder.has_started() {
            self.outbox.frame(marker(FrameKind::Alive, now.wall));
        }
    }

    /// The frame with which this process ends its recording; `None` if frames before it are not stored.
    pub fn last_frame(&self, kind: FrameKind, now: Now) -> Option<Frame> {
        (self.recorder.has_started() && self.unrecorded_since().is_none()).then(|| marker(kind, now.wall))
    }

    /// Whether this process records its answers.
    pub fn is_recording(&self) -> bool {
        self.recorder.has_started()
    }

    /// The time of the oldest frame that is not stored yet; `None` if all are.
    pub fn unrecorded_since(&self) -> Option<Timestamp> {
        self.outbox.oldest_frame()
    }
}
