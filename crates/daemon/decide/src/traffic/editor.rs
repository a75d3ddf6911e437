//! Changes overrides, dials and the automation switch, so that each change is also stored and
//! logged.

mod dials;
mod expire;
mod shared;

use pointsman_base::{Now, RegionId, ServiceId, Timestamp, listed};
use pointsman_config::SwitchedBy;
use pointsman_database::Databases;
use pointsman_health_tracker::HealthTracker;
use pointsman_order::{Off, Order};
use pointsman_policy::Override;
use pointsman_routing::{Outside, ServiceMemory, Setup, Traffic};
use pointsman_store_protocol::StateKey;

pub(crate) use self::dials::{DialRefused, may_dial};
use crate::events::Event;
use crate::situation::agreement::Agreement;
use crate::situation::writers::has_cooldown;
use crate::storage::Storage;

/// The parts of the daemon that an order on traffic reads and changes.
pub(crate) struct TrafficEditor<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) outside: &'a Outside,
    pub(crate) health_tracker: &'a HealthTracker,
    pub(crate) traffic: &'a mut Traffic,
    pub(crate) databases: &'a mut Databases,
    /// The order that has switched automation off; `None` while automation is on.
    pub(crate) off: &'a mut Option<Off>,
    pub(crate) storage: &'a mut Storage,
    /// What the edit has changed, for the caller to report.
    pub(crate) events: Vec<Event>,
}

impl TrafficEditor<'_> {
    pub(crate) fn agreement(&self) -> Agreement<'_> {
        Agreement::new(
            &self.setup.config,
            self.storage.sites(),
            self.health_tracker,
            self.traffic,
            self.outside,
        )
    }

    /// Ends the cooldown of a region. Returns whether the region had one.
    pub(crate) fn end_cooldown(&mut self, region: RegionId, now: Timestamp) -> bool {
        let had_cooldown = has_cooldown(self.setup, self.traffic, self.databases, region, now);

        let name = self.setup.config.regions.name(region).clone();
        for service in self.traffic.end_cooldown(&name) {
            self.store_service(service);
        }
        self.databases.end_cooldown(&name);
        for change in self.databases.take_local_changes() {
            self.storage.write_local(change);
        }

        had_cooldown
    }

    /// Stores the state of a service, such as its dial, for the next process.
    pub(crate) fn store_service(&mut self, id: ServiceId) {
        let config = &self.setup.config;
        let key = StateKey::Service(config.services.name(id));
        let memory = self.traffic.memory(config, id);

        if memory == ServiceMemory::default() {
            self.storage.remove_local(key);
        } else {
            self.storage.put_local(key, &memory);
        }
    }

    /// Drains, forces or holds a region. Returns the reply to the operator.
    pub(crate) fn set_override(&mut self, id: RegionId, region_override: Override) -> String {
        let region = self.setup.config.regions.name(id).to_string();
        let reply = format!("{region}: {region_override}");

        self.storage
            .put_local(StateKey::Override(&region), &region_override);
        self.events.push(override_event(region, &region_override));
        self.traffic.set_override(id, region_override);

        reply
    }

    /// Ends a region's override and its cooldown, and lets the services that wait to fail back to
    /// the region do so. Returns the reply to the operator.
    pub(crate) fn release(&mut self, id: RegionId, order: Order, now: Now) -> String {
        let region = self.setup.config.regions.name(id).to_string();
        let held_services: Vec<ServiceId> = self.traffic.held_services(id).collect();

        let ended_override = self.traffic.release(id);
        let had_cooldown = self.end_cooldown(id, now.wall);
        self.storage.remove_local(StateKey::Override(&region));
        self.storage.share_release(&region, now);
        self.events.push(Event::Released {
            region: region.clone(),
            kind: ended_override
                .as_ref()
                .map(|ended| ended.kind.as_str().to_owned()),
            owner: Some(order.owner),
            reason: order.reason,
        });

        let mut reply = format!("{region} is released");
        if let Some(region_override) = ended_override {
            reply.push_str(&format!("; it was: {region_override}"));
        }
        reply.push_str(&self.describe_failbacks(&held_services));
        if had_cooldown {
            reply.push_str("; workflows may move back to it automatically");
        }

        reply
    }

    /// The part of the reply to a release that says which of the waiting services return to the
    /// region now, and which need a dial. It is empty if no service was waiting.
    fn describe_failbacks(&self, held_services: &[ServiceId]) -> String {
        let services = &self.setup.config.services;
        let mut returning: Vec<&str> = Vec::new();
        let mut needing_dial: Vec<&str> = Vec::new();
        for &id in held_services {
            match services[id].switched_by {
                SwitchedBy::Health => returning.push(services.name(id)),
                SwitchedBy::Workflow => needing_dial.push(services.name(id)),
            }
        }

        let mut description = String::new();
        if !returning.is_empty() {
            description.push_str(&format!("; it returns to {}", listed(&returning)));
        }
        if !needing_dial.is_empty() {
            let names = listed(&needing_dial);
            description.push_str(&format!("; {names} moves when it is dialled"));
        }

        description
    }
}

fn override_event(region: String, region_override: &Override) -> Event {
    Event::Overridden {
        region,
        kind: region_override.kind.as_str().to_owned(),
        owner: region_override.owner.clone(),
        reason: region_override.reason.clone(),
        expires: region_override.expires.at,
    }
}
