//! Applies what the leader has written: to this site's copy, and to what is derived from the copy.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Now, ServiceId, Token};
use pointsman_config::Config;
use pointsman_routing::{DialBook, Setup, StoredDial, is_unusable, missing_regions};
use pointsman_store_protocol::{COPY, Changes, Key, STATE, StateKey};
use pointsman_wire::Name;
use pointsman_workflow::{Engine, Mark};

use crate::Sites;
use crate::change::{SitesChange, local_write};
use crate::content::from_json;
use crate::isolated_orders::OrderStamp;
use crate::journal::{RecordKey, added_records, parse_execution_order};

impl Sites {
    /// Applies changes of the store to this site's copy. Returns the writes that update the copy on
    /// disk, and the new orders to executions for this site's history.
    pub fn update_copy(&mut self, changes: &Changes) -> Vec<SitesChange> {
        let mut effects = Vec::with_capacity(changes.len());
        for (key, text) in changes {
            let write = local_write(format!("{COPY}{key}"), text.as_ref());
            effects.push(SitesChange::Store(write));

            if let Some(text) = text
                && let Some((given_at, order)) = parse_execution_order(key, text)
                && !self.copy.contains(key)
            {
                effects.push(SitesChange::Steered(given_at, order));
            }
        }

        self.apply_to_copy(changes);
        effects
    }

    /// Applies changes to the copy in memory, and to what is derived from it.
    pub(super) fn apply_to_copy(&mut self, changes: &Changes) {
        self.copy.apply(changes);

        for (shared_key, text) in changes {
            let Key::State(key) = Key::parse(shared_key) else {
                continue;
            };
            if let StateKey::Access(_) = key {
                self.unshared_access = None;
            }

            if let Some(text) = text
                && let Err(why) = (self.check_value)(key, text)
            {
                let fix = "upgrade this site, or correct or delete that key in etcd";
                let message = format!("the value of `{shared_key}` cannot be read ({why}): {fix}");
                self.unreadable.insert(shared_key.clone(), message);
                continue;
            }
            self.unreadable.remove(shared_key);

            // The leader's dials may already be newer than the write that arrives here.
            if let StateKey::Dial(service) = key
                && !self.leads()
            {
                self.dials.set(service, text.as_deref().and_then(from_json));
            }
        }
    }

    /// Returns whether the shared state must be applied to a new configuration, and resets that.
    pub fn take_reloaded(&mut self) -> bool {
        std::mem::take(&mut self.is_reloaded) && self.head().is_some()
    }

    /// Whether a stored value must not replace the one that is in force here. That is so if this
    /// site has applied an order on the key that the leader lacks, or if the value is unreadable.
    pub fn must_ignore_stored(&self, key: StateKey<'_>) -> bool {
        self.orders.owes(key)
            || (!self.unreadable.is_empty() && self.unreadable.contains_key(&key.shared()))
    }

    /// The workflow engine as the copy describes it, to show the executions that another site runs.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub fn followed_engine(&self, now: Now) -> Result<Engine, String> {
        self.copy.followed_engine(BTreeMap::new(), now)
    }

    /// Brings a [followed engine](Self::followed_engine) up to date, after these changes have been
    /// applied to the copy.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub fn update_engine(
        &self,
        engine: &mut Engine,
        changes: &Changes,
        now: Now,
    ) -> Result<(), String> {
        let marks = changes.iter().filter_map(|(key, text)| {
            Mark::read(key.strip_prefix(STATE)?, text.as_ref()?.parse().ok()?)
        });
        marks.for_each(|mark| engine.follow_mark(mark));

        let is_in_journal = |(key, _): &(String, _)| Key::parse(key) == Key::Journal;
        if !changes.iter().any(is_in_journal) {
            return Ok(());
        }

        if let Some(head) = self.head()
            && let Some(records) = added_records(changes)
            && engine.follow(records, head.next, now.mono)
        {
            return Ok(());
        }

        // The store never gets the record that meets an obligation, and a restored store has
        // other records. The ended executions need not be parsed again.
        let mut unchanged = engine.take_ended();
        for (key, _) in changes {
            if let Some(changed) = RecordKey::parse(key) {
                unchanged.remove(&changed.index);
            }
        }

        *engine = self.copy.followed_engine(unchanged, now)?;
        Ok(())
    }

    /// Loads the agreed health of a region or a scope from the copy. `name` is its health key.
    pub fn follow_health(&mut self, config: &Config, name: &str) {
        let Some((scope, region)) = config.read_health_key(name) else {
            return;
        };

        let health = self.copy.agreed_health(name);
        match scope {
            Some(scope) => self.agreed_scopes.set(scope, region, health),
            None => self.agreed_regions[region] = health,
        }
    }

    /// The services that the dial with this name applies to: the service of that name, and the
    /// services that now have the dial's DNS names.
    pub fn services_of_dial(&self, setup: &Setup, dial: &str) -> BTreeSet<ServiceId> {
        let mut services = BTreeSet::new();
        if let Some(stored) = self.dials.get(dial) {
            for dns_name in &stored.names {
                if let Ok(dns_name) = Name::parse(dns_name) {
                    services.extend(setup.service_of(&dns_name));
                }
            }
        }

        services.extend(setup.config.services.id(dial));
        services
    }

    /// The stored dial of a service; `None` if the dial that is in force here must stay. Also
    /// records, for this site's report, which of the dial's regions the configuration lacks.
    pub fn follow_dial(&mut self, config: &Config, service: ServiceId) -> Option<StoredDial> {
        let name = config.services.name(service);
        if self.must_ignore_stored(StateKey::Dial(name)) {
            return None;
        }

        let stored = self
            .dials
            .applying_to(config, service)
            .cloned()
            .unwrap_or_default();

        let missing = match &stored.dial {
            Some(dial) => missing_regions(config, service, dial),
            None => Vec::new(),
        };
        if missing.is_empty() {
            self.unfollowed_dials.remove(&**name);
        } else {
            self.unfollowed_dials.insert(name.to_string(), missing);
        }

        // Without any usable share, the service would return to the first region of its policy.
        if let Some(dial) = &stored.dial
            && is_unusable(config, service, dial)
        {
            return None;
        }
        Some(stored)
    }

    /// Loads all dials from the copy again. This drops the dials that this site has set as the
    /// leader and not written.
    pub fn reread_dials(&mut self) {
        self.dials = DialBook::default();
        for (key, text) in self.copy.state_entries() {
            if let StateKey::Dial(service) = key {
                self.dials.set(service, from_json(text));
            }
        }
    }

    /// Who ended the order on a subject, and why, when this site learns of the end from the store.
    /// For a dial, `token` is its token.
    pub fn ended_by(
        &self,
        subject: StateKey<'_>,
        token: Option<Token>,
    ) -> (Option<String>, String) {
        if let Some(stamp) = OrderStamp::of(self.current_state(), subject)
            && stamp.token == token
            && let Some(reason) = stamp.ended_because
        {
            return (Some(stamp.owner), reason);
        }

        (
            Some("another site".to_owned()),
            "released at that site, or expired".to_owned(),
        )
    }

    /// Whether an operator has ended the order on a subject, as opposed to its expiry.
    pub fn was_released(&self, subject: StateKey<'_>) -> bool {
        OrderStamp::of(self.current_state(), subject)
            .is_some_and(|stamp| stamp.ended_because.is_some())
    }
}
