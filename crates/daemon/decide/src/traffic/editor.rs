//! Changes overrides, dials and the automation switch, so that each change is also stored and
//! logged.

mod shared;

use std::collections::BTreeMap;

use pointsman_base::{Now, RegionId, ServiceId, Timestamp, Token, listed};
use pointsman_config::SwitchedBy;
use pointsman_health_tracker::HealthTracker;
use pointsman_order::{Off, Order, Refused};
use pointsman_policy::{Dial, DrainTarget, Override};
use pointsman_routing::{
    DialBook, Outside, ServiceMemory, Setup, StoredDial, Traffic, is_unusable,
};
use pointsman_sites::clock_of;
use pointsman_store_protocol::StateKey;
use pointsman_workflow::DialOp;

use crate::events::Event;
use crate::events::text::describe_shares;
use crate::situation::agreement::Agreement;
use crate::situation::writers::Writers;
use crate::storage::Storage;

/// What an order on traffic reads and changes.
pub(crate) struct TrafficEditor<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) outside: &'a Outside,
    pub(crate) health_tracker: &'a HealthTracker,
    pub(crate) traffic: &'a mut Traffic,
    pub(crate) writers: &'a mut Writers,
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

    /// Ends the cooldown of a region; returns whether there was one.
    pub(crate) fn end_cooldown(&mut self, region: RegionId, now: Timestamp) -> bool {
        let had_cooldown = self
            .writers
            .has_cooldown(self.setup, self.traffic, region, now);
        let name = self.setup.config.regions.name(region).clone();
        for service in self.traffic.end_cooldown(&name) {
            self.keep_service(service);
        }

        self.writers.end_cooldown(self.storage, &name);
        had_cooldown
    }

    /// Sets the shares of services, unless a guard refuses that for any of them.
    pub(crate) fn dial(&mut self, op: &DialOp, dial: Dial, now: Now) -> Result<(), DialRefused> {
        let config = &*self.setup.config;

        // All are checked before the first one is changed.
        let services: Vec<ServiceId> = op
            .services()
            .map(|service| {
                may_dial(
                    self.setup,
                    self.traffic,
                    self.outside,
                    service,
                    &op.shares,
                    dial.token,
                )
            })
            .collect::<Result<_, _>>()?;
        for id in services {
            let set = self.traffic.set_dial(config, id, dial.clone(), now.wall);
            set.map_err(|newer| DialRefused::overtaken(&newer))?;
            if op.is_routine {
                self.traffic.mark_routine(id, now.wall);
            }

            self.keep_service(id);
            self.events.push(Event::Dialled {
                service: config.services.name(id).to_string(),
                shares: op.shares.clone(),
                by: dial.by.clone(),
                reason: dial.reason.clone(),
            });
        }

        Ok(())
    }

    pub(crate) fn expire(&mut self, now: Now) {
        // Sites with different clocks would end an order at different times, so the leader ends it
        // for all.
        if self
            .storage
            .sites()
            .is_some_and(|sites| !sites.may_expire(now.mono))
        {
            return;
        }

        let config = &*self.setup.config;
        let clock = |region| {
            clock_of(
                self.storage.sites(),
                StateKey::Override(config.regions.name(region)),
                now,
            )
        };

        for (region, region_override) in self.traffic.expire(clock) {
            let region = self.setup.config.regions.name(region).to_string();
            self.storage.remove_local(StateKey::Override(&region));
            self.events.push(Event::Released {
                region,
                kind: Some(region_override.kind.as_str().to_owned()),
                owner: None,
                reason: format!("expired: {}", region_override.reason),
            });
        }

        let clock = |service| {
            clock_of(
                self.storage.sites(),
                StateKey::Dial(config.services.name(service)),
                now,
            )
        };

        for (service, dial) in self.traffic.end_dials(clock) {
            self.keep_service(service);
            let service = self.setup.config.services.name(service).to_string();
            let reason = format!("expired: {}", dial.reason);
            self.events.push(Event::DialReleased {
                service,
                by: None,
                reason,
            });
        }

        let clock = |target: &DrainTarget| {
            clock_of(self.storage.sites(), StateKey::Drain(target.as_str()), now)
        };
        for (target, reason) in self.traffic.expired_drains(clock) {
            self.release_part(target, None, format!("expired: {reason}"), false);
        }

        let clock = || clock_of(self.storage.sites(), StateKey::Automation, now);
        if let Some(off) = self.off.take_if(|off| off.expires.is_over(clock())) {
            self.storage.remove_local(StateKey::Automation);
            let reason = format!("expired: {}", off.reason);
            self.events.push(Event::Automation {
                enabled: true,
                owner: None,
                reason,
            });
        }
    }

    pub(crate) fn keep_service(&mut self, id: ServiceId) {
        let config = &self.setup.config;
        let key = StateKey::Service(config.services.name(id));
        let memory = self.traffic.memory(config, id);
        if memory == ServiceMemory::default() {
            self.storage.remove_local(key);
        } else {
            self.storage.put_local(key, &memory);
        }
    }

    /// Gives services the dials that were stored for their DNS names, and stores each dial with its
    /// current names.
    pub(crate) fn inherit_dials(&mut self, dials: &DialBook) {
        let config = &*self.setup.config;
        for service in config.services.ids() {
            let Some(StoredDial {
                dial: Some(dial),
                left,
                ..
            }) = dials.applying_to(config, service)
            else {
                continue;
            };

            if !is_unusable(config, service, dial) {
                self.traffic
                    .take_over(config, service, Some(dial.clone()), left.clone());
            }

            let stored = dials
                .get(config.services.name(service))
                .map(|stored| (&stored.dial, &stored.names));
            let ServiceMemory { dial, names, .. } = self.traffic.memory(config, service);
            if stored != Some((&dial, &names)) {
                self.keep_service(service);
            }
        }
    }

    /// Drains, forces or holds a region. Returns the reply.
    pub(crate) fn set_override(&mut self, id: RegionId, region_override: Override) -> String {
        let region = self.setup.config.regions.name(id).to_string();
        self.storage
            .put_local(StateKey::Override(&region), &region_override);
        self.events.push(Event::Overridden {
            region: region.clone(),
            kind: region_override.kind.as_str().to_owned(),
            owner: region_override.owner.clone(),
            reason: region_override.reason.clone(),
            expires: region_override.expires.at,
        });
        let message = format!("{region}: {region_override}");
        self.traffic.set_override(id, region_override);
        message
    }

    /// Ends a region's override, its cooldown and its waits. Returns the reply.
    pub(crate) fn release(&mut self, id: RegionId, order: Order, now: Now) -> String {
        let region = self.setup.config.regions.name(id).to_string();
        let held: Vec<_> = self.traffic.held_services(id).collect();
        let region_override = self.traffic.release(id);
        let was_left = self.end_cooldown(id, now.wall);
        self.storage.remove_local(StateKey::Override(&region));
        self.storage.share_release(&region, now);
        self.events.push(Event::Released {
            region: region.clone(),
            kind: region_override
                .as_ref()
                .map(|region_override| region_override.kind.as_str().to_owned()),
            owner: Some(order.owner),
            reason: order.reason,
        });
        let names = |ids: &[&ServiceId]| {
            let each: Vec<_> = ids
                .iter()
                .map(|id| &**self.setup.config.services.name(**id))
                .collect();
            listed(&each)
        };

        let mut message = format!("{region} is released");
        if let Some(region_override) = region_override {
            message.push_str(&format!("; it was: {region_override}"));
        }

        let (follow, dialled): (Vec<_>, Vec<_>) = held
            .iter()
            .partition(|id| self.setup.config.services[**id].switched_by == SwitchedBy::Health);
        if !follow.is_empty() {
            message.push_str(&format!("; it returns to {}", names(&follow)));
        }
        if !dialled.is_empty() {
            message.push_str(&format!("; {} moves when it is dialled", names(&dialled)));
        }
        if was_left {
            message.push_str("; workflows may move back to it automatically");
        }

        message
    }

    /// Lets a service's policy decide again. Returns the reply.
    pub(crate) fn release_dial(
        &mut self,
        service: String,
        order: Order,
        now: Now,
    ) -> Result<String, Refused> {
        let id = self
            .setup
            .config
            .services
            .id(&service)
            .expect("`validate_order` has found the service");
        let before = self
            .traffic
            .dial(id)
            .expect("`validate_order` has found its dial");
        let was = format!(
            "{} by {}: {}",
            describe_shares(&before.shares),
            before.by,
            before.reason
        );
        let token = self.storage.order_token();
        let dial = Dial {
            token,
            ..before.released()
        };
        let config = &*self.setup.config;
        self.traffic
            .set_dial(config, id, dial, now.wall)
            .map_err(|_| Refused::conflict("the service was dialled meanwhile"))?;
        self.keep_service(id);
        let by = Some(order.owner);
        let reason = order.reason;
        self.events.push(Event::DialReleased {
            service: service.clone(),
            by,
            reason,
        });
        Ok(format!(
            "the policy of {service} decides again; it was dialled: {was}"
        ))
    }
}

/// Whether a service can get these shares.
pub(crate) fn may_dial(
    setup: &Setup,
    traffic: &Traffic,
    outside: &Outside,
    service: &str,
    shares: &BTreeMap<String, u32>,
    token: Token,
) -> Result<ServiceId, DialRefused> {
    let config = &setup.config;
    let unfit = DialRefused::Unfit;
    let id = config.services.id(service);
    let id = id.ok_or_else(|| unfit(format!("there is no service `{service}`")))?;
    let regions = &config.services[id].regions;
    for (name, share) in shares {
        let region = config
            .regions
            .id(name)
            .filter(|region| regions.contains(region));
        let stranger = || {
            unfit(format!(
                "region `{name}` is not in the policy of `{service}`"
            ))
        };
        let region = region.ok_or_else(stranger)?;
        if *share > 0
            && (outside.quarantined.contains(&region)
                || outside.quarantined_for.contains(&(id, region)))
        {
            let why =
                format!("{name} is quarantined: it gets no traffic until its obligation is met");
            return Err(unfit(why));
        }
    }

    if shares.values().all(|share| *share == 0) {
        return Err(unfit(format!(
            "`{service}` would have no region: give at least one region a share above 0"
        )));
    }

    match traffic.newer_dial(id, token) {
        Some(newer) => Err(DialRefused::overtaken(newer)),
        None => Ok(id),
    }
}

/// Why the shares of a service were not changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialRefused {
    /// A newer stage or order, by its fencing token, has changed them meanwhile.
    #[error("{0}")]
    Stale(String),
    /// The new shares break a rule that guards the service.
    #[error("{0}")]
    Unfit(String),
}

impl DialRefused {
    fn overtaken(newer: &Dial) -> Self {
        Self::Stale(format!(
            "stale: dialled meanwhile by {} with token {}",
            newer.by, newer.token
        ))
    }
}
