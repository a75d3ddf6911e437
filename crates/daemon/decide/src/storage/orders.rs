//! Chooses the site and the store for an order, and determines when it can be answered.

use pointsman_base::{Mono, Now, Timestamp, no_such};
use pointsman_order::{Accepted, KeyClaim, Order, OrderKind, Refused, RefusedKind, Reply};
use pointsman_routing::{Setup, Traffic};
use pointsman_sites::{Sites, Ticket};
use pointsman_workflow::{Engine, Receipt};

use crate::Storage;
use crate::storage::update_log::UpdateLog;

impl Storage {
    /// Decides which site carries out an order. `None`: this one.
    ///
    /// # Errors
    /// The order needs a store that cannot be used.
    pub(crate) fn hand_over(
        &mut self,
        setup: &Setup,
        engine: &Engine,
        order: &Order,
        claim: Option<&KeyClaim>,
        now: Now,
    ) -> Result<Option<Pending>, Refused> {
        if let OrderKind::AdoptCopy { site } = &order.what {
            let unshared = || "the sites share no store, so there is no copy to choose".to_owned();
            let key = self
                .sites_mut()
                .ok_or_else(unshared)
                .map_err(Refused::conflict)?
                .choose_copy(setup, site, order, now)?;
            return Ok(Some(Pending::Leader(key)));
        }

        let needs_leader = self.needs_leader(engine, order, claim)?;
        let sites = if needs_leader { self.sites_mut() } else { None };
        Ok(sites.map(|sites| Pending::Leader(sites.hand_over(order, claim, now))))
    }

    /// Whether another site must carry out an order.
    ///
    /// # Errors
    /// No site can.
    pub(crate) fn needs_leader(
        &self,
        engine: &Engine,
        order: &Order,
        claim: Option<&KeyClaim>,
    ) -> Result<bool, Refused> {
        self.sites()
            .map_or(Ok(false), |sites| sites.needs_leader(engine, order, claim))
    }

    /// Records who gave an order on traffic that was just carried out.
    pub(crate) fn stamp(
        &mut self,
        setup: &Setup,
        traffic: &Traffic,
        order: &Order,
        site: &str,
        at: Timestamp,
    ) {
        if let Some(sites) = &mut self.sites {
            sites.stamp(setup, traffic, order, site, at);
        }
    }

    /// Keeps an order that was carried out here until the store has it. Returns why it applies only
    /// at this site.
    pub(crate) fn owe(
        &mut self,
        order: &Order,
        claim: Option<&KeyClaim>,
        ticket: Ticket,
        given: Timestamp,
        now: Now,
    ) -> Option<String> {
        let (why, write) = self.sites_mut()?.owe(order, claim, ticket, given, now)?;
        self.outbox.extend([write]);
        Some(why)
    }

    /// The write that will hold an order that is carried out now.
    pub(crate) fn ticket(&self, what: &OrderKind) -> Ticket {
        match self
            .sites()
            .filter(|sites| sites.leads() && !what.is_about_access())
        {
            Some(sites) => Ticket::new(what, sites.outbox(), Some(self.epoch)),
            None => Ticket::new(what, &self.outbox, None),
        }
    }

    /// The reply to an order that is in force, once the order is written or cannot be. `None`: not
    /// yet.
    pub(crate) fn reply_if_written(
        &mut self,
        setup: &Setup,
        updates: &UpdateLog,
        accepted: &Accepted,
        ticket: Ticket,
        now: Mono,
    ) -> Option<Reply> {
        let failure = self.storeless.as_deref().or(self.outbox.failing());
        let is_served = ticket.is_served(updates.served.commits);
        match (self.sites.as_mut().zip(ticket.epoch()), failure) {
            (None, None) => {
                (is_served && ticket.is_written(&self.outbox)).then(|| Ok(accepted.clone()))
            }
            (None, Some(why)) => Some(Ok(accepted.clone().not_stored(why))),
            (Some((sites, epoch)), _) if sites.leads() && epoch == self.epoch => {
                is_served.then(|| sites.reply_in_term(setup, accepted, ticket, now))?
            }
            (Some((sites, _)), _) => {
                sites.reply_after_term(accepted, ticket, &self.outbox, failure)
            }
        }
    }

    /// Whether one write can hold another answer together with its order's effect.
    pub(crate) fn has_room_for_answer(&self) -> bool {
        self.sites().is_none_or(Sites::has_room_for_answer)
    }

    /// Refuses an order whose client relies on an answer that cannot be stored.
    pub(crate) fn check_room_for_answer(&self, claim: &KeyClaim) -> Result<(), Refused> {
        if claim.is_chosen() && !self.has_room_for_answer() {
            let why = "too many orders wait for the shared store: give this one again in a moment";
            return Err(RefusedKind::Unavailable.because(why));
        }
        Ok(())
    }

    pub(crate) fn check_site_name(&self, setup: &Setup, site: &str) -> Result<(), Refused> {
        let config = &setup.config;
        if !config.sites.iter().any(|known| known == site) {
            return Err(RefusedKind::NotFound.because(no_such(
                "site",
                site,
                &Vec::from_iter(config.sites.iter().map(String::as_str)),
            )));
        }

        if self.is_shared() || site == config.site.name {
            Ok(())
        } else {
            Err(RefusedKind::Invalid.because(format!(
                "the sites share no store: give this order at {site}"
            )))
        }
    }
}

/// What the reply to an order waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Pending {
    /// The order is in force, and this write will hold it.
    Write(Accepted, Ticket),
    /// Like `Write`, but the reply first waits for the other sites to apply a revocation, at most
    /// until this time.
    Sites(Accepted, Ticket, Mono),
    /// The order is in force once the workflow engine has journaled it.
    Engine(Receipt),
    /// Another site carries out the order with this key.
    Leader(String),
    Nothing(Reply),
}

impl Pending {
    /// The reply to an order that is in force already.
    pub(crate) fn into_message(self) -> String {
        if let Self::Write(accepted, _) = self {
            accepted.message
        } else {
            String::new()
        }
    }
}

impl From<Refused> for Pending {
    fn from(refused: Refused) -> Self {
        Self::Nothing(Err(refused))
    }
}
