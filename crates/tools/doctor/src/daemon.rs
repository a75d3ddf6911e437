//! What the daemon itself reports.

use pointsman_config::Config;
use pointsman_decide::view::{IncidentView, Status};
use pointsman_report::problems::{self, Problem, ProblemKind, Regions, Routing};
use pointsman_workflow::{ExecutionView, ObligationView, script};

use crate::Urgency::{Error, Note, Warning};
use crate::finding::Part;
use crate::{Diagnosis, Kind};

/// The finding for a daemon that does not respond.
pub fn unreachable(why: &str) -> Diagnosis {
    let fix = "start it with `systemctl start pointsman`; `journalctl -u pointsman` shows why it \
               has stopped";
    Diagnosis::new(
        Error,
        Kind::DaemonUnreachable,
        why.lines().next().unwrap_or(why),
        fix,
    )
}

/// The finding for a host whose installation is not complete, in the words of `description`.
pub fn installation_waits(description: &str, has_failed: bool) -> Diagnosis {
    let (severity, fix) = if has_failed {
        (
            Error,
            "`journalctl -u pointsman-install` shows the error; fix it, and run `pointsman install`",
        )
    } else {
        (
            Warning,
            "install the hosts that it waits for, or open their ports; it then continues \
             automatically",
        )
    };
    Diagnosis::new(severity, Kind::InstallationWaits, description, fix)
}

/// The problems that `status` shows, except for readiness.
pub fn problems(
    config: &Config,
    status: &Status,
    executions: &[ExecutionView],
    obligations: &[ObligationView],
) -> Vec<Diagnosis> {
    let regions = Regions::new(&status.regions);
    let services: Vec<_> = status
        .services
        .iter()
        .map(|service| Routing::of(service, &regions))
        .collect();
    let mut all = problems::problems(status, &services, executions, obligations);
    all.retain(|it| it.kind != ProblemKind::NotReady && !is_normal_for_witness(it, config, status));

    let mut findings = Vec::new();
    for item in problems::grouped(status, &services, all) {
        let Some(incident) = &item.incident else {
            let single = std::slice::from_ref(&item);
            let each = if item.members.is_empty() {
                single
            } else {
                &item.members
            };
            findings.extend(each.iter().filter_map(finding));
            continue;
        };

        // The incident changes no exit status, so it is as serious as its worst symptom.
        let symptoms = Vec::from_iter(item.members.iter().filter_map(finding));
        let worst = if item.members.is_empty() {
            finding(&item).map(|own| own.severity)
        } else {
            symptoms.iter().map(|symptom| symptom.severity).max()
        };
        let Some(severity) = worst else {
            continue;
        };

        let mut choices = Vec::from_iter(incident.choices.iter().map(ToString::to_string));
        if choices.is_empty() {
            choices.push("wait; `pointsman status` shows the progress".to_owned());
        }
        let kind = Kind::Problem(item.kind);
        let view = status.incidents.iter().find(|it| it.text == **incident);
        let parts = view.map(affected_parts).unwrap_or_default();
        let fix = choices.join("\nor: ");
        findings.push(Diagnosis::new(severity, kind, item.to_string(), fix).about(parts));
        findings.extend(symptoms.into_iter().map(Diagnosis::into_symptom));
    }
    findings
}

fn affected_parts(incident: &IncidentView) -> Vec<Part> {
    let mut parts = Vec::from_iter(incident.regions.iter().cloned().map(Part::Region));
    parts.extend(incident.sites.iter().cloned().map(Part::Site));
    parts.extend(incident.services.iter().cloned().map(Part::Service));
    parts.extend(incident.workflows.iter().cloned().map(Part::Workflow));
    parts
}

fn finding(problem: &Problem) -> Option<Diagnosis> {
    let severity = match problem.severity {
        problems::Severity::Critical => Error,
        problems::Severity::Warning => Warning,
        problems::Severity::Notice => return None,
    };
    let kind = Kind::Problem(problem.kind);
    Some(Diagnosis::new(
        severity,
        kind,
        problem.to_string(),
        fix(problem),
    ))
}

/// A witness is configured to run no workflow.
fn is_normal_for_witness(problem: &Problem, config: &Config, status: &Status) -> bool {
    let mut witnesses = status
        .sites
        .iter()
        .filter(|site| config.observers.contains(&site.name));
    match problem.kind {
        ProblemKind::Automation | ProblemKind::Trigger => witnesses.any(|site| site.here),
        _ => false,
    }
}

fn fix(problem: &Problem) -> String {
    if problem.kind == ProblemKind::Channel {
        return format!(
            "repair the channel, then run `{}`",
            problem.commands.concat()
        );
    }

    if !problem.commands.is_empty() {
        return problem.commands.join("\nor: ");
    }

    match (problem.kind, problem.about.name()) {
        (ProblemKind::RegionHealth | ProblemKind::Cluster, Some(name)) => format!(
            "repair the server or its check; `pointsman probe {name}` shows which step fails"
        ),
        (ProblemKind::SiteFault, Some(name)) => format!("run `pointsman status` at {name}"),
        (ProblemKind::Site, Some(name)) => format!(
            "make sure that {name} runs, reaches etcd and has the same files; run `pointsman \
             doctor` there"
        ),
        (ProblemKind::Dnssec, Some(name)) => {
            format!("`pointsman keys status {name}` shows the next step")
        }
        (ProblemKind::Unprotected, _) => {
            "make a standby in another region follow the primary, and fix what `pointsman workflow \
             ready` lists"
                .to_owned()
        }
        (ProblemKind::Automation, _) => {
            "workflows need `mode: act`, a working store, and `pointsman automation on`".to_owned()
        }
        (ProblemKind::NotLoaded, _) => "correct the file, then run `pointsman reload`".to_owned(),
        (ProblemKind::Checks | ProblemKind::Services, _) => {
            "repair the failing checks, which `pointsman status --problems` lists".to_owned()
        }
        _ => "remove that cause; `pointsman status --problems` has the details".to_owned(),
    }
}

/// The results of the readiness tests.
pub fn readiness(status: &Status) -> Vec<Diagnosis> {
    let mut found = Vec::new();
    for name in status.workflows.iter().map(|workflow| &workflow.name) {
        let again = format!("run `pointsman workflow ready {name}`");
        let Some(ready) = status.readiness.iter().find(|it| it.workflow == *name) else {
            found.push(Diagnosis::unchecked(
                format!("{name} has not been tested yet"),
                again,
            ));
            continue;
        };

        found.extend(ready.postponed.iter().map(|why| {
            Diagnosis::unchecked(
                format!("{name} cannot be tested now: {why}"),
                format!("wait, then {again}"),
            )
        }));
        found.extend(ready.findings.iter().map(|it| {
            let fix = if it.cure.is_empty() {
                format!("correct that, then {again}")
            } else {
                script([it]).trim_end().to_owned()
            };

            // A finding with SQL statements is a fault of the setup, which no outage explains.
            let workflow = it.cure.is_empty().then(|| Part::Workflow(name.clone()));
            Diagnosis::new(
                if it.stops { Error } else { Note },
                Kind::NotReady,
                format!("{name}, stage {}: {}", it.stage, it.what),
                fix,
            )
            .about(workflow)
        }));
    }

    found
}
