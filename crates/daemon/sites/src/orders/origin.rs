//! The site at which an order is given: it forwards the order to the leader, or applies it alone.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_order::{KeyClaim, Order, OrderKind, Refused, RefusedKind, Reply};
use pointsman_store_protocol::StateKey;
use pointsman_workflow::{By, Engine, ExecutionOrder, OrderVerb};

use super::messages::{Answer, Restriction};
use super::{ForwardedOrder, PendingOrder, Ticket, may_be_owed, remove_where};
use crate::change::{LocalWrite, SitesChange, local_list_write};
use crate::content::from_json;
use crate::isolated_orders::{OrderStamp, Revision, subject};
use crate::{OWED_KEY, Sites};

/// Appended to the result of an order that was read from the store, because no reply arrived.
pub const UNCONFIRMED: &str = "\nthe leader site stored the order, but did not confirm it; \
                               `pointsman status` shows what is in force now";

/// How long an order waits for the leader, in addition to the lease after which a dead leader is
/// replaced.
pub const LEADER_WAIT: Duration = Duration::from_secs(10);

impl Sites {
    /// Whether an order must be forwarded to the leader. If not, this site carries it out.
    ///
    /// # Errors
    /// No site can carry out the order.
    pub fn needs_leader(
        &self,
        engine: &Engine,
        order: &Order,
        claim: Option<&KeyClaim>,
    ) -> Result<bool, Refused> {
        if self.leads() {
            return Ok(false);
        }
        self.check_drain_is_supported(&order.what)?;

        let is_always_local = order.what == OrderKind::StartEmpty || order.what.is_about_access();
        if is_always_local {
            return Ok(false);
        }

        if let Some(why) = self.cut_off() {
            if may_be_owed(&order.what) {
                return Ok(false);
            }
            let message = if self.alone().is_some() {
                format!("this order needs the shared store, which cannot be reached: {why}")
            } else {
                format!("this order needs the shared store: {why}")
            };
            return Err(RefusedKind::Unavailable.because(message));
        }

        self.check_can_forward(engine, order, claim)?;
        Ok(true)
    }

    /// Refuses a drain that the release of another site cannot handle.
    fn check_drain_is_supported(&self, kind: &OrderKind) -> Result<(), Refused> {
        match kind {
            OrderKind::DrainSite { .. } | OrderKind::ReleaseSite { .. } => {
                let Some(leader) = self.leader_without_site_drains() else {
                    return Ok(());
                };
                Err(RefusedKind::Unavailable.because(format!(
                    "the leader site {leader} runs a release that is too old to drain or release \
                     sites, so nothing was done: upgrade {leader}"
                )))
            }
            OrderKind::DrainPart { .. } => self.check_all_read_part_drains(),
            _ => Ok(()),
        }
    }

    /// Refuses an order that must be given at the leader, or that the leader's release would carry
    /// out without a check that it needs.
    fn check_can_forward(
        &self,
        engine: &Engine,
        order: &Order,
        claim: Option<&KeyClaim>,
    ) -> Result<(), Refused> {
        if order.what == OrderKind::Adopt {
            let leader = self
                .leader()
                .unwrap_or_else(|| "the leader site".to_owned());
            return Err(RefusedKind::Conflict.because(format!(
                "only {leader} reads the fencing tokens of the databases: give this order there"
            )));
        }

        if let Some(leader) = self.outdated_leader()
            && let Some(restriction) = Restriction::of(order, claim)
        {
            return Err(RefusedKind::Unavailable.because(format!(
                "the leader site {leader} runs a release that is too old to check {}, so nothing \
                 was done: upgrade {leader}, or {}",
                restriction.ignored, restriction.workaround
            )));
        }

        if self.has_lenient_leader() {
            check_approver(engine, order)?;
        }
        Ok(())
    }

    /// Forwards an order to the leader. Returns the key under which its reply arrives.
    pub fn hand_over(&mut self, order: &Order, claim: Option<&KeyClaim>, now: Now) -> String {
        let forwarded = ForwardedOrder::new(order, claim, now.wall, &self.copy);
        self.send_to_leader(forwarded, now.mono)
    }

    /// Queues an order for the store, where the leader finds it. Returns its key.
    fn send_to_leader(&mut self, forwarded: ForwardedOrder, now: Mono) -> String {
        // The leader carries out waiting orders sorted by key, so the number is padded with zeros.
        self.orders.last_sequence += 1;
        let key = format!(
            "orders/{}/{}-{:012}",
            self.name, self.embedded_head.epoch, self.orders.last_sequence
        );

        let text = forwarded.encode();
        self.site_writes.push((key.clone(), Some(text)));

        let pending = PendingOrder {
            forwarded,
            sent_at: now,
        };
        self.orders.pending.insert(key.clone(), pending);
        key
    }

    /// Applies a change of a key `answers/SITE/N` of this site, and removes the reply from the
    /// store.
    pub(crate) fn take_leader_reply(&mut self, key: &str, text: Option<&str>) -> Vec<SitesChange> {
        let Some(text) = text else {
            return Vec::new();
        };
        self.site_writes.push((key.to_owned(), None));

        let order_key = key.replacen("answers/", "orders/", 1);
        let Some(PendingOrder { forwarded, .. }) = self.orders.pending.remove(&order_key) else {
            return Vec::new();
        };
        let reply = match from_json::<Answer>(text) {
            Some(answer) => Reply::from(answer),
            None => Err(Refused::outcome_unknown(
                "the leader's answer cannot be read",
            )),
        };
        if !forwarded.is_late() {
            return vec![SitesChange::Reply(order_key, reply)];
        }

        // Nobody waits for the reply to a late order: this site replied when it applied the order.
        self.orders.owed.retain(|owed| *owed != forwarded);
        let refusal = reply.err().map(|refused| refused.message);
        vec![
            SitesChange::Store(self.store_owed_orders()),
            SitesChange::OwedOrderSettled(forwarded.order.what, refusal),
        ]
    }

    /// Stops waiting for the replies to some orders, and removes those orders from the store.
    /// `is_withdrawn` selects them by their key and by the time at which they were forwarded.
    pub fn withdraw(
        &mut self,
        is_withdrawn: impl Fn(&str, Mono) -> bool,
    ) -> BTreeMap<String, ForwardedOrder> {
        let removed = remove_where(&mut self.orders.pending, |key, pending| {
            is_withdrawn(key, pending.sent_at)
        });

        let mut withdrawn = BTreeMap::new();
        for (key, pending) in removed {
            self.site_writes.push((key.clone(), None));
            withdrawn.insert(key, pending.forwarded);
        }
        withdrawn
    }

    /// Takes the keys of the orders that an earlier leader has removed from the store and not
    /// answered, each with that leader's epoch.
    pub fn take_unanswerable_orders(&mut self) -> BTreeMap<String, u64> {
        let current_epoch = self.newest_epoch();

        let orders = &mut self.orders;
        orders
            .taken_by_epoch
            .retain(|key, _| orders.pending.contains_key(key));
        remove_where(&mut orders.taken_by_epoch, |_, epoch| {
            *epoch < current_epoch
        })
    }

    /// Whether an unanswered order may be applied at this site alone. It may not if its subject has
    /// changed since it was given, because it could then replace a later order.
    pub fn may_apply_alone(&self, forwarded: &ForwardedOrder) -> bool {
        let kind = &forwarded.order.what;
        let stored = subject(kind).map(|key| Revision::of(self.current_state(), key));
        may_be_owed(kind) && stored == forwarded.base
    }

    /// Keeps an order on traffic that was carried out here until the store has it.
    ///
    /// Unless this site leads, returns why the order is in force only here, and the write that
    /// keeps the order on disk.
    pub fn owe(
        &mut self,
        order: &Order,
        claim: Option<&KeyClaim>,
        ticket: Ticket,
        given: Timestamp,
        now: Now,
    ) -> Option<(String, LocalWrite)> {
        subject(&order.what)?;
        let mut forwarded = ForwardedOrder::new(order, claim, given, &self.copy);
        forwarded.alone_since = Some(given);

        if self.leads() {
            if ticket.may_be_owed {
                self.note_unwritten(ticket, forwarded);
            }
            return None;
        }

        let why = match self.alone() {
            Some(why) => format!("the shared store cannot be reached ({why})"),
            None if self.cut_off().is_some() => {
                "the shared state cannot be used (see `pointsman status`)".to_owned()
            }
            None => "no leader has answered".to_owned(),
        };
        let explanation = format!("{why}; the other sites get it as soon as possible");

        self.orders.add_owed(forwarded);
        self.forward_owed_orders(now);
        Some((explanation, self.store_owed_orders()))
    }

    /// The write that keeps the owed orders on disk. It includes the leader's unwritten orders,
    /// which become owed if its term ends.
    pub(crate) fn store_owed_orders(&mut self) -> LocalWrite {
        let orders = &mut self.orders;
        orders.is_stored_list_stale = !orders.unwritten.is_empty();

        let unwritten = orders.unwritten.iter().map(|order| &order.forwarded);
        let list: Vec<&ForwardedOrder> = orders.owed.iter().chain(unwritten).collect();
        local_list_write(OWED_KEY, &list)
    }

    /// Forwards the owed orders that are not yet on their way, if the store can be used.
    pub fn forward_owed_orders(&mut self, now: Now) {
        if self.cut_off().is_some() {
            return;
        }

        for owed in self.orders.owed.clone() {
            let is_pending = self
                .orders
                .pending
                .values()
                .any(|pending| pending.forwarded == owed);
            if !is_pending {
                self.send_to_leader(owed, now.mono);
            }
        }
    }
}

/// Checks an approval against this site's view of the execution. A leader of an earlier release
/// would count a person again who has already approved with a credential.
fn check_approver(engine: &Engine, order: &Order) -> Result<(), Refused> {
    let OrderKind::Steer {
        of: execution,
        verb: OrderVerb::Approve,
        ..
    } = &order.what
    else {
        return Ok(());
    };

    let approval = ExecutionOrder {
        of: execution.clone(),
        what: OrderVerb::Approve,
        by: By {
            who: order.owner.clone(),
            why: order.reason.clone(),
        },
    };
    engine.check_order(None, approval)?;
    Ok(())
}

/// The current time by the clock of the site at which the order on `subject` was given. The order's
/// expiry must be compared with that clock.
pub fn clock_of(sites: Option<&Sites>, subject: StateKey<'_>, now: Now) -> Now {
    let Some(sites) = sites else {
        return now;
    };

    // An owed order was given at this site, and has replaced the stored one here.
    if sites.orders.owes(subject) {
        return now;
    }
    let Some(stamp) = OrderStamp::of(sites.current_state(), subject) else {
        return now;
    };

    // If a workflow has set the dial since, the stamp no longer describes the dial in force.
    let dial = match subject {
        StateKey::Dial(service) => sites
            .dials
            .get(service)
            .and_then(|stored| stored.dial.as_ref()),
        _ => None,
    };
    if stamp.token != dial.map(|dial| dial.token) {
        return now;
    }

    sites.now_at(&stamp.site, now)
}
