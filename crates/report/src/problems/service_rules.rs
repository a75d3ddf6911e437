//! The problems of services and checks. There can be thousands, so those with the same cause form one problem.

use std::collections::BTreeMap;

use pointsman_base::{Health, listed};
use pointsman_decide::view::{Status, StayingService};

use super::entry::{Entry, Severity};
use super::problem::{Problem, ProblemKind, Subject};
use super::routing::{Condition, Routing};

/// One problem for each condition and each region that causes it.
pub(super) fn services(services: &[Routing]) -> Vec<Problem> {
    let mut groups: BTreeMap<(Condition, Option<&str>), Vec<&str>> = BTreeMap::new();
    for service in services.iter().filter(|service| service.has_problem()) {
        let mut add = |region| groups.entry((service.condition, region)).or_default().push(&service.name);
        match service.condition {
            Condition::UnhealthyRegion | Condition::ShortPool | Condition::DrainedRegion => {
                let causes = service.targets.iter().filter(|target| target.condition == service.condition);
                causes.for_each(|target| add(Some(target.region.as_str())));
            }
            _ => add(None),
        }
    }
    groups.into_iter().filter_map(|((condition, region), names)| group(condition, region, &names)).collect()
}

fn group(condition: Condition, region: Option<&str>, names: &[&str]) -> Option<Problem> {
    let (about, who, sends, has, detail) = match names {
        [name] => (Subject::Service((*name).to_owned()), (*name).to_owned(), "sends", "has", String::new()),
        _ => {
            let about = Subject::Services { condition, region: region.map(str::to_owned) };
            (about, format!("{} services", names.len()), "send", "have", listed(names))
        }
    };
    let summary = match (condition, region) {
        (Condition::UnhealthyRegion, Some(region)) => {
            format!("{who} {sends} clients to the unhealthy region {region}")
        }
        (Condition::ShortPool, Some(region)) => {
            format!("{who} {sends} clients to a pool in {region} that is below its minimum")
        }
        (_, Some(region)) => format!("{who} still {sends} clients to {region}, which is out of service"),
        (Condition::NoAnswer, None) => format!("{who} {has} no region to send clients to"),
        (_, None) => format!("{who} {has} service checks that do not pass"),
    };
    let severity = condition.severity()?;
    let problem = Problem::new(ProblemKind::Services, severity, about, summary).because(detail);
    Some(problem.affecting_clients(severity == Severity::Critical))
}

pub(super) fn staying(
    StayingService { service, regions, preferred, why, command }: &StayingService,
) -> Problem {
    let summary = format!(
        "{service} stays in {}, although its policy now prefers {}",
        listed(regions),
        listed(preferred)
    );
    Problem::new(ProblemKind::ServiceStays, Severity::Warning, Subject::Service(service.clone()), summary)
        .because(format!("when the policy changed, {why}"))
        .waiting_for([command.clone()])
}

/// The checks that do not pass. Those of an unhealthy region are left out, because its problem names the cause.
pub(super) fn checks(status: &Status, services: &[Routing]) -> Option<Problem> {
    let healthy = status.regions.iter().filter(|region| region.health == Health::Healthy);
    let checks = healthy.flat_map(|region| &region.checks).chain(&status.anchors);
    let names = checks.filter(|check| check.has_problem()).map(|check| &check.name);
    let names: Vec<_> = names.chain(services.iter().flat_map(|service| &service.failing_checks)).collect();
    (!names.is_empty()).then(|| {
        Problem::new(ProblemKind::Checks, Severity::Warning, Subject::Daemon, "checks that do not pass")
            .because(listed(&names))
    })
}
