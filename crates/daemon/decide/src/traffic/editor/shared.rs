//! Puts the orders that the leader has written into force at this site.

use pointsman_base::{Now, ServiceId};
use pointsman_order::Off;
use pointsman_policy::{DrainTarget, Override};
use pointsman_routing::StoredDial;
use pointsman_store_protocol::StateKey;

use crate::Event;
use crate::databases::Oversight;
use crate::traffic::editor::TrafficEditor;
use crate::zones::publisher::Publisher;

impl TrafficEditor<'_> {
    /// Replaces what is in force here by what the copy has, apart from the orders that this site
    /// still owes.
    pub(crate) fn resync(
        &mut self,
        oversight: &mut Oversight,
        publisher: &mut Publisher,
        now: Now,
    ) {
        let config = &*self.setup.config;
        let Some(sites) = self
            .storage
            .sites_mut()
            .filter(|sites| sites.head().is_some())
        else {
            return;
        };

        sites.reread_dials();
        sites.reread_scopes(config);
        for target in sites
            .stored_drains()
            .chain(self.traffic.drains().keys().cloned())
            .collect::<Vec<_>>()
        {
            self.take_over(oversight, publisher, StateKey::Drain(target.as_str()), now);
        }

        for region in config.regions.names() {
            self.take_over(oversight, publisher, StateKey::Override(region), now);
            self.take_over(oversight, publisher, StateKey::Health(region), now);
        }

        config
            .services
            .ids()
            .for_each(|service| self.take_over_dial(service));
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
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        if sites.take_reloaded() {
            let stored = |region: &&str| sites.value_text(StateKey::Override(region)).is_some();
            let regions: Vec<&str> = config.regions.names().filter(stored).collect();
            regions.into_iter().for_each(|region| {
                self.take_over(oversight, publisher, StateKey::Override(region), now)
            });
            config
                .services
                .ids()
                .for_each(|service| self.take_over_dial(service));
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
        let Some(sites) = self
            .storage
            .sites_mut()
            .filter(|sites| !sites.holds_back(key))
        else {
            return;
        };

        let text = sites.value_text(key).map(str::to_owned);
        let text = text.as_deref();
        match key {
            StateKey::Override(region) => self.take_over_override(region, text.and_then(read)),
            StateKey::Dial(service) => {
                let services = sites.services_of_dial(self.setup, service);
                services
                    .into_iter()
                    .for_each(|service| self.take_over_dial(service));
            }
            StateKey::Drain(target) => {
                let Some(target) = DrainTarget::parse(target) else {
                    return;
                };
                match text.and_then(read) {
                    stored if stored.as_ref() == self.traffic.drains().get(&target) => {}
                    Some(stored) => self.drain_part(target, stored),
                    None => {
                        let was_released = sites.was_released(key);
                        let (owner, reason) = self.storage.ended_by(key, None);
                        self.release_part(target, owner, reason, was_released);
                    }
                }
            }
            StateKey::Release(region) => {
                if text.is_some()
                    && let Some(region) = config.regions.id(region)
                {
                    self.traffic.release_places(region);
                    self.end_cooldown(region, now.wall);
                }
            }
            StateKey::Health(name) => sites.follow_health(config, name),
            StateKey::Zone(_) => publisher
                .zones
                .share(key.to_string(), sites.written_value(key)),
            StateKey::Automation => self.take_over_automation(text.and_then(read)),
            StateKey::Other(key) => oversight.follow(key, text),
            _ => {}
        }
    }

    fn take_over_override(&mut self, name: &str, stored: Option<Override>) {
        let Some(id) = self.setup.config.regions.id(name) else {
            return;
        };
        if self.traffic.override_of(id) == stored.as_ref() {
            return;
        }

        self.storage
            .set_local(StateKey::Override(name), stored.as_ref());
        let region = name.to_owned();
        match stored {
            Some(stored) => {
                let kind = stored.kind.as_str().to_owned();
                let expires = stored.expires.at;
                let owner = stored.owner.clone();
                let reason = stored.reason.clone();
                self.events.push(Event::Overridden {
                    region,
                    kind,
                    owner,
                    reason,
                    expires,
                });
                self.traffic.set_override(id, stored);
            }
            None => {
                let kind = self
                    .traffic
                    .end_override(id)
                    .map(|kind| kind.kind.as_str().to_owned());
                let (owner, reason) = self.storage.ended_by(StateKey::Override(name), None);
                self.events.push(Event::Released {
                    region,
                    kind,
                    owner,
                    reason,
                });
            }
        }
    }

    fn take_over_dial(&mut self, id: ServiceId) {
        let config = &*self.setup.config;
        let name = config.services.name(id);
        let stored = self
            .storage
            .sites_mut()
            .and_then(|sites| sites.follow_dial(config, id));
        let Some(StoredDial { dial, left, .. }) = stored else {
            return;
        };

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
                self.events.push(Event::DialReleased {
                    service,
                    by,
                    reason,
                });
            }
            _ => {}
        }
    }

    fn take_over_automation(&mut self, off: Option<Off>) {
        if off == *self.off {
            return;
        }

        self.storage.set_local(StateKey::Automation, off.as_ref());
        let (owner, reason) = match &off {
            Some(off) => (Some(off.owner.clone()), off.reason.clone()),
            None => self.storage.ended_by(StateKey::Automation, None),
        };
        self.events.push(Event::Automation {
            enabled: off.is_none(),
            owner,
            reason,
        });
        *self.off = off;
    }
}

fn read<T: serde::de::DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}
