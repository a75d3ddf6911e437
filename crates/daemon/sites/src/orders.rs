//! Forwards an order from the site where it is given to the leader, and returns the reply.
//!
//! An order on traffic that cannot reach the leader is applied locally and *owed*: it is stored,
//! and handed over as a late order (`isolated_orders`) once there is a leader.
//!
//! A leader may have stored an order that it has not answered. So an order keeps its claim and its
//! time on every way: the claim finds the stored result, and the time keeps the order from
//! replacing a later one.

mod leader;
mod origin;

use std::collections::BTreeMap;

use jiff::SignedDuration;
use pointsman_base::{Mono, Timestamp, stable_hash};
use pointsman_order::{Accepted, KeyClaim, Order, OrderKind, Refused, Reply};
use pointsman_store_protocol::{Changes, Outbox, StateKey};
use pointsman_workflow::{Identity, OrderVerb};
use serde::{Deserialize, Serialize};

use super::clocks::shifted;
use super::content::{Content, read, text};
use crate::isolated_orders::{Revision, subject};

pub use origin::{LEADER_WAIT, UNCONFIRMED, clock_of};

/// Identifies the write that will hold an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ticket {
    /// The epoch of the leader that writes it to the shared store; `None`: it goes to the embedded
    /// store.
    epoch: Option<u64>,
    round: u64,
    /// The next leader gets the order if this one cannot write it.
    is_owed: bool,
    /// A hash of the name of the service that it dials.
    service: Option<u64>,
    /// For a dynamic update: the number of commits that must be served before it is answered.
    pub(super) commits: Option<u64>,
}

impl Ticket {
    /// The ticket of an order that is queued in `outbox` now. `epoch`: that of the leader whose
    /// outbox it is.
    pub fn new(what: &OrderKind, outbox: &Outbox, epoch: Option<u64>) -> Self {
        let service = match what {
            OrderKind::Dial { service, .. } => Some(stable_hash(service.as_bytes())),
            _ => None,
        };
        Self {
            epoch,
            round: outbox.ticket(),
            is_owed: may_be_owed(what),
            service,
            commits: None,
        }
    }

    /// The epoch of the leader that writes the order; `None` if it goes to the embedded store.
    pub fn epoch(self) -> Option<u64> {
        self.epoch
    }

    /// Whether the outbox in which the order was queued has written it.
    pub fn is_written(self, outbox: &Outbox) -> bool {
        outbox.has_written(self.round)
    }

    /// The ticket of a dynamic update, which is answered once this many commits are served.
    pub fn after_commits(self, commits: u64) -> Self {
        Self {
            commits: Some(commits),
            ..self
        }
    }

    /// Whether this many commits include the order.
    pub fn is_served(self, commits: u64) -> bool {
        self.commits <= Some(commits)
    }

    /// The ticket of an order that repeats another one, and so leaves nothing for the next leader.
    pub fn of_repetition(self) -> Self {
        Self {
            is_owed: false,
            ..self
        }
    }
}

/// An order on its way to the leader.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Handed {
    /// The order.
    pub order: Order,
    /// When it was given, if it was first applied at its own site alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone_since: Option<Timestamp>,
    /// What that site knew of the order's subject.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    base: Option<Revision>,
    /// The claim to a key that the client has chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    claim: Option<KeyClaim>,
    /// The claim to a generated key, which earlier releases may ignore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    identity: Option<KeyClaim>,
    /// When it was given. `None`: by an earlier release, which reads only answers in text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<Timestamp>,
}

/// The leader's reply in the store.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Answer {
    Typed(Reply),
    Text(Result<String, String>),
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Typed(reply) => reply,
            Answer::Text(result) => result.map(Accepted::stored).map_err(Refused::conflict),
        }
    }
}

/// Wraps an order so that earlier releases cannot read it. They would ignore the fields that
/// restrict it.
#[derive(Serialize, Deserialize)]
struct Strict {
    strict: Handed,
}

impl Handed {
    /// `known`: the shared state at the order's site.
    fn new(order: &Order, claim: Option<&KeyClaim>, given: Timestamp, known: &Content) -> Self {
        Self {
            order: order.clone(),
            alone_since: None,
            base: subject(&order.what).map(|subject| Revision::of(known, subject)),
            claim: claim.filter(|claim| claim.is_chosen()).cloned(),
            identity: claim.filter(|claim| !claim.is_chosen()).cloned(),
            given: Some(given),
        }
    }

    /// The claim to its key, chosen or generated.
    pub fn claim(&self) -> Option<&KeyClaim> {
        self.claim.as_ref().or(self.identity.as_ref())
    }

    fn text(&self) -> String {
        // A late order is in force at its site already, so every leader must be able to read it.
        if self.alone_since.is_none() && restriction(&self.order, self.claim.as_ref()).is_some() {
            text(&Strict {
                strict: self.clone(),
            })
        } else {
            text(self)
        }
    }

    /// Parses the stored form; `None` if this release cannot.
    pub fn read(text: &str) -> Option<Self> {
        read(text).or_else(|| read(text).map(|Strict { strict }| strict))
    }
}

/// What a leader of an earlier release would ignore in an order, and what the operator can do
/// instead.
fn restriction(order: &Order, claim: Option<&KeyClaim>) -> Option<(&'static str, &'static str)> {
    match &order.what {
        OrderKind::Steer {
            verb: OrderVerb::Approve,
            ..
        } if Identity::parse(&order.owner).has_credential() => Some((
            "the credentials of approvers",
            "approve on a control socket",
        )),
        OrderKind::Steer {
            question: Some(_), ..
        } => Some((
            "which question is answered",
            "give the order on a control socket without `--question`",
        )),
        _ => claim
            .filter(|claim| claim.is_chosen())
            .map(|_| ("idempotency keys", "give the order without a key")),
    }
}

/// Orders that are not answered or not written yet.
#[derive(Debug, Default)]
pub(super) struct Orders {
    /// The orders in the store, and the answers to other sites.
    mail: BTreeMap<String, String>,
    /// Number of the last order that was handed to a leader.
    asked: u64,
    /// Orders that were handed to a leader, by their key, and when.
    asking: BTreeMap<String, (Handed, Mono)>,
    /// Those of them that a leader has taken from the store, and its epoch. No other leader will
    /// answer them.
    taken: BTreeMap<String, u64>,
    owed: Vec<Handed>,
    /// This site's orders that it has carried out as the leader and may not have written yet, with
    /// their round.
    unwritten: Vec<(u64, Handed)>,
    /// The stored list of owed orders must be written again once `unwritten` is empty.
    is_list_stale: bool,
    /// For rounds that are written: the number of the write, and until when their answers wait for
    /// other sites.
    patience: BTreeMap<u64, (u64, Mono)>,
    /// The last term of this process: its epoch, what it had written, and why it ended.
    ended: Option<(u64, Outbox, String)>,
}

impl Orders {
    pub(super) fn new(owed: Vec<Handed>) -> Self {
        Self {
            owed,
            ..Self::default()
        }
    }

    /// Whether an owed order concerns this key.
    pub(super) fn owes(&self, key: StateKey<'_>) -> bool {
        self.owed
            .iter()
            .any(|owed| subject(&owed.order.what) == Some(key))
    }

    pub(super) fn owed_claims(&self) -> impl Iterator<Item = &KeyClaim> {
        self.owed.iter().filter_map(|owed| owed.claim.as_ref())
    }

    /// Keeps an order for the next leader, in place of an older one with the same subject.
    fn owe(&mut self, handed: Handed) {
        self.owed
            .retain(|owed| subject(&owed.order.what) != subject(&handed.order.what));
        self.owed.push(handed);
    }

    /// Takes the owed orders, because this site is about to lead, and withdraws them from the
    /// store.
    pub(super) fn take_owed(&mut self, own: &mut Changes) -> Vec<Handed> {
        for (key, _) in take_where(&mut self.asking, |_, (handed, _)| {
            handed.alone_since.is_some()
        }) {
            self.mail.remove(&key);
            own.push((key, None));
        }
        self.is_list_stale |= !self.owed.is_empty();
        std::mem::take(&mut self.owed)
    }

    /// Ends a term of this process. What its outbox has not written is owed.
    pub(super) fn end_term(&mut self, epoch: u64, outbox: Outbox, why: &str) {
        let unwritten = std::mem::take(&mut self.unwritten).into_iter();
        unwritten
            .filter(|(round, _)| !outbox.has_written(*round))
            .for_each(|(_, handed)| self.owe(handed));
        self.patience.clear();
        self.ended = Some((epoch, outbox, why.to_owned()));
    }

    /// Moves the times of orders with a step of the clock. Returns whether any are owed.
    pub(super) fn shift(&mut self, step: SignedDuration) -> bool {
        let asking = self.asking.values_mut().map(|(handed, _)| handed);
        for handed in self.owed.iter_mut().chain(asking) {
            handed.given = handed.given.map(|at| shifted(at, step));
            handed.alone_since = handed.alone_since.map(|at| shifted(at, step));
            if let Some(expires) = expiry_mut(&mut handed.order.what) {
                *expires = shifted(*expires, step);
            }
        }

        !self.owed.is_empty()
    }

    /// Processes a change of an order or an answer in the store. `epoch`: that of the newest write
    /// of a leader.
    pub(super) fn note_mail(&mut self, key: String, text: Option<String>, epoch: u64) {
        if text.is_none() && self.asking.contains_key(&key) {
            self.taken.insert(key.clone(), epoch);
        }
        match text {
            Some(text) => self.mail.insert(key, text),
            None => self.mail.remove(&key),
        };
    }

    pub(super) fn forget_mail(&mut self) {
        self.mail.clear();
    }

    /// Whether this process was the leader before.
    pub(super) fn has_led(&self) -> bool {
        self.ended.is_some()
    }
}

/// Removes the entries for which `is_taken` is true, and returns them.
fn take_where<V>(
    map: &mut BTreeMap<String, V>,
    is_taken: impl Fn(&str, &V) -> bool,
) -> BTreeMap<String, V> {
    let keys: Vec<String> = map
        .iter()
        .filter(|(key, value)| is_taken(key, value))
        .map(|(key, _)| key.clone())
        .collect();
    keys.iter()
        .filter_map(|key| map.remove_entry(key))
        .collect()
}

/// The expiry of an order on traffic.
pub fn expiry_mut(what: &mut OrderKind) -> Option<&mut Timestamp> {
    match what {
        OrderKind::Override { expires, .. }
        | OrderKind::DrainPart { expires, .. }
        | OrderKind::AutomationOff { expires } => Some(expires),
        OrderKind::Dial { expires, .. } => expires.as_mut(),
        _ => None,
    }
}

/// Whether a site may apply an order alone. Switching automation on is not safe without the others.
fn may_be_owed(what: &OrderKind) -> bool {
    subject(what).is_some() && *what != OrderKind::AutomationOn
}
