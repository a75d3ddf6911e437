//! What the daemon does with the results of rehearsals, which run outside the control loop.
//!
//! Each site that runs workflows rehearses as if it were the leader and alone. `site_facts`
//! collects what such a rehearsal does not know, `combine` adds that and the results of the other
//! sites, and `alarm` notifies the channels.

mod alarm;
mod combine;
mod published;
mod site_facts;

pub use self::site_facts::SiteFacts;
pub use crate::view::reported::Rehearsed;
pub(crate) use alarm::{RehearsalAlarm, UnattendedWorkflows};
