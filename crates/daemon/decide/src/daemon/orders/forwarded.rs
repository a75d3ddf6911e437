//! The leader's handling of the orders that sites forward to it.
//!
//! Usually the operator still waits for the reply. A *late* order is one that its site has applied
//! alone while it was cut off, and has confirmed to the operator. Other orders may have been given
//! meanwhile, so the leader decides which one stays in force.

use pointsman_base::{Now, Timestamp};
use pointsman_order::{Accepted, Order, OrderKind, Refused, RefusedKind, command};
use pointsman_sites::{Defeat, ForwardedOrder, OrderStamp, Precedence, Sites, expiry_mut, subject};
use pointsman_store_protocol::{Key, StateKey};

use crate::daemon::Daemon;
use crate::events::Event;
use crate::events::notice::Notice;
use crate::orders::reply::Recipient;
use crate::storage::Pending;

impl Daemon {
    /// Carries out what has waited for a leader: first the orders that this site has applied alone
    /// (`owed`), then those in the shared store.
    pub(in crate::daemon) fn carry_out_backlog(&mut self, owed: Vec<ForwardedOrder>, now: Now) {
        let site = self.setup.config.site.name.clone();
        for handed in owed {
            let result = self.carry_out_forwarded(&handed, &site, now);
            if let Ok(Pending::Write(_, ticket)) = result
                && let Some(sites) = self.storage.sites_mut()
            {
                sites.note_unwritten(ticket, handed);
            }
        }

        let mail = self.storage.sites().map(Sites::mail).unwrap_or_default();
        for (key, text) in mail {
            self.receive_forwarded_order(key, &text, now);
        }
    }

    /// Carries out the order that a site has stored under `key`, and queues the reply. Keys of
    /// other kinds are ignored.
    pub(in crate::daemon) fn receive_forwarded_order(&mut self, key: String, text: &str, now: Now) {
        let Key::Order(site) = Key::parse(&key) else {
            return;
        };
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        sites.remove_order(&key);
        let has_other_config = sites.has_other_config(site);
        let handed = ForwardedOrder::read(text);
        let mut result = match &handed {
            Some(handed) => self.carry_out_forwarded(handed, site, now),
            None => Err(RefusedKind::Unavailable
                .because("the leader site runs a different version, and cannot read this order")),
        };

        if has_other_config && let Err(refused) = &mut result {
            let leader = &self.setup.config.site.name;
            refused.message += &format!(
                "\n{leader} is the leader, and its configuration differs from that of {site}"
            );
        }

        let recipient = Recipient::Site {
            key: key.replacen("orders/", "answers/", 1),
            // A release that does not send the time of an order reads only replies in plain text.
            reads_typed_reply: handed.is_some_and(|handed| handed.given.is_some()),
        };
        self.replies
            .add(recipient, result.unwrap_or_else(Pending::from));
    }

    /// Carries out an order that was given at `site`, unless it repeats an earlier one.
    fn carry_out_forwarded(
        &mut self,
        handed: &ForwardedOrder,
        site: &str,
        now: Now,
    ) -> Result<Pending, Refused> {
        let kind = &handed.order.what;
        let is_late = handed.alone_since.is_some();

        let mut claim = handed.claim();
        if let Some(key_claim) = claim {
            match self.first_shared_result(key_claim, kind, now) {
                Ok(Some(first)) => return Ok(first),
                Ok(None) => {}
                // Another order has used the same key. The site could not know that, and has
                // confirmed this order to the operator, so it continues without the key.
                Err(_) if is_late => claim = None,
                Err(why) => return Err(why),
            }
        }

        // The times in the order are by the clock of its site.
        let now_at_site = self
            .storage
            .sites()
            .map_or(now, |sites| sites.now_at(site, now));
        let result = match handed.alone_since {
            Some(given_at) => self.admit_late(handed, site, given_at, now_at_site),
            None => self.admit_waiting(handed, site, now_at_site),
        };

        // Share the effect at once, because the next order may be compared with this one.
        self.share_state(now);

        let Some(claim) = claim else {
            return result;
        };
        match &result {
            Ok(pending) => self.cache_result(claim, kind, pending, now),
            // A refused order normally leaves its key unused. Here a repetition would then revive
            // an order that has lost against a later one.
            Err(why) if is_late => {
                let message =
                    format!("the order was applied at {site}, and is no longer in force: {why}");
                let pending = Pending::Write(Accepted::stored(message), self.storage.ticket(kind));
                self.cache_result(claim, kind, &pending, now);
            }
            Err(_) => {}
        }

        result
    }

    /// Carries out an order whose operator waits for the reply, unless a later order has overtaken
    /// it on the way.
    fn admit_waiting(
        &mut self,
        handed: &ForwardedOrder,
        site: &str,
        now: Now,
    ) -> Result<Pending, Refused> {
        if let Some(claim) = handed.claim() {
            self.storage.check_room_for_reply(claim)?;
        }

        if let Some(given_at) = handed.given
            && let Some(Precedence::Loses(defeat)) = self.precedence(handed, site, given_at)
            && matches!(defeat, Defeat::Later(Some(_)))
        {
            return Err(
                RefusedKind::Superseded.because(format!("nothing was done, because {defeat}"))
            );
        }

        let pending = self.apply_order(handed.order.clone(), now)?;
        let given_at = handed.given.unwrap_or(now.wall);
        self.storage
            .stamp(&self.setup, &self.traffic, &handed.order, site, given_at);
        Ok(pending)
    }

    /// Decides whether a late order stays in force. If it conflicts with another order, the
    /// channels are notified of the loser.
    fn admit_late(
        &mut self,
        handed: &ForwardedOrder,
        site: &str,
        given_at: Timestamp,
        now: Now,
    ) -> Result<Pending, Refused> {
        let precedence = self.precedence(handed, site, given_at);
        let (Some(precedence), Some(subject)) = (precedence, subject(&handed.order.what)) else {
            return Err(RefusedKind::Invalid
                .because("only orders on traffic can be applied at a single site"));
        };

        let mut order = handed.order.clone();
        let ticket = self.storage.ticket(&order.what);
        let without_effect = |message: &str| Ok(Pending::Write(Accepted::stored(message), ticket));
        if expiry_mut(&mut order.what).is_some_and(|expires| *expires <= now.wall) {
            return without_effect("the order has expired");
        }

        let shown = command(&order.what, &order.reason, now.wall);
        let (result, replaced) = match precedence {
            Precedence::Repeated => return without_effect("the order is in force"),
            Precedence::Loses(defeat) => (Err(superseded(&defeat)), None),
            Precedence::Wins(_) if self.is_about_to_dial(subject) => {
                (Err(superseded(&Defeat::Workflow)), None)
            }
            Precedence::Wins(replaced) => (self.apply_late_order(order, now), replaced),
        };

        let incident = format!("late-order-{site}-{}", given_at.as_millisecond());
        let given = format!(
            "`{shown}`, which {} gave while {site} was cut off,",
            handed.order.owner
        );
        if let Err(why) = &result {
            self.report_dropped_order(&incident, format!("{given} is no longer in force: {why}"));
            return result;
        }

        self.storage
            .stamp(&self.setup, &self.traffic, &handed.order, site, given_at);
        if let Some(OrderStamp { owner, site, .. }) = replaced {
            let reason =
                format!("the order of {owner} at {site} is no longer in force: {given} came later");
            self.report_dropped_order(&incident, reason);
        }
        result
    }

    /// How an order relates to the stored value of its subject; `None` unless it is an order on
    /// traffic.
    fn precedence(
        &self,
        handed: &ForwardedOrder,
        site: &str,
        given_at: Timestamp,
    ) -> Option<Precedence> {
        self.storage.sites()?.precedence(handed, site, given_at)
    }

    /// Whether `subject` is a dial that an open execution has yet to set.
    fn is_about_to_dial(&self, subject: StateKey<'_>) -> bool {
        let StateKey::Dial(service) = subject else {
            return false;
        };
        self.engine.dials_ahead().any(|(name, _)| name == service)
    }

    /// Applies a late order that has precedence, if the safety checks allow it now.
    fn apply_late_order(&mut self, mut order: Order, now: Now) -> Result<Pending, Refused> {
        let mut replaced = None;
        match &mut order.what {
            // The writer may have moved while the site was cut off. The operator could not know
            // that, so the order's permission to send clients to a standby no longer counts.
            OrderKind::Dial { even_if, .. } => even_if.standby = false,
            OrderKind::Override {
                region,
                even_if_overloaded,
                ..
            } => {
                // The site has checked the load before it drained the region. The load has moved
                // since then, so the check cannot be repeated.
                *even_if_overloaded = true;

                // The order would be refused while the region has an override of another kind. The
                // present override is therefore ended, and restored if the order is refused anyway.
                let region = self.situation().region(region)?;
                if let Some(previous) = self.traffic.end_override(region) {
                    replaced = Some((region, previous));
                }
            }
            _ => {}
        }

        let result = self.apply_order(order, now);
        if result.is_err()
            && let Some((region, previous)) = replaced
        {
            self.traffic.set_override(region, previous);
        }

        result
    }

    fn report_dropped_order(&mut self, incident: &str, reason: String) {
        let message = format!("Traffic may have moved: {reason}");
        self.emit([Notice::new(incident, "dropped", &message, false).stored()]);
        self.events.push(Event::OrderDropped { reason });
    }
}

fn superseded(defeat: &Defeat) -> Refused {
    RefusedKind::Superseded.because(defeat.to_string())
}
