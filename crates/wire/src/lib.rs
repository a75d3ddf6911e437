//! Names, records and messages in wire form. Code on the hot path does not allocate.
//!
//! - `code`: the numbers of the DNS and their mnemonics
//! - `name`, `raw`, `idn`: names as a type of their own, as plain octets, and with letters beyond ASCII
//! - `hash`, `index`: finding names
//! - `field`, `rdata`: the parts of each record type, and how they are read and printed; longer ones are in
//!   `encoding`, `types`, `svcb`, `location`, `gateway` and `prefixes`
//! - `query`, `option`: reading a query in place
//! - `writer`: writing a reply
//! - `tsig`: the signatures of messages
//! - `message`, `dig`: whole messages for people, and printing them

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
pub use message::{AskEdns, Message, Opt, Record, ask, ask_by_edns};
pub use name::{Labels, Name};
pub use name_map::{Cursor, NameMap};
pub use option::{CLIENT_COOKIE_OCTETS, ClientSubnet, Cookie, Malformed, Options, option_code};
pub use query::{Edns, Fault, HEADER_OCTETS, Query, Question};
pub use raw::{
    LABEL_OCTETS_MAX, NAME_OCTETS_MAX, NameError, ShowName, append_name, is_at_or_under, is_wildcard,
    label_count, name_len, parent, suffixes,
};
pub use rdata::{ShowRdata, parse_rdata};
pub use tsig::{MalformedTsig, Tsig};
pub use types::{read_bitmap, write_bitmap};
pub use words::{Word, WordKind, Words, decimal, seconds};
pub use writer::Writer;
