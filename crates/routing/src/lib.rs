//! From probe results to the regions that each service answers with.
//!
//! [`Setup`] is everything that was loaded from files. [`HealthTracker`] turns samples into the health of regions.
//! [`Traffic`] turns health and orders into choices. The crate knows neither stores nor other sites.

mod dial_book;
mod sense;
mod setup;
mod traffic;

pub use dial_book::{missing_regions, names_of, is_unusable, DialBook, displaced, StoredDial};
pub use sense::{Change, GroupState, HealthTracker, place_name};
pub use setup::{Declared, Setup, Sources, Unguarded, in_place_of_refused, digest};
pub use traffic::{Shortcoming, Shortcomings, Absence, Conditions, HomeCondition, Moved, Outlook, Outside, PlaceCondition, RegionCondition, ServiceCondition, ServiceMemory, Traffic};
pub use setup::returns::return_triggers;
