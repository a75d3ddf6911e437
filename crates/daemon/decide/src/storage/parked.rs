//! Keeps the state of regions and services while the configuration does not have them.

use std::collections::BTreeMap;

use pointsman_base::ServiceId;
use pointsman_config::Config;
use pointsman_health_tracker::{HealthTracker, place_name};
use pointsman_routing::{DialBook, ServiceMemory, Setup, StoredDial, Traffic, TrafficConditions};
use pointsman_store_protocol::StateKey;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

use crate::storage::Storage;

/// Drops the state of the services of deleted Kubernetes objects, which would otherwise fill the
/// store. The state of a dialled service stays, in case its object returns.
pub(crate) fn forget_deleted(
    traffic: &Traffic,
    parked: &mut BTreeMap<String, Value>,
    storage: &mut Storage,
    old: &Config,
    new: &Config,
) {
    for service in old.services.ids() {
        let name = old.services.name(service);
        if has_dial(traffic, service) || new.services.id(name).is_some() {
            continue;
        }

        let key = StateKey::Service(name).to_string();
        if parked.remove(&key).is_some() {
            storage.remove_local(key);
        }
    }
}

fn has_dial(traffic: &Traffic, service: ServiceId) -> bool {
    let (dial, _) = traffic.ordered(service);
    dial.is_some()
}

/// Adds the dials of parked services, so that the preview of a reload that brings one back shows
/// where it will point.
pub(crate) fn add_parked_dials(
    conditions: &mut TrafficConditions,
    traffic: &Traffic,
    parked: &BTreeMap<String, Value>,
) {
    let Some(now) = traffic.stepped() else { return };

    for (key, value) in parked {
        let StateKey::Service(service) = StateKey::parse(key) else {
            continue;
        };
        let Some(mut dial) = StoredDial::deserialize(value)
            .ok()
            .and_then(|stored| stored.dial)
        else {
            continue;
        };

        let has_ended = dial.shares.is_empty()
            || dial
                .expires
                .as_mut()
                .is_some_and(|expires| expires.is_over(now));
        if !has_ended {
            let condition = conditions.services.entry(service.to_owned()).or_default();
            condition.dial = dial.shares;
        }
    }
}

/// The dials of the present services, and of those that are parked.
pub(crate) fn dials_in_force(
    setup: &Setup,
    traffic: &Traffic,
    parked: &BTreeMap<String, Value>,
) -> DialBook {
    let config = &setup.config;
    let mut dials = local_dials(parked);
    for service in config.services.ids() {
        if !has_dial(traffic, service) {
            continue;
        }

        let ServiceMemory {
            dial, left, names, ..
        } = traffic.memory(config, service);
        let stored = StoredDial {
            dial,
            left,
            at: None,
            names,
        };
        dials.set(config.services.name(service), Some(stored));
    }

    dials
}

/// Keeps the state of regions and services that a new configuration does not have, as the store
/// does. If a later configuration brings them back, they must resume from that state.
pub(crate) fn park(
    health_tracker: &HealthTracker,
    traffic: &Traffic,
    parked: &mut BTreeMap<String, Value>,
    old: &Config,
    new: &Config,
) {
    for region in old.regions.ids() {
        let name = old.regions.name(region);
        if new.regions.id(name).is_some() {
            continue;
        }

        if let Some(known) = health_tracker.regions[region].known() {
            park_value(parked, StateKey::Region(name), known);
        }
        if let Some(region_override) = traffic.override_of(region) {
            park_value(parked, StateKey::Override(name), region_override);
        }
    }

    for (key, known) in health_tracker.scopes.known(old) {
        if new.read_health_key(&key).is_none() {
            park_value(parked, StateKey::Region(&key), known);
        }
    }

    for (&(service, region), state) in &health_tracker.places {
        let place = place_name(old, service, region);
        if !has_place(new, &place)
            && let Some(known) = state.known()
        {
            park_value(parked, StateKey::Place(&place), known);
        }
    }

    for service in old.services.ids() {
        let name = old.services.name(service);
        if new.services.id(name).is_some() {
            continue;
        }

        let memory = traffic.memory(old, service);
        if memory != ServiceMemory::default() {
            park_value(parked, StateKey::Service(name), memory);
        }
    }
}

fn park_value(parked: &mut BTreeMap<String, Value>, key: StateKey<'_>, value: impl Serialize) {
    let value = serde_json::to_value(value).expect("keys are strings and numbers are finite");
    parked.insert(key.to_string(), value);
}

/// Whether a state key is about a region or a service that the configuration does not have.
pub(crate) fn is_unknown_to(config: &Config, key: StateKey<'_>) -> bool {
    match key {
        StateKey::Region(key) => config.read_health_key(key).is_none(),
        StateKey::Override(name) => config.regions.id(name).is_none(),
        StateKey::Service(name) => config.services.id(name).is_none(),
        StateKey::Place(place) => !has_place(config, place),
        _ => false,
    }
}

/// Whether the service in `SERVICE/REGION` has its own layers in that region.
fn has_place(config: &Config, place: &str) -> bool {
    let (service, region) = place.split_once('/').unwrap_or((place, ""));
    match (config.services.get(service), config.regions.id(region)) {
        (Some(service), Some(region)) => service.layers.contains_key(&region),
        _ => false,
    }
}

/// The dials in this site's own state.
pub(crate) fn local_dials(state: &BTreeMap<String, Value>) -> DialBook {
    let mut dials = DialBook::default();
    for (key, value) in state {
        if let StateKey::Service(service) = StateKey::parse(key) {
            dials.set(service, StoredDial::deserialize(value).ok());
        }
    }
    dials
}
