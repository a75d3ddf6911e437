//! What a configuration's services answer under given conditions.

use std::collections::{BTreeMap, HashMap};

use pointsman_base::{Index as _, ServiceId};
use pointsman_config::{Config, SwitchedBy};
use pointsman_decide::{Outlook, Setup, TrafficConditions};
use pointsman_policy::{Choice, Dial};
use pointsman_wire::Name;

/// The shares of a dial, by region.
pub(crate) type Shares = BTreeMap<String, u32>;

/// Finds the dial of a service. A dial follows the DNS names of a service that is renamed.
pub(crate) struct Dials<'a> {
    conditions: &'a TrafficConditions,
    by_name: HashMap<&'a Name, &'a Shares>,
}

impl<'a> Dials<'a> {
    /// `old`: the configuration that the conditions were observed under.
    pub(crate) fn new(old: &'a Config, conditions: &'a TrafficConditions) -> Self {
        let dialled = conditions
            .services
            .iter()
            .filter(|(_, service)| !service.dial.is_empty());
        let by_name = dialled.flat_map(|(name, service)| {
            let names = old
                .services
                .get(name)
                .into_iter()
                .flat_map(|service| &service.names);
            names.map(move |(name, _)| (name, &service.dial))
        });
        Self {
            conditions,
            by_name: by_name.collect(),
        }
    }

    pub(crate) fn of(&self, config: &Config, service: ServiceId) -> Option<&'a Shares> {
        let own = self
            .conditions
            .services
            .get(&**config.services.name(service))
            .map(|it| &it.dial);
        let inherited = || {
            config.services[service]
                .names
                .iter()
                .find_map(|(name, _)| self.by_name.get(name))
        };
        own.filter(|dial| !dial.is_empty())
            .or_else(|| inherited().copied())
    }
}

/// One configuration under the conditions, perhaps with one more region lost.
pub(crate) struct Situation<'a> {
    setup: &'a Setup,
    dials: &'a Dials<'a>,
    outlook: Outlook<'a>,
}

impl<'a> Situation<'a> {
    pub(crate) fn new(setup: &'a Setup, dials: &'a Dials<'a>, lost: Option<&str>) -> Self {
        Self {
            setup,
            dials,
            outlook: Outlook::new(&setup.config, dials.conditions, lost),
        }
    }

    pub(crate) fn choice(&self, service: ServiceId) -> Choice {
        let Setup {
            config, audiences, ..
        } = self.setup;
        let dial = self.dials.of(config, service).map(|shares| Dial {
            shares: shares.clone(),
            ..Dial::default()
        });
        self.outlook
            .choice(service, audiences[service.position()].trees(), dial)
    }

    /// Whether some of a service's clients get no region that may serve them. For a service that a
    /// workflow switches, that is the region that it points at.
    pub(crate) fn is_stranded(&self, service: ServiceId) -> bool {
        let by_workflow = self.setup.config.services[service].switched_by == SwitchedBy::Workflow;
        let eligibility = self.outlook.eligibility(service);
        self.choice(service).outcomes.iter().any(|outcome| {
            let regions = outcome.pick.regions();
            let unfit = regions
                .iter()
                .filter(|region| !eligibility[**region].fit())
                .count();
            unfit == regions.len() || (by_workflow && unfit > 0)
        })
    }
}
