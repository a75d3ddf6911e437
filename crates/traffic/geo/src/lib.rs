//! Where clients are: databases and lists of networks → facts per network → classes of clients.
//!
//! ```text
//! .mmdb ──► mmdb ─┐                      Classes::build
//!                 ├─► Layer ─► World ──────────────────► Classes ─► Class { number, scope }
//! lists ──► cidr ─┘   runs     facts       key(facts)    trie        of one client
//! ```
//!
//! A [`GeoWorld`] knows the [`NetworkFacts`] of every network. [`Classes`] keep only the
//! differences that matter to one policy: networks that the policy treats alike become one, and a
//! query is a lookup of a small number. A latency map adds one more fact: the measured order of
//! regions.
//! `embed` knows the IPv6 addresses that contain the IPv4 address of a client.
//!
//! The crate does no I/O. A damaged database gives an error, never a panic. A lookup neither
//! allocates nor fails.

mod cidr;
mod classes;
mod data;
mod embed;
mod facts;
mod latency;
mod mmdb;
mod runs;
#[cfg(test)]
mod tests;
mod trie;
mod world;

pub use cidr::parse_networks;
pub use classes::{CLASSES_MAX, Classes, ClassesError, ClientClass};
pub use embed::without_embedding;
pub use facts::{Code, NetworkFacts, Subdivision};
pub use mmdb::{MmdbError, read_mmdb};
pub use world::{
    AddressFacts, Database, GeoLayer, GeoWorld, LATENCY_KIND, Latency, NETWORKS_MAX, WorldError,
};
