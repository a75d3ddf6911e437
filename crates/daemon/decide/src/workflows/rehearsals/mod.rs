//! What the daemon does with the results of rehearsals, which run outside the control loop.
//!
//! Each site that runs workflows rehearses as if it were the leader and alone. `combine` adds what
//! only the sites together decide, and `alarm` notifies the channels.

mod alarm;
mod combine;

pub use self::combine::SiteFacts;
pub use crate::view::reported::Rehearsed;
pub(crate) use alarm::RehearsalAlarm;
