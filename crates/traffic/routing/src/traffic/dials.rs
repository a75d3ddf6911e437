//! Sets, restores and expires the dials of services, and records the regions that they leave.

use pointsman_base::{Now, RegionId, ServiceId, Timestamp, Token};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::Dial;
use pointsman_workflow::Departures;

use super::Traffic;
use super::service::ServiceState;

impl Traffic {
    /// The dial of a service; `None` if its policy decides.
    pub fn dial(&self, service: ServiceId) -> Option<&Dial> {
        self.services[service].dial()
    }

    /// The current dial of a service, if its fencing token is higher than `token`.
    pub fn newer_dial(&self, service: ServiceId, token: Token) -> Option<&Dial> {
        self.services[service]
            .dial
            .as_ref()
            .filter(|current| current.token > token)
    }

    /// Sets the shares of a service.
    ///
    /// # Errors
    /// The current dial, if its token is higher than that of the new one.
    pub fn set_dial(
        &mut self,
        config: &Config,
        service: ServiceId,
        dial: Dial,
        now: Timestamp,
    ) -> Result<(), Dial> {
        if let Some(newer) = self.newer_dial(service, dial.token) {
            return Err(newer.clone());
        }

        let state = &mut self.services[service];
        if config.services[service].switched_by == SwitchedBy::Workflow {
            // Record a departure from each region that has clients now and gets none from the dial.
            for region in state.answered() {
                state.departures.leave(config.regions.name(region), now);
            }
            state.departures.forget(|region| dial.share(region) > 0);
        }

        state.release_dialled_regions(config, &dial);
        self.has_expiring_dial |= dial.expires.is_some();
        state.dial = Some(dial);

        self.dialled.insert(service);
        self.have_orders_changed = true;
        Ok(())
    }

    /// Restores what a dial has changed besides the shares: which regions were withdrawn and wait
    /// for failback, and when the service left each region.
    pub fn restore(
        &mut self,
        service: ServiceId,
        withdrawn: impl Iterator<Item = RegionId>,
        departures: Departures,
    ) {
        let state = &mut self.services[service];
        state.departures = departures;
        for region in withdrawn {
            state.roster.withdraw(region);
        }

        self.needs_full_step = true;
    }

    /// Applies the leader's state of a service: its dial, and the regions that it was dialled away
    /// from. Returns whether anything changed.
    pub fn take_over(
        &mut self,
        config: &Config,
        service: ServiceId,
        dial: Option<Dial>,
        departures: Departures,
    ) -> bool {
        let state = &mut self.services[service];
        if state.dial == dial && state.departures == departures {
            return false;
        }

        if let Some(dial) = &dial {
            state.release_dialled_regions(config, dial);
        }
        state.dial = dial;
        state.departures = departures;

        self.has_expiring_dial |= state.has_expiring_dial();
        self.dialled.insert(service);
        true
    }

    /// A service's dial, even a released one, and the regions that the service was dialled away
    /// from.
    pub fn ordered(&self, service: ServiceId) -> (Option<&Dial>, &Departures) {
        let state = &self.services[service];
        (state.dial.as_ref(), &state.departures)
    }

    /// Whether a service sends clients to a region, as far as its dial decides that.
    pub fn is_dialled_to(&self, config: &Config, service: ServiceId, region: RegionId) -> bool {
        let state = &self.services[service];
        match (config.services[service].switched_by, state.dial()) {
            // The service may have a dial that this site does not know.
            (SwitchedBy::Workflow, None) if state.outside.lacks_orders => true,
            (SwitchedBy::Workflow, _) => state
                .choice
                .as_ref()
                .is_none_or(|choice| choice.has(region)),
            (SwitchedBy::Health, Some(dial)) => dial.share(config.regions.name(region)) > 0,
            (SwitchedBy::Health, None) => true,
        }
    }

    /// The regions that a service was dialled away from.
    pub fn departures(&self, service: ServiceId) -> &Departures {
        &self.services[service].departures
    }

    /// Records that the dial which was set at this instant is part of a routine move.
    pub fn mark_routine(&mut self, service: ServiceId, at: Timestamp) {
        self.services[service].departures.mark_routine(at);
    }

    /// Forgets that services were dialled away from a region. Returns those services.
    pub fn end_cooldown(&mut self, region: &str) -> Vec<ServiceId> {
        self.have_orders_changed = true;

        let mut affected = Vec::new();
        for (id, state) in self.services.iter_mut() {
            if state.departures.forget(|other| other == region) {
                affected.push(id);
            }
        }

        affected
    }

    /// Releases the dials that have expired, and returns them.
    pub fn end_dials(&mut self, now: impl Fn(ServiceId) -> Now) -> Vec<(ServiceId, Dial)> {
        if !self.has_expiring_dial {
            return Vec::new();
        }

        let mut expired = Vec::new();
        for (id, state) in self.services.iter_mut() {
            if let Some(dial) = &mut state.dial
                && let Some(expiry) = &mut dial.expires
                && expiry.is_over(now(id))
            {
                let released = dial.released();
                expired.push((id, std::mem::replace(dial, released)));
            }
        }

        if !expired.is_empty() {
            self.has_expiring_dial = self.services.values().any(ServiceState::has_expiring_dial);
            self.needs_full_step = true;
            self.have_orders_changed = true;
        }

        expired
    }
}
