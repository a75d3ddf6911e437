//! Keeps the advice and the drains of sites current, and carries out the orders for sites.

use std::collections::BTreeMap;

use pointsman_base::{Expiry, Now, Timestamp};
use pointsman_order::{Order, OrderGuard, Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_sites::Sites;
use pointsman_store_protocol::StateKey;

use super::advice::{Announcement, Facts, ProcessState, unobstructed};
use super::drain::{SiteDrain, SiteOrder, describe_order};
use super::state::{ANNOUNCED, Calm};
use super::{Advice, AdviceCause};
use crate::events::remark::Remark;
use crate::events::text::moment;
use crate::safety::refusal::{BlockerKind, OrderBlocker};
use crate::situation::Situation;
use crate::storage::Storage;
use crate::traffic::anycast::Anycast;
use crate::traffic::validate_order::expiry;
use crate::{Event, Knowledge, SitesEvent};

impl Anycast {
    /// The advice for a BGP speaker, as of the last conclusion.
    pub fn announcement(&self) -> &Announcement {
        &self.current
    }

    pub(crate) fn note_process(&mut self, process: ProcessState) {
        self.process = process;
    }

    pub(crate) fn keep_announcement(&self, storage: &mut Storage) {
        storage.put_local(ANNOUNCED, &(self.current.state == Advice::Announce));
    }

    pub(crate) fn continues_to_serve(&mut self) {
        self.continues = true;
        if self.was_announced {
            self.calm = Calm::LongEnough;
        }
    }

    /// The drains of sites that are in force.
    pub fn site_drains(&self) -> Vec<SiteDrain> {
        let known = self
            .known
            .iter()
            .flatten()
            .filter(|(_, (_, ends))| ends.is_some());
        known
            .filter_map(|(site, (order, _))| order.drain_of(site))
            .collect()
    }

    /// The drain of this site.
    pub fn own_drain(&self, setup: &Setup) -> Option<SiteDrain> {
        self.site_drains()
            .into_iter()
            .find(|drain| drain.site == setup.config.site.name)
    }

    pub(crate) fn advise(&mut self, situation: Situation<'_>, now: Now) {
        let config = &situation.setup.config;
        let drain = self.own_drain(situation.setup);

        // The predecessor has just used the store, so the time until the first connection says
        // nothing.
        let is_resuming = self.continues && situation.sites.is_some_and(Sites::is_connecting);
        let is_other = |site: &&String| **site != config.site.name;
        let takes_queries = |site: &String| {
            self.cause_at(situation.setup, situation.storage, site)
                .is_ok_and(AdviceCause::takes_queries)
        };
        let facts = Facts {
            process: &self.process,
            is_serving: self.is_serving || self.continues,
            drain: drain.as_ref(),
            is_covered: is_resuming || config.sites.iter().filter(is_other).any(takes_queries),
            blind: situation
                .health_tracker
                .self_check
                .blind()
                .map(|blind| blind.description.as_str()),
            gap: situation.storage.knowledge().and_then(Knowledge::gap),
            alone: if is_resuming {
                None
            } else {
                situation.sites.and_then(Sites::cut_off)
            },
        };
        let blocker = facts.blocker();
        let since = match self.calm {
            Calm::No => Some(now.mono),
            Calm::Since(since) => Some(since),
            Calm::LongEnough => None,
        };
        self.calm = match since {
            _ if blocker.is_some() => Calm::No,
            Some(since) if now.mono.since(since) < config.dns_options.announce_after => {
                Calm::Since(since)
            }
            _ => Calm::LongEnough,
        };
        let has_settled = matches!(self.calm, Calm::LongEnough);
        self.current = blocker.unwrap_or_else(|| unobstructed(has_settled));
    }

    /// The state of a site, or words after its name that say why it is not known.
    fn cause_at(
        &self,
        setup: &Setup,
        storage: &Storage,
        site: &str,
    ) -> Result<AdviceCause, &'static str> {
        match storage.sites() {
            _ if site == setup.config.site.name => Ok(self.current.cause),
            None => Err("shares no store with this site"),
            Some(sites) => match sites.report_of(site) {
                Some(report) => report
                    .anycast
                    .ok_or("runs a release that does not report its state"),
                None => Err("is disconnected"),
            },
        }
    }

    /// Puts stored orders into force, and ends drains that have expired.
    #[must_use]
    pub(crate) fn follow_site_orders(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        now: Now,
    ) -> Vec<Event> {
        let is_first = self.known.is_none();
        let mut before = self.known.take().unwrap_or_default();
        let mut known = BTreeMap::new();
        let mut news = Vec::new();
        for site in &setup.config.sites {
            let stored = match storage.sites() {
                // A leader that was replaced unnoticed could otherwise drain the last site.
                Some(sites) => sites.written_value(StateKey::SiteDrain(site)),
                None => self.embedded.get(site).cloned(),
            };
            let Some(order) = stored else { continue };
            let mut ends = match before.remove(site).filter(|(before, _)| *before == order) {
                Some((_, ends)) => ends,
                None => {
                    news.push((
                        site.clone(),
                        order.expires,
                        Some(order.owner.clone()),
                        order.reason.clone(),
                    ));
                    order.expires.map(Expiry::from)
                }
            };

            if ends.take_if(|ends| ends.is_over(now)).is_some() {
                news.push((
                    site.clone(),
                    None,
                    None,
                    format!("expired: {}", order.reason),
                ));
            }

            known.insert(site.clone(), (order, ends));
        }

        self.known = Some(known);

        // The previous process has reported what was stored before the start.
        let mut events = Vec::new();
        if !is_first {
            for (site, expires, owner, reason) in news {
                let what = if expires.is_some() {
                    SitesEvent::Drained
                } else {
                    SitesEvent::Released
                };
                let by = owner
                    .as_ref()
                    .map(|owner| format!(", by order of {owner}"))
                    .unwrap_or_default();
                let description = format!("{}{by}: {reason}", describe_order(&site, expires));
                events.push(Event::Sites { what, description });
                if storage.storeless().is_none() {
                    storage.remark(
                        now.wall,
                        Remark::SiteDrain {
                            site,
                            expires,
                            owner,
                            reason,
                        },
                    );
                }
            }
        }

        events
    }

    /// A site's drain, also if it is not written yet. The guard must see the order that came just
    /// before.
    fn ordered_drain(&self, storage: &Storage, site: &str, now: Now) -> Option<SiteDrain> {
        let order = match storage.sites() {
            Some(sites) => sites.value::<SiteOrder>(StateKey::SiteDrain(site))?,
            None => self.embedded.get(site)?.clone(),
        };
        let is_in_force = match self.known.as_ref().and_then(|known| known.get(site)) {
            Some((known, ends)) if *known == order => ends.is_some(),
            _ => order.expires > Some(now.wall),
        };
        if is_in_force {
            order.drain_of(site)
        } else {
            None
        }
    }

    /// Objects unless another site is known to be announced normally.
    fn against_draining_site(
        &self,
        setup: &Setup,
        storage: &Storage,
        site: &str,
        now: Now,
    ) -> Option<OrderBlocker> {
        let mut states = Vec::new();
        for other in setup.config.sites.iter().filter(|other| *other != site) {
            let state = match self.cause_at(setup, storage, other) {
                _ if self.ordered_drain(storage, other, now).is_some() => {
                    AdviceCause::Drained.describe()
                }
                Ok(AdviceCause::Serving) => return None,
                Ok(cause) => cause.describe(),
                Err(why) => why,
            };
            states.push(format!("{other} {state}"));
        }

        let states = if states.is_empty() {
            "there is no other site".to_owned()
        } else {
            states.join("; ")
        };
        let why = format!("{site} may be the last site that is announced: {states}");
        Some(OrderBlocker::new(BlockerKind::Guard(OrderGuard::Last), why))
    }

    /// Checks an order to drain a site. Returns what to store, and the reply.
    pub(crate) fn drain_site(
        &self,
        situation: Situation<'_>,
        site: &str,
        expires: Timestamp,
        order: Order,
        now: Now,
    ) -> Result<(SiteOrder, String), Refused> {
        situation.storage.check_site_name(situation.setup, site)?;
        expiry(expires, now)?;
        let report = situation.sites.and_then(|sites| sites.report_of(site));
        if report.is_some_and(|report| report.anycast.is_none()) {
            return Err(RefusedKind::Conflict.because(format!(
                "{site} runs a release that is too old to be drained, so nothing was done: upgrade \
                 it, or stop its BGP speaker"
            )));
        }

        let even_if_last = order.what.overrides(OrderGuard::Last);

        // The flag has an effect even if the guard does not object, so the journal always has it.
        let reason = match self.against_draining_site(situation.setup, situation.storage, site, now)
        {
            None if even_if_last => format!("{} ({})", order.reason, OrderGuard::Last.flag()),
            blocker => situation.pass(&order.what, Vec::from_iter(blocker), &order.reason, now)?,
        };

        let drain = SiteOrder {
            owner: order.owner,
            reason,
            expires: Some(expires),
            even_if_last,
        };
        let effect = match self.cause_at(situation.setup, situation.storage, site) {
            Err(_) => {
                "it is disconnected, so it is not withdrawn before it reaches the shared store"
            }
            Ok(_) if even_if_last => "it stays withdrawn even if no other site is announced",
            Ok(_) => "it returns as a last resort if no other site is announced",
        };

        Ok((
            drain,
            format!("site {site} is drained until {}; {effect}", moment(expires)),
        ))
    }

    /// Ends the drain of a site, and returns the answer for the operator.
    pub(crate) fn release_site(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        site: &str,
        order: Order,
        now: Now,
    ) -> Result<String, Refused> {
        storage.check_site_name(setup, site)?;
        let drain = self.ordered_drain(storage, site, now);
        let drain = drain.ok_or_else(|| {
            Refused::conflict(format!("nothing to release: site {site} is not drained"))
        })?;
        let Order { owner, reason, .. } = order;
        self.store_site_order(
            storage,
            site,
            SiteOrder {
                owner,
                reason,
                expires: None,
                even_if_last: false,
            },
        );
        Ok(format!("site {site} is released; it was drained: {drain}"))
    }

    pub(crate) fn store_site_order(&mut self, storage: &mut Storage, site: &str, order: SiteOrder) {
        match storage.sites_mut() {
            Some(sites) => sites.share(StateKey::SiteDrain(site), Some(&order)),
            None => {
                storage.put_local(StateKey::SiteDrain(site), &order);
                self.embedded.insert(site.to_owned(), order);
            }
        }
    }
}
