//! Groups the problems that one fault causes under its incident.

use std::collections::BTreeSet;

use pointsman_decide::view::{IncidentView, Status};
use pointsman_policy::Duty;

use super::entry::Severity;
use super::problem::{Problem, ProblemKind as Kind, Subject};
use super::routing::Routing;
use super::service_rules;
use super::summary::merged;

/// An incident, prepared for many lookups.
struct Group<'a> {
    incident: &'a IncidentView,
    services: BTreeSet<&'a str>,
    workflows: BTreeSet<&'a str>,
    members: Vec<Problem>,
}

/// What `status`, `top`, `doctor` and the console list: one item for each incident, with the
/// problems that it explains as its members, and then the other problems, with equal ones merged.
///
/// A daemon of an earlier release reports no incidents, so all its problems are listed.
pub fn grouped(status: &Status, services: &[Routing], problems: Vec<Problem>) -> Vec<Problem> {
    let mut groups = Vec::from_iter(status.incidents.iter().map(Group::new));

    // One problem lists all failing checks, so it is explained only if none of them is news.
    let is_covered = |name: &str| groups.iter().any(|it| it.services.contains(name));
    let uncovered = services.iter().filter(|service| !is_covered(&service.name));
    let are_checks_explained = service_rules::checks(status, uncovered).is_none();

    let mut others = Vec::new();
    for problem in problems {
        let explains = |group: &&mut Group<'_>| match problem.kind {
            Kind::Checks => are_checks_explained && !group.services.is_empty(),
            _ => group.explains(&problem, status),
        };
        match groups.iter_mut().find(explains) {
            Some(group) => group.members.push(problem),
            None => others.push(problem),
        }
    }

    let incidents = groups.into_iter().filter_map(Group::into_problem);
    incidents.chain(merged(others)).collect()
}

impl<'a> Group<'a> {
    fn new(incident: &'a IncidentView) -> Self {
        Self {
            incident,
            services: incident.services.iter().map(String::as_str).collect(),
            workflows: incident.workflows.iter().map(String::as_str).collect(),
            members: Vec::new(),
        }
    }

    fn explains(&self, problem: &Problem, status: &Status) -> bool {
        let incident = self.incident;

        // An incident that says that clients are served must not hide that some are not.
        if problem.affects_clients && !incident.affects_clients {
            return false;
        }

        match (problem.kind, &problem.about) {
            (Kind::RegionHealth | Kind::Stall, Subject::Region(name)) => {
                incident.regions.contains(name)
            }
            (Kind::RegionDuty, Subject::Region(name)) => {
                let mut regions = status.regions.iter();
                incident.regions.contains(name)
                    && !incident.databases.is_empty()
                    && regions.any(|it| it.name == *name && it.duty == Duty::Quarantined)
            }
            (Kind::Services, Subject::Service(name)) => self.services.contains(name.as_str()),
            (Kind::Services, Subject::Services { region, .. }) => match region {
                Some(region) => incident.regions.contains(region) && !self.services.is_empty(),
                None => self.services.len() > 1,
            },
            (Kind::DatabaseAlert, Subject::Cluster(name)) => {
                incident.databases.contains(name)
                    && problem
                        .alert
                        .is_some_and(|it| incident.alerts.contains(&it))
            }
            (Kind::Cluster | Kind::Unprotected, Subject::Cluster(name)) => {
                incident.databases.contains(name)
            }
            (Kind::NotReady | Kind::Trigger, Subject::Workflow(name)) => {
                self.workflows.contains(name.as_str())
            }
            (Kind::Decision, Subject::Execution(id)) => incident.executions.contains(id),
            (Kind::Site, Subject::Site(name)) => incident.sites.contains(name),
            _ => false,
        }
    }

    /// `None` if the fault is too young to have caused a problem.
    fn into_problem(self) -> Option<Problem> {
        let Self {
            incident, members, ..
        } = self;
        let text = &incident.text;

        let mut severity = members.iter().map(|member| member.severity).min()?;
        if incident.affects_clients {
            severity = Severity::Critical;
        }

        let decisions = members.iter().filter(|it| it.kind == Kind::Decision);
        let decisions = Vec::from_iter(decisions);
        let (about, question) = match decisions[..] {
            [only] => (only.about.clone(), only.question.clone()),
            _ => (members[0].about.clone(), None),
        };

        let commands = text.choices.iter().filter_map(|it| it.command.clone());
        Some(Problem {
            detail: text.explanation(),
            commands: commands.collect(),
            question,
            needs_operator: members.iter().any(|member| member.needs_operator),
            affects_clients: incident.affects_clients,
            blocks_recovery: members.iter().any(|member| member.blocks_recovery),
            incident: Some(Box::new(text.clone())),
            members,
            ..Problem::new(Kind::Incident, severity, about, &text.impact)
        })
    }
}
