//! Ends the orders on traffic that have expired.

use pointsman_base::Now;
use pointsman_order::Off;
use pointsman_policy::DrainTarget;
use pointsman_sites::clock_of;
use pointsman_store_protocol::StateKey;

use super::TrafficEditor;
use crate::events::Event;

impl TrafficEditor<'_> {
    /// Ends each override, dial, drain and `automation off` that has expired by the clock of the
    /// site that took the order.
    pub(crate) fn expire(&mut self, now: Now) {
        // Sites with different clocks would end an order at different times, so the leader ends it
        // for all sites.
        if let Some(sites) = self.storage.sites()
            && !sites.may_expire(now.mono)
        {
            return;
        }

        self.expire_overrides(now);
        self.expire_dials(now);
        self.expire_part_drains(now);
        self.expire_automation_off(now);
    }

    fn expire_overrides(&mut self, now: Now) {
        let config = &*self.setup.config;
        let clock = |region| {
            let key = StateKey::Override(config.regions.name(region));
            clock_of(self.storage.sites(), key, now)
        };

        for (region, region_override) in self.traffic.expire(clock) {
            let region = config.regions.name(region).to_string();
            self.storage.remove_local(StateKey::Override(&region));
            self.events.push(Event::Released {
                region,
                kind: Some(region_override.kind.as_str().to_owned()),
                owner: None,
                reason: format!("expired: {}", region_override.reason),
            });
        }
    }

    fn expire_dials(&mut self, now: Now) {
        let config = &*self.setup.config;
        let clock = |service| {
            let key = StateKey::Dial(config.services.name(service));
            clock_of(self.storage.sites(), key, now)
        };

        for (service, dial) in self.traffic.end_dials(clock) {
            self.store_service(service);
            self.events.push(Event::DialReleased {
                service: config.services.name(service).to_string(),
                by: None,
                reason: format!("expired: {}", dial.reason),
            });
        }
    }

    fn expire_part_drains(&mut self, now: Now) {
        let clock = |target: &DrainTarget| {
            clock_of(self.storage.sites(), StateKey::Drain(target.as_str()), now)
        };

        for (target, reason) in self.traffic.expired_drains(clock) {
            self.release_part(target, None, format!("expired: {reason}"), false);
        }
    }

    fn expire_automation_off(&mut self, now: Now) {
        let has_expired = |off: &mut Off| {
            let clock = clock_of(self.storage.sites(), StateKey::Automation, now);
            off.expires.is_over(clock)
        };
        let Some(off) = self.off.take_if(has_expired) else {
            return;
        };

        self.storage.remove_local(StateKey::Automation);
        self.events.push(Event::Automation {
            enabled: true,
            owner: None,
            reason: format!("expired: {}", off.reason),
        });
    }
}
