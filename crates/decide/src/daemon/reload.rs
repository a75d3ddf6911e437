//! Applies a new configuration or new geolocation data to a running daemon.

use std::sync::Arc;

use pointsman_config::Config;
use pointsman_region::Duty;
use pointsman_stored::StateKey;
use pointsman_table::Image;
use pointsman_workflow::By;
use serde_json::Value;

use super::{Daemon, is_unknown_to, kept_places, local_dials, value};
use crate::dial_book::{DialBook, StoredDial, displaced, is_unusable};
use crate::sense::place_name;
use crate::text::owner_and_reason;
use crate::{Event, ServiceMemory, Setup};

impl Daemon {
    /// Why another configuration must be refused: it would move clients that a dial has placed, for example to the
    /// first region of a policy, whose database may no longer be the writer.
    pub fn stranded(&self, new: &Setup) -> Option<String> {
        displaced(&self.setup.config, &new.config, |service| self.traffic.dial(service))
            .or_else(|| self.conditions().homeless(new))
    }

    /// Gives services the dials that were stored for their DNS names, and stores each dial with its current names.
    pub(super) fn inherit_dials(&mut self, dials: &DialBook) {
        let config = Arc::clone(&self.setup.config);
        for service in config.services.ids() {
            let Some(StoredDial { dial: Some(dial), left, .. }) = dials.applying_to(&config, service) else {
                continue;
            };
            if !is_unusable(&config, service, dial) {
                self.traffic.take_over(&config, service, Some(dial.clone()), left.clone());
            }
            let stored = dials.get(config.services.name(service)).map(|stored| (&stored.dial, &stored.names));
            let ServiceMemory { dial, names, .. } = self.traffic.memory(&config, service);
            if stored != Some((&dial, &names)) {
                self.keep_service(service);
            }
        }
    }

    /// Warnings for the operator who reloads zones: files that have changed under a serial that is not newer.
    pub fn stale_zones(&self, new: &Setup) -> Vec<String> {
        self.publisher.zones.stale(new).collect()
    }

    /// Applies a new configuration. Regions, services, checks and triggers of the same name keep their state.
    pub fn reconfigure(&mut self, setup: Arc<Setup>, words: String) {
        let image = Arc::clone(&setup.image);
        self.reconfigure_with(setup, &image, words, None);
    }

    /// [`Daemon::reconfigure`], given the setup's zones with recent updates. Only the newer ones are compiled here.
    /// `by`: who asked for it and why, for the history.
    pub fn reconfigure_with(&mut self, setup: Arc<Setup>, image: &Arc<Image>, words: String, by: Option<By>) {
        let image = image.with_updates(self.updates.stored());
        let (old, new) = (Arc::clone(&self.setup.config), Arc::clone(&setup.config));
        self.park(&old, &new);
        let dials = self.dials_in_force();
        let parked = &self.parked;
        self.senses = self.senses.reconfigured(
            &old,
            &new,
            |region| value(parked, StateKey::Region(region)),
            |place| value(parked, StateKey::Place(place)),
        );
        self.traffic = self.traffic.reconfigured(
            &old,
            &new,
            |region| value(parked, StateKey::Override(region)),
            |service| value(parked, StateKey::Service(service)),
        );
        self.balancer.reconfigured();
        self.homes.reconfigured();
        self.outside.staying.clear();
        self.traffic.set_allowances(self.balancer.allowances(&new));
        self.parked.retain(|key, _| is_unknown_to(&new, StateKey::parse(key)));
        self.triggers.reconfigure(&self.setup, &setup);
        self.writers.reconfigure(&setup);
        self.readings.reconfigure(&new);
        self.duties = new.regions.map(|id, _| {
            old.regions.id(new.regions.name(id)).map_or(Duty::Active, |before| self.duties[before])
        });
        self.kept = new.regions.map(|id, _| self.senses.regions[id].known().cloned());
        self.kept_places = kept_places(&self.senses);
        self.aliases.reconfigured(&setup, &image);
        self.publisher.reconfigured(&setup, image, self.storeless.is_some(), &mut self.events);
        self.outside.nameless = self.aliases.gone();
        self.oversight.reconfigure(&setup);
        if let Some(sites) = &mut self.sites {
            sites.reconfigured(&setup);
        }
        self.setup = setup;
        self.inherit_dials(&dials);
        self.apply_readiness();
        self.geo_in_trouble(None);
        self.notices.stale = true;
        let (owner, reason) = owner_and_reason(by);
        let refused_zones = self.setup.refused.keys().map(ToString::to_string).collect();
        self.events.push(Event::Reloaded { words, owner, reason, refused_zones });
    }

    /// Applies a setup that differs only in the services of Kubernetes objects. Checks, triggers and workflows are left
    /// alone: objects may change every second, and must not delay a failover.
    pub fn redeclare(&mut self, setup: Arc<Setup>, image: &Arc<Image>) {
        debug_assert!(Arc::ptr_eq(self.setup.file_config(), setup.file_config()));
        let image = image.with_updates(self.updates.stored());
        let (old, new) = (Arc::clone(&self.setup.config), Arc::clone(&setup.config));
        self.park(&old, &new);
        self.forget_deleted(&old, &new);
        let (dials, parked) = (self.dials_in_force(), &self.parked);
        self.traffic.redeclare(&old, &new, |service| value(parked, StateKey::Service(service)));
        self.parked.retain(|key, _| is_unknown_to(&new, StateKey::parse(key)));
        self.aliases.reconfigured(&setup, &image);
        // Otherwise every service with an alias target would be reported as changed.
        self.aliases.take_changed();
        self.publisher.reconfigured(&setup, image, self.storeless.is_some(), &mut self.events);
        self.outside.nameless = self.aliases.gone();
        if let Some(sites) = &mut self.sites {
            sites.redeclared();
        }
        self.setup = setup;
        self.inherit_dials(&dials);
        self.apply_readiness();
    }

    /// Drops the state of deleted objects, which would otherwise fill the store. A dial stays, in case they return.
    fn forget_deleted(&mut self, old: &Config, new: &Config) {
        for (id, _) in old.services.iter().filter(|(id, _)| self.traffic.ordered(*id).0.is_none()) {
            let name = old.services.name(id);
            if new.services.id(name).is_none()
                && self.parked.remove(&StateKey::Service(name).to_string()).is_some()
            {
                self.outbox.remove(StateKey::Service(name));
            }
        }
    }

    /// The dials of the present services, and of those that are parked.
    fn dials_in_force(&self) -> DialBook {
        let (config, mut dials) = (&self.setup.config, local_dials(&self.parked));
        for service in config.services.ids().filter(|service| self.traffic.ordered(*service).0.is_some()) {
            let ServiceMemory { dial, left, names, .. } = self.traffic.memory(config, service);
            dials.set(config.services.name(service), Some(StoredDial { dial, left, at: None, names }));
        }
        dials
    }

    /// Applies new geolocation data under the same configuration. Only answers change.
    pub fn relocate(&mut self, setup: Arc<Setup>, words: String) {
        debug_assert!(Arc::ptr_eq(&self.setup.config, &setup.config));
        self.setup = setup;
        self.traffic.relocated(&self.setup.config);
        self.homes.reconfigured();
        self.geo_in_trouble(None);
        self.publisher.forget_answers();
        self.events.push(Event::Relocated { words });
    }

    /// Keeps the state of regions and services that a new configuration does not have, as the store does. If a later
    /// configuration brings them back, they must resume from that state.
    fn park(&mut self, old: &Config, new: &Config) {
        let mut park = |key: StateKey<'_>, value: serde_json::Result<Value>| {
            self.parked.insert(key.to_string(), value.expect("keys are strings and numbers are finite"));
        };
        for region in old.regions.ids() {
            let name = old.regions.name(region);
            if new.regions.id(name).is_some() {
                continue;
            }
            if let Some(known) = self.senses.regions[region].known() {
                park(StateKey::Region(name), serde_json::to_value(known));
            }
            if let Some(region_override) = self.traffic.override_of(region) {
                park(StateKey::Override(name), serde_json::to_value(region_override));
            }
        }
        for (&(service, region), state) in &self.senses.places {
            let place = place_name(old, service, region);
            let stays = !is_unknown_to(new, StateKey::Place(&place));
            if let Some(known) = state.known().filter(|_| !stays) {
                park(StateKey::Place(&place), serde_json::to_value(known));
            }
        }
        for service in old.services.ids().filter(|id| new.services.id(old.services.name(*id)).is_none()) {
            let memory = self.traffic.memory(old, service);
            if memory != ServiceMemory::default() {
                park(StateKey::Service(old.services.name(service)), serde_json::to_value(memory));
            }
        }
    }
}
