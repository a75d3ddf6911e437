//! The daemon's inputs and outputs for `GlobalService` objects.

use std::collections::HashMap;
use std::sync::Arc;

use pointsman_base::{RegionId, ServiceId};
use pointsman_kube_services::{AcceptedObjects, DeclaredView, Pointing};
use pointsman_policy::{Choice, Offer, Pick, has_records};
use pointsman_routing::{Setup, Shortcoming, Shortcomings, Traffic};

use crate::situation::Situation;
use crate::view::reported::ReportedFacts;
use crate::zones::aliases::Aliases;

impl ReportedFacts {
    pub(crate) fn show_declared(&mut self, view: DeclaredView) {
        self.declared = Some(view);
    }

    /// `None` unless clusters are watched.
    pub fn declared_view(&self, setup: &Setup) -> Option<&DeclaredView> {
        if setup.config.global_services.is_some() {
            self.declared.as_ref()
        } else {
            None
        }
    }
}

impl Situation<'_> {
    /// Where the names of objects point, by service.
    pub fn pointing(&self, aliases: &Aliases) -> HashMap<String, Pointing> {
        let config = &self.setup.config;
        let of_files = self.setup.file_config().services.len();
        let name = |region: RegionId| config.regions.name(region).to_string();
        let served = config.services.iter().skip(of_files).map(|(id, service)| {
            let choice = self.traffic.choice(id);

            // With the addresses that the names of load balancers have.
            let filled = choice.map_or(service, |_| {
                aliases.given(self.setup, self.traffic, id).service
            });
            let offer = |region: RegionId| Offer::of(filled, region);
            let has_address = |region: &RegionId| offer(*region) != Offer::Nothing;
            let chosen = Pick::All(choice.map(Choice::regions).unwrap_or_default());
            let answered = chosen
                .answerable(service.regions.iter().copied(), &offer)
                .regions();
            let blockers = service.regions.iter().filter_map(|region| {
                Some(format!(
                    "{}: {}",
                    name(*region),
                    self.blocker(id, *region, has_address(region))?
                ))
            });
            let dial = self
                .traffic
                .dial(id)
                .map(|_| "an operator has set a dial".to_owned());
            let is_unlocated = service.policy.asks_where() && config.geo.files().next().is_none();
            let geo = is_unlocated.then(|| {
                "Pointsman has no `geo` data, so all clients are treated alike".to_owned()
            });
            let why = dial
                .into_iter()
                .chain(blockers)
                .chain(geo)
                .collect::<Vec<_>>()
                .join("; ");
            let why = if why.is_empty() {
                "all regions are available".to_owned()
            } else {
                why
            };
            let regions = answered.into_iter().map(name).collect();
            (
                config.services.name(id).to_string(),
                Pointing { regions, why },
            )
        });
        let unbuilt = self.setup.declared.unbuilt.iter().map(|(key, why)| {
            (
                key.service().to_owned(),
                Pointing {
                    regions: Vec::new(),
                    why: format!("not served: {why}"),
                },
            )
        });
        served.chain(unbuilt).collect()
    }

    /// What keeps a region out of a service. The text stays the same as long as the cause does.
    fn blocker(&self, service: ServiceId, region: RegionId, has_address: bool) -> Option<String> {
        let place = self.traffic.place_of(service, region)?;
        let health = self
            .traffic
            .eligibility_of(region)?
            .known
            .filter(|health| health.is_bad());
        let is_out = self.traffic.out_of(service).any(|out| out == region);

        // Each start and each interrupted watch would otherwise change the status of all objects.
        let counts = |it: &Shortcoming| is_out || !matches!(it, Shortcoming::Remembered(_));
        Some(
            match (
                health,
                self.traffic.shortcoming(service, region).filter(counts),
            ) {
                _ if place.quarantined => "quarantined".to_owned(),
                _ if place.drained => "drained".to_owned(),
                (Some(health), _) => format!("region health is {health}"),
                (None, Some(shortcoming)) => shortcoming.describe(),
                _ if !place.fit() || !has_address => {
                    "its load balancer's name has no address".to_owned()
                }
                _ if is_out => "waits for failback".to_owned(),
                _ => return None,
            },
        )
    }
}

pub(crate) fn setup_to_resume(setup: &Arc<Setup>, objects: &Arc<AcceptedObjects>) -> Arc<Setup> {
    let mut setup = Arc::clone(setup);
    if !objects.is_empty() && objects.compiles_like(&setup.declared.ledger) {
        Arc::make_mut(&mut setup).declared.ledger = Arc::clone(objects);
    }
    setup
}

pub(crate) fn apply_readiness(
    setup: &Setup,
    traffic: &mut Traffic,
    objects: &Arc<AcceptedObjects>,
) {
    let config = &setup.config;
    let of_files = setup.file_config().services.len();
    let remembered = objects
        .remembered()
        .map(|(id, at, why)| (id, at, Shortcoming::Remembered(why)));
    let unready = objects
        .unready()
        .map(|(id, at, why)| (id, at, Shortcoming::Unready(why)));
    let found = remembered
        .chain(unready)
        .filter_map(|(service, region, shortcoming)| {
            let id = config
                .services
                .id(service)
                .filter(|id| id.0 as usize >= of_files)?;
            Some(((id, config.regions.id(region)?), shortcoming))
        });
    let mut found: Shortcomings = found.collect();
    for (id, service) in config.services.iter().skip(of_files) {
        let empty = service
            .answers
            .keys()
            .filter(|region| !has_records(service, **region));
        found.extend(empty.map(|region| ((id, *region), Shortcoming::NoAddress)));
    }

    traffic.set_shortcomings(found);
}
