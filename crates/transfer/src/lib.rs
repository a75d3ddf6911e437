//! What it takes to provide zones to secondary servers: keys and signatures (`key`, `signature`; RFC 8945),
//! serials (`serial`; RFC 1982), the changes from version to version (`history`; RFC 1995), and the state of
//! each zone as secondaries see it (`zones`).
//!
//! All of this is plain data in memory. `table` reads a zone's records from its image, `dns` answers
//! requests, `serve` sends the messages, and `notify` tells secondaries about new versions.

mod history;
mod key;
mod record;
mod serial;
mod signature;
mod zones;

pub use history::{Difference, History, Step};
pub use key::{Key, SECRET_OCTETS_MIN, TsigKeys};
pub use record::{Record, Records, difference, digest, push_record, soa_with_serial};
pub use serial::Serial;
pub use signature::{Checked, FUDGE, Signature, Signer, TsigError, check};
pub use zones::{ZoneState, Zones};
