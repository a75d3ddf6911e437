//! Explains an earlier answer from the [recording](pointsman_decide::recording).
//!
//! - `locate`: finds the frames for a time, or the reason why there are none
//! - `replay`, `responses`, `view`: read one service's answer from those frames
//! - `strip`: the health and the answers of the last hours
//! - `causes`: finds the entries of the history behind that answer

mod causes;
mod locate;
mod replay;
mod responses;
mod strip;
mod view;

pub use causes::Causes;
pub use locate::{Gap, GapKind, Located, locate};
pub use replay::{Question, replay};
pub use strip::{Strip, StripOf};
pub use view::{
    Caveat, Clients, PastAnswer, PastOutcome, PastRegion, PastView, Response, ResponseKind,
};
