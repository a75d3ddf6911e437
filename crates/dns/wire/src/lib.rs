//! DNS names, records and messages in wire format, and their conversion to and from text.
//!
//! The crate does no I/O. [`Query`], [`Writer`] and the lookups in [`NameIndex`] and [`NameMap`]
//! are on the query path and do not allocate. Malformed input gives an error, never a panic. A
//! [`Name`] is always absolute, uncompressed and in lower case. [`Message`] allocates freely, and
//! is for code outside the query path.

mod code;
mod dig;
mod encoding;
mod field;
mod gateway;
mod hash;
mod idn;
mod index;
mod location;
mod message;
mod name;
mod name_map;
mod option;
mod prefixes;
mod query;
mod raw;
mod rdata;
mod svcb;
mod tsig;
mod types;
mod words;
mod writer;

pub use code::{Class, Opcode, Rcode, RecordType};
pub use encoding::from_hex;
pub use field::{Field, expand_rdata, split_rdata};
pub use hash::hash_name;
pub use idn::to_unicode;
pub use index::NameIndex;
pub use message::{AskEdns, Message, MessageRecord, Opt, ask, ask_by_edns};
pub use name::{Labels, Name};
pub use name_map::{Cursor, NameMap};
pub use option::{CLIENT_COOKIE_OCTETS, ClientSubnet, Cookie, Malformed, Options, option_code};
pub use query::{Edns, HEADER_OCTETS, Query, QueryFault, Question};
pub use raw::{
    LABEL_OCTETS_MAX, NAME_OCTETS_MAX, NameError, ShowName, append_name, is_at_or_under,
    is_wildcard, label_count, name_len, parent, suffixes,
};
pub use rdata::{ShowRdata, parse_rdata};
pub use tsig::{MalformedTsig, Tsig};
pub use types::{read_bitmap, write_bitmap};
pub use words::{Word, WordKind, Words, decimal, seconds};
pub use writer::Writer;
