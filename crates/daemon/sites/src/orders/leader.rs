//! What the leader does with orders: it carries them out once, and confirms them.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;
use pointsman_base::{Mono, Timestamp, listed, stable_hash};
use pointsman_order::{Order, OrderKind, Reply};
use pointsman_routing::{Setup, Traffic};
use pointsman_store_protocol::{Key, StateKey};

use super::{Answer, Handed, Ticket, take_where};
use crate::Sites;
use crate::change::LocalWrite;
use crate::isolated_orders::{OrderStamp, Precedence, Revision, precedence, subject};

/// How long the answer to an order waits for sites that are connected and have not applied it yet.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

impl Sites {
    /// Records who gave an order on traffic that was just carried out.
    pub fn stamp(
        &mut self,
        setup: &Setup,
        traffic: &Traffic,
        order: &Order,
        site: &str,
        at: Timestamp,
    ) {
        let Some(key) = subject(&order.what) else {
            return;
        };

        let service = if let StateKey::Dial(service) = key {
            setup.config.services.id(service)
        } else {
            None
        };
        let token = service
            .and_then(|service| traffic.ordered(service).0)
            .map(|dial| dial.token);
        let ends = matches!(
            order.what,
            OrderKind::Release { .. }
                | OrderKind::ReleasePart { .. }
                | OrderKind::ReleaseDial { .. }
                | OrderKind::AutomationOn
        );
        let ended_because = ends.then(|| order.reason.clone());
        let stamp = OrderStamp {
            owner: order.owner.clone(),
            site: site.to_owned(),
            at,
            token,
            ended_because,
        };
        self.share(StateKey::Ordered(&key.to_string()), Some(&stamp));
    }

    /// Forgets the orders that are written, and removes the answers that nobody reads.
    #[must_use]
    pub fn tidy_orders(&mut self) -> Option<LocalWrite> {
        let Sites {
            orders,
            outbox,
            peers,
            ..
        } = self;
        orders
            .unwritten
            .retain(|(round, _)| !outbox.has_written(*round));

        // Nobody reads the answers to a site that is gone.
        let is_unread = |key: &str, _: &String| matches!(Key::parse(key), Key::Answer(site) if !peers.reports.contains_key(site));
        take_where(&mut orders.mail, is_unread)
            .into_keys()
            .for_each(|key| outbox.remove(key));
        (self.orders.is_list_stale && self.orders.unwritten.is_empty()).then(|| self.keep_owed())
    }

    /// How an order that was given at `site` relates to the stored value; `None` unless it is an
    /// order on traffic.
    pub fn precedence(&self, handed: &Handed, site: &str, at: Timestamp) -> Option<Precedence> {
        let stored = Revision::of(&self.sent, subject(&handed.order.what)?);
        let owner = handed.order.owner.clone();
        let stamp = OrderStamp {
            owner,
            site: site.to_owned(),
            at,
            token: None,
            ended_because: None,
        };
        let offset = |site: &str| {
            self.clocks
                .offset(site)
                .or((site == self.name).then_some(SignedDuration::ZERO))
        };
        Some(precedence(&stamp, handed.base.as_ref(), &stored, offset))
    }

    /// Queues the reply to another site's order.
    pub fn send_reply(&mut self, key: String, reply: Reply, reads_kinds: bool) {
        let answer = if reads_kinds {
            Answer::Typed(reply)
        } else {
            Answer::Text(reply.map(|accepted| accepted.message).map_err(String::from))
        };
        self.outbox.put(key, &answer);
    }

    /// The answer to an order that is written; `None` while sites that are connected have not
    /// applied it.
    pub(super) fn confirm(
        &mut self,
        description: &str,
        epoch: u64,
        ticket: Ticket,
        now: Mono,
    ) -> Option<String> {
        if !self.outbox.has_written(ticket.round) {
            return None;
        }

        let written = self.head().map_or(0, |head| head.write);
        self.orders
            .patience
            .retain(|_, (_, until)| now.since(*until) < OTHERS_WAIT * 2);
        let (write, until) = *self
            .orders
            .patience
            .entry(ticket.round)
            .or_insert((written, now + OTHERS_WAIT));
        let mut have = Vec::new();
        let mut late = Vec::new();
        let mut remarks = Vec::new();
        for (site, report) in &self.peers.reports {
            let applied = self
                .peers
                .applied
                .get(site)
                .map(|head| (head.epoch, head.write));
            let unable = report
                .unable
                .iter()
                .find(|(service, _)| Some(stable_hash(service.as_bytes())) == ticket.service);
            match unable {
                _ if *site == self.name => have.push(site.as_str()),
                _ if applied < Some((epoch, write)) => late.push(site.as_str()),
                Some((_, regions)) => {
                    remarks.push(format!(
                        "{site} cannot follow it, because its configuration lacks {}",
                        listed(regions)
                    ));
                }
                None => have.push(site.as_str()),
            }
        }

        if !late.is_empty() && now < until {
            return None;
        }

        let away: Vec<&str> = self.peers.away.keys().map(String::as_str).collect();
        if self.peers.reports.len() + away.len() < 2 {
            return Some(description.to_owned());
        }

        for (sites, why) in [(late, "has not applied it yet"), (away, "is disconnected")] {
            remarks.extend(sites.into_iter().map(|site| format!("{site} {why}")));
        }

        remarks.insert(0, format!("{description}\nin force at {}", have.join(", ")));
        Some(remarks.join("; "))
    }

    /// Keeps an order until its effect is written.
    pub fn note_unwritten(&mut self, ticket: Ticket, handed: Handed) {
        self.orders.unwritten.push((ticket.round, handed));
    }

    /// The orders and replies in the store, by key.
    pub fn mail(&self) -> BTreeMap<String, String> {
        self.orders.mail.clone()
    }

    /// Removes an order together with what it changes, so that no other leader carries it out
    /// again.
    pub fn remove_order(&mut self, key: &str) {
        self.outbox.remove(key);
    }

    /// Whether a site reports another configuration than this one.
    pub fn has_other_config(&self, site: &str) -> bool {
        self.peers
            .reports
            .get(site)
            .is_some_and(|report| report.config != self.digest)
    }
}
