//! The [`Table`] that queries are answered from. It is compiled from zones, configuration and
//! choices, immutable, and published through one pointer, so a query sees one consistent version.
//! Lookups do not allocate or lock, and the crate does no I/O.
//!
//! The static part, an [`Image`], holds every name of every zone, with its records in the form in
//! which they are sent (`set`, `node`). Each zone is compiled separately when it is loaded
//! (`build`, `build_zone`), and dynamic updates replace single names (`merge`, `amend`). Some
//! clients may get other records (`views`). A flip compiles the [`Answers`] of the services that it
//! affects, and makes a new table that shares all the rest.
//!
//! The signatures of signed zones are stored separately from the image (`sign`, `signed`) and from
//! the answers of services (`union`).

mod amend;
mod answers;
mod buckets;
mod build;
mod build_zone;
mod canonical;
mod compile;
mod conflict;
mod contents;
mod counter_layout;
mod dns_runtime;
mod found;
mod image;
mod merge;
mod node;
mod pool_signer;
mod published;
mod set;
mod sign;
mod signed;
mod union;
mod views;
mod zone;

pub use answers::{Answers, Client, Drawn, SetId, Variant};
pub use buckets::{bound_candidate, rank_of};
pub use build::AliasProblem;
pub use canonical::Canonical;
pub use compile::Compiler;
pub use conflict::{Conflict, ConflictReason};
pub use contents::{ZoneContents, ZoneDifference, lines};
pub use counter_layout::{CountedService, CounterLayout};
pub use dns_runtime::{COOKIE_SECRET_OCTETS, CookieSecret, DnsRuntime};
pub use found::{AliasRecord, Apex, Found};
pub use image::{Image, address};
pub use merge::Merged;
pub use node::Node;
pub use pool_signer::PoolSigner;
pub use published::Table;
pub use set::{FRAME, POINTER_MAX, QUESTION_AT, Set, SetPosition, TTL_AT, push_record};
pub use sign::{Share, Signing};
pub use signed::{Block, Signed, SignedPart, SignedZone};
pub use union::Unions;
pub use views::Viewers;

#[cfg(test)]
mod tests;
