//! What the site does at which an order is given: it forwards the order, or applies it alone.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp, stable_hash};
use pointsman_order::{Accepted, Order, OrderKind, Refused, RefusedKind, Reply};
use pointsman_routing::Setup;
use pointsman_stored::StateKey;
use pointsman_workflow::{By, Engine, OrderVerb};

use super::{Answer, Handed, Ticket, restriction, take_where};
use crate::Event;
use crate::idempotency::Claim;
use crate::reply::{Pending, Replies};
use crate::sites::content::read;
use crate::sites::late::{Revision, Stamp, subject};
use crate::sites::{OWED, Sites};
use crate::storage::Storage;
use crate::updates::Ledger;

/// Follows the result of an order that was read from the store.
pub(crate) const UNCONFIRMED: &str = "\nthe leader site stored the order, but did not confirm it; `pointsman status` shows what is in force now";

/// How long an order waits for the leader, in addition to the lease after which a dead leader is replaced.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(10);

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
        claim: Option<&Claim>,
        now: Now,
    ) -> Result<Option<Pending>, Refused> {
        if let OrderKind::AdoptCopy { site } = &order.what {
            return self.choose_copy(setup, site, order, now).map(Some);
        }
        let needs_leader = self.needs_leader(engine, order, claim)?;
        let Some(sites) = self.sites.as_mut().filter(|_| needs_leader) else { return Ok(None) };
        let handed = Handed::new(order, claim, now.wall, &sites.copy);
        Ok(Some(Pending::Leader(sites.ask(handed, now.mono))))
    }

    /// Whether another site must carry out an order.
    ///
    /// # Errors
    /// No site can.
    pub(crate) fn needs_leader(
        &self,
        engine: &Engine,
        order: &Order,
        claim: Option<&Claim>,
    ) -> Result<bool, Refused> {
        let Some(sites) = self.sites.as_ref().filter(|sites| !sites.leads()) else { return Ok(false) };
        if matches!(order.what, OrderKind::DrainSite { .. } | OrderKind::ReleaseSite { .. })
            && let Some(leader) = sites.leader_without_site_drains()
        {
            return Err(RefusedKind::Unavailable.because(format!(
                "the leader site {leader} runs a release that is too old to drain or release sites, so nothing was done: upgrade {leader}"
            )));
        }
        if let OrderKind::DrainPart { .. } = order.what {
            sites.check_all_read_part_drains()?;
        }
        match (sites.cut_off(), sites.alone()) {
_ if order.what == OrderKind::StartEmpty || order.what.is_about_access() => Ok(false),
            (Some(_), _) if may_be_owed(&order.what) => Ok(false),
            (_, Some(why)) => {
                Err(RefusedKind::Unavailable.because(format!("this order needs the shared store, which cannot be reached: {why}")))
            }
            (Some(why), None) => Err(RefusedKind::Unavailable.because(format!("this order needs the shared store: {why}"))),
            (None, None) if order.what == OrderKind::Adopt => {
                let leader = sites.leader().unwrap_or_else(|| "the leader site".to_owned());
                Err(RefusedKind::Conflict.because(format!("only {leader} reads the fencing tokens of the databases: give this order there")))
            }
            (None, None) => match (sites.outdated_leader(), restriction(order, claim)) {
                (Some(leader), Some((ignored, instead))) => Err(RefusedKind::Unavailable.because(format!(
                    "the leader site {leader} runs a release that is too old to check {ignored}, so nothing was done: upgrade {leader}, or {instead}"
                ))),
                _ if sites.has_lenient_leader() => check_approver(engine, order).map(|()| true),
                _ => Ok(true),
            },
        }
    }

    /// Keeps an order that was carried out here until the store has it. Returns why it applies only at this site.
    pub(crate) fn owe(
        &mut self,
        order: &Order,
        claim: Option<&Claim>,
        ticket: Ticket,
        given: Timestamp,
        now: Now,
    ) -> Option<String> {
        let sites = self.sites.as_mut().filter(|_| subject(&order.what).is_some())?;
        let handed = Handed { alone_since: Some(given), ..Handed::new(order, claim, given, &sites.copy) };
        if sites.leads() {
            let orders = &mut sites.orders;
            orders.unwritten.extend(ticket.is_owed.then_some((ticket.round, handed)));
            return None;
        }
        let why = match sites.alone() {
            Some(why) => format!("the shared store cannot be reached ({why})"),
            None if sites.cut_off().is_some() => {
                "the shared state cannot be used (see `pointsman status`)".to_owned()
            }
            None => "no leader has answered".to_owned(),
        };
        sites.orders.owe(handed);
        self.keep_owed();
        self.ask_for_owed(now);
        Some(format!("{why}; the other sites get it as soon as possible"))
    }

    /// Stores the owed orders.
    pub(crate) fn keep_owed(&mut self) {
        if let Some(Sites { orders, .. }) = &mut self.sites {
            let unwritten = orders.unwritten.iter().map(|(_, handed)| handed);
            let owed: Vec<&Handed> = orders.owed.iter().chain(unwritten).collect();
            self.outbox.set(OWED, Some(&owed).filter(|owed| !owed.is_empty()));
            orders.is_list_stale = !orders.unwritten.is_empty();
        }
    }

    /// Hands the owed orders to the leader, if the store can be used.
    pub(crate) fn ask_for_owed(&mut self, now: Now) {
        let Some(sites) = self.sites.as_mut().filter(|sites| sites.cut_off().is_none()) else { return };
        for handed in sites.orders.owed.clone() {
            if !sites.orders.asking.values().any(|(asked, _)| *asked == handed) {
                sites.ask(handed, now.mono);
            }
        }
    }

    /// Takes the leader's reply to an order. Returns the order if this site has applied it alone.
    pub(crate) fn record_leader_reply(
        &mut self,
        replies: &mut Replies,
        events: &mut Vec<Event>,
        key: &str,
        text: Option<&str>,
    ) -> Option<OrderKind> {
        let (sites, text) = self.sites.as_mut().zip(text)?;
        sites.own.push((key.to_owned(), None));
        let key = key.replacen("answers/", "orders/", 1);
        let (handed, _) = sites.orders.asking.remove(&key)?;
        let unreadable = || Err(Refused::outcome_unknown("the leader's answer cannot be read"));
        let reply = read::<Answer>(text).map_or_else(unreadable, Reply::from);
        if handed.alone_since.is_none() {
            replies.end_leader_wait(&key, Pending::Nothing(reply));
            return None;
        }
        sites.orders.owed.retain(|owed| *owed != handed);
        if let Err(refused) = reply {
            events.push(Event::OrderDropped { reason: refused.message });
        }
        self.keep_owed();
        Some(handed.order.what)
    }

    /// The write that will hold an order that is carried out now.
    pub(crate) fn ticket(&self, what: &OrderKind) -> Ticket {
        let shared = self.sites.as_ref().filter(|sites| sites.leads() && !what.is_about_access());
        Ticket {
            epoch: shared.map(|_| self.epoch),
            round: shared.map_or(&self.outbox, |sites| &sites.outbox).ticket(),
            is_owed: may_be_owed(what),
            commits: None,
            service: if let OrderKind::Dial { service, .. } = what {
                Some(stable_hash(service.as_bytes()))
            } else {
                None
            },
        }
    }

    /// The reply to an order that is in force, once the order is written or cannot be. `None`: not yet.
    pub(crate) fn reply_if_written(
        &mut self,
        setup: &Setup,
        updates: &Ledger,
        accepted: &Accepted,
        ticket: Ticket,
        now: Mono,
    ) -> Option<Reply> {
        let failure = self.storeless.as_deref().or(self.outbox.failing());
        let Some((sites, epoch)) = self.sites.as_ref().zip(ticket.epoch) else {
            let Some(why) = failure else {
                let is_served = ticket.commits <= Some(updates.served.commits);
                return (is_served && self.outbox.has_written(ticket.round)).then(|| Ok(accepted.clone()));
            };
            return Some(Ok(accepted.clone().not_stored(why)));
        };
        if sites.leads() && epoch == self.epoch {
            return self.confirm(setup, updates, accepted, ticket, now);
        }
        let ended = sites.orders.ended.as_ref().filter(|(ended, ..)| *ended == epoch);
        if ticket.commits.is_none() && ended.is_some_and(|(_, outbox, _)| outbox.has_written(ticket.round)) {
            return Some(Ok(accepted.clone()));
        }
        let lost = format!("this site has lost leadership ({})", ended.map_or("", |(.., why)| why));
        if !ticket.is_owed {
            return Some(Err(Refused::outcome_unknown(&lost)));
        }
        // The order is acknowledged once this site's own disk has it.
        let is_kept = self.outbox.state().get(OWED).is_none() && self.outbox.is_settled();
        let local = |why: &str| accepted.clone().only_at(&sites.name, why);
        match failure {
            Some(why) => Some(Ok(local(&lost).not_stored(why))),
            None => is_kept.then(|| Ok(local(&format!("{lost}; the next leader gets it")))),
        }
    }

    /// Whether an unanswered order may be applied at this site alone.
    pub(crate) fn may_apply_alone(&self, handed: &Handed) -> bool {
        let what = &handed.order.what;
        let stored =
            self.sites.as_ref().zip(subject(what)).map(|(sites, key)| Revision::of(sites.current(), key));
        may_be_owed(what) && stored == handed.base
    }
}

/// A leader of an earlier release would count a person again who has already approved with a credential.
fn check_approver(engine: &Engine, order: &Order) -> Result<(), Refused> {
    let OrderKind::Steer { of, verb: OrderVerb::Approve, .. } = &order.what else { return Ok(()) };
    let by = By { who: order.owner.clone(), why: order.reason.clone() };
    let approval = pointsman_workflow::Order { of: of.clone(), what: OrderVerb::Approve, by };
    engine.check_order(None, approval).map(drop).map_err(Refused::from)
}

/// The current time by the clock that an order's expiry was set by.
pub(crate) fn clock_of(sites: Option<&Sites>, subject: StateKey<'_>, now: Now) -> Now {
    let Some(sites) = sites.filter(|sites| !sites.orders.owes(subject)) else { return now };
    let stamp: Option<Stamp> = sites.current().get(StateKey::Ordered(&subject.to_string()));
    let dial = if let StateKey::Dial(service) = subject { sites.dials.get(service) } else { None };
    // A workflow may have set the dial since.
    let token = dial.and_then(|stored| stored.dial.as_ref()).map(|dial| dial.token);
    stamp.filter(|stamp| stamp.token == token).map_or(now, |stamp| sites.now_at(&stamp.site, now))
}

impl Sites {
    pub(crate) fn check_all_read_part_drains(&self) -> Result<(), Refused> {
        let Some((site, _)) =
            self.peers.reports.iter().find(|(site, it)| !it.reads_part_drains && **site != self.name)
        else {
            return Ok(());
        };
        Err(RefusedKind::Unavailable.because(format!(
            "{site} runs a release that would ignore this drain, so nothing was done: upgrade {site}"
        )))
    }

    /// Hands an order to the leader. Returns its key.
    fn ask(&mut self, handed: Handed, now: Mono) -> String {
        self.orders.asked += 1;
        // The leader takes waiting orders in the order of their keys.
        let key = format!("orders/{}/{}-{:012}", self.name, self.embedded.epoch, self.orders.asked);
        self.own.push((key.clone(), Some(handed.text())));
        self.orders.asking.insert(key.clone(), (handed, now));
        key
    }

    pub(crate) fn now_at(&self, site: &str, now: Now) -> Now {
        if site == self.name { now } else { self.clocks.now_at(site, now) }
    }

    /// Takes orders back from the leader.
    pub(crate) fn withdraw(
        &mut self,
        is_withdrawn: impl Fn(&str, Mono) -> bool,
    ) -> BTreeMap<String, (Handed, Mono)> {
        let withdrawn = take_where(&mut self.orders.asking, |key, (_, at)| is_withdrawn(key, *at));
        self.own.extend(withdrawn.keys().map(|key| (key.clone(), None)));
        withdrawn
    }

    /// The orders that an earlier leader has taken and not answered.
    pub(crate) fn take_orphans(&mut self) -> BTreeMap<String, u64> {
        let (epoch, orders) = (self.head().map_or(0, |head| head.epoch), &mut self.orders);
        orders.taken.retain(|key, _| orders.asking.contains_key(key));
        take_where(&mut orders.taken, |_, taken| *taken < epoch)
    }
}

/// Whether a site may apply an order alone. Switching automation on is not safe without the others.
fn may_be_owed(what: &OrderKind) -> bool {
    subject(what).is_some() && *what != OrderKind::AutomationOn
}
