//! The problems of services and checks. There can be thousands, so those with the same cause form
//! one problem.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Health, listed};
use pointsman_decide::view::Stranded;
use pointsman_decide::view::{Status, StayingService};

use super::entry::{Entry, Severity};
use super::problem::{Problem, ProblemKind, Subject};
use super::routing::{Condition, Routing};

/// Most different outlooks in one problem. The page of each service has its own.
const OUTLOOKS_MAX: usize = 3;

/// One problem for each condition and each region that causes it.
pub(super) fn services(services: &[Routing], stranded: &[Stranded]) -> Vec<Problem> {
    let mut groups: BTreeMap<(Condition, Option<&str>), Vec<&str>> = BTreeMap::new();
    for service in services.iter().filter(|service| service.has_problem()) {
        let mut add = |region| {
            groups
                .entry((service.condition, region))
                .or_default()
                .push(&service.name);
        };
        match service.condition {
            Condition::UnhealthyRegion | Condition::ShortPool | Condition::DrainedRegion => {
                let causes = service
                    .targets
                    .iter()
                    .filter(|target| target.condition == service.condition);
                causes.for_each(|target| add(Some(target.region.as_str())));
            }
            _ => add(None),
        }
    }

    let problems = groups
        .into_iter()
        .filter_map(|((condition, region), names)| {
            let here = stranded
                .iter()
                .filter(|it| Some(it.region.as_str()) == region);
            Some(with_outlooks(
                group(condition, region, &names)?,
                &names,
                here,
            ))
        });
    problems.collect()
}

/// Adds what will move the services, and the commands for those that nothing will.
fn with_outlooks<'a>(
    mut problem: Problem,
    names: &[&str],
    stranded: impl Iterator<Item = &'a Stranded>,
) -> Problem {
    let mut others: BTreeSet<&str> = names.iter().copied().collect();
    let mut parts = Vec::new();
    for group in stranded.take(OUTLOOKS_MAX) {
        let services: Vec<_> = group
            .services
            .iter()
            .filter(|name| others.remove(name.as_str()))
            .collect();
        if services.is_empty() {
            continue;
        }

        parts.push(if names.len() == 1 {
            group.outlook.clone()
        } else {
            format!("{}: {}", listed(&services), group.outlook)
        });
        problem.commands.extend_from_slice(&group.commands);
    }

    if !parts.is_empty() {
        parts.extend(
            (!others.is_empty()).then(|| format!("Others: {}", listed(&Vec::from_iter(others)))),
        );
        problem.detail = parts.join(". ");
    }

    Problem {
        needs_operator: !problem.commands.is_empty(),
        ..problem
    }
}

fn group(condition: Condition, region: Option<&str>, names: &[&str]) -> Option<Problem> {
    let (about, who, sends, has, detail) = match names {
        [name] => (
            Subject::Service((*name).to_owned()),
            (*name).to_owned(),
            "sends",
            "has",
            String::new(),
        ),
        _ => {
            let about = Subject::Services {
                condition,
                region: region.map(str::to_owned),
            };
            (
                about,
                format!("{} services", names.len()),
                "send",
                "have",
                listed(names),
            )
        }
    };

    let summary = match (condition, region) {
        (Condition::UnhealthyRegion, Some(region)) => {
            format!("{who} {sends} clients to the unhealthy region {region}")
        }
        (Condition::ShortPool, Some(region)) => {
            format!("{who} {sends} clients to a pool in {region} that is below its minimum")
        }
        (_, Some(region)) => {
            format!("{who} still {sends} clients to {region}, which is out of service")
        }
        (Condition::NoAnswer, None) => format!("{who} {has} no region to send clients to"),
        (_, None) => format!("{who} {has} service checks that do not pass"),
    };

    let severity = condition.severity()?;
    let mut problem = Problem::new(ProblemKind::Services, severity, about, summary).because(detail);
    problem.services = names.iter().map(|name| (*name).to_owned()).collect();
    Some(problem.affecting_clients(severity == Severity::Critical))
}

pub(super) fn staying(
    StayingService {
        service,
        regions,
        preferred,
        why,
        command,
    }: &StayingService,
) -> Problem {
    let summary = format!(
        "{service} stays in {}, although its policy now prefers {}",
        listed(regions),
        listed(preferred)
    );
    Problem::new(
        ProblemKind::ServiceStays,
        Severity::Warning,
        Subject::Service(service.clone()),
        summary,
    )
    .because(format!("when the policy changed, {why}"))
    .waiting_for([command.clone()])
}

/// The checks that do not pass. Those of an unhealthy region are left out, because its problem
/// names the cause.
pub(super) fn checks<'a>(
    status: &'a Status,
    services: impl IntoIterator<Item = &'a Routing>,
) -> Option<Problem> {
    let healthy = status
        .regions
        .iter()
        .filter(|region| region.health == Health::Healthy);
    let checks = healthy
        .flat_map(|region| &region.checks)
        .chain(&status.anchors);
    let names = checks
        .filter(|check| check.has_problem())
        .map(|check| &check.name);
    let names: Vec<_> = names
        .chain(
            services
                .into_iter()
                .flat_map(|service| &service.failing_checks),
        )
        .collect();
    (!names.is_empty()).then(|| {
        Problem::new(
            ProblemKind::Checks,
            Severity::Warning,
            Subject::Daemon,
            "checks that do not pass",
        )
        .because(listed(&names))
    })
}
