//! Tells teams that an evacuation moves their services. The general channels hear of the whole
//! evacuation instead.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Now, listed};
use pointsman_config::{Service, SwitchedBy};
use pointsman_evacuation::{Evacuation, EvacuationStep, StepState};
use pointsman_order::Goal;
use pointsman_routing::Setup;

use crate::events::notice::{Notice, Recipients};

/// What an evacuation means for one channel.
#[derive(Default)]
struct Concern<'a> {
    /// The positions of the steps.
    steps: Vec<usize>,
    /// The services that follow health, and so move with the drain instead of a step.
    drained: Vec<&'a str>,
}

/// One message for each channel whose services the evacuation is about to move.
pub(super) fn notices_of_start(setup: &Setup, evacuation: &Evacuation, now: Now) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (channel, concern) in concerns(setup, evacuation) {
        let mut sentences = Vec::new();
        if !concern.steps.is_empty() {
            let moves = describe_moves(setup, evacuation, &concern.steps);
            sentences.push(format!("Clients are about to move: {moves}."));
        }
        if !concern.drained.is_empty() {
            let services = listed(&concern.drained);
            let region = &evacuation.region;
            sentences.push(if evacuation.goal == Goal::Return {
                format!("Clients of {services} may be sent to {region} again.")
            } else {
                format!("Clients of {services} will leave {region} when it is drained.")
            });
        }

        notices.push(notice(evacuation, channel, "began", &sentences, now));
    }
    notices
}

/// One message for each channel, which says which of its services have moved.
pub(super) fn notices_of_end(
    setup: &Setup,
    evacuation: &Evacuation,
    states: &[StepState],
    has_succeeded: bool,
    now: Now,
) -> Vec<Notice> {
    let mut notices = Vec::new();
    for (channel, concern) in concerns(setup, evacuation) {
        let has_moved = |at: &usize| states[*at] == StepState::Moved;
        let (moved, others): (Vec<_>, Vec<_>) = concern.steps.into_iter().partition(has_moved);

        let mut sentences = Vec::new();
        if !moved.is_empty() {
            let moves = describe_moves(setup, evacuation, &moved);
            sentences.push(format!("Clients have moved: {moves}."));
        }
        if !others.is_empty() {
            sentences.push(format!(
                "These moves have not been completed: {}. `pointsman evacuation show` says why.",
                describe_moves(setup, evacuation, &others)
            ));
        }
        if !concern.drained.is_empty() {
            let services = listed(&concern.drained);
            let region = &evacuation.region;
            sentences.push(if evacuation.goal == Goal::Return {
                format!("Clients of {services} may be sent to {region} again.")
            } else if has_succeeded {
                format!("Clients of {services} have left {region}, which is drained.")
            } else {
                format!("Clients of {services} are not moved, because {region} was not drained.")
            });
        }

        notices.push(notice(evacuation, channel, "ended", &sentences, now));
    }
    notices
}

/// The notice opens no incident at a pager: the move is planned, and a workflow that fails pages
/// its team itself.
fn notice(
    evacuation: &Evacuation,
    channel: &str,
    state: &str,
    sentences: &[String],
    now: Now,
) -> Notice {
    let incident = format!("evacuation-{}-{channel}", evacuation.region);
    let state = format!("{state}-{}", now.wall.as_second());
    let message = format!(
        "{}\nThis is part of {}, which {} has ordered: {}",
        sentences.join("\n"),
        evacuation.title(),
        evacuation.owner,
        evacuation.reason
    );

    Notice {
        recipients: Recipients::Named(BTreeSet::from([channel.to_owned()])),
        ..Notice::new(&incident, &state, &message, true).stored()
    }
}

/// The channels that an evacuation concerns, except the general ones.
fn concerns<'a>(setup: &'a Setup, evacuation: &Evacuation) -> BTreeMap<&'a str, Concern<'a>> {
    let config = &setup.config;
    let mut concerns: BTreeMap<&str, Concern<'_>> = BTreeMap::new();
    for (position, step) in evacuation.steps.iter().enumerate() {
        for channel in channels_of(setup, step).into_iter().flatten() {
            concerns.entry(channel).or_default().steps.push(position);
        }
    }

    let region = config.regions.id(&evacuation.region);
    if let Some(region) = region
        && !matches!(evacuation.goal, Goal::Database(_))
    {
        for (id, service) in config.services.iter() {
            if service.switched_by != SwitchedBy::Health || !service.regions.contains(&region) {
                continue;
            }
            for channel in channels_of_team(setup, service).into_iter().flatten() {
                let concern = concerns.entry(channel).or_default();
                concern.drained.push(config.services.name(id));
            }
        }
    }

    concerns.retain(|channel, _| !config.general_channels.contains(*channel));
    concerns
}

/// The channels of a step's workflow, or for a dial those of the service's team.
fn channels_of<'a>(setup: &'a Setup, step: &EvacuationStep) -> Option<&'a BTreeSet<String>> {
    let config = &setup.config;
    if step.shares.is_none()
        && let Some(position) = setup.fleet.position(&step.name)
    {
        return Some(&config.workflows[position].channels);
    }

    // A workflow that a reload has removed is usually named after its service too.
    channels_of_team(setup, config.services.get(&step.name)?)
}

fn channels_of_team<'a>(setup: &'a Setup, service: &Service) -> Option<&'a BTreeSet<String>> {
    let team = setup.config.team_of(&service.place)?;
    Some(&setup.teams.get(team)?.channels)
}

/// Such as "billing, cart to ams; search to lon".
fn describe_moves(setup: &Setup, evacuation: &Evacuation, positions: &[usize]) -> String {
    let mut names_by_target: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for step in positions.iter().map(|at| &evacuation.steps[*at]) {
        let names = names_by_target.entry(step.target()).or_default();
        let workflow = setup.fleet.get(&step.name);
        if let Some(workflow) = workflow
            && step.shares.is_none()
            && !workflow.services.is_empty()
        {
            let services = workflow.services.iter();
            names.extend(services.map(|id| &**setup.config.services.name(*id)));
        } else {
            names.insert(&step.name);
        }
    }

    let moves = names_by_target
        .into_iter()
        .map(|(target, names)| format!("{} to {target}", listed(&Vec::from_iter(names))));
    Vec::from_iter(moves).join("; ")
}
