//! Dynamic updates of zones (RFC 2136): who may send them (`rules`), what a message asks for
//! (`request`), and the record sets that they have changed (`records`).
//!
//! Changed sets are kept apart from the zone's file, and replace the file's sets of the same name
//! and type when the zone is compiled (`table`). So an edit of the file and an update never
//! silently undo each other. The crate does no I/O.

mod records;
mod request;
mod rules;

pub use records::{Format, Rrset, Size, UpdatedSet, Updates, ZoneUpdates};
pub use request::{Deletion, Evaluate, NameContents, UpdateMessage, name_of, rdata_of};
pub use rules::{Sender, refused};
