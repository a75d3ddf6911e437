//! Keeps the state of regions and services while the configuration does not have them.

use std::collections::BTreeMap;

use pointsman_config::Config;
use pointsman_health_tracker::{HealthTracker, place_name};
use pointsman_routing::{DialBook, ServiceMemory, Setup, StoredDial, Traffic, TrafficConditions};
use pointsman_store_protocol::StateKey;
use serde::Deserialize as _;
use serde_json::Value;

use crate::storage::Storage;

/// Drops the state of deleted objects, which would otherwise fill the store. A dial stays, in case
/// they return.
pub(crate) fn forget_deleted(
    traffic: &Traffic,
    parked: &mut BTreeMap<String, Value>,
    storage: &mut Storage,
    old: &Config,
    new: &Config,
) {
    for (id, _) in old
        .services
        .iter()
        .filter(|(id, _)| traffic.ordered(*id).0.is_none())
    {
        let name = old.services.name(id);
        if new.services.id(name).is_none()
            && parked
                .remove(&StateKey::Service(name).to_string())
                .is_some()
        {
            storage.remove_local(StateKey::Service(name));
        }
    }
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
        if let StateKey::Service(service) = StateKey::parse(key)
            && let Ok(StoredDial {
                dial: Some(mut dial),
                ..
            }) = StoredDial::deserialize(value)
            && !dial.shares.is_empty()
            && !dial
                .expires
                .as_mut()
                .is_some_and(|expires| expires.is_over(now))
        {
            conditions
                .services
                .entry(service.to_owned())
                .or_default()
                .dial = dial.shares;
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
    for service in config
        .services
        .ids()
        .filter(|service| traffic.ordered(*service).0.is_some())
    {
        let ServiceMemory {
            dial, left, names, ..
        } = traffic.memory(config, service);
        dials.set(
            config.services.name(service),
            Some(StoredDial {
                dial,
                left,
                at: None,
                names,
            }),
        );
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
    let mut park = |key: StateKey<'_>, value: serde_json::Result<Value>| {
        parked.insert(
            key.to_string(),
            value.expect("keys are strings and numbers are finite"),
        );
    };
    for region in old.regions.ids() {
        let name = old.regions.name(region);
        if new.regions.id(name).is_some() {
            continue;
        }
        if let Some(known) = health_tracker.regions[region].known() {
            park(StateKey::Region(name), serde_json::to_value(known));
        }

        if let Some(region_override) = traffic.override_of(region) {
            park(
                StateKey::Override(name),
                serde_json::to_value(region_override),
            );
        }
    }

    for (key, known) in health_tracker
        .scopes
        .known(old)
        .filter(|(key, _)| new.read_health_key(key).is_none())
    {
        park(StateKey::Region(&key), serde_json::to_value(known));
    }

    for (&(service, region), state) in &health_tracker.places {
        let place = place_name(old, service, region);
        let stays = !is_unknown_to(new, StateKey::Place(&place));
        if !stays && let Some(known) = state.known() {
            park(StateKey::Place(&place), serde_json::to_value(known));
        }
    }

    for service in old
        .services
        .ids()
        .filter(|id| new.services.id(old.services.name(*id)).is_none())
    {
        let memory = traffic.memory(old, service);
        if memory != ServiceMemory::default() {
            park(
                StateKey::Service(old.services.name(service)),
                serde_json::to_value(memory),
            );
        }
    }
}

/// Whether a state key is about a region or a service that the configuration does not have.
pub(crate) fn is_unknown_to(config: &Config, key: StateKey<'_>) -> bool {
    match key {
        StateKey::Region(key) => config.read_health_key(key).is_none(),
        StateKey::Override(name) => config.regions.id(name).is_none(),
        StateKey::Service(name) => config.services.id(name).is_none(),
        StateKey::Place(place) => {
            let (service, region) = place.split_once('/').unwrap_or((place, ""));
            let service = config.services.id(service).map(|id| &config.services[id]);
            let there = config.regions.id(region).zip(service);
            !there.is_some_and(|(region, service)| service.layers.contains_key(&region))
        }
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
