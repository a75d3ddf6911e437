//! The texts about failed regions and services. Each has the impact, the cause, what Pointsman has
//! done, and what an operator can do.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{RegionId, ServiceId, listed};
use pointsman_config::SwitchedBy;
use pointsman_policy::EndpointReadiness;

use super::{Loss, NOTIFY_AFTER, Outages};
use crate::events::text::moment;
use crate::incidents::{Condition, Message, Opening};

/// A message must fit the screen of a phone.
const NAMES_MAX: usize = 3;
const LINES_MAX: usize = 3;

impl<'a> Outages<'a> {
    pub(super) fn service_name(&self, service: ServiceId) -> &'a str {
        self.situation.setup.config.services.name(service)
    }

    pub(super) fn region_name(&self, region: RegionId) -> &'a str {
        self.situation.setup.config.regions.name(region)
    }

    pub(super) fn opening(&self, incident: String, mut text: String) -> Opening {
        if !self.situation.has_leader() {
            let site = &self.situation.setup.config.site.name;
            text += &format!("\nThis is the view of {site} alone, which reaches no leader site.");
        }

        Opening {
            incident,
            since: self.now.wall - NOTIFY_AFTER,
            message: Message::raised(text),
        }
    }

    pub(super) fn describe_down(&self, services: &[ServiceId]) -> String {
        let situation = self.situation;
        let config = &situation.setup.config;

        let mut causes = BTreeSet::new();
        let mut waits_for_order = false;
        for &service in services {
            let settings = &config.services[service];
            let regions = match settings.switched_by {
                SwitchedBy::Health => settings.regions.clone(),
                SwitchedBy::Workflow => situation.answered(service),
            };
            causes.extend(regions.iter().filter_map(|it| self.cause(service, *it)));
            waits_for_order |= settings.switched_by == SwitchedBy::Workflow;
        }

        let choices = if waits_for_order {
            "No trigger moves these clients. Repair the region, or move them with a command from \
             `pointsman status`."
        } else {
            "Repair one of the regions; its clients return automatically."
        };
        format!(
            "Clients of {} get no working region since {}.\nCause: {}\n{}\n{choices}",
            self.some_services(services),
            moment(self.now.wall - NOTIFY_AFTER),
            first_lines(causes),
            self.describe_answers(services),
        )
    }

    pub(super) fn describe_lost_region(&self, losses: &[Loss]) -> Option<String> {
        let id = losses.first()?.region;
        let region = self.region_name(id);
        let services: Vec<ServiceId> = losses.iter().map(|loss| loss.service).collect();

        Some(format!(
            "{region} is down since {}. {}\nCause: {}\n{}\n\
             Repair {region}. To repeat its checks: pointsman probe {region}",
            moment(self.now.wall - NOTIFY_AFTER),
            self.describe_impact(losses),
            self.situation.agreement().why(id),
            self.describe_answers(&services),
        ))
    }

    pub(super) fn describe_lost_services(&self, losses: &[Loss]) -> String {
        let services = BTreeSet::from_iter(losses.iter().map(|loss| loss.service));
        let services = Vec::from_iter(services);
        let regions = BTreeSet::from_iter(losses.iter().map(|it| self.region_name(it.region)));
        let causes = losses
            .iter()
            .filter_map(|loss| self.cause(loss.service, loss.region));

        format!(
            "{} cannot serve {} since {}. {}\nCause: {}\n{}\n\
             Repair the failing servers. For details: pointsman status",
            listed(&Vec::from_iter(regions)),
            self.some_services(&services),
            moment(self.now.wall - NOTIFY_AFTER),
            self.describe_impact(losses),
            first_lines(causes.collect()),
            self.describe_answers(&services),
        )
    }

    /// The message about the last conditions of an incident. Others may have ended earlier.
    pub(super) fn describe_end(&self, ended: &[Condition]) -> Message {
        let config = &self.situation.setup.config;
        let mut services = BTreeSet::new();
        let mut last_region = None;
        for condition in ended {
            let (service, region) = match condition {
                Condition::RegionLost(region) => (None, Some(region)),
                Condition::ServiceLost(service, region) => (Some(service), Some(region)),
                Condition::ServiceDown(service) => (Some(service), None),
                _ => continue,
            };
            services.extend(service.and_then(|name| config.services.id(name)));
            last_region = region;
        }

        let services = Vec::from_iter(services);
        let names = self.some_services(&services);
        Message::resolved(match (last_region, services.last()) {
            (Some(region), None) => {
                format!("Resolved: {region} {}.", self.describe_return(None, region))
            }
            (Some(region), Some(&service)) => {
                let state = self.describe_return(Some(service), region);
                format!("Resolved: {region} {state} for {names}.")
            }
            (None, Some(_)) => format!(
                "Resolved: clients of {names} get a working region again.\n{}",
                self.describe_answers(&services)
            ),
            (None, None) => "Resolved: the failing service is no longer configured.".to_owned(),
        })
    }

    /// Why a region's failure is no longer reported, as a predicate.
    fn describe_return(&self, service: Option<ServiceId>, region: &str) -> &'static str {
        let situation = self.situation;
        let config = &situation.setup.config;
        let eligibility = config.regions.id(region).and_then(|region| match service {
            Some(service) => situation.traffic.eligibility_for(service, region),
            None => situation.traffic.eligibility_of(region),
        });

        match eligibility {
            None => "is no longer configured",
            Some(it) if it.drained => "is drained by an operator",
            Some(it) if it.forced => "is forced into service by an operator",
            Some(_) => "works again",
        }
    }

    fn describe_impact(&self, losses: &[Loss]) -> &'static str {
        let has_clients =
            |loss: &Loss| self.situation.answered(loss.service).contains(&loss.region);
        if losses.iter().any(has_clients) {
            "Some clients are still sent there."
        } else {
            "Clients are served elsewhere."
        }
    }

    /// Why a service cannot use a region; `None` if it can.
    fn cause(&self, service: ServiceId, id: RegionId) -> Option<String> {
        let situation = self.situation;
        let config = &situation.setup.config;
        let region = self.region_name(id);
        let eligibility = situation.traffic.eligibility_for(service, id)?;
        let own_checks = situation.health_tracker.places.get(&(service, id));
        let pool = config.services[service].pools.get(&id);

        Some(if eligibility.drained {
            format!("{region} is drained")
        } else if !situation.fails_in(service, id) {
            let is_quarantined = eligibility.quarantined;
            is_quarantined.then(|| format!("{region} has an old primary that is not fenced"))?
        } else if situation.is_region_lost(id) {
            situation.agreement().why(id).to_string()
        } else if let Some(place) = own_checks.filter(|place| place.health().is_bad()) {
            place.why().to_string()
        } else if eligibility.readiness == EndpointReadiness::Unready {
            format!("Kubernetes has no ready endpoint in {region}")
        } else if let Some(pool) = pool {
            let pool = config.pools.name(pool.id);
            format!("the pool {pool} has too few working addresses")
        } else {
            format!("{} has no address in {region}", self.service_name(service))
        })
    }

    /// One line for each set of regions that these services are answered with.
    fn describe_answers(&self, services: &[ServiceId]) -> String {
        let mut by_regions: BTreeMap<Vec<RegionId>, Vec<ServiceId>> = BTreeMap::new();
        for &service in services {
            let regions = self.situation.answered(service);
            by_regions.entry(regions).or_default().push(service);
        }

        let line = |(regions, services): (Vec<RegionId>, Vec<ServiceId>)| {
            let services = self.some_services(&services);
            if regions.is_empty() {
                return format!("Pointsman gives the clients of {services} no address.");
            }

            let regions = Vec::from_iter(regions.iter().map(|it| self.region_name(*it)));
            let regions = listed(&regions);
            format!("Pointsman sends the clients of {services} to {regions}.")
        };
        first_lines(by_regions.into_iter().map(line).collect())
    }

    /// Such as `www, blog, shop and 197 more services`.
    fn some_services(&self, services: &[ServiceId]) -> String {
        let first = services.iter().take(NAMES_MAX);
        let names = Vec::from_iter(first.map(|service| self.service_name(*service))).join(", ");
        match services.len().saturating_sub(NAMES_MAX) {
            0 => names,
            1 => format!("{names} and 1 more service"),
            more => format!("{names} and {more} more services"),
        }
    }
}

fn first_lines(lines: BTreeSet<String>) -> String {
    let omitted = lines.len().saturating_sub(LINES_MAX);
    let mut shown = Vec::from_iter(lines.into_iter().take(LINES_MAX));
    if omitted > 0 {
        shown.push(format!("… and {omitted} more."));
    }
    shown.join("\n")
}
