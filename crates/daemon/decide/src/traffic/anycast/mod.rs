//! Decides whether a BGP speaker should announce this site's anycast address.
//!
//! Invariant: a site is withdrawn only for a cause that is its own. Blindness, the loss of etcd and
//! the loss of regions can hit all sites together, so they never withdraw one.
//!
//! `advice` has the rule, `drain` the order `pointsman site drain` and its guard, and `advise`
//! keeps both current.

mod advice;
mod advise;
mod drain;
mod state;

pub use advice::{Announcement, ProcessState};
pub(crate) use drain::SiteOrder;
pub use drain::{SiteDrain, describe_order};
pub use pointsman_sites::{Advice, AdviceCause};
pub(crate) use state::Anycast;
