//! Remembers the answers to orders, so that a repeated order does nothing.
//!
//! An order is identified by the idempotency key that its client has chosen. Sites that share a
//! store repeat orders too, so they generate a key for each order that has none.
//!
//! Invariants:
//! - An answer is stored in the same write as the order's effect: in the shared store by the
//!   leader, and otherwise in this site's own store.
//! - A refused order has done nothing and leaves no answer, so its key can be used again.

mod repeat;

use std::collections::BTreeMap;

use jiff::SignedDuration;
use pointsman_base::Timestamp;
use pointsman_order::{CHOSEN_PREFIX, Fingerprint, GENERATED_PREFIX, KeyClaim};
use pointsman_workflow::Receipt;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The most answers that are remembered for generated keys. An older order is still placed by its
/// time.
const GENERATED_MAX: usize = 128;
/// How long an answer is remembered.
const AGE_MAX: SignedDuration = SignedDuration::from_hours(24);
/// The most answers that are remembered.
const ANSWERS_MAX: usize = 1000;
/// The most characters of an answer that are remembered.
const ANSWER_LENGTH_MAX: usize = 4000;
/// The most expired answers that one order removes, so that its write stays small.
const REMOVED_MAX: usize = 8;

/// What is stored about an order that was carried out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Answered {
    fingerprint: Fingerprint,
    at: Timestamp,
    answer: FirstAnswer,
    /// Identifies the request that was carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    received: Option<Timestamp>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FirstAnswer {
    /// The answer to an order on traffic.
    Message(String),
    /// The workflow engine's reply.
    Reply(String),
    /// The ID of an execution contains its index in the journal, which is not known before the
    /// write.
    Started {
        workflow: String,
        tag: String,
        after: u64,
    },
}

/// The answers in this site's own store, and the orders that wait for the workflow engine.
#[derive(Debug, Default)]
pub(crate) struct Answers {
    local: BTreeMap<String, Answered>,
    pub(crate) waiting: BTreeMap<Receipt, KeyClaim>,
}

impl Answers {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let stored = state
            .iter()
            .filter(|(key, _)| key.starts_with(CHOSEN_PREFIX));
        let local = stored
            .filter_map(|(key, value)| Some((key.clone(), Answered::deserialize(value).ok()?)));
        Self {
            local: local.collect(),
            ..Self::default()
        }
    }

    /// Whether this site has carried out an order with this key without the shared store.
    pub(crate) fn has_local(&self, claim: &KeyClaim) -> bool {
        self.local.contains_key(&claim.key)
    }
}

/// The prefix of the keys that a claim shares a limit with, and that limit.
fn pool(claim: &KeyClaim) -> (&'static str, usize) {
    if claim.is_chosen() {
        (CHOSEN_PREFIX, ANSWERS_MAX)
    } else {
        (GENERATED_PREFIX, GENERATED_MAX)
    }
}

impl Answered {
    fn new(claim: &KeyClaim, answer: FirstAnswer, at: Timestamp) -> Self {
        Self {
            fingerprint: claim.fingerprint.clone(),
            at,
            answer,
            received: claim.received,
        }
    }

    fn is_expired(&self, now: Timestamp) -> bool {
        now.duration_since(self.at) > AGE_MAX
    }
}

impl FirstAnswer {
    /// Whole lines are dropped, because half a command must not be pasted.
    fn message(text: &str) -> Self {
        Self::Message(match text.char_indices().nth(ANSWER_LENGTH_MAX) {
            Some((end, _)) => format!("{}\n…", &text[..text[..end].rfind('\n').unwrap_or(end)]),
            None => text.to_owned(),
        })
    }
}

/// The keys to remove before another answer is added. If none has expired and there is no room, the
/// owner with the most answers loses the oldest, so that a busy program does not displace the keys
/// of operators.
fn displaced(answers: &BTreeMap<String, Answered>, limit: usize, now: Timestamp) -> Vec<String> {
    let expired = answers
        .iter()
        .filter(|(_, answered)| answered.is_expired(now));
    let expired: Vec<String> = expired
        .take(REMOVED_MAX)
        .map(|(key, _)| key.clone())
        .collect();
    if !expired.is_empty() || answers.len() < limit {
        return expired;
    }

    let mut by_owner: BTreeMap<&str, Vec<(Timestamp, &String)>> = BTreeMap::new();
    for (key, answered) in answers {
        let owner = key.rsplit_once('/').map_or("", |(owner, _)| owner);
        by_owner.entry(owner).or_default().push((answered.at, key));
    }

    let busiest = by_owner
        .into_values()
        .max_by_key(Vec::len)
        .unwrap_or_default();
    busiest
        .into_iter()
        .min()
        .map(|(_, key)| key.clone())
        .into_iter()
        .collect()
}
