//! The texts about failed regions and services. Each has the impact, the cause, what Pointsman has
//! done, and what an operator can do.

use std::collections::BTreeSet;

use pointsman_base::{RegionId, ServiceId, listed};
use pointsman_config::SwitchedBy;

use super::{Loss, NOTIFY_AFTER, Outages};
use crate::events::text::moment;
use crate::faults::{first_lines, repair_region, repair_servers};
use crate::incidents::{Condition, Message, Opening};
use crate::view::{IncidentChoice, IncidentText};

impl<'a> Outages<'a> {
    pub(super) fn service_name(&self, service: ServiceId) -> &'a str {
        self.situation.setup.config.services.name(service)
    }

    pub(super) fn region_name(&self, region: RegionId) -> &'a str {
        self.situation.setup.config.regions.name(region)
    }

    pub(super) fn opening(&self, incident: String, mut text: IncidentText) -> Opening {
        if !self.situation.has_leader() {
            let site = &self.situation.setup.config.site.name;
            text.details.push(format!(
                "This is the view of {site} alone, which reaches no leader site."
            ));
        }

        Opening {
            incident,
            since: self.now.wall - NOTIFY_AFTER,
            message: Message::raised(text.to_string()),
        }
    }

    pub(super) fn describe_down(&self, services: &[ServiceId]) -> IncidentText {
        let situation = self.situation;
        let config = &situation.setup.config;

        let mut causes = Vec::new();
        let mut waits_for_order = false;
        for &service in services {
            let settings = &config.services[service];
            let regions = match settings.switched_by {
                SwitchedBy::Health => settings.regions.clone(),
                SwitchedBy::Workflow => situation.answered(service),
            };
            causes.extend(
                regions
                    .iter()
                    .filter_map(|it| situation.why_unusable(service, *it)),
            );
            waits_for_order |= settings.switched_by == SwitchedBy::Workflow;
        }

        let choice = if waits_for_order {
            IncidentChoice::with_command(
                "No trigger moves these clients. Repair the region, or move them with a command \
                 from:",
                "pointsman status",
            )
        } else {
            IncidentChoice::new("Repair one of the regions; its clients return automatically.")
        };
        let impact = format!(
            "Clients of {} get no working region since {}.",
            situation.some_services(services),
            moment(self.now.wall - NOTIFY_AFTER),
        );
        IncidentText {
            causes: first_lines(causes),
            actions: situation.describe_answers(services),
            choices: [choice]
                .into_iter()
                .chain(situation.enable_again(services))
                .collect(),
            ..IncidentText::new(impact)
        }
    }

    pub(super) fn describe_lost_region(&self, losses: &[Loss]) -> Option<IncidentText> {
        let id = losses.first()?.region;
        let region = self.region_name(id);
        let services: Vec<ServiceId> = losses.iter().map(|loss| loss.service).collect();

        // The region may have failed long ago, while it was drained.
        let since = self.situation.lost_since(id);
        let impact = format!(
            "{region} is down since {}. {}",
            moment(since.unwrap_or(self.now.wall - NOTIFY_AFTER)),
            self.describe_impact(losses),
        );
        Some(IncidentText {
            causes: vec![self.situation.agreement().why(id).to_string()],
            actions: self.situation.describe_answers(&services),
            choices: vec![repair_region(region)],
            ..IncidentText::new(impact)
        })
    }

    pub(super) fn describe_lost_services(&self, losses: &[Loss]) -> IncidentText {
        let situation = self.situation;
        let services = BTreeSet::from_iter(losses.iter().map(|loss| loss.service));
        let services = Vec::from_iter(services);
        let regions = BTreeSet::from_iter(losses.iter().map(|it| self.region_name(it.region)));
        let regions = listed(&Vec::from_iter(regions));
        let causes = losses
            .iter()
            .filter_map(|loss| situation.why_unusable(loss.service, loss.region));

        let impact = format!(
            "{regions} cannot serve {} since {}. {}",
            situation.some_services(&services),
            moment(self.now.wall - NOTIFY_AFTER),
            self.describe_impact(losses),
        );
        IncidentText {
            causes: first_lines(causes.collect()),
            actions: situation.describe_answers(&services),
            choices: vec![repair_servers(&regions)],
            ..IncidentText::new(impact)
        }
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
        let names = self.situation.some_services(&services);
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
                self.situation.describe_answers(&services).join("\n")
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
}
