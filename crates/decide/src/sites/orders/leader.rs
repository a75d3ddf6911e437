//! What the leader does with orders: it carries them out once, and confirms them.

use std::time::Duration;

use jiff::SignedDuration;
use pointsman_base::{Mono, Now, Timestamp, listed, stable_hash};
use pointsman_stored::{Key, StateKey};

use super::{Answer, Handed, Ticket, expiry, take_where};
use crate::reply::{Accepted, Pending, Recipient, Refused, RefusedKind, Reply};
use crate::sites::Sites;
use crate::sites::late::{Defeat, Precedence, Revision, Stamp, precedence, subject};
use crate::{Daemon, Event, Order, OrderKind, command};

/// How long the answer to an order waits for sites that are connected and have not applied it yet.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

impl Daemon {
    /// Carries out what was waiting for a leader: this site's owed orders, and those in the store.
    pub(in crate::sites) fn carry_out_waiting(&mut self, owed: Vec<Handed>, now: Now) {
        let site = self.setup.config.site.name.clone();
        for handed in owed {
            if let (Ok(Pending::Write(_, ticket)), Some(sites)) =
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
        let handed = Handed::read(text);
        let result = match &handed {
            Some(handed) => self.carry_out_handed(handed, site, now),
            None => Err(RefusedKind::Unavailable
                .because("the leader site runs a different version, and cannot read this order")),
        };
        let pending = result.unwrap_or_else(|mut refused| {
            if differs {
                let leader = &self.setup.config.site.name;
                refused.message +=
                    &format!("\n{leader} is the leader, and its configuration differs from that of {site}");
            }
            refused.into()
        });
        let reads_kinds = handed.is_some_and(|handed| handed.given.is_some());
        self.replies
            .add(Recipient::Site { key: key.replacen("orders/", "answers/", 1), reads_kinds }, pending);
    }

    /// Carries out an order that was given at `site`. The times in it are by that site's clock.
    fn carry_out_handed(&mut self, handed: &Handed, site: &str, now: Now) -> Result<Pending, Refused> {
        let what = &handed.order.what;
        let mut claim = handed.claim();
        match claim.map_or(Ok(None), |claim| self.repeated_at_any_site(claim, what, now)) {
            Ok(Some(first)) => return Ok(first),
            Ok(None) => {}
            // The site has confirmed the order, because it could not know the other use of the key.
            Err(_) if handed.alone_since.is_some() => claim = None,
            Err(why) => return Err(why),
        }
        let there = self.sites.as_ref().map_or(now, |sites| sites.now_at(site, now));
        let done = match handed.alone_since {
            Some(at) => self.admit_late(handed, site, at, there),
            None => self.admit_waiting(handed, site, there),
        };
        // The next order may be compared with this one.
        self.share_state(now);
        match (claim, &done) {
            (Some(claim), Ok(result)) => self.keep_result(claim, what, result, now),
            // A repetition must not revive an order that has lost against a later one.
            (Some(claim), Err(why)) if handed.alone_since.is_some() => {
                let message = format!("the order was applied at {site}, and is no longer in force: {why}");
                self.keep_result(
                    claim,
                    what,
                    &Pending::Write(Accepted::stored(message), self.ticket(what)),
                    now,
                );
            }
            _ => {}
        }
        done
    }

    /// Carries out an order whose operator waits for the reply, unless a later one has overtaken it on the way.
    fn admit_waiting(&mut self, handed: &Handed, site: &str, now: Now) -> Result<Pending, Refused> {
        handed.claim().map_or(Ok(()), |claim| self.check_room_for_answer(claim))?;
        let order =
            self.sites.as_ref().zip(handed.given).and_then(|(sites, at)| sites.precedence(handed, site, at));
        if let Some(Precedence::Loses(defeat @ Defeat::Later(Some(_)))) = order {
            return Err(RefusedKind::Superseded.because(format!("nothing was done, because {defeat}")));
        }
        let done = self.carry_out_here(handed.order.clone(), now)?;
        self.stamp(&handed.order, site, handed.given.unwrap_or(now.wall));
        Ok(done)
    }

    /// Admits an order again that `site` has applied alone since `at`, and reports the loser of a conflict.
    fn admit_late(
        &mut self,
        handed: &Handed,
        site: &str,
        at: Timestamp,
        now: Now,
    ) -> Result<Pending, Refused> {
        let mut order = handed.order.clone();
        let precedence = self.sites.as_ref().and_then(|sites| sites.precedence(handed, site, at));
        let Some((precedence, key)) = precedence.zip(subject(&handed.order.what)) else {
            return Err(
                RefusedKind::Invalid.because("only orders on traffic can be applied at a single site")
            );
        };
        let ticket = self.ticket(&order.what);
        let done = |message: &str| Ok(Pending::Write(Accepted::stored(message), ticket));
        if expiry(&mut order.what).is_some_and(|expires| *expires <= now.wall) {
            return done("the order has expired");
        }
        let is_contested =
            matches!(key, StateKey::Dial(service) if self.engine.dials_ahead().any(|it| it == service));
        let shown = command(&order.what, &order.reason, now.wall);
        let result = match precedence {
            Precedence::Repeated => return done("the order is in force"),
            Precedence::Loses(defeat) => Err(RefusedKind::Superseded.because(defeat.to_string())),
            Precedence::Wins(_) if is_contested => {
                Err(RefusedKind::Superseded.because(Defeat::Workflow.to_string()))
            }
            Precedence::Wins(replaced) => self.carry_out_late(order, now).map(|done| (done, replaced)),
        };
        let incident = format!("late-order-{site}-{}", at.as_millisecond());
        let given = format!("`{shown}`, which {} gave while {site} was cut off,", handed.order.owner);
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
    fn carry_out_late(&mut self, mut order: Order, now: Now) -> Result<Pending, Refused> {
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
    pub(super) fn stamp(&mut self, order: &Order, site: &str, at: Timestamp) {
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

    /// The reply to an order; `None` until the order is written and in force at the connected sites.
    pub(super) fn confirm(&mut self, accepted: &Accepted, ticket: Ticket, now: Mono) -> Option<Reply> {
        Some(match ticket.commits {
            Some(commits) => match self.confirm_updates(commits, now)? {
                Ok(()) => Ok(accepted.clone()),
                Err(why) => Err(RefusedKind::OutcomeUnknown.because(why)),
            },
            None => Ok(Accepted::stored(self.sites.as_mut()?.confirm(
                &accepted.message,
                self.epoch,
                ticket,
                now,
            )?)),
        })
    }

    /// Forgets the orders that are written, and removes the answers that nobody reads.
    pub(in crate::sites) fn tidy_orders(&mut self) {
        let Some(sites) = &mut self.sites else { return };
        let Sites { orders, outbox, peers, .. } = sites;
        orders.unwritten.retain(|(round, _)| !outbox.has_written(*round));
        // Nobody reads the answers to a site that is gone.
        let is_unread = |key: &str, _: &String| matches!(Key::parse(key), Key::Answer(site) if !peers.reports.contains_key(site));
        take_where(&mut orders.mail, is_unread).into_keys().for_each(|key| outbox.remove(key));
        if sites.orders.is_list_stale && sites.orders.unwritten.is_empty() {
            self.keep_owed();
        }
    }
}

impl Sites {
    /// How an order that was given at `site` relates to the stored value; `None` unless it is an order on traffic.
    fn precedence(&self, handed: &Handed, site: &str, at: Timestamp) -> Option<Precedence> {
        let stored = Revision::of(&self.sent, subject(&handed.order.what)?);
        let owner = handed.order.owner.clone();
        let stamp = Stamp { owner, site: site.to_owned(), at, token: None, ended_because: None };
        let offset =
            |site: &str| self.clocks.offset(site).or((site == self.name).then_some(SignedDuration::ZERO));
        Some(precedence(&stamp, handed.base.as_ref(), &stored, offset))
    }

    /// Queues the reply to another site's order.
    pub(crate) fn send_reply(&mut self, key: String, reply: Reply, reads_kinds: bool) {
        let answer = match reads_kinds {
            true => Answer::Typed(reply),
            false => Answer::Text(reply.map(|accepted| accepted.message).map_err(String::from)),
        };
        self.outbox.put(key, &answer);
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
