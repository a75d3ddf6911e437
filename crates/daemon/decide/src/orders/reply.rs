//! The orders that wait for their reply.

use std::collections::BTreeMap;

use pointsman_base::{Mono, Now};
use pointsman_order::{Accepted, KeyClaim, Reply};
use pointsman_routing::Setup;
use pointsman_sites::Ticket;
use pointsman_workflow::Receipt;

use crate::orders::idempotency::Answers;
use crate::storage::Pending;
use crate::storage::Storage;
use crate::storage::update_log::UpdateLog;

/// Identifies an order within this process, until
/// [`DeferredEffects::replies`](crate::DeferredEffects::replies) has its reply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OrderId(u64);

/// Who gets a reply.
#[derive(Debug)]
pub(crate) enum Recipient {
    /// A client of this site, with the claim of its order.
    Client(OrderId, Option<KeyClaim>),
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
    unconfirmed: Vec<(Recipient, Accepted, Ticket, Mono)>,
    ready: Vec<(Recipient, Reply)>,
}

impl Replies {
    pub(crate) fn add_client(&mut self, claim: Option<KeyClaim>, pending: Pending) -> OrderId {
        self.orders += 1;
        self.add(Recipient::Client(OrderId(self.orders), claim), pending);
        OrderId(self.orders)
    }

    pub(crate) fn add(&mut self, recipient: Recipient, pending: Pending) {
        match pending {
            Pending::Write(accepted, ticket) => self.unwritten.push((recipient, accepted, ticket)),
            Pending::Sites(accepted, ticket, until) => {
                self.unconfirmed.push((recipient, accepted, ticket, until));
            }
            Pending::Engine(receipt) => self.by_receipt.entry(receipt).or_default().push(recipient),
            Pending::Leader(key) => drop(self.by_key.insert(key, recipient)),
            Pending::Nothing(reply) => self.ready.push((recipient, reply)),
        }
    }

    /// Ends the wait of an order for the engine, and that of its repetitions.
    pub(crate) fn end_engine_wait(&mut self, receipt: Receipt, reply: &Reply) {
        let recipients = self.by_receipt.remove(&receipt).into_iter().flatten();
        self.ready
            .extend(recipients.map(|recipient| (recipient, reply.clone())));
    }

    /// Ends the wait of an order for another site.
    pub(crate) fn end_leader_wait(&mut self, key: &str, next: Pending) {
        if let Some(recipient) = self.by_key.remove(key) {
            self.add(recipient, next);
        }
    }

    /// Drops the replies to other sites, which only a leader can write.
    pub(crate) fn forget_sites(&mut self) {
        self.unwritten
            .retain(|(recipient, ..)| matches!(recipient, Recipient::Client(..)));
        self.ready
            .retain(|(recipient, _)| matches!(recipient, Recipient::Client(..)));
    }

    pub(crate) fn take_unwritten(&mut self) -> Vec<(Recipient, Accepted, Ticket)> {
        std::mem::take(&mut self.unwritten)
    }

    pub(crate) fn take_ready(&mut self) -> Vec<(Recipient, Reply)> {
        std::mem::take(&mut self.ready)
    }

    /// Returns the replies that are due to clients, and queues those to other sites.
    pub(crate) fn take_replies(
        &mut self,
        setup: &Setup,
        updates: &UpdateLog,
        answers: &Answers,
        storage: &mut Storage,
        now: Now,
    ) -> Vec<(OrderId, Reply)> {
        for (recipient, accepted, ticket, until) in std::mem::take(&mut self.unconfirmed) {
            let confirmed = storage.confirm_access(&setup.config, &accepted, until, now.mono);
            self.add(
                recipient,
                confirmed.map_or(Pending::Sites(accepted, ticket, until), |it| {
                    Pending::Write(it, ticket)
                }),
            );
        }

        for (recipient, accepted, ticket) in self.take_unwritten() {
            let reply = storage.reply_if_written(setup, updates, &accepted, ticket, now.mono);
            self.add(
                recipient,
                reply.map_or(Pending::Write(accepted, ticket), Pending::Nothing),
            );
        }

        let mut due = Vec::new();
        for (recipient, reply) in self.take_ready() {
            match (recipient, storage.sites_mut()) {
                (Recipient::Client(id, claim), _) => {
                    let repeated = claim
                        .is_some_and(|claim| answers.was_repetition(setup, storage, &claim, now));
                    due.push((
                        id,
                        reply.map(|accepted| Accepted {
                            repeated,
                            ..accepted
                        }),
                    ));
                }
                (Recipient::Site { key, reads_kinds }, Some(sites)) => {
                    sites.send_reply(key, reply, reads_kinds);
                }
                (Recipient::Site { .. }, None) => {}
            }
        }

        due
    }
}
