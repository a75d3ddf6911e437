//! What the site does at which an order is given: it forwards the order, or applies it alone.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_order::{Accepted, KeyClaim, Order, OrderKind, Refused, RefusedKind, Reply};
use pointsman_routing::Setup;
use pointsman_store_protocol::{Outbox, StateKey};
use pointsman_workflow::{By, Engine, OrderVerb};

use super::{Answer, Handed, Ticket, may_be_owed, restriction, take_where};
use crate::change::{LocalWrite, SitesChange, local_write};
use crate::content::read;
use crate::isolated_orders::{OrderStamp, Revision, subject};
use crate::{OWED, Sites};

/// Follows the result of an order that was read from the store.
pub const UNCONFIRMED: &str = "\nthe leader site stored the order, but did not confirm it; \
                               `pointsman status` shows what is in force now";

/// How long an order waits for the leader, in addition to the lease after which a dead leader is
/// replaced.
pub const LEADER_WAIT: Duration = Duration::from_secs(10);

impl Sites {
    /// Hands an order to the leader. Returns the key under which its reply arrives.
    pub fn hand_over(&mut self, order: &Order, claim: Option<&KeyClaim>, now: Now) -> String {
        self.ask(Handed::new(order, claim, now.wall, &self.copy), now.mono)
    }

    /// Whether another site must carry out an order.
    ///
    /// # Errors
    /// No site can.
    pub fn needs_leader(
        &self,
        engine: &Engine,
        order: &Order,
        claim: Option<&KeyClaim>,
    ) -> Result<bool, Refused> {
        if self.leads() {
            return Ok(false);
        }

        if matches!(
            order.what,
            OrderKind::DrainSite { .. } | OrderKind::ReleaseSite { .. }
        ) && let Some(leader) = self.leader_without_site_drains()
        {
            return Err(RefusedKind::Unavailable.because(format!(
                "the leader site {leader} runs a release that is too old to drain or release \
                 sites, so nothing was done: upgrade {leader}"
            )));
        }

        if let OrderKind::DrainPart { .. } = order.what {
            self.check_all_read_part_drains()?;
        }

        match (self.cut_off(), self.alone()) {
            _ if order.what == OrderKind::StartEmpty || order.what.is_about_access() => Ok(false),
            (Some(_), _) if may_be_owed(&order.what) => Ok(false),
            (_, Some(why)) => {
                Err(RefusedKind::Unavailable.because(format!("this order needs the shared store, which cannot be reached: {why}")))
            }
            (Some(why), None) => Err(RefusedKind::Unavailable.because(format!("this order needs the shared store: {why}"))),
            (None, None) if order.what == OrderKind::Adopt => {
                let leader = self.leader().unwrap_or_else(|| "the leader site".to_owned());
                Err(RefusedKind::Conflict.because(format!("only {leader} reads the fencing tokens \
                                                           of the databases: give this order there")))
            }
            (None, None) => match (self.outdated_leader(), restriction(order, claim)) {
                (Some(leader), Some((ignored, instead))) => Err(RefusedKind::Unavailable.because(format!(
                    "the leader site {leader} runs a release that is too old to check {ignored}, \
                     so nothing was done: upgrade {leader}, or {instead}"
                ))),
                _ if self.has_lenient_leader() => check_approver(engine, order).map(|()| true),
                _ => Ok(true),
            },
        }
    }

    /// Keeps an order that was carried out here until the store has it. Returns why it applies only
    /// at this site.
    pub fn owe(
        &mut self,
        order: &Order,
        claim: Option<&KeyClaim>,
        ticket: Ticket,
        given: Timestamp,
        now: Now,
    ) -> Option<(String, LocalWrite)> {
        subject(&order.what)?;
        let handed = Handed {
            alone_since: Some(given),
            ..Handed::new(order, claim, given, &self.copy)
        };
        if self.leads() {
            let orders = &mut self.orders;
            orders
                .unwritten
                .extend(ticket.is_owed.then_some((ticket.round, handed)));
            return None;
        }

        let why = match self.alone() {
            Some(why) => format!("the shared store cannot be reached ({why})"),
            None if self.cut_off().is_some() => {
                "the shared state cannot be used (see `pointsman status`)".to_owned()
            }
            None => "no leader has answered".to_owned(),
        };

        self.orders.owe(handed);
        self.ask_for_owed(now);
        Some((
            format!("{why}; the other sites get it as soon as possible"),
            self.keep_owed(),
        ))
    }

    /// The write that stores the owed orders.
    pub(crate) fn keep_owed(&mut self) -> LocalWrite {
        self.orders.is_list_stale = !self.orders.unwritten.is_empty();
        let unwritten = self.orders.unwritten.iter().map(|(_, handed)| handed);
        let owed: Vec<&Handed> = self.orders.owed.iter().chain(unwritten).collect();
        local_write(OWED, Some(&owed).filter(|owed| !owed.is_empty()))
    }

    /// Hands the owed orders to the leader, if the store can be used.
    pub fn ask_for_owed(&mut self, now: Now) {
        if self.cut_off().is_some() {
            return;
        }
        for handed in self.orders.owed.clone() {
            if !self
                .orders
                .asking
                .values()
                .any(|(asked, _)| *asked == handed)
            {
                self.ask(handed, now.mono);
            }
        }
    }

    pub(crate) fn take_leader_reply(&mut self, key: &str, text: Option<&str>) -> Vec<SitesChange> {
        let Some(text) = text else { return Vec::new() };
        self.own.push((key.to_owned(), None));
        let key = key.replacen("answers/", "orders/", 1);
        let Some((handed, _)) = self.orders.asking.remove(&key) else {
            return Vec::new();
        };

        let unreadable = || {
            Err(Refused::outcome_unknown(
                "the leader's answer cannot be read",
            ))
        };
        let reply = read::<Answer>(text).map_or_else(unreadable, Reply::from);
        if handed.alone_since.is_none() {
            return vec![SitesChange::Reply(key, reply)];
        }

        self.orders.owed.retain(|owed| *owed != handed);
        let refusal = reply.err().map(|refused| refused.message);
        vec![
            SitesChange::Store(self.keep_owed()),
            SitesChange::OwedOrderSettled(handed.order.what, refusal),
        ]
    }

    /// The reply to an order of the current term; `None` until it is written and in force at the
    /// connected sites.
    pub fn reply_in_term(
        &mut self,
        setup: &Setup,
        accepted: &Accepted,
        ticket: Ticket,
        now: Mono,
    ) -> Option<Reply> {
        Some(match ticket.commits {
            Some(commits) => match self.confirm_updates(setup, commits, now)? {
                Ok(()) => Ok(accepted.clone()),
                Err(why) => Err(RefusedKind::OutcomeUnknown.because(why)),
            },
            None => Ok(Accepted::stored(self.confirm(
                &accepted.message,
                ticket.epoch?,
                ticket,
                now,
            )?)),
        })
    }

    /// The reply to an order of a term that has ended; `None` until this site's own disk has the
    /// order. `local`: the writes to that disk. `failure`: why they fail.
    pub fn reply_after_term(
        &self,
        accepted: &Accepted,
        ticket: Ticket,
        local: &Outbox,
        failure: Option<&str>,
    ) -> Option<Reply> {
        let ended = self
            .orders
            .ended
            .as_ref()
            .filter(|(ended, ..)| Some(*ended) == ticket.epoch);
        if ticket.commits.is_none()
            && ended.is_some_and(|(_, outbox, _)| outbox.has_written(ticket.round))
        {
            return Some(Ok(accepted.clone()));
        }

        let lost = format!(
            "this site has lost leadership ({})",
            ended.map_or("", |(.., why)| why)
        );
        if !ticket.is_owed {
            return Some(Err(Refused::outcome_unknown(&lost)));
        }

        let only_here = |why: &str| accepted.clone().only_at(&self.name, why);
        match failure {
            Some(why) => Some(Ok(only_here(&lost).not_stored(why))),
            None => local
                .is_settled()
                .then(|| Ok(only_here(&format!("{lost}; the next leader gets it")))),
        }
    }

    /// Whether an unanswered order may be applied at this site alone.
    pub fn may_apply_alone(&self, handed: &Handed) -> bool {
        let what = &handed.order.what;
        let stored = subject(what).map(|key| Revision::of(self.current(), key));
        may_be_owed(what) && stored == handed.base
    }
}

/// A leader of an earlier release would count a person again who has already approved with a
/// credential.
fn check_approver(engine: &Engine, order: &Order) -> Result<(), Refused> {
    let OrderKind::Steer {
        of,
        verb: OrderVerb::Approve,
        ..
    } = &order.what
    else {
        return Ok(());
    };

    let by = By {
        who: order.owner.clone(),
        why: order.reason.clone(),
    };
    let approval = pointsman_workflow::ExecutionOrder {
        of: of.clone(),
        what: OrderVerb::Approve,
        by,
    };
    engine
        .check_order(None, approval)
        .map(drop)
        .map_err(Refused::from)
}

/// The current time by the clock that an order's expiry was set by.
pub fn clock_of(sites: Option<&Sites>, subject: StateKey<'_>, now: Now) -> Now {
    let Some(sites) = sites.filter(|sites| !sites.orders.owes(subject)) else {
        return now;
    };

    let stamp: Option<OrderStamp> = sites.current().get(StateKey::Ordered(&subject.to_string()));
    let dial = if let StateKey::Dial(service) = subject {
        sites.dials.get(service)
    } else {
        None
    };

    // A workflow may have set the dial since.
    let token = dial
        .and_then(|stored| stored.dial.as_ref())
        .map(|dial| dial.token);
    stamp
        .filter(|stamp| stamp.token == token)
        .map_or(now, |stamp| sites.now_at(&stamp.site, now))
}

impl Sites {
    /// Refuses the drain of an address or a service while a connected site would ignore it.
    pub fn check_all_read_part_drains(&self) -> Result<(), Refused> {
        let Some((site, _)) = self
            .peers
            .reports
            .iter()
            .find(|(site, it)| !it.reads_part_drains && **site != self.name)
        else {
            return Ok(());
        };
        Err(RefusedKind::Unavailable.because(format!(
            "{site} runs a release that would ignore this drain, so nothing was done: upgrade \
             {site}"
        )))
    }

    /// Hands an order to the leader. Returns its key.
    fn ask(&mut self, handed: Handed, now: Mono) -> String {
        self.orders.asked += 1;

        // The leader takes waiting orders in the order of their keys.
        let key = format!(
            "orders/{}/{}-{:012}",
            self.name, self.embedded.epoch, self.orders.asked
        );
        self.own.push((key.clone(), Some(handed.text())));
        self.orders.asking.insert(key.clone(), (handed, now));
        key
    }

    /// The current time by a site's clock.
    pub fn now_at(&self, site: &str, now: Now) -> Now {
        if site == self.name {
            now
        } else {
            self.clocks.now_at(site, now)
        }
    }

    /// Takes orders back from the leader.
    pub fn withdraw(
        &mut self,
        is_withdrawn: impl Fn(&str, Mono) -> bool,
    ) -> BTreeMap<String, (Handed, Mono)> {
        let withdrawn = take_where(&mut self.orders.asking, |key, (_, at)| {
            is_withdrawn(key, *at)
        });
        self.own
            .extend(withdrawn.keys().map(|key| (key.clone(), None)));
        withdrawn
    }

    /// The orders that an earlier leader has taken and not answered.
    pub fn take_orphans(&mut self) -> BTreeMap<String, u64> {
        let epoch = self.head().map_or(0, |head| head.epoch);
        let orders = &mut self.orders;
        orders
            .taken
            .retain(|key, _| orders.asking.contains_key(key));
        take_where(&mut orders.taken, |_, taken| *taken < epoch)
    }
}
