//! Whether the next outage would be survived: by the rehearsals of workflows, and otherwise by the
//! simulation of `what-if`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{RegionId, ServiceId, Timestamp, listed};
use pointsman_config::{Config, SwitchedBy};
use pointsman_decide::view::Status;
use pointsman_decide::{LiveState, Setup};
use pointsman_sim::predict::{AssumedGuards, Loss, Start, predict, rehearse};
use pointsman_workflow::{Rehearsal, Rehearsals, Survival, Workflow};

use crate::Urgency::{Error, Note, Warning};
use crate::finding::Part;
use crate::{Diagnosis, Kind, coverage, logins};

/// Why the clients of a service stay in a lost region.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    OnlyRegion,
    NoFitRegion,
    NoTrigger,
    NoTarget,
}

/// Starts from the daemon's state and rehearsals, or else from a healthy state.
pub fn of_each_outage(
    setup: &Arc<Setup>,
    live: Option<(&LiveState, &Status)>,
    now: Timestamp,
) -> Vec<Diagnosis> {
    let reported = live
        .iter()
        .flat_map(|(_, status)| &status.readiness)
        .filter(|it| !it.rehearsals.is_empty());
    let reported: Rehearsals = reported
        .map(|it| (it.workflow.clone(), it.rehearsals.clone()))
        .collect();
    let rehearsals = if reported.is_empty() {
        rehearse(setup, None)
    } else {
        reported
    };
    let of_regions = setup.config.regions.ids().flat_map(|region| {
        of_region(
            setup,
            region,
            &rehearsals,
            live.map(|(state, _)| state),
            now,
        )
    });
    of_workflows(&rehearsals)
        .chain(of_regions)
        .chain(twins(&setup.config))
        .chain(coverage::unset_keys(setup))
        .chain(logins::shared_with_checks(setup))
        .collect()
}

fn of_workflows(rehearsals: &Rehearsals) -> impl Iterator<Item = Diagnosis> {
    let mut alike: BTreeMap<&Rehearsal, Vec<&String>> = BTreeMap::new();
    for (workflow, all) in rehearsals {
        // The loss of the host is mentioned only if it is worse than that of its region.
        let is_news = |it: &&Rehearsal| {
            it.lost.writer_of.is_none()
                || (it.result, it.within_seconds) > (all[0].result, all[0].within_seconds)
        };
        all.iter()
            .filter(is_news)
            .for_each(|it| alike.entry(it).or_default().push(workflow));
    }

    alike.into_iter().map(|(rehearsal, workflows)| {
        let repair = "remove that cause, then run `pointsman workflow ready`";
        let (severity, kind, fix) = match rehearsal.result {
            Survival::Recovers => (
                Note,
                Kind::Recovers,
                "none is needed; `pointsman workflow ready` lists what is taken on trust",
            ),
            Survival::Asks => (
                Warning,
                Kind::NeedsApproval,
                "make sure that `channels` or an alert pages somebody. To promote unattended, run \
                 `pointsman guard` at the database servers; new guards count within a minute. If they \
                 run already, `pointsman doctor` on those hosts shows what they wait for; with bundles, \
                 they need the ports 8443 and 2479 of the sites",
            ),
            Survival::Unknown => (Note, Kind::NotChecked, repair),
            Survival::Fails if rehearsal.by_design && rehearsal.lost.writer_of.is_some() => {
                (Warning, Kind::NotSurvived, repair)
            }
            Survival::Fails => (Error, Kind::NotSurvived, repair),
        };

        Diagnosis::new(
            severity,
            kind,
            format!("{}, {rehearsal}", listed(&workflows)),
            fix,
        )
        .about(workflows.into_iter().cloned().map(Part::Workflow))
    })
}

fn twins(config: &Config) -> impl Iterator<Item = Diagnosis> {
    config.regions.ids().filter_map(|region| {
        let (twin, server) = config.twin_of(region).filter(|(twin, _)| *twin < region)?;
        let message = format!(
            "{} and {} fail together, because both check {server}",
            config.regions.name(twin),
            config.regions.name(region)
        );
        Some(Diagnosis::new(
            Error,
            Kind::SameTarget,
            message,
            "check each region at its own address, for example with `connect`",
        ))
    })
}

/// The findings about the services that no rehearsal covers.
fn of_region(
    setup: &Arc<Setup>,
    id: RegionId,
    rehearsals: &Rehearsals,
    live: Option<&LiveState>,
    now: Timestamp,
) -> Vec<Diagnosis> {
    let config = &setup.config;
    let region = config.regions.name(id);
    let mut serving = config
        .sites
        .iter()
        .filter(|site| !config.observers.contains(site));
    if serving.all(|site| config.site_regions.get(site) == Some(&id)) {
        return vec![Diagnosis::new(
            Error,
            Kind::NotSurvived,
            format!("if {region} is lost, no site serves DNS"),
            format!("run a site outside {region}"),
        )];
    }

    let is_rehearsed = |it: &&Workflow| {
        rehearsals
            .get(&it.name)
            .is_some_and(|all| all.iter().any(|it| it.lost.region == **region))
    };
    let rehearsed: BTreeSet<_> = setup
        .workflows
        .iter()
        .filter(is_rehearsed)
        .flat_map(Workflow::services)
        .collect();
    if rehearsed.len() == config.services.len() {
        return Vec::new();
    }

    let timeline = format!(
        "`pointsman what-if --lose {region}{}` shows the timeline",
        if live.is_some() { " --live" } else { "" }
    );
    let loads = live.map(|live| live.loads.clone()).unwrap_or_default();
    let prediction = match predict(
        setup,
        live.map_or(Start::Healthy(now), Start::Live),
        &AssumedGuards::default(),
        &[Loss::Region(id)],
        &loads,
    ) {
        Ok(prediction) => prediction,
        Err(why) => {
            return vec![Diagnosis::unchecked(
                format!("the loss of {region} cannot be simulated: {why}"),
                "test it with `pointsman workflow drill`",
            )];
        }
    };

    let mut stranded: BTreeMap<Cause, Vec<&String>> = BTreeMap::new();
    for name in prediction
        .services
        .iter()
        .filter(|it| it.failing)
        .flat_map(|it| &it.names)
    {
        if let Some(service) = config
            .services
            .id(name)
            .filter(|it| !rehearsed.contains(it))
            // A service that fails already, in other regions, is no consequence of this loss.
            .filter(|it| config.services[*it].regions.contains(&id))
        {
            stranded
                .entry(cause(setup, service, id))
                .or_default()
                .push(name);
        }
    }

    let findings = stranded.into_iter().map(|(cause, services)| {
        let impact = format!("if {region} is lost, clients of {} fail", listed(&services));
        let lost = |severity, why: &str, fix: &str| {
            Diagnosis::new(
                severity,
                Kind::NotSurvived,
                format!("{impact}: {why}"),
                format!("{fix}; {timeline}"),
            )
        };

        let parts = services.iter().map(|name| Part::Service((*name).clone()));
        match cause {
            Cause::OnlyRegion => lost(
                Warning,
                "the policy has only one region",
                "add a second region",
            ),
            Cause::NoFitRegion => lost(
                Error,
                "the answers do not move to a working region",
                "repair or release another region, and give every region a check",
            )
            .about(parts),
            Cause::NoTarget => lost(
                Error,
                "their workflow has a trigger, but could not fail over now",
                "make another region ready to take over, and run most sites outside this one",
            )
            .about(parts),
            Cause::NoTrigger => lost(
                Error,
                "no workflow starts that moves them",
                &format!("give a workflow a `when` for {region}, and run most sites outside it"),
            ),
        }
    });
    let doubt = prediction.not_modelled.first().map(|why| {
        Diagnosis::new(
            Note,
            Kind::NotChecked,
            format!("the prediction for {region} is uncertain: {why}"),
            &timeline,
        )
    });
    findings.chain(doubt).collect()
}

fn cause(setup: &Setup, id: ServiceId, lost: RegionId) -> Cause {
    let has_trigger = || {
        let mut workflows = setup.workflows.iter().zip(&setup.config.workflows);
        workflows.any(|(workflow, entry)| {
            entry.when.iter().any(|it| it.region == lost && it.leaves())
                && workflow.services().contains(&id)
        })
    };

    let service = &setup.config.services[id];
    match service.switched_by {
        _ if service.regions.len() == 1 => Cause::OnlyRegion,
        SwitchedBy::Health => Cause::NoFitRegion,
        SwitchedBy::Workflow if has_trigger() => Cause::NoTarget,
        SwitchedBy::Workflow => Cause::NoTrigger,
    }
}
