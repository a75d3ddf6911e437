//! The leader's side of orders: it carries each one out once, and replies when it is in force.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;
use pointsman_base::{Mono, Timestamp, listed};
use pointsman_order::{Accepted, Order, OrderKind, Refused, RefusedKind, Reply};
use pointsman_routing::{Setup, Traffic};
use pointsman_store_protocol::{Key, Outbox, StateKey};

use super::messages::Answer;
use super::{ForwardedOrder, ReplyWait, Ticket, UnwrittenOrder, remove_where};
use crate::Sites;
use crate::change::LocalWrite;
use crate::isolated_orders::{OrderStamp, Precedence, Revision, precedence, subject};

/// How long the reply to an order waits for connected sites that have not applied the order yet.
const APPLY_WAIT: Duration = Duration::from_secs(1);

/// How far a written order has spread among the connected sites.
#[derive(Default)]
struct Propagation<'a> {
    /// The sites at which the order is in force.
    in_force: Vec<&'a str>,
    /// The sites that have not applied the write yet.
    lagging: Vec<&'a str>,
    /// A remark for each site whose configuration cannot follow the order.
    remarks: Vec<String>,
}

impl Sites {
    /// The orders and replies in the store, by key.
    pub fn mail(&self) -> BTreeMap<String, String> {
        self.orders.mailbox.clone()
    }

    /// Queues the removal of an order. It is written together with the order's effect, so that no
    /// other leader carries the order out again.
    pub fn remove_order(&mut self, key: &str) {
        self.outbox.remove(key);
    }

    /// How an order that was given at `site` relates to the stored value; `None` unless it is an
    /// order on traffic.
    pub fn precedence(
        &self,
        forwarded: &ForwardedOrder,
        site: &str,
        given: Timestamp,
    ) -> Option<Precedence> {
        let stored = Revision::of(&self.leader_state, subject(&forwarded.order.what)?);
        let stamp = OrderStamp {
            owner: forwarded.order.owner.clone(),
            site: site.to_owned(),
            at: given,
            token: None,
            ended_because: None,
        };
        let clock_offset = |site: &str| match self.clocks.offset(site) {
            None if site == self.name => Some(SignedDuration::ZERO),
            measured => measured,
        };

        let base = forwarded.base.as_ref();
        Some(precedence(&stamp, base, &stored, clock_offset))
    }

    /// Records who gave an order on traffic that was just carried out, at which site, and when.
    pub fn stamp(
        &mut self,
        setup: &Setup,
        traffic: &Traffic,
        order: &Order,
        site: &str,
        given: Timestamp,
    ) {
        let Some(key) = subject(&order.what) else {
            return;
        };

        let token = if let StateKey::Dial(name) = key
            && let Some(service) = setup.config.services.id(name)
            && let (Some(dial), _) = traffic.ordered(service)
        {
            Some(dial.token)
        } else {
            None
        };
        let ends_earlier_order = matches!(
            order.what,
            OrderKind::Release { .. }
                | OrderKind::ReleasePart { .. }
                | OrderKind::ReleaseDial { .. }
                | OrderKind::AutomationOn
        );

        let stamp = OrderStamp {
            owner: order.owner.clone(),
            site: site.to_owned(),
            at: given,
            token,
            ended_because: ends_earlier_order.then(|| order.reason.clone()),
        };
        self.share(StateKey::Ordered(&key.to_string()), Some(&stamp));
    }

    /// Keeps an order of this site until its effect is written. If the term ends first, the order
    /// is owed to the next leader.
    pub fn note_unwritten(&mut self, ticket: Ticket, forwarded: ForwardedOrder) {
        self.orders.unwritten.push(UnwrittenOrder {
            round: ticket.round,
            forwarded,
        });
    }

    /// Forgets the orders that are written, and removes the replies to disconnected sites. Returns
    /// a write if the list of owed orders on disk must be updated.
    #[must_use]
    pub fn prune_orders(&mut self) -> Option<LocalWrite> {
        self.orders
            .unwritten
            .retain(|order| !self.outbox.has_written(order.round));

        // A site removes each reply that it has read. A disconnected site will never do that.
        let abandoned = remove_where(&mut self.orders.mailbox, |key, _| match Key::parse(key) {
            Key::Answer(site) => !self.peers.reports.contains_key(site),
            _ => false,
        });
        for key in abandoned.into_keys() {
            self.outbox.remove(key);
        }

        if self.orders.is_stored_list_stale && self.orders.unwritten.is_empty() {
            Some(self.store_owed_orders())
        } else {
            None
        }
    }

    /// Queues the reply to another site's order. `reads_kinds`: that site's release reads typed
    /// replies, and not only text.
    pub fn send_reply(&mut self, key: String, reply: Reply, reads_kinds: bool) {
        let answer = if reads_kinds {
            Answer::Typed(reply)
        } else {
            Answer::Text(reply.map(|accepted| accepted.message).map_err(String::from))
        };
        self.outbox.put(key, &answer);
    }

    /// The reply to an order of the current term; `None` until the order is written and in force at
    /// the connected sites.
    pub fn reply_in_term(
        &mut self,
        setup: &Setup,
        accepted: &Accepted,
        ticket: Ticket,
        now: Mono,
    ) -> Option<Reply> {
        // Dynamic updates have their own rule for how long they wait.
        if let Some(commits) = ticket.commits {
            return Some(match self.confirm_updates(setup, commits, now)? {
                Ok(()) => Ok(accepted.clone()),
                Err(why) => Err(RefusedKind::OutcomeUnknown.because(why)),
            });
        }

        let message = self.confirm_order(&accepted.message, ticket.epoch?, ticket, now)?;
        Some(Ok(Accepted::stored(message)))
    }

    /// The order's description, followed by the sites at which it is in force. `None` until the
    /// order is written, and then for up to [`APPLY_WAIT`] while a connected site lags.
    fn confirm_order(
        &mut self,
        description: &str,
        epoch: u64,
        ticket: Ticket,
        now: Mono,
    ) -> Option<String> {
        if !ticket.is_written(&self.outbox) {
            return None;
        }

        let wait = self.reply_wait(ticket.round, now);
        let propagation = self.propagation(ticket, epoch, wait.write);
        if !propagation.lagging.is_empty() && now < wait.deadline {
            return None;
        }

        let site_count = self.peers.reports.len() + self.peers.disconnected_since.len();
        if site_count < 2 {
            return Some(description.to_owned());
        }

        let in_force = propagation.in_force.join(", ");
        let mut parts = vec![format!("{description}\nin force at {in_force}")];
        parts.extend(propagation.remarks);
        for site in propagation.lagging {
            parts.push(format!("{site} has not applied it yet"));
        }
        for site in self.peers.disconnected_since.keys() {
            parts.push(format!("{site} is disconnected"));
        }
        Some(parts.join("; "))
    }

    /// What the replies of a written round wait for. The first call for a round starts its wait.
    fn reply_wait(&mut self, round: u64, now: Mono) -> ReplyWait {
        let newest_write = self.head().map_or(0, |head| head.write);

        let waits = &mut self.orders.reply_waits;
        waits.retain(|_, wait| now.since(wait.deadline) < APPLY_WAIT * 2);
        *waits.entry(round).or_insert(ReplyWait {
            write: newest_write,
            deadline: now + APPLY_WAIT,
        })
    }

    /// Groups the connected sites by whether they follow the order, which is stored with this
    /// `write` of this `epoch`.
    fn propagation(&self, ticket: Ticket, epoch: u64, write: u64) -> Propagation<'_> {
        let has_applied = |site: &str| {
            let applied = self.peers.applied.get(site);
            applied.is_some_and(|head| (head.epoch, head.write) >= (epoch, write))
        };

        let mut propagation = Propagation::default();
        for (site, report) in &self.peers.reports {
            let missing_regions = report
                .unfollowed_dials
                .iter()
                .find_map(|(service, regions)| ticket.is_dial_of(service).then_some(regions));

            if *site == self.name {
                propagation.in_force.push(site);
            } else if !has_applied(site) {
                propagation.lagging.push(site);
            } else if let Some(regions) = missing_regions {
                propagation.remarks.push(format!(
                    "{site} cannot follow it, because its configuration lacks {}",
                    listed(regions)
                ));
            } else {
                propagation.in_force.push(site);
            }
        }
        propagation
    }

    /// The reply to an order of a term that has ended; `None` until this site's disk has the order.
    /// `local` has the writes to that disk, and `failure` is why they fail.
    pub fn reply_after_term(
        &self,
        accepted: &Accepted,
        ticket: Ticket,
        local: &Outbox,
        failure: Option<&str>,
    ) -> Option<Reply> {
        let last_term = self.orders.last_term.as_ref();
        let order_term = last_term.filter(|term| Some(term.epoch) == ticket.epoch);

        // Being written is not enough for a dynamic update, which every site must also serve.
        let was_written = order_term.is_some_and(|term| ticket.is_written(&term.outbox));
        if was_written && ticket.commits.is_none() {
            return Some(Ok(accepted.clone()));
        }

        let reason = order_term.map_or("", |term| &term.reason);
        let lost = format!("this site has lost leadership ({reason})");
        if !ticket.may_be_owed {
            return Some(Err(Refused::outcome_unknown(&lost)));
        }

        // The order stays in force at this site, and is owed to the next leader.
        let only_here = |why: &str| accepted.clone().only_at(&self.name, why);
        if let Some(failure) = failure {
            return Some(Ok(only_here(&lost).not_stored(failure)));
        }
        if !local.is_settled() {
            return None;
        }
        Some(Ok(only_here(&format!("{lost}; the next leader gets it"))))
    }
}
