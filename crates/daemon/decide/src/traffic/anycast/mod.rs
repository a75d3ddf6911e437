//! Decides whether a BGP speaker should announce this site's anycast address.
//!
//! Invariant: a site is withdrawn only for a cause that affects this site alone. Blindness, the
//! loss of etcd and the loss of regions can hit all sites together, so they never withdraw a site.
//!
//! `advice` has the rule, and `advise` applies it in each conclusion. `orders` carries out
//! `pointsman site drain` and its release, whose types are in `drain`.

mod advice;
mod advise;
mod drain;
mod orders;
mod state;

pub use advice::{Announcement, ProcessState};
pub(crate) use drain::SiteOrder;
pub use drain::{SiteDrain, describe_order};
pub use pointsman_sites::{Advice, AdviceCause};
pub(crate) use state::Anycast;
