//! The data needed to provide zones to secondary servers: TSIG keys and signatures (RFC 8945),
//! serial arithmetic (RFC 1982), the IXFR history (RFC 1995), and the state of each zone as
//! secondaries see it.
//!
//! The crate does no I/O and reads no clock. A [`ZoneState`] is immutable, and its [`History`] has
//! a bounded size. `pointsman_query` answers transfer requests from this data, and
//! `pointsman_dns_notify` announces new versions.

mod history;
mod key;
mod record;
mod serial;
mod signature;
mod zones;

pub use history::{Delta, Difference, History};
pub use key::{NamedSecret, SECRET_OCTETS_MIN, TsigKeys};
pub use record::{
    TransferRecord, TransferRecords, difference, digest, push_record, soa_with_serial,
};
pub use serial::Serial;
pub use signature::{Checked, FUDGE, TsigError, TsigSignature, TsigSigner, check};
pub use zones::{ZoneState, Zones};
