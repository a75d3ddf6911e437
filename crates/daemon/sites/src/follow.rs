//! Applies what the leader and the other sites have written.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Generation, Now, ServiceId, Timestamp, Token};
use pointsman_config::Config;
use pointsman_policy::DrainTarget;
use pointsman_routing::{Setup, StoredDial, is_unusable, missing_regions};
use pointsman_store_protocol::{Changes, Key, Leader, SharedEvent, StateKey};
use pointsman_wire::Name;
use pointsman_workflow::Engine;

use super::content::{Content, read};
use super::journal::order_in;
use super::site_report::SiteReport;
use super::{COPY, Link, Sites, region_in};
use crate::change::{SitesChange, local_write};
use crate::isolated_orders::OrderStamp;

impl Sites {
    /// The owner and the reason of an order's end that this site knows only from the store.
    /// `token`: that of a dial.
    pub fn ended_by(
        &self,
        subject: StateKey<'_>,
        token: Option<Token>,
    ) -> (Option<String>, String) {
        let key = subject.to_string();
        let stamp = self.value::<OrderStamp>(StateKey::Ordered(&key));
        match stamp.filter(|stamp| stamp.token == token) {
            Some(OrderStamp {
                owner,
                ended_because: Some(reason),
                ..
            }) => (Some(owner), reason),
            _ => (
                Some("another site".to_owned()),
                "released at that site, or expired".to_owned(),
            ),
        }
    }

    /// Whether the shared store has been read.
    pub fn has_joined(&self) -> bool {
        self.alone().is_none() && !self.awaits_first_copy()
    }

    /// The executions that another site runs.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub fn followed_engine(&self, now: Now) -> Result<Engine, String> {
        self.copy.engine(u64::MAX, BTreeMap::new(), now)
    }

    /// Like [`Self::followed_engine`], but reuses the ended executions of the engine from before
    /// these changes.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub fn engine_after(
        &self,
        changes: &Changes,
        before: &mut Engine,
        now: Now,
    ) -> Result<Engine, String> {
        let mut parsed = before.take_ended();
        for (_, index) in changes
            .iter()
            .filter_map(|(key, _)| crate::journal::place(key))
        {
            parsed.remove(&index);
        }
        self.copy.engine(u64::MAX, parsed, now)
    }

    /// Applies a key that is bound to a lease.
    pub fn apply_site_key(&mut self, key: &str, text: Option<&str>, now: Now) -> Vec<SitesChange> {
        match Key::parse(key) {
            Key::Leader => self.leader = text.and_then(read).map(|leader: Leader| leader.site),
            Key::Report(site) => {
                return self
                    .reported(site, text, now.wall)
                    .into_iter()
                    .map(SitesChange::RegionSuspected)
                    .collect();
            }
            Key::Applied(site) if site != self.name => update(&mut self.peers.applied, site, text),
            Key::Signing(site) => update(&mut self.peers.served_keys, site, text),
            Key::Guard => self.guards.note(key, text.is_some()),
            Key::Outcome => self.outcomes.note_stored(key.to_owned(), text),
            Key::Offers(site) => update(&mut self.peers.offers, site, text),
            Key::Tests(site) => self.note_tests(site, text),
            Key::Clock(site) if site != self.name => {
                return Vec::from_iter(self.hear_clock(site, text, now));
            }
            Key::Answer(site) if site == self.name => return self.take_leader_reply(key, text),
            Key::Order(_) | Key::Answer(_) => {
                let epoch = self.head().map_or(0, |head| head.epoch);
                self.orders
                    .note_mail(key.to_owned(), text.map(str::to_owned), epoch);
            }
            _ => {}
        }
        Vec::new()
    }

    /// Applies changes of the store to this site's copy.
    pub fn update_copy(&mut self, changes: &Changes) -> Vec<SitesChange> {
        let mut local = Vec::with_capacity(changes.len());
        for (key, text) in changes {
            local.push(SitesChange::Store(local_write(
                format!("{COPY}{key}"),
                text.as_ref(),
            )));
            if let Some((at, order)) = text.as_deref().and_then(|text| order_in(key, text))
                && !self.copy.has(key)
            {
                local.push(SitesChange::Steered(at, order));
            }
        }

        self.keep(changes);
        local
    }

    /// Whether an operator has ended the order on a subject, as opposed to its expiry.
    pub fn was_released(&self, subject: StateKey<'_>) -> bool {
        self.value(StateKey::Ordered(&subject.to_string()))
            .is_some_and(|it: OrderStamp| it.ended_because.is_some())
    }

    /// Whether the shared state must be applied to a new configuration.
    pub fn take_reloaded(&mut self) -> bool {
        std::mem::take(&mut self.reloaded) && self.head().is_some()
    }

    /// Takes the health of a region from the copy.
    pub fn follow_health(&mut self, config: &Config, name: &str) {
        match config.read_health_key(name) {
            Some((Some(scope), region)) => {
                self.scopes.set(scope, region, region_in(&self.copy, name))
            }
            Some((None, region)) => self.regions[region] = region_in(&self.copy, name),
            None => {}
        }
    }

    /// The services that the dial with this name applies to.
    pub fn services_of_dial(&self, setup: &Setup, dial: &str) -> BTreeSet<ServiceId> {
        let names = self
            .dials
            .get(dial)
            .into_iter()
            .flat_map(|stored| &stored.names);
        let by_name = names.filter_map(|name| setup.service_of(&Name::parse(name).ok()?));
        by_name.chain(setup.config.services.id(dial)).collect()
    }

    /// The stored dial of a service; `None` if the dial that is in force here must stay.
    pub fn follow_dial(&mut self, config: &Config, id: ServiceId) -> Option<StoredDial> {
        let name = config.services.name(id);
        if self.holds_back(StateKey::Dial(name)) {
            return None;
        }

        let stored = self
            .dials
            .applying_to(config, id)
            .cloned()
            .unwrap_or_default();
        let missing = stored
            .dial
            .as_ref()
            .map(|dial| missing_regions(config, id, dial));
        match missing.filter(|missing| !missing.is_empty()) {
            Some(missing) => self.unable.insert(name.to_string(), missing),
            None => self.unable.remove(&**name),
        };

        // Without any usable share the service would return to the first region of its policy.
        stored
            .dial
            .as_ref()
            .is_none_or(|dial| !is_unusable(config, id, dial))
            .then_some(stored)
    }

    /// The addresses and services that the shared state drains.
    pub fn stored_drains(&self) -> impl Iterator<Item = DrainTarget> {
        let prefix = StateKey::Drain("").shared();
        self.current()
            .below(prefix.clone())
            .filter_map(move |(key, _)| DrainTarget::parse(key.strip_prefix(&prefix)?))
    }

    /// Applies changes to the copy and to what is derived from it.
    pub(super) fn keep(&mut self, changes: &Changes) {
        self.copy.apply(changes);
        for (full, text) in changes {
            let Key::State(key) = Key::parse(full) else {
                continue;
            };
            if let StateKey::Access(_) = key {
                self.unshared_access = None;
            }

            if let Some(Err(why)) = text.as_deref().map(|text| (self.check_value)(key, text)) {
                let fix = "upgrade this site, or correct or delete that key in etcd";
                self.unreadable.insert(
                    full.clone(),
                    format!("the value of `{full}` cannot be read ({why}): {fix}"),
                );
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

    /// Whether a stored value must not replace the one that is in force here.
    pub fn holds_back(&self, key: StateKey<'_>) -> bool {
        self.orders.owes(key)
            || (!self.unreadable.is_empty() && self.unreadable.contains_key(&key.shared()))
    }

    /// Drops the dials that this site has set as the leader and not written.
    pub fn reread_dials(&mut self) {
        self.dials = Default::default();
        for (key, text) in self.copy.states() {
            if let StateKey::Dial(service) = key {
                self.dials.set(service, read(text));
            }
        }
    }

    /// Records the report of a site, or its absence. Returns the regions that another site has just
    /// lost.
    fn reported(&mut self, site: &str, text: Option<&str>, now: Timestamp) -> Vec<String> {
        let Some(report) = text.and_then(read::<SiteReport>) else {
            self.peers.reports.remove(site);
            self.peers.away.entry(site.to_owned()).or_insert(now);
            return Vec::new();
        };

        let before = if site == self.name {
            None
        } else {
            self.peers.reports.get(site)
        };
        let lost = before
            .map(|before| report.lost_since(before))
            .unwrap_or_default();
        self.peers.tables.insert(site.to_owned(), report.table);
        self.peers.reports.insert(site.to_owned(), report);
        self.peers.away.remove(site);
        lost
    }

    /// Records what an event says about the connection.
    pub fn note_event(&mut self, event: &SharedEvent) {
        self.is_reading = *event == SharedEvent::Reading;
        match *event {
            SharedEvent::Elected { epoch, .. } => self.term = Some(epoch),
            SharedEvent::Usage(usage) => self.usage = Some(usage),
            SharedEvent::Trouble(ref why) => self.outbox.trouble(why.clone()),
            _ => {}
        }
    }

    /// Notes that the store cannot be reached.
    pub fn lose_store(&mut self, why: String) {
        // Old reports would be shown as the current state of the other sites.
        self.peers.reports.clear();
        self.was_away = true;
        self.link = Link::Alone { why };
        self.usage = None;
    }

    /// Begins again with the store's whole content. Returns the keys that are bound to leases.
    pub fn join(
        &mut self,
        config: &Config,
        content: BTreeMap<String, String>,
        now: Now,
    ) -> Changes {
        self.link = Link::Follows;
        self.leader = None;
        self.last_report = None;
        self.guards = Default::default();
        self.peers.applied.clear();
        self.peers.offers.clear();
        self.peers.tests.clear();
        self.peers.served_keys.clear();
        self.outcomes.note_rejoined();
        self.orders.forget_mail();
        self.clocks.measure(now.mono);
        let known = self.peers.reports.keys().chain(&config.sites);
        let gone: Vec<String> = known
            .filter(|site| !content.contains_key(&format!("sites/{site}")))
            .cloned()
            .collect();
        gone.iter()
            .for_each(|site| drop(self.reported(site, None, now.wall)));
        let (durable, rest): (Vec<_>, Vec<_>) = content
            .into_iter()
            .partition(|(key, _)| Key::parse(key).is_durable());
        self.compare_with(Content::of(durable), now.mono);

        // Readings of clocks that were in the store already are of unknown age.
        let rest = rest
            .into_iter()
            .filter(|(key, _)| !matches!(Key::parse(key), Key::Clock(_)));
        rest.map(|(key, text)| (key, Some(text))).collect()
    }

    /// The table of each site's last report.
    pub fn peer_tables(&self) -> BTreeMap<String, Generation> {
        self.peers.tables.clone()
    }

    /// Returns the changes for this site's copy, and those of keys that are bound to leases.
    pub fn sort_changes(&mut self, changes: Changes, now: Now) -> (Changes, Changes) {
        let (durable, rest): (Changes, Changes) = changes
            .into_iter()
            .partition(|(key, _)| Key::parse(key).is_durable());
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

fn update<T: serde::de::DeserializeOwned>(
    values: &mut BTreeMap<String, T>,
    site: &str,
    text: Option<&str>,
) {
    match text.and_then(read) {
        Some(value) => values.insert(site.to_owned(), value),
        None => values.remove(site),
    };
}
