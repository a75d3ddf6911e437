//! Remembers the replies to orders, so that a repeated order does nothing.
//!
//! An order is identified by the idempotency key that its client has chosen. Sites that share a
//! store repeat orders too, so they generate a key for each order that has none.
//!
//! Invariants:
//! - A reply is stored in the same write as the order's effect: in the shared store by the
//!   leader, and otherwise in this site's own store.
//! - A refused order has done nothing and leaves no reply, so its key can be used again.

mod repeat;

use std::collections::BTreeMap;

use jiff::SignedDuration;
use pointsman_base::Timestamp;
use pointsman_order::{CHOSEN_PREFIX, Fingerprint, GENERATED_PREFIX, KeyClaim};
use pointsman_workflow::Receipt;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The most replies that are remembered for generated keys. The leader can still recognise the
/// repetition of an older order by the time at which it was given.
const GENERATED_MAX: usize = 128;
/// How long a reply is remembered.
const AGE_MAX: SignedDuration = SignedDuration::from_hours(24);
/// The most replies that are remembered for keys that clients have chosen.
const CHOSEN_MAX: usize = 1000;
/// The most characters of a reply that are remembered.
const REPLY_LENGTH_MAX: usize = 4000;
/// The most expired replies that one order removes, so that its write stays small.
const REMOVED_MAX: usize = 8;

/// What is stored about an order that was carried out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct CacheEntry {
    fingerprint: Fingerprint,
    at: Timestamp,
    #[serde(rename = "answer")]
    reply: FirstReply,
    /// Identifies the request that was carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    received: Option<Timestamp>,
}

/// The reply that an order got when it was first given.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FirstReply {
    /// The reply to an order on traffic.
    Message(String),
    /// The workflow engine's reply.
    Reply(String),
    /// The order has started an execution. The execution's ID contains its index in the journal,
    /// which is not known before the write. A repetition therefore looks for the execution with
    /// this workflow and tag after the index `after`.
    Started {
        workflow: String,
        tag: String,
        after: u64,
    },
}

/// The replies in this site's own store, and the orders that wait for the workflow engine.
#[derive(Debug, Default)]
pub(crate) struct ReplyCache {
    local: BTreeMap<String, CacheEntry>,
    /// The claims of the orders that the engine has not journaled yet.
    waiting: BTreeMap<Receipt, KeyClaim>,
}

impl ReplyCache {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let mut cache = Self::default();
        for (key, value) in state {
            if key.starts_with(CHOSEN_PREFIX)
                && let Ok(entry) = CacheEntry::deserialize(value)
            {
                cache.local.insert(key.clone(), entry);
            }
        }
        cache
    }

    /// Forgets the orders that wait for the engine, because this site no longer leads.
    pub(crate) fn forget_waiting(&mut self) {
        self.waiting.clear();
    }

    /// Whether this site has carried out an order with this key without the shared store.
    pub(crate) fn has_local(&self, claim: &KeyClaim) -> bool {
        self.local.contains_key(&claim.key)
    }
}

/// The prefix of the keys of the same kind as this claim, and how many replies are kept for them.
fn prefix_and_limit(claim: &KeyClaim) -> (&'static str, usize) {
    if claim.is_chosen() {
        (CHOSEN_PREFIX, CHOSEN_MAX)
    } else {
        (GENERATED_PREFIX, GENERATED_MAX)
    }
}

impl CacheEntry {
    fn new(claim: &KeyClaim, reply: FirstReply, at: Timestamp) -> Self {
        Self {
            fingerprint: claim.fingerprint.clone(),
            at,
            reply,
            received: claim.received,
        }
    }

    fn is_expired(&self, now: Timestamp) -> bool {
        now.duration_since(self.at) > AGE_MAX
    }
}

impl FirstReply {
    /// Shortens a long message to whole lines, because an operator might paste half a command.
    fn message(text: &str) -> Self {
        let Some((limit, _)) = text.char_indices().nth(REPLY_LENGTH_MAX) else {
            return Self::Message(text.to_owned());
        };

        let end = text[..limit].rfind('\n').unwrap_or(limit);
        Self::Message(format!("{}\n…", &text[..end]))
    }
}

/// The keys to remove before another reply is added. If none has expired and there is no room, the
/// owner with the most replies loses the oldest, so that a busy program does not displace the keys
/// of operators.
fn keys_to_evict(
    entries: &BTreeMap<String, CacheEntry>,
    limit: usize,
    now: Timestamp,
) -> Vec<String> {
    let expired: Vec<String> = entries
        .iter()
        .filter(|(_, entry)| entry.is_expired(now))
        .take(REMOVED_MAX)
        .map(|(key, _)| key.clone())
        .collect();
    if !expired.is_empty() || entries.len() < limit {
        return expired;
    }

    let mut by_owner: BTreeMap<&str, Vec<(Timestamp, &String)>> = BTreeMap::new();
    for (key, entry) in entries {
        let owner = key.rsplit_once('/').map_or("", |(owner, _)| owner);
        by_owner.entry(owner).or_default().push((entry.at, key));
    }

    let busiest = by_owner
        .into_values()
        .max_by_key(Vec::len)
        .unwrap_or_default();
    match busiest.into_iter().min() {
        Some((_, oldest)) => vec![oldest.clone()],
        None => Vec::new(),
    }
}
