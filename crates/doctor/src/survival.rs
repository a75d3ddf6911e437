//! Whether the loss of each region would be survived, by the simulation of `what-if`.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{RegionId, ServiceId, Timestamp, listed};
use pointsman_config::SwitchedBy;
use pointsman_decide::{LiveState, Setup};
use pointsman_sim::predict::{Loss, Prediction, Start, WorkflowState, predict};

use crate::Severity::{Error, Note, Warning};
use crate::{Finding, Kind, coverage};

/// Why the clients of a service stay in a lost region.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Cause<'a> {
    OnlyRegion,
    NoFitRegion,
    NoTrigger,
    Approval { workflow: &'a str },
    Stuck { workflow: &'a str, why: &'a str },
}

/// Loses each region in turn, starting from the daemon's state, or else from a healthy one.
pub fn of_each_region(setup: &Arc<Setup>, live: Option<&LiveState>, now: Timestamp) -> Vec<Finding> {
    setup
        .config
        .regions
        .ids()
        .flat_map(|region| of_region(setup, region, live, now))
        .chain(coverage::unset_keys(setup))
        .collect()
}

fn of_region(setup: &Arc<Setup>, id: RegionId, live: Option<&LiveState>, now: Timestamp) -> Vec<Finding> {
    let config = &setup.config;
    let region = config.regions.name(id);
    let mut serving = config.sites.iter().filter(|site| !config.observers.contains(site));
    if serving.all(|site| config.site_regions.get(site) == Some(&id)) {
        return vec![Finding::new(
            Error,
            Kind::NotSurvived,
            format!("if {region} is lost, no site serves DNS"),
            format!("run a site outside {region}"),
        )];
    }
    let timeline = format!(
        "`pointsman what-if --lose {region}{}` shows the timeline",
        if live.is_some() { " --live" } else { "" }
    );
    let loads = live.map(|live| live.loads.clone()).unwrap_or_default();
    let prediction =
        match predict(setup, live.map_or(Start::Healthy(now), Start::Live), &[Loss::Region(id)], &loads) {
            Ok(prediction) => prediction,
            Err(why) => {
                return vec![Finding::unchecked(
                    format!("the loss of {region} cannot be simulated: {why}"),
                    "test it with `pointsman workflow drill`",
                )];
            }
        };
    let mut stranded: BTreeMap<Cause<'_>, Vec<&String>> = BTreeMap::new();
    for name in prediction.services.iter().filter(|it| it.failing).flat_map(|it| &it.names) {
        if let Some(service) = config.services.id(name) {
            stranded.entry(cause(setup, service, &prediction)).or_default().push(name);
        }
    }
    let findings = stranded.into_iter().map(|(cause, services)| {
        let impact = format!("if {region} is lost, clients of {} fail", listed(&services));
        let lost = |severity, why: &str, fix: &str| Finding::new(severity, Kind::NotSurvived, format!("{impact}: {why}"), format!("{fix}; {timeline}"));
        match cause {
            Cause::OnlyRegion => lost(Warning, "the policy has only one region", "add a second region"),
            Cause::NoFitRegion => lost(Error, "the answers do not move to a working region", "repair or release another region, and give every region a check"),
            Cause::NoTrigger => lost(Error, "no workflow starts that moves them", &format!("give a workflow a `when` for {region}, and run most sites outside it")),
            Cause::Stuck { workflow, why } => lost(Error, &format!("{workflow} does not move them ({why})"), "remove that obstacle"),
            Cause::Approval { workflow } => Finding::new(
                Warning,
                Kind::NeedsApproval,
                format!("{impact} until an operator approves {workflow}"),
                "make sure that `channels` or an alert pages somebody. To promote unattended, run `pointsman guard` at the database servers; the simulation assumes none",
            ),
        }
    });
    let doubt = prediction.not_modelled.first().map(|why| {
        Finding::new(
            Note,
            Kind::NotChecked,
            format!("the prediction for {region} is uncertain: {why}"),
            &timeline,
        )
    });
    findings.chain(doubt).collect()
}

fn cause<'a>(setup: &Setup, id: ServiceId, prediction: &'a Prediction) -> Cause<'a> {
    let service = &setup.config.services[id];
    let moves_it =
        |name: &str| setup.workflows.iter().any(|it| it.name == name && it.services().contains(&id));
    match prediction.workflows.iter().find(|it| it.state != WorkflowState::Idle && moves_it(&it.name)) {
        _ if service.regions.len() == 1 => Cause::OnlyRegion,
        _ if service.switched_by == SwitchedBy::Health => Cause::NoFitRegion,
        None => Cause::NoTrigger,
        Some(it) if it.state == WorkflowState::WaitingForApproval => Cause::Approval { workflow: &it.name },
        Some(it) => {
            Cause::Stuck { workflow: &it.name, why: it.why.lines().next().unwrap_or(it.state.as_str()) }
        }
    }
}
