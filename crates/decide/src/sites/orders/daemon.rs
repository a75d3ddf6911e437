//! Forwards orders to the leader, carries them out there, and confirms them.

use std::time::Duration;

use jiff::SignedDuration;
use pointsman_base::{Mono, Now, Timestamp, listed, stable_hash};
use pointsman_workflow::{By, OrderVerb};

use super::{Handed, Ticket, expiry, restriction, take_where};
use crate::idempotency::Claim;
use crate::keys::StateKey;
use crate::sites::content::{Key, read};
use crate::sites::late::{Defeat, Precedence, Revision, Stamp, precedence, subject};
use crate::sites::{OWED, Sites};
use crate::{Daemon, Event, Order, OrderKind, OrderResult, command};

/// How long the answer to an order waits for sites that are connected and have not applied it yet.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

/// How long an order waits for the leader, in addition to the lease after which a dead leader is replaced.
const LEADER_WAIT: Duration = Duration::from_secs(10);

impl Daemon {
    /// Decides which site carries out an order. `None`: this one.
    ///
    /// # Errors
    /// The order needs a store that cannot be used.
    pub(crate) fn hand_over(
        &mut self,
        order: &Order,
        claim: Option<&Claim>,
        now: Now,
    ) -> Result<Option<OrderResult>, String> {
        if let OrderKind::AdoptCopy { site } = &order.what {
            return self.choose_copy(site, order, now).map(Some);
        }
        let needs_leader = self.needs_leader(order, claim)?;
        let Some(sites) = self.sites.as_mut().filter(|_| needs_leader) else { return Ok(None) };
        let handed = Handed { order: order.clone(), alone_since: None, base: None, claim: claim.cloned() };
        Ok(Some(OrderResult::Asked(sites.ask(handed, now.mono))))
    }

    /// Whether another site must carry out an order.
    ///
    /// # Errors
    /// No site can.
    pub(crate) fn needs_leader(&self, order: &Order, claim: Option<&Claim>) -> Result<bool, String> {
        let Some(sites) = self.sites.as_ref().filter(|sites| !sites.leads()) else { return Ok(false) };
        if matches!(order.what, OrderKind::DrainSite { .. } | OrderKind::ReleaseSite { .. })
            && let Some(leader) = sites.leader_without_site_drains()
        {
            return Err(format!(
                "the leader site {leader} runs a release that is too old to drain or release sites, so nothing was done: upgrade {leader}"
            ));
        }
        match (sites.cut_off(), sites.alone()) {
            (Some(_), _) if may_be_owed(&order.what) => Ok(false),
            (_, Some(why)) => {
                Err(format!("this order needs the shared store, which cannot be reached: {why}"))
            }
            (Some(why), None) => Err(format!("this order needs the shared store: {why}")),
            (None, None) if order.what == OrderKind::Adopt => {
                let leader = sites.leader().unwrap_or_else(|| "the leader site".to_owned());
                Err(format!("only {leader} reads the fencing tokens of the databases: give this order there"))
            }
            (None, None) => match (sites.outdated_leader(), restriction(order, claim)) {
                (Some(leader), Some((ignored, instead))) => Err(format!(
                    "the leader site {leader} runs a release that is too old to check {ignored}, so nothing was done: upgrade {leader}, or {instead}"
                )),
                (Some(_), None) => self.check_approver(order).map(|()| true),
                (None, _) => Ok(true),
            },
        }
    }

    /// A leader of an earlier release would count a person again who has already approved with a credential.
    fn check_approver(&self, order: &Order) -> Result<(), String> {
        let OrderKind::Steer { of, word: OrderVerb::Approve, .. } = &order.what else { return Ok(()) };
        let by = By { who: order.owner.clone(), why: order.reason.clone() };
        let approval = pointsman_workflow::Order { of: of.clone(), what: OrderVerb::Approve, by };
        self.engine.check_order(None, approval).map(drop).map_err(|why| why.to_string())
    }

    /// Keeps an order that was carried out here until the store has it. Returns what the operator must know.
    pub(crate) fn owe(
        &mut self,
        order: &Order,
        claim: Option<&Claim>,
        ticket: Ticket,
        now: Now,
    ) -> Option<String> {
        let sites = self.sites.as_mut()?;
        let base = Some(Revision::of(&sites.copy, subject(&order.what)?));
        let handed =
            Handed { order: order.clone(), alone_since: Some(now.wall), base, claim: claim.cloned() };
        if sites.leads() {
            let site = sites.name.clone();
            self.stamp(&handed.order, &site, now.wall);
            let orders = &mut self.sites.as_mut()?.orders;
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
        let remark = format!(
            "\nthe order applies only at {}: {why}; the other sites get it as soon as possible",
            sites.name
        );
        sites.orders.owe(handed);
        self.keep_owed();
        self.ask_for_owed(now);
        Some(remark)
    }

    /// Stores the owed orders.
    pub(in crate::sites) fn keep_owed(&mut self) {
        if let Some(Sites { orders, .. }) = &mut self.sites {
            let unwritten = orders.unwritten.iter().map(|(_, handed)| handed);
            let owed: Vec<&Handed> = orders.owed.iter().chain(unwritten).collect();
            self.outbox.set(OWED, Some(&owed).filter(|owed| !owed.is_empty()));
            orders.is_list_stale = !orders.unwritten.is_empty();
        }
    }

    /// Hands the owed orders to the leader, if the store can be used.
    pub(in crate::sites) fn ask_for_owed(&mut self, now: Now) {
        let Some(sites) = self.sites.as_mut().filter(|sites| sites.cut_off().is_none()) else { return };
        for handed in sites.orders.owed.clone() {
            if !sites.orders.asking.values().any(|(asked, _)| *asked == handed) {
                sites.ask(handed, now.mono);
            }
        }
    }

    /// Stops waiting for the leader's answers to orders, chosen by their key and the time of the handover. It is
    /// unknown whether a leader has them, so orders on traffic are at least applied locally.
    pub(in crate::sites) fn withdraw_orders(&mut self, is_withdrawn: impl Fn(&str, Mono) -> bool, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        let withdrawn = take_where(&mut sites.orders.asking, |key, (_, at)| is_withdrawn(key, *at));
        sites.own.extend(withdrawn.keys().map(|key| (key.clone(), None)));
        for (key, (handed, _)) in
            withdrawn.into_iter().filter(|(_, (handed, _))| handed.alone_since.is_none())
        {
            let result = match may_be_owed(&handed.order.what) {
                true => self.order_here(&handed.order, handed.claim.as_ref(), now).map(|done| match done {
                    OrderResult::Done { message: words, .. } => words,
                    OrderResult::Later(_) | OrderResult::Asked(_) => String::new(),
                }),
                false => Err(in_doubt("no leader has answered")),
            };
            self.sites.iter_mut().for_each(|sites| sites.orders.answer(key.clone(), result.clone()));
        }
    }

    /// Withdraws the orders that no leader has answered in time or will answer, and hands over again what is owed.
    pub(in crate::sites) fn withdraw_unanswered(&mut self, now: Now) {
        let lease = self.setup.config.store.etcd.as_ref().map_or(Duration::ZERO, |etcd| etcd.lease);
        let Some(sites) = &mut self.sites else { return };
        let (epoch, orders) = (sites.head().map_or(0, |head| head.epoch), &mut sites.orders);
        // An order on traffic keeps waiting, because withdrawing it would apply it a second time.
        orders
            .taken
            .retain(|key, _| orders.asking.get(key).is_some_and(|(it, _)| !may_be_owed(&it.order.what)));
        let orphans = take_where(&mut orders.taken, |_, taken| *taken < epoch);
        self.withdraw_orders(
            |key, at| orphans.contains_key(key) || now.mono.since(at) >= lease + LEADER_WAIT,
            now,
        );
        self.ask_for_owed(now);
    }

    /// Processes the leader's answer to an order of this site.
    pub(in crate::sites) fn record_leader_reply(&mut self, key: &str, text: Option<&str>, now: Now) {
        let Some((sites, text)) = self.sites.as_mut().zip(text) else { return };
        sites.own.push((key.to_owned(), None));
        let key = key.replacen("answers/", "orders/", 1);
        let Some((handed, _)) = sites.orders.asking.remove(&key) else { return };
        let result = read(text).unwrap_or_else(|| Err("the leader's answer cannot be read".to_owned()));
        if handed.alone_since.is_none() {
            return sites.orders.answer(key, result);
        }
        sites.orders.owed.retain(|owed| *owed != handed);
        if let Err(reason) = result {
            self.events.push(Event::OrderDropped { reason });
        }
        self.keep_owed();
        // The stored value was held back for the order.
        if let Some(subject) = subject(&handed.order.what).filter(|_| !self.decides()) {
            self.take_over(subject, now);
        }
    }

    /// The write that will hold an order that is carried out now.
    pub(crate) fn ticket(&self, what: &OrderKind) -> Ticket {
        let shared = self.sites.as_ref().filter(|sites| sites.leads());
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

    /// The answer to an order that is in force, once the order is written or cannot be. `None`: not yet.
    pub fn answer(&mut self, words: &str, ticket: Ticket, now: Mono) -> Option<Result<String, String>> {
        let Some((sites, epoch)) = self.sites.as_mut().zip(ticket.epoch) else {
            let Some(why) = self.storeless.as_deref().or(self.outbox.failing()) else {
                let is_served = ticket.commits <= Some(self.updates.served.commits);
                return (is_served && self.outbox.has_written(ticket.round)).then(|| Ok(words.to_owned()));
            };
            let (words, more) = words.split_at(words.find('\n').unwrap_or(words.len()));
            return Some(Ok(format!("{words}; not stored: a restart forgets it ({why}){more}")));
        };
        if sites.leads() && epoch == self.epoch {
            return self.confirm(words, ticket, now);
        }
        let ended = sites.orders.ended.as_ref().filter(|(ended, ..)| *ended == epoch);
        if ticket.commits.is_none() && ended.is_some_and(|(_, outbox, _)| outbox.has_written(ticket.round)) {
            return Some(Ok(words.to_owned()));
        }
        let why = ended.map_or("", |(.., why)| why);
        if !ticket.is_owed {
            return Some(Err(in_doubt(&format!("this site has lost leadership ({why})"))));
        }
        // The order is acknowledged once this site's own disk has it.
        let is_kept = self.outbox.state().get(OWED).is_none() && self.outbox.is_settled();
        let remark =
            format!("the order applies only at {}: this site has lost leadership ({why})", sites.name);
        match self.storeless.as_deref().or(self.outbox.failing()) {
            Some(why) => Some(Ok(format!("{words}; not stored: a restart forgets it ({why})\n{remark}"))),
            None => is_kept.then(|| Ok(format!("{words}\n{remark}; the next leader gets it"))),
        }
    }

    /// The leader's answer to an order; `None` until the order is written and in force at the connected sites.
    fn confirm(&mut self, words: &str, ticket: Ticket, now: Mono) -> Option<Result<String, String>> {
        match ticket.commits {
            Some(commits) => {
                self.confirm_updates(commits, now).map(|served| served.map(|()| words.to_owned()))
            }
            None => self.sites.as_mut()?.confirm(words, self.epoch, ticket, now).map(Ok),
        }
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
}

impl Daemon {
    /// Carries out what was waiting for a leader: this site's owed orders, and those in the store.
    pub(in crate::sites) fn carry_out_waiting(&mut self, owed: Vec<Handed>, now: Now) {
        let site = self.setup.config.site.name.clone();
        for handed in owed {
            if let (Ok(OrderResult::Done { ticket, .. }), Some(sites)) =
                (self.carry_out_handed(&handed, &site, now), &mut self.sites)
            {
                sites.orders.unwritten.push((ticket.round, handed));
            }
        }
        let mail = self.sites.as_ref().map(|sites| sites.orders.mail.clone()).unwrap_or_default();
        mail.into_iter().for_each(|(key, text)| self.carry_out(key, &text, now));
    }

    /// Carries out an order that a site has handed over.
    pub(in crate::sites) fn carry_out(&mut self, key: String, text: &str, now: Now) {
        let (Key::Order(site), Some(sites)) = (Key::parse(&key), &mut self.sites) else { return };
        // It is removed together with what it changes, so that no other leader carries it out again.
        sites.outbox.remove(&key);
        let differs = sites.peers.reports.get(site).is_some_and(|report| report.config != sites.digest);
        let result = match Handed::read(text) {
            Some(handed) => self.carry_out_handed(&handed, site, now),
            None => Err("the leader site runs a different version, and cannot read this order".to_owned()),
        };
        let (answer, Some(sites)) = (key.replacen("orders/", "answers/", 1), &mut self.sites) else { return };
        match result {
            Ok(OrderResult::Done { message: words, ticket }) => {
                sites.orders.answering.push((answer, words, ticket))
            }
            Ok(OrderResult::Later(receipt)) => drop(sites.orders.receipts.insert(receipt, answer)),
            Ok(OrderResult::Asked(_)) => {}
            Err(why) if differs => {
                let why = format!(
                    "{why}\n{} is the leader, and its configuration differs from that of {site}",
                    sites.name
                );
                sites.outbox.put(answer, &Err::<String, _>(why));
            }
            Err(why) => sites.outbox.put(answer, &Err::<String, _>(why)),
        }
    }

    /// Carries out an order that was given at `site`. The times in it are by that site's clock.
    fn carry_out_handed(&mut self, handed: &Handed, site: &str, now: Now) -> Result<OrderResult, String> {
        let what = &handed.order.what;
        let mut claim = handed.claim.as_ref();
        match claim.map_or(Ok(None), |claim| self.repeated_at_any_site(claim, what, now)) {
            Ok(Some(first)) => return Ok(first),
            Ok(None) if claim.is_some() && handed.alone_since.is_none() => self.check_room_for_answer()?,
            Ok(None) => {}
            // The operator was told that the order is in force, by a site that could not know the other use of the key.
            Err(_) if handed.alone_since.is_some() => claim = None,
            Err(why) => return Err(why),
        }
        let there = self.sites.as_ref().map_or(now, |sites| sites.now_at(site, now));
        let done = match handed.alone_since {
            Some(at) => self.admit_late(handed, site, at, there),
            None => {
                let done = self.carry_out_here(handed.order.clone(), there);
                done.inspect(|_| self.stamp(&handed.order, site, there.wall))
            }
        };
        // The next order may be compared with this one.
        self.share_state(now);
        match (claim, &done) {
            (Some(claim), Ok(result)) => self.keep_result(claim, what, result, now),
            // A repetition must not revive an order that has lost against a later one.
            (Some(claim), Err(why)) if handed.alone_since.is_some() => {
                let message = format!("the order was applied at {site}, and is no longer in force: {why}");
                self.keep_result(claim, what, &OrderResult::Done { message, ticket: self.ticket(what) }, now);
            }
            _ => {}
        }
        done
    }

    /// Admits an order again that `site` has applied alone since `at`, and reports the loser of a conflict.
    fn admit_late(
        &mut self,
        handed: &Handed,
        site: &str,
        at: Timestamp,
        now: Now,
    ) -> Result<OrderResult, String> {
        let mut order = handed.order.clone();
        let (Some(sites), Some(key)) = (&self.sites, subject(&handed.order.what)) else {
            return Err("only orders on traffic can be applied at a single site".to_owned());
        };
        let ticket = self.ticket(&order.what);
        let done = |words: &str| Ok(OrderResult::Done { message: words.to_owned(), ticket });
        if expiry(&mut order.what).is_some_and(|expires| *expires <= now.wall) {
            return done("the order has expired");
        }
        let late =
            Stamp { owner: order.owner.clone(), site: site.to_owned(), at, token: None, ended_because: None };
        let offset =
            |site: &str| sites.clocks.offset(site).or((site == sites.name).then_some(SignedDuration::ZERO));
        let is_contested =
            matches!(key, StateKey::Dial(service) if self.engine.dials_ahead().any(|it| it == service));
        let shown = command(&order.what, &order.reason, now.wall);
        let result = match precedence(&late, handed.base.as_ref(), &Revision::of(&sites.sent, key), offset) {
            Precedence::Repeated => return done("the order is in force"),
            Precedence::Loses(defeat) => Err(defeat.to_string()),
            Precedence::Wins(_) if is_contested => Err(Defeat::Workflow.to_string()),
            Precedence::Wins(replaced) => self.carry_out_late(order, now).map(|done| (done, replaced)),
        };
        let incident = format!("late-order-{site}-{}", at.as_millisecond());
        let given = format!("`{shown}`, which {} gave while {site} was cut off,", late.owner);
        match result {
            Ok((done, replaced)) => {
                self.stamp(&handed.order, site, at);
                if let Some(Stamp { owner, site, .. }) = replaced {
                    let reason =
                        format!("the order of {owner} at {site} is no longer in force: {given} came later");
                    self.report_loser(&incident, reason);
                }
                Ok(done)
            }
            Err(why) => {
                self.report_loser(&incident, format!("{given} is no longer in force: {why}"));
                Err(why)
            }
        }
    }

    /// Carries out a late order that has precedence, if the current guards allow it.
    fn carry_out_late(&mut self, mut order: Order, now: Now) -> Result<OrderResult, String> {
        let mut replaced = None;
        match &mut order.what {
            // The operator could not know where the writer is now.
            OrderKind::Dial { even_if, .. } => even_if.standby = false,
            OrderKind::Override { region, even_if_overloaded, .. } => {
                // The site has checked the load before it drained the region. The load has moved since then.
                *even_if_overloaded = true;
                let region = self.view().region(region)?;
                replaced = self.traffic.end_override(region).map(|before| (region, before));
            }
            _ => {}
        }
        let result = self.carry_out_here(order, now);
        if let Some((region, before)) = replaced.filter(|_| result.is_err()) {
            self.traffic.set_override(region, before);
        }
        result
    }

    fn report_loser(&mut self, incident: &str, reason: String) {
        self.announce(incident, "dropped", &format!("Traffic may have moved: {reason}"), false);
        self.events.push(Event::OrderDropped { reason });
    }

    /// Records who gave an order on traffic that was just carried out.
    fn stamp(&mut self, order: &Order, site: &str, at: Timestamp) {
        let Some((sites, key)) = self.sites.as_mut().zip(subject(&order.what)) else { return };
        let service =
            if let StateKey::Dial(service) = key { self.setup.config.services.id(service) } else { None };
        let token = service.and_then(|service| self.traffic.ordered(service).0).map(|dial| dial.token);
        let ends = matches!(
            order.what,
            OrderKind::Release { .. } | OrderKind::ReleaseDial { .. } | OrderKind::AutomationOn
        );
        let ended_because = ends.then(|| order.reason.clone());
        let stamp = Stamp { owner: order.owner.clone(), site: site.to_owned(), at, token, ended_because };
        sites.share(StateKey::Ordered(&key.to_string()), Some(&stamp));
    }

    /// Answers the orders of other sites that are written and in force.
    pub(in crate::sites) fn answer_others(&mut self, now: Mono) {
        let Some(sites) = &mut self.sites else { return };
        let Sites { orders, outbox, peers, .. } = sites;
        orders.unwritten.retain(|(round, _)| !outbox.has_written(*round));
        // Nobody reads the answers to a site that is gone.
        let is_unread = |key: &str, _: &String| matches!(Key::parse(key), Key::Answer(site) if !peers.reports.contains_key(site));
        take_where(&mut orders.mail, is_unread).into_keys().for_each(|key| outbox.remove(key));
        for (key, words, ticket) in std::mem::take(&mut sites.orders.answering) {
            let result = self.confirm(&words, ticket, now);
            let Some(sites) = &mut self.sites else { return };
            match result {
                Some(result) => sites.outbox.put(key, &result),
                None => sites.orders.answering.push((key, words, ticket)),
            }
        }
        let Some(sites) = &mut self.sites else { return };
        self.replies.retain(|(receipt, result)| {
            sites.orders.receipts.remove(receipt).map(|key| sites.outbox.put(key, result)).is_none()
        });
        if sites.orders.is_list_stale && sites.orders.unwritten.is_empty() {
            self.keep_owed();
        }
    }
}

impl Sites {
    /// Hands an order to the leader. Returns its key.
    fn ask(&mut self, handed: Handed, now: Mono) -> String {
        self.orders.asked += 1;
        // The leader takes waiting orders in the order of their keys.
        let key = format!("orders/{}/{}-{:012}", self.name, self.embedded.epoch, self.orders.asked);
        self.own.push((key.clone(), Some(handed.text())));
        self.orders.asking.insert(key.clone(), (handed, now));
        key
    }

    fn now_at(&self, site: &str, now: Now) -> Now {
        if site == self.name { now } else { self.clocks.now_at(site, now) }
    }

    /// The answer to an order that is written; `None` while sites that are connected have not applied it.
    fn confirm(&mut self, words: &str, epoch: u64, ticket: Ticket, now: Mono) -> Option<String> {
        if !self.outbox.has_written(ticket.round) {
            return None;
        }
        let written = self.head().map_or(0, |head| head.write);
        self.orders.patience.retain(|_, (_, until)| now.since(*until) < OTHERS_WAIT * 2);
        let (write, until) =
            *self.orders.patience.entry(ticket.round).or_insert((written, now + OTHERS_WAIT));
        let (mut have, mut late, mut remarks) = (Vec::new(), Vec::new(), Vec::new());
        for (site, report) in &self.peers.reports {
            let applied = self.peers.applied.get(site).map(|head| (head.epoch, head.write));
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
            return Some(words.to_owned());
        }
        for (sites, why) in [(late, "has not applied it yet"), (away, "is disconnected")] {
            remarks.extend(sites.into_iter().map(|site| format!("{site} {why}")));
        }
        remarks.insert(0, format!("{words}\nin force at {}", have.join(", ")));
        Some(remarks.join("; "))
    }
}

/// Whether a site may apply an order alone. Switching automation on is not safe without the others.
fn may_be_owed(what: &OrderKind) -> bool {
    subject(what).is_some() && *what != OrderKind::AutomationOn
}

/// The error for an order whose outcome is unknown.
fn in_doubt(why: &str) -> String {
    format!(
        "{why}, so the order may or may not have been carried out: check with `pointsman status` before you repeat it"
    )
}
