//! Applies what the leader and the other sites have written.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Generation, Now, ServiceId, Timestamp, Token};
use pointsman_config::Config;
use pointsman_order::Off;
use pointsman_region::DrainTarget;
use pointsman_region::Override;
use pointsman_routing::{HealthTracker, Setup, StoredDial, is_unusable, missing_regions};
use pointsman_stored::{Changes, Key, Leader, SharedEvent, StateKey};
use pointsman_wire::Name;
use pointsman_workflow::Engine;

use super::content::{Content, read};
use super::journal::order_in;
use super::late::Stamp;
use super::site_report::SiteReport;
use super::{COPY, Link, Sites, region_in};
use crate::Event;
use crate::homes::StoredHome;
use crate::oversight::Oversight;
use crate::publisher::Publisher;
use crate::remark::Remark;
use crate::storage::Storage;
use crate::stored_values::check_value;
use crate::traffic_editor::TrafficEditor;
use crate::updates::Ledger;

impl Storage {
    /// Whether the shared store has been read. Also true if there is no shared store.
    pub fn has_joined(&self) -> bool {
        self.sites.as_ref().is_none_or(|sites| sites.alone().is_none() && !sites.awaits_first_copy())
            && !self.lacks_orders()
    }

    /// Whether this site is cut off from the shared store, and so performs no promotions.
    pub fn is_alone(&self) -> bool {
        self.sites.as_ref().is_some_and(|sites| sites.alone().is_some())
    }

    /// Shows the executions that another site runs.
    pub(crate) fn follow_engine(&self, engine: &mut Engine, events: &mut Vec<Event>, now: Now) {
        let Some(sites) = &self.sites else { return };
        match sites.copy.engine(u64::MAX, now) {
            Ok(replayed) => *engine = replayed,
            Err(reason) => events.push(Event::Store { healthy: false, reason }),
        }
    }

    /// The owner and the reason of an order's end that this site knows only from the store. `token`: that of a dial.
    fn ended_by(&self, subject: StateKey<'_>, token: Option<Token>) -> (Option<String>, String) {
        let key = subject.to_string();
        let stamp =
            self.sites.as_ref().and_then(|sites| sites.current().get::<Stamp>(StateKey::Ordered(&key)));
        match stamp.filter(|stamp| stamp.token == token) {
            Some(Stamp { owner, ended_because: Some(reason), .. }) => (Some(owner), reason),
            _ => (Some("another site".to_owned()), "released at that site, or expired".to_owned()),
        }
    }

    /// Applies a key that a site has written. Returns the key and its text if it is an order.
    pub(crate) fn apply_site_key(
        &mut self,
        setup: &Setup,
        senses: &mut HealthTracker,
        events: &mut Vec<Event>,
        key: String,
        text: Option<String>,
        now: Now,
    ) -> Option<(String, String)> {
        let sites = self.sites.as_mut()?;
        match Key::parse(&key) {
            Key::Leader => sites.leader = text.as_deref().and_then(read).map(|leader: Leader| leader.site),
            Key::Report(site) => {
                let config = &setup.config;
                let lost = sites.reported(site, text.as_deref(), now.wall);
                for region in lost.iter().filter_map(|name| config.regions.id(name)) {
                    senses.suspect_region(config, region, now.mono);
                }
            }
            Key::Applied(site) if site != sites.name => {
                update(&mut sites.peers.applied, site, text.as_deref())
            }
            Key::Signing(site) => update(&mut sites.peers.served_keys, site, text.as_deref()),
            Key::Outcome => sites.outcomes.note_stored(key, text.as_deref()),
            Key::Offers(site) => update(&mut sites.peers.offers, site, text.as_deref()),
            Key::Clock(site) if site != sites.name => {
                self.record_clock_reading(events, site, text.as_deref(), now)
            }

            kind @ (Key::Order(_) | Key::Answer(_)) => {
                let order =
                    text.clone().filter(|_| matches!(kind, Key::Order(_))).map(|text| (key.clone(), text));
                let epoch = sites.head().map_or(0, |head| head.epoch);
                sites.orders.note_mail(key, text, epoch);
                return order;
            }
            _ => {}
        }
        None
    }

    /// Applies changes to this site's copy. Returns whether they complete its own write as the leader.
    pub(crate) fn update_copy(&mut self, updates: &mut Ledger, changes: &Changes) -> bool {
        let Some(sites) = self.sites.as_mut().filter(|_| !changes.is_empty()) else { return false };
        for (key, text) in changes {
            self.outbox.set(format!("{COPY}{key}"), text.as_ref());
            if let Some((at, order)) = text.as_deref().and_then(|text| order_in(key, text))
                && self.storeless.is_none()
                && !sites.copy.has(key)
            {
                self.outbox.remark(at, Remark::Steered { order });
            }
        }
        sites.keep(changes);
        let (leads, head) = (sites.leads(), sites.head());
        let is_written = leads && sites.writing.take_if(|writing| Some(*writing) == head).is_some();
        if let Some(head) = head.filter(|_| !leads) {
            (self.epoch, self.head) = (head.epoch, head.next.saturating_sub(1));
        }
        if !leads {
            sites.follow_updates(updates, changes);
        }
        is_written
    }
}

impl TrafficEditor<'_> {
    /// Replaces what is in force here by what the copy has, apart from the orders that this site still owes.
    pub(crate) fn resync(&mut self, oversight: &mut Oversight, publisher: &mut Publisher, now: Now) {
        let config = &*self.setup.config;
        let Some(sites) = self.storage.sites.as_mut().filter(|sites| sites.head().is_some()) else { return };
        sites.reread_dials();
        for target in sites.stored_drains().chain(self.traffic.drains().keys().cloned()).collect::<Vec<_>>() {
            self.take_over(oversight, publisher, StateKey::Drain(target.as_str()), now);
        }
        for region in config.regions.names() {
            self.take_over(oversight, publisher, StateKey::Override(region), now);
            self.take_over(oversight, publisher, StateKey::Health(region), now);
        }
        config.services.ids().for_each(|service| self.take_over_dial(service));
        self.take_over(oversight, publisher, StateKey::Automation, now);
    }

    /// Applies the shared state to the regions and services of a new configuration.
    pub(crate) fn resync_after_reload(
        &mut self,
        oversight: &mut Oversight,
        publisher: &mut Publisher,
        now: Now,
    ) {
        let config = &*self.setup.config;
        let Some(sites) = &mut self.storage.sites else { return };
        if std::mem::take(&mut sites.reloaded) && sites.head().is_some() {
            let stored = |region: &&str| sites.current().text(StateKey::Override(region)).is_some();
            let regions: Vec<&str> = config.regions.names().filter(stored).collect();
            regions
                .into_iter()
                .for_each(|region| self.take_over(oversight, publisher, StateKey::Override(region), now));
            config.services.ids().for_each(|service| self.take_over_dial(service));
        }
    }

    /// Puts one value of the shared state into force.
    pub(crate) fn take_over(
        &mut self,
        oversight: &mut Oversight,
        publisher: &mut Publisher,
        key: StateKey<'_>,
        now: Now,
    ) {
        let config = &*self.setup.config;
        let Some(sites) = self.storage.sites.as_mut().filter(|sites| !sites.holds_back(key)) else { return };
        let text = sites.current().text(key).map(str::to_owned);
        let text = text.as_deref();
        match key {
            StateKey::Override(region) => self.take_over_override(region, text.and_then(read)),
            StateKey::Dial(service) => {
                let names = sites.dials.get(service).into_iter().flat_map(|stored| &stored.names);
                let by_name = names.filter_map(|name| self.setup.service_of(&Name::parse(name).ok()?));
                let services: BTreeSet<ServiceId> = by_name.chain(config.services.id(service)).collect();
                services.into_iter().for_each(|service| self.take_over_dial(service));
            }
            StateKey::Drain(target) => {
                let Some(target) = DrainTarget::parse(target) else { return };
                match text.and_then(read) {
                    stored if stored.as_ref() == self.traffic.drains().get(&target) => {}
                    Some(stored) => self.drain_part(target, stored),
                    None => {
                        let stamp: Option<Stamp> = sites.current().get(StateKey::Ordered(&key.to_string()));
                        let (owner, reason) = self.storage.ended_by(key, None);
                        self.release_part(
                            target,
                            owner,
                            reason,
                            stamp.is_some_and(|it| it.ended_because.is_some()),
                        );
                    }
                }
            }
            StateKey::Release(region) => {
                if let Some(region) = config.regions.id(region).filter(|_| text.is_some()) {
                    self.traffic.release_places(region);
                    self.end_cooldown(region, now.wall);
                }
            }
            StateKey::Health(name) => {
                if let Some(region) = config.regions.id(name) {
                    sites.regions[region] = region_in(&sites.copy, name);
                }
            }
            StateKey::Zone(_) => publisher.zones.share(key.to_string(), sites.copy.get(key)),
            StateKey::Automation => self.take_over_automation(text.and_then(read)),
            StateKey::Other(key) => oversight.follow(key, text),
            _ => {}
        }
    }

    fn take_over_override(&mut self, name: &str, stored: Option<Override>) {
        let Some(id) = self.setup.config.regions.id(name) else { return };
        if self.traffic.override_of(id) == stored.as_ref() {
            return;
        }
        self.storage.outbox.set(StateKey::Override(name), stored.as_ref());
        let region = name.to_owned();
        match stored {
            Some(stored) => {
                let (kind, expires) = (stored.kind.as_str().to_owned(), stored.expires.at);
                let (owner, reason) = (stored.owner.clone(), stored.reason.clone());
                self.events.push(Event::Overridden { region, kind, owner, reason, expires });
                self.traffic.set_override(id, stored);
            }
            None => {
                let kind = self.traffic.end_override(id).map(|kind| kind.kind.as_str().to_owned());
                let (owner, reason) = self.storage.ended_by(StateKey::Override(name), None);
                self.events.push(Event::Released { region, kind, owner, reason });
            }
        }
    }

    fn take_over_dial(&mut self, id: ServiceId) {
        let config = &*self.setup.config;
        let name = config.services.name(id);
        let Some(sites) = self.storage.sites.as_mut().filter(|sites| !sites.holds_back(StateKey::Dial(name)))
        else {
            return;
        };
        let StoredDial { dial, left, .. } = sites.dials.applying_to(config, id).cloned().unwrap_or_default();
        match dial
            .as_ref()
            .map(|dial| missing_regions(config, id, dial))
            .filter(|missing| !missing.is_empty())
        {
            Some(missing) => sites.unable.insert(name.to_string(), missing),
            None => sites.unable.remove(&**name),
        };
        // Without any usable share the service would return to the first region of its policy.
        if dial.as_ref().is_some_and(|dial| is_unusable(config, id, dial)) {
            return;
        }
        let before = self.traffic.dial(id).cloned();
        if !self.traffic.take_over(config, id, dial.clone(), left) {
            return;
        }
        self.keep_service(id);
        let service = name.to_string();
        match (before, dial.filter(|dial| !dial.shares.is_empty())) {
            (before, Some(dial)) if before.as_ref() != Some(&dial) => {
                self.events.push(Event::Dialled {
                    service,
                    shares: dial.shares,
                    by: dial.by,
                    reason: dial.reason,
                });
            }
            (Some(_), None) => {
                let token = self.traffic.ordered(id).0.map(|dial| dial.token);
                let (by, reason) = self.storage.ended_by(StateKey::Dial(name), token);
                self.events.push(Event::DialReleased { service, by, reason });
            }
            _ => {}
        }
    }

    fn take_over_automation(&mut self, off: Option<Off>) {
        if off == *self.off {
            return;
        }
        self.storage.outbox.set(StateKey::Automation, off.as_ref());
        let (owner, reason) = match &off {
            Some(off) => (Some(off.owner.clone()), off.reason.clone()),
            None => self.storage.ended_by(StateKey::Automation, None),
        };
        self.events.push(Event::Automation { enabled: off.is_none(), owner, reason });
        *self.off = off;
    }
}

impl Sites {
    pub(super) fn stored_drains(&self) -> impl Iterator<Item = DrainTarget> {
        let prefix = StateKey::Drain("").shared();
        self.current()
            .below(prefix.clone())
            .filter_map(move |(key, _)| DrainTarget::parse(key.strip_prefix(&prefix)?))
    }

    /// Applies changes to the copy and to what is derived from it.
    pub(super) fn keep(&mut self, changes: &Changes) {
        self.copy.apply(changes);
        for (full, text) in changes {
            let Key::State(key) = Key::parse(full) else { continue };
            if let StateKey::Access(_) = key {
                self.unshared_access = None;
            }
            if let Some(Err(why)) = text.as_deref().map(|text| check_value(key, text, true)) {
                let fix = "upgrade this site, or correct or delete that key in etcd";
                self.unreadable
                    .insert(full.clone(), format!("the value of `{full}` cannot be read ({why}): {fix}"));
                continue;
            }
            self.unreadable.remove(full);
            if let (StateKey::Dial(service), false) = (key, self.leads()) {
                self.dials.set(service, text.as_deref().and_then(read));
            }
        }
    }

    /// The shared state as this site should apply it. The leader is ahead of its own copy.
    pub(super) fn current(&self) -> &Content {
        if self.leads() { &self.sent } else { &self.copy }
    }

    /// The home that the leader has shared for a DNS name.
    pub(crate) fn home(&self, name: &str) -> Option<StoredHome> {
        self.current().get(StateKey::Home(name))
    }

    /// Whether a stored value must not replace the one that is in force here.
    fn holds_back(&self, key: StateKey<'_>) -> bool {
        self.orders.owes(key) || (!self.unreadable.is_empty() && self.unreadable.contains_key(&key.shared()))
    }

    /// Drops the dials that this site has set as the leader and not written.
    fn reread_dials(&mut self) {
        self.dials = Default::default();
        for (key, text) in self.copy.states() {
            if let StateKey::Dial(service) = key {
                self.dials.set(service, read(text));
            }
        }
    }

    /// Records the report of a site, or its absence. Returns the regions that another site has just lost.
    fn reported(&mut self, site: &str, text: Option<&str>, now: Timestamp) -> Vec<String> {
        let Some(report) = text.and_then(read::<SiteReport>) else {
            self.peers.reports.remove(site);
            self.peers.away.entry(site.to_owned()).or_insert(now);
            return Vec::new();
        };
        let before = self.peers.reports.get(site).filter(|_| site != self.name);
        let lost = before.map(|before| report.lost_since(before)).unwrap_or_default();
        self.peers.tables.insert(site.to_owned(), report.table);
        self.peers.reports.insert(site.to_owned(), report);
        self.peers.away.remove(site);
        lost
    }

    /// Records what an event says about the connection.
    pub(crate) fn note_event(&mut self, event: &SharedEvent) {
        self.is_reading = *event == SharedEvent::Reading;
        match *event {
            SharedEvent::Elected { epoch, .. } => self.term = Some(epoch),
            SharedEvent::Usage(usage) => self.usage = Some(usage),
            _ => {}
        }
    }

    /// Notes that the store cannot be reached.
    pub(crate) fn lose_store(&mut self, why: String) {
        // Old reports would be shown as the current state of the other self.
        self.peers.reports.clear();
        self.was_away = true;
        (self.link, self.usage) = (Link::Alone { why }, None);
    }

    /// Begins again with the store's whole content. Returns the keys that are bound to leases.
    pub(crate) fn join(&mut self, config: &Config, content: BTreeMap<String, String>, now: Now) -> Changes {
        (self.link, self.leader, self.last_report) = (Link::Follows, None, None);
        self.peers.applied.clear();
        self.peers.offers.clear();
        self.peers.served_keys.clear();
        self.outcomes.note_rejoined();
        self.orders.forget_mail();
        self.clocks.measure(now.mono);
        let known = self.peers.reports.keys().chain(&config.sites);
        let gone: Vec<String> =
            known.filter(|site| !content.contains_key(&format!("sites/{site}"))).cloned().collect();
        gone.iter().for_each(|site| drop(self.reported(site, None, now.wall)));
        let (durable, rest): (Vec<_>, Vec<_>) =
            content.into_iter().partition(|(key, _)| Key::parse(key).is_durable());
        self.compare_with(Content::of(durable), now.mono);
        // Readings of clocks that were in the store already are of unknown age.
        let rest = rest.into_iter().filter(|(key, _)| !matches!(Key::parse(key), Key::Clock(_)));
        rest.map(|(key, text)| (key, Some(text))).collect()
    }

    /// The table of each site's last report.
    pub(crate) fn peer_tables(&self) -> BTreeMap<String, Generation> {
        self.peers.tables.clone()
    }

    /// Returns the changes for this site's copy, and those of keys that are bound to leases.
    pub(crate) fn sort_changes(&mut self, changes: Changes, now: Now) -> (Changes, Changes) {
        let (durable, rest): (Changes, Changes) =
            changes.into_iter().partition(|(key, _)| Key::parse(key).is_durable());
        let is_filling = |(key, _): &(String, _)| Key::parse(key) == Key::State(StateKey::Filling);
        if self.recovery.is_none() && durable.iter().any(is_filling) {
            self.compare_with(self.copy.clone(), now.mono);
        }
        match &mut self.recovery {
            Some(recovery) => recovery.store.apply(&durable),
            None => return (durable, rest),
        }
        (Changes::new(), rest)
    }
}

fn update<T: serde::de::DeserializeOwned>(values: &mut BTreeMap<String, T>, site: &str, text: Option<&str>) {
    match text.and_then(read) {
        Some(value) => values.insert(site.to_owned(), value),
        None => values.remove(site),
    };
}
