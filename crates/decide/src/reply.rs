//! How an order ends, and the orders that wait for their reply.

use std::collections::BTreeMap;
use std::fmt;

use pointsman_wire::Rcode;
use pointsman_workflow::{Receipt, Refusal};
use serde::{Deserialize, Serialize};

use super::idempotency::Claim;
use super::sites::Ticket;

/// The reply to an order.
pub type Reply = Result<Accepted, Refused>;

/// An order that was carried out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Accepted {
    /// Where it is stored.
    pub kind: AcceptedKind,
    /// The result, for the operator.
    pub message: String,
    /// Another request has used its idempotency key. Nothing was done, and `message` is the first one's.
    #[serde(skip)]
    pub repeated: bool,
}

/// Where an accepted order is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AcceptedKind {
    /// Only at this site, which is one of several.
    Local,
    /// Nowhere, so a restart forgets it.
    NotStored,
    /// In the store of all sites, or of the only one.
    #[serde(other)]
    Stored,
}

impl Accepted {
    pub(crate) fn stored(message: impl Into<String>) -> Self {
        Self { kind: AcceptedKind::Stored, message: message.into(), repeated: false }
    }

    /// Adds that the order applies only at one site.
    pub(crate) fn only_at(mut self, site: &str, why: &str) -> Self {
        self.message.push_str(&format!("\nthe order applies only at {site}: {why}"));
        Self { kind: AcceptedKind::Local, ..self }
    }

    /// Adds that the order could not be stored.
    pub(crate) fn not_stored(mut self, why: &str) -> Self {
        let end_of_line = self.message.find('\n').unwrap_or(self.message.len());
        self.message.insert_str(end_of_line, &format!("; not stored: a restart forgets it ({why})"));
        Self { kind: AcceptedKind::NotStored, ..self }
    }

    /// The reply to a dynamic update. Sites of all releases exchange its response code as the first word.
    pub(crate) fn of_update(result: Result<(), (Rcode, String)>) -> Self {
        Self::stored(
            result.map_or_else(|(rcode, why)| format!("{rcode} {why}"), |()| Rcode::NOERROR.to_string()),
        )
    }

    /// The result of a dynamic update.
    ///
    /// # Errors
    /// The response code, and its reason.
    pub fn update_result(&self) -> Result<(), (Rcode, String)> {
        let line = self.message.lines().next().unwrap_or_default();
        let (code, why) = line.split_once(' ').unwrap_or((line, ""));
        match Rcode::parse(code.as_bytes()) {
            Some(Rcode::NOERROR) if self.kind != AcceptedKind::NotStored => Ok(()),
            Some(rcode) if rcode != Rcode::NOERROR => Err((rcode, why.to_owned())),
            _ => Err((Rcode::SERVFAIL, line.to_owned())),
        }
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// An order that was not carried out, or whose outcome is unknown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    /// The reason, for programs.
    pub kind: RefusedKind,
    /// The reason and what would be accepted, for the operator.
    pub message: String,
}

/// Why an order was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusedKind {
    /// It is not valid in any state.
    Invalid,
    /// Something that it names does not exist.
    NotFound,
    /// A guard objects, and a flag overrides that.
    Guard,
    /// Its idempotency key was used for another order.
    KeyReused,
    /// A later order has overtaken it.
    Superseded,
    /// The store, the leader site or automation is not available.
    Unavailable,
    /// It may or may not have been carried out.
    OutcomeUnknown,
    /// It does not fit the present state. Also stands for the reasons of other releases.
    #[serde(other)]
    Conflict,
}

impl RefusedKind {
    /// A refusal of this kind.
    pub fn because(self, message: impl Into<String>) -> Refused {
        Refused { kind: self, message: message.into() }
    }
}

impl Refused {
    /// The reply to an order that may have taken effect.
    pub fn outcome_unknown(why: &str) -> Self {
        RefusedKind::OutcomeUnknown.because(format!(
            "{why}, so the order may or may not have been carried out: check with `pointsman status` before you repeat it"
        ))
    }
}

impl From<String> for Refused {
    fn from(message: String) -> Self {
        RefusedKind::Conflict.because(message)
    }
}

impl From<Refused> for String {
    fn from(refused: Refused) -> Self {
        refused.message
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal {
            Refusal::NoSuchExecution(_) | Refusal::NoSuchObligation(_) => RefusedKind::NotFound,
            Refusal::Closed(_) | Refusal::Full | Refusal::NotStored(_) => RefusedKind::Unavailable,
            Refusal::AlreadyRan { .. }
            | Refusal::Busy { .. }
            | Refusal::Owes { .. }
            | Refusal::Over(_)
            | Refusal::Unfit(_) => RefusedKind::Conflict,
        };
        kind.because(refusal.to_string())
    }
}

/// Identifies an order within this process, until [`Aftermath::replies`](crate::Aftermath::replies) has its reply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OrderId(u64);

/// What the reply to an order waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Pending {
    /// The order is in force, and this write will hold it.
    Write(Accepted, Ticket),
    /// The order is in force once the workflow engine has journaled it.
    Engine(Receipt),
    /// Another site carries out the order with this key.
    Leader(String),
    Nothing(Reply),
}

impl From<Refused> for Pending {
    fn from(refused: Refused) -> Self {
        Self::Nothing(Err(refused))
    }
}

/// Who gets a reply.
#[derive(Debug)]
pub(crate) enum Recipient {
    /// A client of this site, with the claim of its order.
    Client(OrderId, Option<Claim>),
    /// Another site, under this key of the shared store.
    Site { key: String, reads_kinds: bool },
}

/// All orders without a reply.
#[derive(Debug, Default)]
pub(crate) struct Replies {
    orders: u64,
    by_receipt: BTreeMap<Receipt, Vec<Recipient>>,
    by_key: BTreeMap<String, Recipient>,
    unwritten: Vec<(Recipient, Accepted, Ticket)>,
    ready: Vec<(Recipient, Reply)>,
}

impl Replies {
    pub(crate) fn add_client(&mut self, claim: Option<Claim>, pending: Pending) -> OrderId {
        self.orders += 1;
        self.add(Recipient::Client(OrderId(self.orders), claim), pending);
        OrderId(self.orders)
    }

    pub(crate) fn add(&mut self, recipient: Recipient, pending: Pending) {
        match pending {
            Pending::Write(accepted, ticket) => self.unwritten.push((recipient, accepted, ticket)),
            Pending::Engine(receipt) => self.by_receipt.entry(receipt).or_default().push(recipient),
            Pending::Leader(key) => drop(self.by_key.insert(key, recipient)),
            Pending::Nothing(reply) => self.ready.push((recipient, reply)),
        }
    }

    /// Ends the wait of an order for the engine, and that of its repetitions.
    pub(crate) fn end_engine_wait(&mut self, receipt: Receipt, reply: &Reply) {
        let recipients = self.by_receipt.remove(&receipt).into_iter().flatten();
        self.ready.extend(recipients.map(|recipient| (recipient, reply.clone())));
    }

    /// Ends the wait of an order for another site.
    pub(crate) fn end_leader_wait(&mut self, key: &str, next: Pending) {
        if let Some(recipient) = self.by_key.remove(key) {
            self.add(recipient, next);
        }
    }

    /// Drops the replies to other sites, which only a leader can write.
    pub(crate) fn forget_sites(&mut self) {
        self.unwritten.retain(|(recipient, ..)| matches!(recipient, Recipient::Client(..)));
        self.ready.retain(|(recipient, _)| matches!(recipient, Recipient::Client(..)));
    }

    pub(crate) fn take_unwritten(&mut self) -> Vec<(Recipient, Accepted, Ticket)> {
        std::mem::take(&mut self.unwritten)
    }

    pub(crate) fn take_ready(&mut self) -> Vec<(Recipient, Reply)> {
        std::mem::take(&mut self.ready)
    }
}
