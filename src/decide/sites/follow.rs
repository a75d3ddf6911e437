//! Takes over what the leader has written, and hands it the orders that were given here.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::{
    Answering, Changes, HEAD, Handed, LEADER, Link, OWED, RELEASE, STATE, SharedDial, SharedEvent,
    SiteReport, Sites, VERSION, addressee, is_about_traffic, is_journal, subject,
};
use crate::base::{Now, Timestamp};
use crate::decide::daemon::{AUTOMATION, Daemon, Off, OrderResult};
use crate::decide::{Event, Order, What, updates};
use crate::region::{Override, RegionState};

impl Daemon {
    /// Takes in news from the store that the sites share.
    pub fn shared(&mut self, event: SharedEvent, now: Now) {
        match event {
            SharedEvent::Joined(content) => self.joined(content, now),
            SharedEvent::Changed(changes) => self.shared_changed(changes, now),
            SharedEvent::Elected { epoch, resumed } => self.elected(epoch, resumed, now),
            SharedEvent::Deposed(why) => self.deposed(&why, now),
            SharedEvent::Written => self.shared_written(now),
            SharedEvent::Trouble(why) => {
                if let Some(sites) = &mut self.sites {
                    sites.outbox.trouble(why);
                }
            }
            SharedEvent::Away(why) => self.left_alone(why, now),
        }
    }

    /// Whether this site carries out orders itself.
    pub fn decides(&self) -> bool {
        self.sites.as_ref().is_none_or(Sites::leads)
    }

    /// Whether the store that the sites share has been read; also if there is none.
    pub fn has_joined(&self) -> bool {
        self.sites.as_ref().is_none_or(|sites| sites.alone().is_none())
    }

    /// Whether this site is cut off from the store, so that it promotes nobody.
    pub fn is_alone(&self) -> bool {
        self.sites.as_ref().is_some_and(|sites| sites.alone().is_some())
    }

    fn joined(&mut self, content: BTreeMap<String, String>, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        sites.link = Link::Follows;
        sites.applied.clear();
        let known = sites.head();
        // A store without a head is new. Until its first leader has filled it, this site's own copy counts.
        let is_new = !content.contains_key(HEAD);
        if is_new {
            let copy = std::mem::take(&mut sites.content);
            sites.seed.get_or_insert(copy);
        }
        let gone = sites.content.keys().filter(|key| !content.contains_key(*key));
        let gone: Changes = gone.map(|key| (key.clone(), None)).collect();
        for site in &self.setup.config.sites {
            if !content.contains_key(&format!("sites/{site}")) {
                sites.reported(site, None, now.wall);
            }
        }
        // Releases are events: one that was taken over already must not count again.
        let is_old = |key: &str, text: &String| {
            key.starts_with(RELEASE) && sites.content.get(key).is_some_and(|old| old == text)
        };
        let changes = content.into_iter().filter(|(key, text)| !is_old(key, text));
        let changes = gone.into_iter().chain(changes.map(|(key, text)| (key, Some(text)))).collect();
        self.shared_changed(changes, now);
        self.resync(now);
        let Some(sites) = &mut self.sites else { return };
        sites.went_back = !is_new && sites.head() < known;
        // The leader may not have seen orders that were given before the connection was lost.
        for handed in sites.owed.clone() {
            sites.ask(handed);
        }
        self.engine_moved = true;
    }

    /// Takes over all orders on traffic that the store has, in place of those that are in force here.
    pub(super) fn resync(&mut self, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let Some(sites) = self.sites.as_ref().filter(|sites| sites.seed.is_none()) else { return };
        let regions = config.regions.names().map(|region| format!("override/{region}"));
        let services = config.services.names().map(|service| format!("dial/{service}"));
        let zones = config.zones.iter().filter(|zone| !zone.updates.is_empty());
        let zones = zones.map(|zone| format!("{}{}", updates::KEY, zone.name));
        let keys = regions.chain(services).chain(zones).chain([AUTOMATION.to_owned()]);
        let owed = sites.held_back();
        let keys = keys.map(|key| format!("{STATE}{key}")).filter(|key| !owed.contains(key));
        let state: Vec<_> = keys.map(|key| (sites.content.get(&key).cloned(), key)).collect();
        for (text, key) in state {
            self.take_over(&key[STATE.len()..], text.as_deref(), now);
        }
    }

    pub(super) fn shared_changed(&mut self, changes: Changes, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        let (leads, mut engine, mut orders) = (sites.leads(), false, Vec::new());
        let (mut state, mut settled) = (Vec::new(), Vec::new());
        for (key, text) in changes {
            if let Some(site) = key.strip_prefix("sites/") {
                sites.reported(site, text.as_deref(), now.wall);
                continue;
            }
            if let Some(site) = key.strip_prefix("applied/") {
                if site != sites.name {
                    match text.as_deref().and_then(read) {
                        Some(head) => drop(sites.applied.insert(site.to_owned(), head)),
                        None => drop(sites.applied.remove(site)),
                    }
                }
                continue;
            }
            if addressee(&key, "answers/").is_some_and(|site| site == sites.name) {
                if let Some(text) = text
                    && let Some(key) = sites.answered(key, &text)
                {
                    settled.push(key);
                    if let Some(Err(reason)) = read::<Result<String, String>>(&text) {
                        self.events.push(Event::OrderDropped { reason });
                    }
                }
                continue;
            }
            if !key.starts_with("orders/") && !key.starts_with("answers/") && key != LEADER {
                // What this site needs for a start without the store.
                match &text {
                    Some(text) => self.outbox.put(format!("{}{key}", super::COPY), text),
                    None => self.outbox.remove(format!("{}{key}", super::COPY)),
                }
            }
            match &text {
                Some(text) => drop(sites.content.insert(key.clone(), text.clone())),
                None => drop(sites.content.remove(&key)),
            }
            match (&text, leads) {
                (Some(text), true) if key.starts_with("orders/") => orders.push((key, text.clone())),
                // The leader publishes a version once it is written, like all others.
                _ if key.starts_with(VERSION) => state.push((key, text)),
                (_, false) if key.starts_with(STATE) => state.push((key, text)),
                (_, false) => engine |= is_journal(&key),
                _ => {}
            }
        }
        // Another site has filled a store that was new: from now on what it has written counts.
        let seed = sites.seed.take_if(|_| sites.content.contains_key(HEAD));
        let filled = seed.is_some();
        for key in seed.iter().flat_map(BTreeMap::keys).filter(|key| !sites.content.contains_key(*key)) {
            self.outbox.remove(format!("{}{key}", super::COPY));
        }
        if !leads {
            let head = sites.head();
            if head.next > 0 {
                (self.epoch, self.head) = (head.epoch, head.next - 1);
            }
        }
        if !settled.is_empty() {
            self.outbox.put(OWED.to_owned(), &sites.owed);
            // What was held back for an order of this site counts now.
            state.extend(settled.into_iter().map(|key| {
                let text = sites.content.get(&key).cloned();
                (key, text)
            }));
        }
        let owed = sites.held_back();
        for (key, text) in state {
            if !owed.contains(&key) {
                self.take_over(&key[STATE.len()..], text.as_deref(), now);
            }
        }
        if filled {
            self.resync(now);
        }
        if engine || filled {
            self.follow_engine(now);
        }
        for (key, text) in orders {
            self.carry_out(key, &text, now);
        }
    }

    /// Takes over what the store has about regions and services that only this configuration has.
    pub(in crate::decide) fn take_over_new_names(&mut self, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        let keys = std::mem::take(&mut sites.new_names);
        let state = keys.into_iter().map(|key| (sites.content.get(&format!("{STATE}{key}")).cloned(), key));
        for (text, key) in state.collect::<Vec<_>>() {
            if text.is_some() {
                self.take_over(&key, text.as_deref(), now);
            }
        }
    }

    /// Shows the executions that another site runs.
    pub(in crate::decide) fn follow_engine(&mut self, now: Now) {
        let Some(sites) = &self.sites else { return };
        match sites.engine(u64::MAX, now) {
            Ok(engine) => self.engine = engine,
            Err(reason) => self.events.push(Event::Store { healthy: false, reason }),
        }
        self.engine_moved = true;
    }

    /// Takes over one value of the shared state.
    fn take_over(&mut self, key: &str, text: Option<&str>, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let elsewhere = || Some("another site".to_owned());
        match key.split_once('/') {
            Some(("override", name)) => {
                let word: Option<Override> = text.and_then(read);
                let Some(region) = config.regions.id(name) else { return };
                if self.traffic.override_of(region) == word.as_ref() {
                    return;
                }
                let (region_name, local) = (name.to_owned(), format!("override/{name}"));
                match word {
                    Some(word) => {
                        self.outbox.put(local, &word);
                        let expires = word.expires.at;
                        let (owner, reason) = (word.owner.clone(), word.reason.clone());
                        let kind = word.kind.word().to_owned();
                        self.events.push(Event::Overridden {
                            region: region_name,
                            word: kind,
                            owner,
                            reason,
                            expires,
                        });
                        self.traffic.set_override(region, word);
                    }
                    None => {
                        self.outbox.remove(local);
                        let word = self.traffic.end_override(region).map(|word| word.kind.word().to_owned());
                        let reason = "it was released there".to_owned();
                        self.events.push(Event::Released {
                            region: region_name,
                            word,
                            owner: elsewhere(),
                            reason,
                        });
                    }
                }
            }
            Some(("dial", name)) => {
                let shared: SharedDial = text.and_then(read).unwrap_or_default();
                let Some(service) = config.services.id(name) else { return };
                let before = self.traffic.dial(service).cloned();
                if !self.traffic.take_over(&config, service, shared.dial.clone(), shared.left) {
                    return;
                }
                self.keep_service(service);
                let service = name.to_owned();
                match (before, shared.dial.filter(|dial| !dial.shares.is_empty())) {
                    (before, Some(dial)) if before.as_ref() != Some(&dial) => {
                        let (shares, by, reason) = (dial.shares, dial.by, dial.reason);
                        self.events.push(Event::Dialled { service, shares, by, reason });
                    }
                    (Some(_), None) => {
                        let reason = "it was released there".to_owned();
                        self.events.push(Event::DialReleased { service, by: elsewhere(), reason });
                    }
                    _ => {}
                }
            }
            Some(("release", name)) => {
                if let Some(region) = config.regions.id(name).filter(|_| text.is_some()) {
                    self.traffic.release_places(region);
                    self.forget_leaving(region, now.wall);
                }
            }
            Some(("health", name)) => {
                if let (Some(region), Some(sites)) = (config.regions.id(name), &mut self.sites) {
                    sites.regions[region] =
                        text.and_then(read).map_or_else(RegionState::default, RegionState::restored);
                }
            }
            Some(("update", zone)) => self.take_over_updates(zone, text),
            Some(("zone", _)) => self.publisher.zones.share(key.to_owned(), text.and_then(read)),
            None if key == AUTOMATION => {
                let off: Option<Off> = text.and_then(read);
                if off == self.off {
                    return;
                }
                match &off {
                    Some(off) => self.outbox.put(AUTOMATION.to_owned(), off),
                    None => self.outbox.remove(AUTOMATION.to_owned()),
                }
                let by = off.as_ref().or(self.off.as_ref());
                let (owner, reason) =
                    by.map(|off| (Some(off.owner.clone()), off.reason.clone())).unwrap_or_default();
                self.events.push(Event::Automation { enabled: off.is_none(), owner, reason });
                self.off = off;
            }
            _ => self.oversight.follow(key, text),
        }
    }

    fn left_alone(&mut self, why: String, now: Now) {
        self.deposed(&why, now);
        let Some(sites) = &mut self.sites else { return };
        sites.link = Link::Alone { why };
        // Nobody can tell whether a leader has these orders. What concerns traffic is carried out here at least.
        let mut asking = std::mem::take(&mut sites.asking);
        asking.retain(|_, handed| !sites.owed.contains(handed));
        for (key, handed) in asking {
            let said = match is_about_traffic(&handed.order.what) {
                true => self.order(handed.order, now).map(|done| match done {
                    OrderResult::Done { words, .. } => words,
                    OrderResult::Later(_) | OrderResult::Asked(_) => String::new(),
                }),
                false => Err("the store was lost before the site that leads has answered: \
                              `pointsman workflow list` shows later whether the order was carried out"
                    .to_owned()),
            };
            if let Some(sites) = &mut self.sites {
                sites.answers.push((key, said));
            }
        }
    }

    /// Decides which site carries out an order. `None`: this one.
    ///
    /// # Errors
    /// The order needs a store that cannot be reached.
    pub(in crate::decide) fn hand_over(&mut self, order: &Order) -> Result<Option<OrderResult>, String> {
        let Some(sites) = &mut self.sites else { return Ok(None) };
        match &sites.link {
            Link::Leads => Ok(None),
            Link::Follows if order.what == What::Adopt => {
                let leader = sites.leader().unwrap_or_else(|| "the site that leads".to_owned());
                Err(format!("the databases are asked by {leader}: give this order there"))
            }
            Link::Follows => {
                let handed = Handed { order: order.clone(), alone_since: None };
                Ok(Some(OrderResult::Asked(sites.ask(handed))))
            }
            Link::Alone { .. } if is_about_traffic(&order.what) => Ok(None),
            Link::Alone { why } => {
                Err(format!("this needs the store that the sites share, and it cannot be reached: {why}"))
            }
        }
    }

    /// Keeps an order that was carried out here and that the store does not have yet. Returns what the operator must
    /// know.
    pub(in crate::decide) fn owe(&mut self, order: Order, ticket: u64, now: Now) -> Option<String> {
        let sites = self.sites.as_mut()?;
        let handed = Handed { order, alone_since: Some(now.wall) };
        let Some(why) = sites.alone().map(str::to_owned) else {
            if is_about_traffic(&handed.order.what) {
                sites.unwritten.push((ticket, handed));
            }
            return None;
        };
        sites.owe(handed);
        self.outbox.put(OWED.to_owned(), &sites.owed);
        let site = &sites.name;
        Some(format!(
            "\nit holds at {site} alone: the store that the sites share cannot be reached ({why}); the others get it once it can"
        ))
    }
}

impl Sites {
    /// The keys of the state that this site has held back for orders which the leader does not have yet.
    fn held_back(&self) -> Vec<String> {
        self.owed.iter().filter_map(|handed| subject(&handed.order.what)).collect()
    }

    /// Keeps an order for the next leader, in place of an older one about the same.
    pub(super) fn owe(&mut self, handed: Handed) {
        let about = subject(&handed.order.what);
        self.owed.retain(|owed| subject(&owed.order.what) != about);
        self.owed.push(handed);
    }

    /// Hands an order to the leader. Returns its key.
    pub(super) fn ask(&mut self, handed: Handed) -> String {
        self.asked += 1;
        let key = format!("orders/{}/{}-{}", self.name, self.head().write, self.asked);
        let text = serde_json::to_string(&handed).expect("an order has texts for keys");
        self.own.push((key.clone(), Some(text)));
        self.asking.insert(key.clone(), handed);
        key
    }

    /// Takes in the result of an order that was handed to a leader. Returns the key of the state that this site has
    /// held back for it.
    fn answered(&mut self, key: String, text: &str) -> Option<String> {
        let order = key.replacen("answers/", "orders/", 1);
        self.own.push((key, None));
        let asked = self.asking.remove(&order)?;
        let said = read::<Result<String, String>>(text);
        let said = said.unwrap_or_else(|| Err("the leader's answer cannot be read".to_owned()));
        self.answers.push((order, said));
        let held_back = self.owed.contains(&asked);
        self.owed.retain(|owed| *owed != asked);
        subject(&asked.order.what).filter(|_| held_back)
    }

    fn reported(&mut self, site: &str, text: Option<&str>, now: Timestamp) {
        match text.and_then(read::<SiteReport>) {
            Some(report) => {
                self.reports.insert(site.to_owned(), report);
                self.away.remove(site);
            }
            None => {
                self.reports.remove(site);
                self.away.entry(site.to_owned()).or_insert(now);
            }
        }
    }

    /// Notes that the answer to another site's order waits until this write is durable.
    pub(super) fn answer_later(&mut self, key: String, words: String, ticket: u64) {
        self.answering.push(Answering { key, words, ticket });
    }
}

pub(super) fn read<T: DeserializeOwned>(text: &str) -> Option<T> {
    // What a later version has written and this one cannot read counts as missing.
    serde_json::from_str(text).ok()
}
