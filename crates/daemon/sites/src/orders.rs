//! Forwards an order from the site where it is given to the leader, and returns the reply.
//!
//! An order on traffic that cannot reach the leader is applied locally, and is then *owed* to the
//! leader. The site stores it, and forwards it as a *late order* once there is a leader.
//! `isolated_orders` decides whether a late order still applies.
//!
//! A leader may fail after it has stored an order and before it has replied. An order therefore
//! keeps its claim (to an idempotency key) and its time, however it is retried. The claim finds the
//! stored result, and the time prevents the order from replacing a later one.

mod leader;
mod messages;
mod origin;
mod ticket;

use std::collections::BTreeMap;

use jiff::SignedDuration;
use pointsman_base::{Mono, Timestamp};
use pointsman_order::{KeyClaim, OrderKind};
use pointsman_store_protocol::{Changes, Outbox, StateKey};

use crate::clocks::shifted;
use crate::isolated_orders::subject;

pub use self::messages::ForwardedOrder;
pub use self::origin::{LEADER_WAIT, UNCONFIRMED, clock_of};
pub use self::ticket::Ticket;

/// Orders that are not answered or not written yet.
#[derive(Debug, Default)]
pub(super) struct Orders {
    /// The orders in the store, and the replies to other sites, by key.
    mailbox: BTreeMap<String, String>,
    /// The sequence number of the last order that this site has forwarded.
    last_sequence: u64,
    /// The forwarded orders that wait for the leader's reply, by key.
    pending: BTreeMap<String, PendingOrder>,
    /// The pending orders that a leader has removed from the store, each with that leader's epoch.
    /// No other leader will reply to them.
    taken_by_epoch: BTreeMap<String, u64>,
    /// The orders that this site has applied alone, and that no leader has answered yet.
    owed: Vec<ForwardedOrder>,
    /// This site's orders that it has carried out as the leader, and may not have written yet.
    unwritten: Vec<UnwrittenOrder>,
    /// The list of owed orders on disk must be written again once `unwritten` is empty.
    is_stored_list_stale: bool,
    /// For each written round of the outbox, what the replies to its orders wait for.
    reply_waits: BTreeMap<u64, ReplyWait>,
    last_term: Option<EndedTerm>,
}

/// An order that waits for the leader's reply.
#[derive(Debug)]
struct PendingOrder {
    forwarded: ForwardedOrder,
    sent_at: Mono,
}

/// An order whose effect is queued in the leader's outbox.
#[derive(Debug)]
struct UnwrittenOrder {
    /// The round of the outbox that writes the effect.
    round: u64,
    forwarded: ForwardedOrder,
}

/// The leader delays a reply until the other sites have applied a write, or until a deadline.
#[derive(Clone, Copy, Debug)]
struct ReplyWait {
    /// The number of the write within the leader's term.
    write: u64,
    deadline: Mono,
}

/// The last term in which this process was the leader.
#[derive(Debug)]
struct EndedTerm {
    epoch: u64,
    /// Shows which rounds were written in the term.
    outbox: Outbox,
    /// Why the term ended.
    reason: String,
}

impl Orders {
    pub(super) fn new(owed: Vec<ForwardedOrder>) -> Self {
        Self {
            owed,
            ..Self::default()
        }
    }

    pub(super) fn has_owed(&self) -> bool {
        !self.owed.is_empty()
    }

    /// Whether an owed order changes this key.
    pub(super) fn owes(&self, key: StateKey<'_>) -> bool {
        self.owed
            .iter()
            .any(|owed| subject(&owed.order.what) == Some(key))
    }

    /// The claims of owed orders to idempotency keys that clients have chosen.
    pub(super) fn owed_claims(&self) -> impl Iterator<Item = &KeyClaim> {
        self.owed
            .iter()
            .filter_map(|owed| owed.chosen_claim.as_ref())
    }

    /// Keeps an order for the next leader, in place of an older one with the same subject.
    fn add_owed(&mut self, forwarded: ForwardedOrder) {
        let new_subject = subject(&forwarded.order.what);
        self.owed
            .retain(|owed| subject(&owed.order.what) != new_subject);
        self.owed.push(forwarded);
    }

    /// Takes the owed orders, because this site is about to lead and will carry them out itself.
    /// Those that were already forwarded are removed from the store, through `site_writes`.
    pub(super) fn take_owed(&mut self, site_writes: &mut Changes) -> Vec<ForwardedOrder> {
        let already_forwarded =
            remove_where(&mut self.pending, |_, pending| pending.forwarded.is_late());
        for key in already_forwarded.into_keys() {
            self.mailbox.remove(&key);
            site_writes.push((key, None));
        }

        self.is_stored_list_stale |= self.has_owed();
        std::mem::take(&mut self.owed)
    }

    /// Ends a term of this process. The orders that its outbox has not written become owed.
    pub(super) fn end_term(&mut self, epoch: u64, outbox: Outbox, reason: &str) {
        for unwritten in std::mem::take(&mut self.unwritten) {
            if !outbox.has_written(unwritten.round) {
                self.add_owed(unwritten.forwarded);
            }
        }

        self.reply_waits.clear();
        self.last_term = Some(EndedTerm {
            epoch,
            outbox,
            reason: reason.to_owned(),
        });
    }

    /// Whether this process was the leader before.
    pub(super) fn has_led(&self) -> bool {
        self.last_term.is_some()
    }

    /// Moves the times in the owed and pending orders by a step of this site's clock.
    pub(super) fn shift_times(&mut self, step: SignedDuration) {
        let pending = self
            .pending
            .values_mut()
            .map(|pending| &mut pending.forwarded);

        for forwarded in self.owed.iter_mut().chain(pending) {
            forwarded.given = forwarded.given.map(|time| shifted(time, step));
            forwarded.alone_since = forwarded.alone_since.map(|time| shifted(time, step));
            if let Some(expires) = expiry_mut(&mut forwarded.order.what) {
                *expires = shifted(*expires, step);
            }
        }
    }

    /// Applies a change of an order or a reply in the store. `epoch` is that of the newest write of
    /// a leader.
    pub(super) fn note_mailbox_change(&mut self, key: &str, text: Option<&str>, epoch: u64) {
        if let Some(text) = text {
            self.mailbox.insert(key.to_owned(), text.to_owned());
            return;
        }

        self.mailbox.remove(key);
        if self.pending.contains_key(key) {
            self.taken_by_epoch.insert(key.to_owned(), epoch);
        }
    }

    pub(super) fn clear_mailbox(&mut self) {
        self.mailbox.clear();
    }
}

/// Removes the entries that match a predicate, and returns them.
fn remove_where<V>(
    map: &mut BTreeMap<String, V>,
    predicate: impl Fn(&str, &V) -> bool,
) -> BTreeMap<String, V> {
    let keys: Vec<String> = map
        .iter()
        .filter(|(key, value)| predicate(key, value))
        .map(|(key, _)| key.clone())
        .collect();

    keys.iter()
        .filter_map(|key| map.remove_entry(key))
        .collect()
}

/// The expiry of an order on traffic.
pub fn expiry_mut(kind: &mut OrderKind) -> Option<&mut Timestamp> {
    match kind {
        OrderKind::Override { expires, .. }
        | OrderKind::DrainPart { expires, .. }
        | OrderKind::AutomationOff { expires } => Some(expires),
        OrderKind::Dial { expires, .. } => expires.as_mut(),
        _ => None,
    }
}

/// Whether a site may apply an order alone. That is so for all orders on traffic, except that
/// switching automation on is not safe without the other sites.
fn may_be_owed(kind: &OrderKind) -> bool {
    subject(kind).is_some() && *kind != OrderKind::AutomationOn
}
