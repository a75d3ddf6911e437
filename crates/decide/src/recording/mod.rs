//! Records what this site answers, so that the answer at an earlier time can be explained.
//!
//! ```text
//!   Start ─ Change ─ Change ─ Alive ─ Snapshot ─ Change ─ Stop      Start ─ Change ─ Alive
//!   └──────────────────── one process ──────────────────────┘  gap  └─── the next one ───
//! ```
//! The recording is a sequence of frames, apart from the journal, because TTLs change too often for that. It holds what
//! was decided, and replay never decides again. So neither a later configuration nor a later release changes its meaning.
//!
//! - `frame`: the stored format
//! - `recorder`, `daemon`: turn the daemon's state into frames, after the table is published
//! - `locate`: finds the frames for a time, or the reason why there are none
//! - `replay`, `responses`, `view`: read one service's answer from those frames
//! - `causes`: finds the entries of the history behind that answer

mod causes;
mod daemon;
mod frame;
mod locate;
mod recorder;
mod replay;
mod responses;
mod view;

pub use causes::Causes;
pub use frame::{Condition, Frame, FrameHead, FrameKind, RecordedDial};
pub use locate::{Gap, GapKind, Located, locate};
pub(crate) use recorder::Recorder;
pub use replay::{Question, replay};
pub use view::{Caveat, Clients, PastAnswer, PastOutcome, PastRegion, PastView, Response, ResponseKind};
