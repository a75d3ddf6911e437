//! Carries the state of services and the orders for regions over to another configuration, by name.

use pointsman_base::{Named, ServiceId};
use pointsman_config::{Config, Service};
use pointsman_policy::Override;

use super::service::ServiceState;
use super::{ServiceMemory, Traffic};

impl Traffic {
    /// Applies a new configuration. `stored_override` and `memory`: the stored overrides of
    /// regions, and the stored state of services, that the old configuration did not have.
    pub fn reconfigure(
        &mut self,
        old: &Config,
        new: &Config,
        mut stored_override: impl FnMut(&str) -> Option<Override>,
        memory: impl FnMut(&str) -> Option<ServiceMemory>,
    ) {
        // New geolocation data may sort the clients into other classes.
        let keeps_choice = |before: &Service, now: &Service| {
            now.is_unchanged_from(before) && !now.policy.asks_where()
        };
        let services = self.take_services(old, new, memory, keeps_choice);
        let overrides = new.regions.ids().filter_map(|id| {
            let name = new.regions.name(id);
            let order = match old.regions.id(name) {
                Some(before) => self.overrides.get(&before).cloned(),
                None => stored_override(name),
            };
            Some((id, order?))
        });
        let overrides = overrides.collect();
        let mut next = Self::of(new, services, overrides);
        next.drains = std::mem::take(&mut self.drains);

        // A choice can be explained before the next step. One is kept only if the regions are the
        // same.
        if next.services.values().any(|state| state.chosen.is_some()) {
            next.eligibility = std::mem::take(&mut self.eligibility);
        }

        *self = next;
    }

    /// Like [`Self::reconfigure`], for a configuration with the same regions and geolocation data.
    pub fn redeclare(
        &mut self,
        old: &Config,
        new: &Config,
        memory: impl FnMut(&str) -> Option<ServiceMemory>,
    ) {
        self.services =
            self.take_services(old, new, memory, |before, now| before.policy == now.policy);
        self.dials_end = self.services.values().any(ServiceState::dial_ends);
        self.own_eligibility
            .retain(|id, _| new.services.id(old.services.name(*id)) == Some(*id));
        self.touched = true;
        self.ordered = true;
    }

    /// The states of the new services. One that keeps its choice is reported only if the next step
    /// changes it.
    fn take_services(
        &mut self,
        old: &Config,
        new: &Config,
        mut memory: impl FnMut(&str) -> Option<ServiceMemory>,
        keeps_choice: impl Fn(&Service, &Service) -> bool,
    ) -> Named<ServiceId, ServiceState> {
        new.services.map(|id, service| {
            let name = new.services.name(id);
            let Some(before) = old.services.id(name) else {
                return ServiceState::restored(new, id, memory(name).unwrap_or_default());
            };
            if keeps_choice(&old.services[before], service) {
                return std::mem::take(&mut self.services[before]);
            }

            let state = &self.services[before];
            let members = state
                .roster
                .members()
                .iter()
                .map(|(id, it)| (&**old.regions.name(*id), it.clone()));
            let mut next = ServiceState::resumed(new, id, self.memory(old, before), members);
            let answered = state
                .answered()
                .into_iter()
                .filter_map(|id| new.regions.id(old.regions.name(id)));
            next.reclassify(answered.collect());
            next
        })
    }
}
