//! What a configuration's services answer under given conditions.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Health, Index as _, Mono, Named, RegionId, ServiceId};
use pointsman_config::{Config, SwitchedBy};
use pointsman_decide::{Conditions, Setup};
use pointsman_region::{
    Audience, Choice, Dial, Eligibility, Fault, Membership, Scene, Serving, Steer, choose, has_records,
};
use pointsman_wire::Name;

/// The parts of a setup that decide which regions are answered.
#[derive(Clone, Copy, Debug)]
pub struct Routing<'a> {
    /// The configuration.
    pub config: &'a Config,
    /// The classes of each service's clients.
    pub audiences: &'a [Arc<Audience>],
    /// How many of the services are from the files. Those of Kubernetes objects follow them.
    pub of_files: usize,
}

impl<'a> From<&'a Setup> for Routing<'a> {
    fn from(setup: &'a Setup) -> Self {
        Self {
            config: &setup.config,
            audiences: &setup.audiences,
            of_files: setup.file_config().services.len(),
        }
    }
}

/// The shares of a dial, by region.
pub(crate) type Shares = BTreeMap<String, u32>;

/// Finds the dial of a service. A dial follows the DNS names of a service that is renamed.
pub(crate) struct Dials<'a> {
    conditions: &'a Conditions,
    by_name: HashMap<&'a Name, &'a Shares>,
}

impl<'a> Dials<'a> {
    /// `old`: the configuration that the conditions were observed under.
    pub(crate) fn new(old: &'a Config, conditions: &'a Conditions) -> Self {
        let dialled = conditions.services.iter().filter(|(_, service)| !service.dial.is_empty());
        let by_name = dialled.flat_map(|(name, service)| {
            let names = old.services.get(name).into_iter().flat_map(|service| &service.names);
            names.map(move |(name, _)| (name, &service.dial))
        });
        Self { conditions, by_name: by_name.collect() }
    }

    pub(crate) fn of(&self, config: &Config, service: ServiceId) -> Option<&'a Shares> {
        let own = self.conditions.services.get(&**config.services.name(service)).map(|it| &it.dial);
        let inherited = || config.services[service].names.iter().find_map(|(name, _)| self.by_name.get(name));
        own.filter(|dial| !dial.is_empty()).or_else(|| inherited().copied())
    }
}

/// One configuration under the conditions, perhaps with one more region lost.
pub(crate) struct Situation<'a> {
    routing: Routing<'a>,
    dials: &'a Dials<'a>,
    eligibility: Named<RegionId, Eligibility>,
}

impl<'a> Situation<'a> {
    pub(crate) fn new(routing: Routing<'a>, dials: &'a Dials<'a>, lost: Option<&str>) -> Self {
        let regions = &routing.config.regions;
        let eligibility = regions.map(|id, _| {
            let name = &**regions.name(id);
            let region = dials.conditions.regions.get(name).copied().unwrap_or_default();
            let health = if lost == Some(name) { Some(Health::Unreachable) } else { region.health };
            Eligibility {
                known: health.or(Some(Health::Healthy)),
                unmeasured: false,
                drained: region.drained,
                forced: region.forced,
                held: false,
                quarantined: region.quarantined,
                fault: Fault::None,
                could_change_in: Duration::ZERO,
            }
        });
        Self { routing, dials, eligibility }
    }

    pub(crate) fn choice(&self, service: ServiceId) -> Choice {
        self.evaluate(service, |choice, _| choice)
    }

    /// Whether some of a service's clients get no region that may serve them. For a service that a workflow switches,
    /// that is the region that it points at.
    pub(crate) fn is_stranded(&self, service: ServiceId) -> bool {
        let by_workflow = self.routing.config.services[service].switched_by == SwitchedBy::Workflow;
        self.evaluate(service, |choice, eligibility| {
            choice.outcomes.iter().any(|outcome| {
                let regions = outcome.pick.regions();
                let unfit = regions.iter().filter(|region| !eligibility[**region].fit()).count();
                unfit == regions.len() || (by_workflow && unfit > 0)
            })
        })
    }

    fn evaluate<T>(&self, id: ServiceId, then: impl FnOnce(Choice, &Named<RegionId, Eligibility>) -> T) -> T {
        let Routing { config, audiences, .. } = self.routing;
        let service = &config.services[id];
        let condition = self.dials.conditions.services.get(&**config.services.name(id));
        let ids = |names: &[String]| names.iter().filter_map(|name| config.regions.id(name)).collect();
        let (waiting, answered): (Vec<_>, Vec<_>) =
            condition.map(|it| (ids(&it.waiting), ids(&it.answered))).unwrap_or_default();
        let mut own = None;
        for (region, health) in condition.iter().flat_map(|it| &it.health) {
            // A check that the change removes no longer counts.
            let is_checked =
                |id: &RegionId| service.layers.contains_key(id) || service.aliases.contains_key(id);
            if let Some(region) = config.regions.id(region).filter(is_checked) {
                let known = &mut own.get_or_insert_with(|| self.eligibility.clone())[region].known;
                *known = (*known).max(Some(*health));
            }
        }
        // As in the daemon, a region where an object has no address counts as unreachable for it.
        for &region in service.regions.iter().filter(|region| !has_records(service, **region)) {
            own.get_or_insert_with(|| self.eligibility.clone())[region].known = Some(Health::Unreachable);
        }
        let eligibility = own.as_ref().unwrap_or(&self.eligibility);
        let out = service.regions.iter().filter(|id| !eligibility[**id].fit() || waiting.contains(id));
        let members = out.map(|region| (*region, Membership::restored_out())).collect();
        let dial = self.dials.of(config, id).map(|shares| Dial { shares: shares.clone(), ..Dial::default() });
        let scene = Scene {
            regions: &config.regions,
            eligibility,
            members: &members,
            dial: dial.as_ref(),
            serving: Serving::Regions(&answered),
            change_ahead: true,
            steer: Steer::NONE,
            now: Mono::default(),
        };
        then(choose(service, audiences[id.position()].trees(), &scene), eligibility)
    }
}
