//! Records what this site answers, so that the answer at an earlier time can be explained.
//!
//! ```text
//!   Start ─ Change ─ Change ─ Alive ─ Snapshot ─ Change ─ Stop      Start ─ Change ─ Alive
//!   └──────────────────── one process ──────────────────────┘  gap  └─── the next one ───
//! ```
//! The recording is a sequence of frames, apart from the journal, because TTLs change too often for
//! that. It holds what was decided, and replay never decides again. So neither a later
//! configuration nor a later release changes its meaning.
//!
//! [`pointsman_store_protocol::frame`] is the format. Frames are made after the table is published.

mod frame_content;
mod markers;
mod recorder;

pub use frame_content::Maps;
pub(crate) use frame_content::Sources;
pub(crate) use recorder::Recorder;
