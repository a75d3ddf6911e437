//! Decides which regions each service answers, from health, dials and operators' orders.

mod conditions;
mod outlook;
mod parts;
mod places;
mod reload;
mod service;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{
    Health, IdSet, Index, Mono, Named, Now, RegionId, ServiceId, Timestamp, Token,
};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::DrainTarget;
use pointsman_policy::{
    Allowance, Assignment, Audience, Choice, Dial, Duty, Eligibility, EndpointReadiness, Isolation,
    Membership, Note, OutageState, Override, OverrideKind, Progress, Reason, Rule, Scene, Steer,
    describe_rule, last_resort, reasons,
};
use pointsman_region::Fault;
use pointsman_workflow::Departures;

pub use self::conditions::{
    AssignmentCondition, PlaceCondition, RegionCondition, ServiceCondition, StoredAbsence,
    TrafficConditions,
};
pub use self::outlook::Outlook;
pub use self::parts::places_of;
use self::places::Basis;
pub use self::places::{Shortcoming, Shortcomings};
pub use self::service::ServiceMemory;
use self::service::{Inputs, ServiceState};
use self::verdicts::Verdicts;
use super::dial_book::names_of;
use pointsman_health_tracker::HealthTracker;

/// Everything that decides what services answer.
#[derive(Clone, Debug)]
pub struct Traffic {
    services: Named<ServiceId, ServiceState>,
    overrides: BTreeMap<RegionId, Override>,
    eligibility: Named<RegionId, Eligibility>,
    /// Like `eligibility`, for each service that has its own layers.
    own_eligibility: BTreeMap<ServiceId, Named<RegionId, Eligibility>>,
    basis: Basis,
    shortcomings: Shortcomings,
    drains: BTreeMap<DrainTarget, Override>,
    verdicts: Verdicts,
    /// The regions that wait for failback in some service, as of the last step.
    held: IdSet<RegionId>,
    /// The time of the last step.
    stepped: Option<Now>,
    /// At least one dial has an expiry.
    dials_end: bool,
    /// The services that were dialled since the last step.
    dialled: IdSet<ServiceId>,
    /// Something else besides `eligibility` has changed since the last step.
    touched: bool,
    /// Dials or operators' orders may have changed since [`Self::take_ordered`].
    ordered: bool,
    /// Counts the steps that may have changed something, under this configuration.
    revision: u64,
    /// Like `revision`, without the steps that only spill has caused.
    layout: u64,
    /// At least one service spills.
    spills: bool,
    /// How many clients each region takes in services that spill; empty if all take all.
    allowances: Vec<Allowance>,
    /// The allowances have changed since the last step.
    is_rebalanced: bool,
}

/// Services that have changed in a step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MovedServices {
    /// Their answers have changed, even if only in the TTL.
    pub answers: IdSet<ServiceId>,
    /// The regions that they answer, or the rule behind them, have changed.
    pub picks: IdSet<ServiceId>,
    /// Only the portions of a ramp or of spill have changed. They are in `answers` too, but not in
    /// `picks`.
    pub portions: IdSet<ServiceId>,
    /// The addresses of their pools have changed. They are in `answers` too.
    pub addresses: IdSet<ServiceId>,
    /// What is unusual about them has changed, though their answers may be the same.
    pub notes: IdSet<ServiceId>,
    /// A region was withdrawn from them or has returned, or another part of their stored state has
    /// changed.
    pub places: IdSet<ServiceId>,
}

impl MovedServices {
    /// Adds the changes of a later step.
    pub fn extend(&mut self, later: &MovedServices) {
        self.answers.extend(&later.answers);
        self.picks.extend(&later.picks);
        self.portions.extend(&later.portions);
        self.addresses.extend(&later.addresses);
        self.notes.extend(&later.notes);
        self.places.extend(&later.places);
    }
}

/// What traffic depends on besides health and orders: what the workflow engine decides, and alias
/// targets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outside {
    /// The site has no shared state, so it knows only the dials that were given there.
    pub lacks_orders: bool,
    /// See [`Scene::promoted`].
    pub promoted: BTreeMap<ServiceId, RegionId>,
    /// See [`Scene::isolation`].
    pub isolated: BTreeMap<ServiceId, Isolation>,
    /// Services that do not follow their changed policy, and where they stay.
    pub staying: BTreeMap<ServiceId, Assignment>,
    /// Regions that owe an obligation, and must not serve.
    pub quarantined: BTreeSet<RegionId>,
    /// Regions that owe the fence of a database, and must not serve its users.
    pub unfenced: BTreeSet<(pointsman_base::ClusterId, RegionId)>,
    /// Those users.
    pub quarantined_for: BTreeSet<(ServiceId, RegionId)>,
    /// Services that will be dialled by a workflow which is running or about to start; see
    /// [`Scene::change_ahead`].
    pub dialling: BTreeMap<ServiceId, Duration>,
    /// Regions in which a service has no address any more, because its alias target is gone.
    pub nameless: BTreeSet<(ServiceId, RegionId)>,
}

impl Traffic {
    /// Resumes from the state that an earlier process has stored.
    pub fn new(
        config: &Config,
        overrides: BTreeMap<RegionId, Override>,
        mut memory: impl FnMut(&str) -> Option<ServiceMemory>,
    ) -> Self {
        let services = config.services.map(|id, _| {
            ServiceState::restored(
                config,
                id,
                memory(config.services.name(id)).unwrap_or_default(),
            )
        });
        Self::of(config, services, overrides)
    }

    fn of(
        config: &Config,
        services: Named<ServiceId, ServiceState>,
        overrides: BTreeMap<RegionId, Override>,
    ) -> Self {
        Self {
            dials_end: services.values().any(ServiceState::dial_ends),
            services,
            overrides,
            eligibility: Named::default(),
            own_eligibility: BTreeMap::new(),
            basis: Basis::default(),
            dialled: IdSet::default(),
            shortcomings: BTreeMap::new(),
            drains: BTreeMap::new(),
            verdicts: Verdicts::default(),
            held: IdSet::default(),
            stepped: None,
            touched: true,
            ordered: true,
            revision: 0,
            layout: 0,
            spills: config
                .services
                .values()
                .any(|service| service.steering.spill),
            allowances: Vec::new(),
            is_rebalanced: false,
        }
    }

    /// Sets what Kubernetes reports against regions.
    pub fn set_shortcomings(&mut self, shortcomings: Shortcomings) {
        self.touched |= self.shortcomings != shortcomings;
        self.shortcomings = shortcomings;
    }

    /// What Kubernetes reports against a region, for the service of an object.
    pub fn shortcoming(&self, service: ServiceId, region: RegionId) -> Option<Shortcoming> {
        self.shortcomings.get(&(service, region)).copied()
    }

    /// Records that clients are classified differently, after new geolocation data was loaded.
    pub fn relocated(&mut self, config: &Config) {
        for (id, state) in self.services.iter_mut() {
            if config.services[id].policy.asks_where() {
                state.reclassify(state.answered());
            }
        }
        self.touched = true;
    }

    /// Recomputes the choices, and returns what has changed. `audiences`: the classes of each
    /// service's clients.
    pub fn step(
        &mut self,
        config: &Config,
        audiences: &[Arc<Audience>],
        health_tracker: &HealthTracker,
        outside: &Outside,
        now: Now,
    ) -> MovedServices {
        let unchanged = !self.update_eligibility(config, health_tracker, outside);
        let dialled = std::mem::take(&mut self.dialled);

        // If nothing but time has passed, only failbacks, ramps and spill can change anything.
        let only_time = unchanged && !self.touched;
        self.touched = false;
        self.stepped = Some(now);
        let is_rebalanced = std::mem::take(&mut self.is_rebalanced);
        let mut moved = MovedServices::default();
        self.held = IdSet::default();
        for (id, service) in config.services.iter() {
            let state = &mut self.services[id];
            let ahead = outside.dialling.get(&id).copied();
            let waits = state.roster.members().values().any(Membership::is_held);
            let progress = state.roster.advance(service, now.wall);
            let is_steered =
                progress != Progress::None || (is_rebalanced && service.steering.spill);
            let stays_in = outside.staying.get(&id);
            let promoted = outside.promoted.get(&id).copied();
            let isolation = outside.isolated.get(&id);
            let is_same = !dialled.contains(id)
                && state.change_ahead == ahead
                && state.stays_in.as_ref() == stays_in
                && state.promoted == promoted
                && state.isolation.as_ref() == isolation
                && state.lacks_orders == outside.lacks_orders;
            if only_time && !waits && !is_steered && is_same {
                continue;
            }

            state.change_ahead = ahead;
            state.stays_in = stays_in.cloned();
            state.lacks_orders = outside.lacks_orders;
            state.promoted = promoted;
            state.isolation = isolation.cloned();
            let eligibility = self.own_eligibility.get(&id).unwrap_or(&self.eligibility);
            let trees = audiences[id.position()].trees();
            let inputs = Inputs {
                config,
                service,
                trees,
                eligibility,
                verdicts: &self.verdicts,
                allowances: &self.allowances,
                now,
            };
            let (chosen, is_stored) = state.decide(&inputs);
            let held = state
                .roster
                .members()
                .iter()
                .filter(|(_, member)| member.is_held());
            held.for_each(|(region, _)| self.held.insert(*region));
            if is_stored || progress == Progress::Stored {
                moved.places.insert(id);
            }

            let before = state.chosen.as_ref();
            if !before.is_some_and(|before| before.answers_like(&chosen)) {
                moved.answers.insert(id);
            }
            if before.is_some_and(|before| before.addresses != chosen.addresses) {
                moved.addresses.insert(id);
            }

            let same = |before: &Choice| {
                (&before.outcomes, &before.classes) == (&chosen.outcomes, &chosen.classes)
            };
            if !before.is_some_and(same) {
                let is_divided_alike =
                    is_steered && before.is_some_and(|before| before.divides_like(&chosen));
                if is_divided_alike {
                    &mut moved.portions
                } else {
                    &mut moved.picks
                }
                .insert(id);
            }

            let note = Note::on(&chosen, eligibility);
            let last_resort = if note == Note::Unfit && chosen.regions().is_empty() {
                last_resort(service.regions.clone(), eligibility)
            } else {
                Vec::new()
            };
            if note != state.note || last_resort != state.last_resort {
                moved.notes.insert(id);
            }

            state.note = note;
            state.last_resort = last_resort;
            state.chosen = Some(chosen);
        }

        let is_new_layout = !only_time || !dialled.is_empty() || !moved.places.is_empty();
        self.layout += u64::from(is_new_layout);
        self.revision +=
            u64::from(is_new_layout || !moved.picks.is_empty() || !moved.portions.is_empty());
        moved
    }

    fn eligibility(
        &self,
        config: &Config,
        health_tracker: &HealthTracker,
        outside: &Outside,
        region: RegionId,
    ) -> Eligibility {
        let state = &health_tracker.regions[region];
        let order = self.overrides.get(&region).map(|order| order.kind);
        Eligibility {
            known: state.known_health(),
            unmeasured: state.unknown_since().is_some() || !state.measured(),
            drained: order == Some(OverrideKind::Drain),
            forced: order == Some(OverrideKind::Force),
            held: order == Some(OverrideKind::Hold),
            quarantined: outside.quarantined.contains(&region),
            fault: if state.known_health().is_some_and(Health::is_bad) {
                health_tracker.fault(&config.regions[region].layers)
            } else {
                Fault::None
            },
            pool_grade: None,
            readiness: EndpointReadiness::Ready,
            could_change_in: health_tracker.could_change_in(region),
        }
    }

    /// What decides whether a region may serve; `None` before the first step.
    pub fn eligibility_of(&self, region: RegionId) -> Option<&Eligibility> {
        (region.0 as usize)
            .lt(&self.eligibility.len())
            .then(|| &self.eligibility[region])
    }

    /// Like `eligibility_of`, for one service with its own layers.
    pub fn place_of(&self, service: ServiceId, region: RegionId) -> Option<&Eligibility> {
        let eligibility = self.eligibility_in(service);
        (region.0 as usize)
            .lt(&eligibility.len())
            .then(|| &eligibility[region])
    }

    /// What decides for each region whether it may serve this service.
    fn eligibility_in(&self, service: ServiceId) -> &Named<RegionId, Eligibility> {
        self.own_eligibility
            .get(&service)
            .unwrap_or(&self.eligibility)
    }

    /// What is unusual about each service's answers, in the order of their ids.
    pub fn notes(&self) -> Vec<Note> {
        self.services.values().map(|state| state.note).collect()
    }

    /// The regions that secondary servers get for a service while it answers none, because no
    /// region is fit.
    pub fn last_resort(&self, service: ServiceId) -> &[RegionId] {
        &self.services[service].last_resort
    }

    /// The time of the last step.
    pub fn stepped(&self) -> Option<Now> {
        self.stepped
    }

    /// Stays the same while health, orders and answers do, until the next reload.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Stays the same while the regions between which spill can move clients do, until the next
    /// reload.
    pub fn layout(&self) -> u64 {
        self.layout
    }

    /// Whether any service spills.
    pub fn spills(&self) -> bool {
        self.spills
    }

    /// Sets how many clients each region takes in services that spill. Returns whether that has
    /// changed.
    pub fn set_allowances(&mut self, allowances: Vec<Allowance>) -> bool {
        self.is_rebalanced |= self.allowances != allowances;
        self.allowances = allowances;
        self.is_rebalanced
    }

    /// The state of a service's ramps, floor and spill.
    pub fn steer(&self, config: &Config, service: ServiceId) -> Steer<'_> {
        self.services[service].steer(&config.services[service], &self.allowances)
    }

    /// What a service's choice is made from.
    pub fn scene<'a>(&'a self, config: &'a Config, service: ServiceId, now: Mono) -> Scene<'a> {
        self.services[service].scene(
            config,
            self.eligibility_in(service),
            self.steer(config, service),
            now,
        )
    }

    /// The regions that any service which follows health answers.
    pub fn answered(&self, config: &Config) -> IdSet<RegionId> {
        let mut answered = IdSet::default();
        let following = self
            .services
            .iter()
            .filter(|(id, _)| config.services[*id].switched_by == SwitchedBy::Health);
        for choice in following.filter_map(|(_, state)| state.chosen.as_ref()) {
            choice.each_region(&mut |region| answered.insert(region));
        }

        answered
    }

    /// Whether a region's latest outage is forgiven by all services that spill there, or else by
    /// all that follow its health.
    pub fn outage(&self, config: &Config, region: RegionId) -> OutageState {
        let worst = |spills: bool| {
            let services = config.services.iter().filter(|(_, it)| {
                it.steering.spill == spills
                    && it.switched_by == SwitchedBy::Health
                    && it.regions.contains(&region)
            });
            services
                .map(|(id, _)| {
                    self.steer(config, id)
                        .outages
                        .state(region)
                        .unwrap_or(OutageState::Counted)
                })
                .max()
        };
        worst(true)
            .or_else(|| worst(false))
            .unwrap_or(OutageState::Counted)
    }

    /// What a service answers; `None` before the first step.
    pub fn choice(&self, service: ServiceId) -> Option<&Choice> {
        self.services[service].chosen.as_ref()
    }

    /// The dial of a service; `None` if its policy decides.
    pub fn dial(&self, service: ServiceId) -> Option<&Dial> {
        self.services[service].dial()
    }

    /// The current dial of a service, if its token is higher than this one.
    pub fn newer_dial(&self, service: ServiceId, token: Token) -> Option<&Dial> {
        self.services[service]
            .dial
            .as_ref()
            .filter(|before| before.token > token)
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
        if let Some(before) = self.newer_dial(service, dial.token) {
            return Err(before.clone());
        }

        let state = &mut self.services[service];
        if config.services[service].switched_by == SwitchedBy::Workflow {
            for region in state.answered() {
                state.left.leave(config.regions.name(region), now);
            }
            state.left.forget(|region| dial.share(region) > 0);
        }

        self.dials_end |= dial.expires.is_some();

        // Regions that traffic is sent to on purpose need not wait for failback.
        state
            .roster
            .release(|region| dial.share(config.regions.name(region)) > 0);
        state.dial = Some(dial);
        self.dialled.insert(service);
        self.ordered = true;
        Ok(())
    }

    /// The regions that have lost their place in a service.
    pub fn out_of(&self, service: ServiceId) -> impl Iterator<Item = RegionId> {
        self.services[service].out()
    }

    /// Restores what a dial has changed besides the shares: which regions were withdrawn and wait
    /// for failback, and when the service left each region.
    pub fn restore(
        &mut self,
        service: ServiceId,
        out: impl Iterator<Item = RegionId>,
        left: Departures,
    ) {
        self.services[service].left = left;
        out.for_each(|region| self.services[service].roster.withdraw(region));
        self.touched = true;
    }

    /// Applies the leader's state of a service: its dial, and the regions that it was dialled away
    /// from. Returns whether anything changed.
    pub fn take_over(
        &mut self,
        config: &Config,
        service: ServiceId,
        dial: Option<Dial>,
        left: Departures,
    ) -> bool {
        let state = &mut self.services[service];
        if (&state.dial, &state.left) == (&dial, &left) {
            return false;
        }

        state.roster.release(|id| {
            dial.as_ref()
                .is_some_and(|dial| dial.share(config.regions.name(id)) > 0)
        });
        state.dial = dial;
        state.left = left;
        self.dials_end |= self.services[service].dial_ends();
        self.dialled.insert(service);
        true
    }

    /// What was ordered for a service: its dial, and the regions that it was dialled away from.
    pub fn ordered(&self, service: ServiceId) -> (Option<&Dial>, &Departures) {
        let state = &self.services[service];
        (state.dial.as_ref(), &state.left)
    }

    /// Makes [`Self::take_ordered`] report that everything may have changed.
    pub fn mark_all_ordered(&mut self) {
        self.ordered = true;
    }

    /// Whether dials or operators' orders may have changed since the last call.
    pub fn take_ordered(&mut self) -> bool {
        std::mem::take(&mut self.ordered)
    }

    /// Whether a service sends clients to a region, as far as its dial decides that.
    pub fn is_dialled_to(&self, config: &Config, service: ServiceId, region: RegionId) -> bool {
        let state = &self.services[service];
        match (config.services[service].switched_by, state.dial()) {
            (SwitchedBy::Workflow, None) if state.lacks_orders => true,
            (SwitchedBy::Workflow, _) => state
                .chosen
                .as_ref()
                .is_none_or(|choice| choice.has(region)),
            (SwitchedBy::Health, Some(dial)) => dial.share(config.regions.name(region)) > 0,
            (SwitchedBy::Health, None) => true,
        }
    }

    /// The regions that a service was dialled away from.
    pub fn departures(&self, service: ServiceId) -> &Departures {
        &self.services[service].left
    }

    /// Records that the dial which was set at this instant is part of a routine move.
    pub fn mark_routine(&mut self, service: ServiceId, at: Timestamp) {
        self.services[service].left.mark_routine(at);
    }

    /// Forgets that services were dialled away from a region. Returns those services.
    pub fn end_cooldown(&mut self, region: &str) -> Vec<ServiceId> {
        self.ordered = true;
        self.services
            .iter_mut()
            .filter_map(|(id, state)| state.left.forget(|it| it == region).then_some(id))
            .collect()
    }

    /// The operator's order for a region; `None` if there is none.
    pub fn override_of(&self, region: RegionId) -> Option<&Override> {
        self.overrides.get(&region)
    }

    /// Sets the operator's order for a region, in place of an older one.
    pub fn set_override(&mut self, region: RegionId, order: Override) {
        self.overrides.insert(region, order);
        self.touched = true;
        self.ordered = true;
    }

    /// Removes the operator's order for a region. Services that wait for failback keep waiting.
    pub fn end_override(&mut self, region: RegionId) -> Option<Override> {
        self.touched = true;
        self.ordered = true;
        self.overrides.remove(&region)
    }

    /// Removes the operator's order for a region, and lets the region return to services without
    /// waiting for failback.
    pub fn release(&mut self, region: RegionId) -> Option<Override> {
        self.release_places(region);
        self.end_override(region)
    }

    /// Lets a region return to services without waiting for failback.
    pub fn release_places(&mut self, region: RegionId) {
        for (_, state) in self.services.iter_mut() {
            state.roster.release(|other| other == region);
        }
        self.touched = true;
    }

    /// Removes the overrides that have expired, and returns them. `now`: the time by the clock of
    /// an override's site.
    pub fn expire(&mut self, now: impl Fn(RegionId) -> Now) -> Vec<(RegionId, Override)> {
        let overrides = self.overrides.iter_mut();
        let over: Vec<RegionId> = overrides
            .filter_map(|(id, order)| order.expires.is_over(now(*id)).then_some(*id))
            .collect();
        self.touched |= !over.is_empty();
        self.ordered |= !over.is_empty();
        over.into_iter()
            .filter_map(|region| Some((region, self.overrides.remove(&region)?)))
            .collect()
    }

    /// Releases the dials that have expired, and returns them.
    pub fn end_dials(&mut self, now: impl Fn(ServiceId) -> Now) -> Vec<(ServiceId, Dial)> {
        if !self.dials_end {
            return Vec::new();
        }

        let mut over = Vec::new();
        for (id, state) in self.services.iter_mut() {
            if let Some(dial) = &mut state.dial
                && dial
                    .expires
                    .as_mut()
                    .is_some_and(|expires| expires.is_over(now(id)))
            {
                let released = dial.released();
                over.push((id, std::mem::replace(dial, released)));
            }
        }

        if !over.is_empty() {
            self.dials_end = self.services.values().any(ServiceState::dial_ends);
            self.touched = true;
            self.ordered = true;
        }

        over
    }

    /// The duty of each region.
    pub fn duties(&self, config: &Config) -> Named<RegionId, Duty> {
        config.regions.map(|region, _| {
            let Some(eligibility) = self.eligibility_of(region) else {
                return Duty::Active;
            };
            if eligibility.quarantined {
                Duty::Quarantined
            } else if eligibility.drained {
                Duty::Drained
            } else if eligibility.forced {
                Duty::Forced
            } else if self.held.contains(region) {
                Duty::Held
            } else {
                Duty::Active
            }
        })
    }

    /// Services in which a region is healthy again and waits for failback.
    pub fn held_services(&self, region: RegionId) -> impl Iterator<Item = ServiceId> + '_ {
        self.services
            .iter()
            .filter(move |(_, state)| {
                state
                    .roster
                    .members()
                    .get(&region)
                    .is_some_and(Membership::is_held)
            })
            .map(|(id, _)| id)
    }

    /// Services that follow health and would have no fit region left without this one, even if only
    /// for some of their clients.
    pub fn would_empty(
        &self,
        config: &Config,
        audiences: &[Arc<Audience>],
        region: RegionId,
    ) -> Vec<ServiceId> {
        // Drains since the last step count too.
        let drained = |other: RegionId| {
            self.overrides
                .get(&other)
                .is_some_and(|order| order.kind == OverrideKind::Drain)
        };
        let stays = |service: ServiceId, other: RegionId| {
            let eligibility = self.eligibility_in(service);
            let is_known = (other.0 as usize) < eligibility.len();
            let own =
                || DrainTarget::of_place(config.services.name(service), config.regions.name(other));
            let has_own_drain = !self.drains.is_empty() && self.drains.contains_key(&own());
            other != region
                && !drained(other)
                && !has_own_drain
                && is_known
                && eligibility[other].fit()
        };

        let emptied = config.services.iter().filter(|(id, service)| {
            service.switched_by == SwitchedBy::Health
                && service.regions.contains(&region)
                && audiences[id.position()].trees().iter().any(|tree| {
                    let regions = tree.regions();
                    regions.contains(&region) && !regions.into_iter().any(|other| stays(*id, other))
                })
        });
        emptied.map(|(id, _)| id).collect()
    }

    /// The rule behind the answer for a class of a service's clients, and for each region why it is
    /// answered or not.
    pub fn explain(
        &self,
        config: &Config,
        health_tracker: &HealthTracker,
        service: ServiceId,
        audience: &Audience,
        class: u16,
        now: Mono,
    ) -> Option<(String, Vec<Reason>)> {
        let state = &self.services[service];
        let outcome = state.chosen.as_ref()?.outcome(class)?;
        let tree = audience.trees().get(usize::from(class))?;
        let spec = &config.services[service];
        let scene = self.scene(config, service, now);

        // A region without an address only counts as unreachable. The text gives the health that
        // was measured.
        let mut eligibility = scene.eligibility.clone();
        for &region in &spec.regions {
            if self.shortcoming(service, region) == Some(Shortcoming::NoAddress) {
                eligibility[region] = self.eligibility[region];
            }
        }

        // The same applies to a region whose pool is below its minimum.
        let shortage = |region| {
            let pool = spec
                .pools
                .get(&region)
                .filter(|it| self.pool(it.id).is_some_and(|it| it.is_short()))?;
            Some(format!(
                "pool {} is below its minimum of {}",
                config.pools.name(pool.id),
                pool.at_least
            ))
        };

        let cause = |region| {
            let shortage = shortage(region)?;
            Some(match self.eligibility[region].known {
                None | Some(Health::Healthy) => shortage,
                Some(health) => format!("{health}, and {shortage}"),
            })
        };

        let mut reasons = reasons(
            spec,
            tree,
            &Scene {
                eligibility: &eligibility,
                ..scene
            },
            outcome,
            cause,
        );
        for (region, reason) in spec.regions.iter().zip(&mut reasons) {
            if let Some(order) = self.service_drain(config, service, *region) {
                reason
                    .description
                    .push_str(&format!("; for this service: {order}"));
            }

            if spec.switched_by == SwitchedBy::Workflow
                && let Some(shortage) = shortage(*region)
            {
                reason.description.push_str(&format!("; {shortage}"));
            }

            if let Some(shortcoming) = self.shortcoming(service, *region) {
                reason
                    .description
                    .push_str(&format!("; in Kubernetes: {}", shortcoming.describe()));
                reason.grade = Some(scene.grade(*region).as_str().to_owned());
            }

            let Some(place) = health_tracker.places.get(&(service, *region)) else {
                continue;
            };

            if place.health() != Health::Healthy {
                reason.description.push_str(&format!(
                    "; the service's own checks: {}: {}",
                    place.health(),
                    place.why()
                ));
            }
        }

        Some((describe_rule(spec, &scene, outcome.rule), reasons))
    }

    /// The order that keeps one service off a region.
    pub fn service_drain(
        &self,
        config: &Config,
        service: ServiceId,
        region: RegionId,
    ) -> Option<&Override> {
        if self.drains.is_empty() || config.services[service].switched_by == SwitchedBy::Workflow {
            return None;
        }
        self.drains.get(&DrainTarget::of_place(
            config.services.name(service),
            config.regions.name(region),
        ))
    }

    /// One rule of a service's current choice, as text.
    pub fn describe_rule(
        &self,
        config: &Config,
        service: ServiceId,
        rule: Rule,
        now: Mono,
    ) -> String {
        describe_rule(
            &config.services[service],
            &self.scene(config, service, now),
            rule,
        )
    }

    /// The part of a service's state that is kept in the store.
    pub fn memory(&self, config: &Config, service: ServiceId) -> ServiceMemory {
        let state = &self.services[service];
        let names = if state.dial.is_some() {
            names_of(config, service)
        } else {
            Vec::new()
        };
        ServiceMemory {
            dial: state.dial.clone(),
            left: state.left.clone(),
            names,
            ..state.history(config)
        }
    }
}
