//! The state of an answer in progress. `resolve`, `additional` and `dnssec` implement its methods.

use std::sync::Arc;

use fastrand::Rng;
use pointsman_config::RateLimit;
use pointsman_table::{Client, Signed, Table};
use pointsman_wire::{NAME_OCTETS_MAX, RecordType};

use super::counts::Counts;
use super::limit::Limiter;
use super::online_signer::OnlineSigner;
use super::reply::{LINKS_MAX, Owner, Reply};
use super::tally::SheetWriter;

/// The state of an answer while a chain of CNAMEs is followed.
pub(super) struct Walk<'w, 'a, 't> {
    pub(super) reply: &'w mut Reply<'a>,
    pub(super) table: &'t Table,
    pub(super) client: Client,
    /// The labels that select the client's views; empty for most clients.
    pub(super) labels: &'t [Arc<str>],
    /// How many bits of the client's network the answer depends on so far.
    pub(super) scope: u8,
    pub(super) rng: &'w mut Rng,
    pub(super) counts: &'w mut Counts,
    pub(super) tally: &'w mut SheetWriter,
    pub(super) signer: &'w mut OnlineSigner,
    /// The rate limit that applies to the client, and the current time; `None` if it is not
    /// limited.
    pub(super) limit: Option<(&'w Limiter, &'w RateLimit, u32)>,
    /// The signatures of the zones; `None` if there are none, or if the client does not want them.
    pub(super) signed: Option<&'t Signed>,
    pub(super) rtype: RecordType,
    /// The name being answered, in lower case.
    pub(super) name: &'w mut [u8; NAME_OCTETS_MAX],
    /// The position of that name in the reply.
    pub(super) owner: Owner,
    /// Links of the chain followed so far.
    pub(super) links: usize,
    /// Nodes whose DNAME record is already in the reply.
    pub(super) dnames: [usize; LINKS_MAX],
}
