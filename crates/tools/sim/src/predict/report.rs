//! The summary of a simulation.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Health, RegionId};
use pointsman_config::Service;
use pointsman_decide::steering::LossForecast;
use pointsman_policy::Choice;
use serde::{Serialize, Serializer};

use super::Played;
use super::history::{Entry, Track, WorkflowState, describe_choice, same_picks, seconds};
use super::loss::Loss;

/// What would happen. Times count from the loss, and are seconds in JSON.
#[derive(Debug, Serialize)]
pub struct Prediction {
    /// What is lost.
    pub lost: Vec<String>,
    /// The site whose verdicts and answers are shown.
    pub site: String,
    /// What the model does not cover. If there is anything, the prediction is uncertain.
    pub not_modelled: Vec<String>,
    /// What happens, in order.
    pub timeline: Vec<Entry>,
    /// The regions at the end.
    pub regions: Vec<RegionOutcome>,
    /// The services at the end: first those whose clients fail, then those that have moved.
    pub services: Vec<ServiceOutcome>,
    /// Where the load of the lost regions goes; `None` if no region has load, or none moves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forecast: Option<LossForecast>,
    /// The workflows that react.
    pub workflows: Vec<WorkflowOutcome>,
    /// When the last cached answer has expired, of all services that move; `None` if none does.
    #[serde(serialize_with = "optional_seconds")]
    pub last_client_moved: Option<Duration>,
    /// The simulated time.
    #[serde(serialize_with = "seconds")]
    pub simulated: Duration,
    /// What the prediction assumes.
    pub assumptions: Vec<String>,
}

/// A region at the end.
#[derive(Debug, Serialize)]
pub struct RegionOutcome {
    /// The region.
    pub name: String,
    /// Its health.
    pub health: Health,
}

/// Services with the same answers before and after.
#[derive(Debug, Serialize)]
pub struct ServiceOutcome {
    /// The services.
    pub names: Vec<String>,
    /// The answers before the loss, for people.
    pub before: String,
    /// The answers at the end, for people.
    pub after: String,
    /// The regions that some client gets at the end.
    pub regions: Vec<String>,
    /// At the end some clients get no records, or a region that is lost or does not serve.
    pub failing: bool,
    /// When the last cached earlier answer has expired; `None` if the answers never change.
    #[serde(serialize_with = "optional_seconds")]
    pub last_client_moved: Option<Duration>,
}

/// A workflow at the end.
#[derive(Debug, Serialize)]
pub struct WorkflowOutcome {
    /// The workflow.
    pub name: String,
    /// Its state.
    pub state: WorkflowState,
    /// When it starts; `None` if it does not.
    #[serde(serialize_with = "optional_seconds")]
    pub started: Option<Duration>,
    /// The reason for the state, for people.
    pub why: String,
}

#[allow(clippy::ref_option, reason = "serde passes a reference")]
fn optional_seconds<S: Serializer>(span: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
    span.map(|span| span.as_secs_f64()).serialize(to)
}

pub(super) fn summarise(played: &Played, losses: &[Loss]) -> Prediction {
    let setup = played.daemon().setup();
    let history = &played.history;
    let config = &setup.config;
    let services = services(played, losses);
    let workflows = setup
        .workflows
        .iter()
        .zip(&history.workflows)
        .filter(|(_, (track, _))| track.0.len() > 1);
    let workflows = workflows.map(|(workflow, (track, why))| WorkflowOutcome {
        name: workflow.name.clone(),
        state: *track.last(),
        started: track
            .0
            .iter()
            .find(|(_, state)| state.has_started())
            .map(|(at, _)| *at),
        why: why.clone(),
    });
    let regions = history.regions.iter();
    Prediction {
        lost: losses.iter().map(|loss| loss.name(config)).collect(),
        site: config.site.name.clone(),
        not_modelled: played.not_modelled.clone(),
        timeline: history.timeline.clone(),
        regions: regions
            .map(|(id, track)| RegionOutcome {
                name: config.regions.name(id).to_string(),
                health: *track.last(),
            })
            .collect(),
        last_client_moved: services
            .iter()
            .filter_map(|service| service.last_client_moved)
            .max(),
        services,
        forecast: played.forecast.clone(),
        workflows: workflows.collect(),
        simulated: played.lasted,
        assumptions: played.assumptions.clone(),
    }
}

fn services(played: &Played, losses: &[Loss]) -> Vec<ServiceOutcome> {
    let config = &played.daemon().setup().config;
    let history = &played.history;
    let mut alike: BTreeMap<_, ServiceOutcome> = BTreeMap::new();
    for (id, track) in history.services.iter() {
        let service = &config.services[id];
        let fails = |region: &RegionId| {
            let own = played
                .daemon()
                .traffic()
                .eligibility_for(id, *region)
                .and_then(|place| place.known);
            let pool = service
                .pools
                .get(region)
                .and_then(|pool| played.daemon().traffic().pool(pool.id));
            losses.contains(&Loss::Region(*region))
                || pool.is_some_and(|it| it.is_short())
                || own.is_some_and(Health::is_bad)
        };

        let regions = track.last().regions();
        let is_empty = track
            .last()
            .outcomes
            .iter()
            .any(|outcome| outcome.pick.regions().is_empty());
        let failing = is_empty || regions.iter().any(fails);
        let moved = last_client_moved(service, track);
        let before = describe_choice(config, service, track.first());
        let after = describe_choice(config, service, track.last());
        let key = (!failing, moved.is_none(), before.clone(), after.clone());
        let outcome = alike.entry(key).or_insert_with(|| ServiceOutcome {
            names: Vec::new(),
            before,
            after,
            regions: regions
                .iter()
                .map(|region| config.regions.name(*region).to_string())
                .collect(),
            failing,
            last_client_moved: None,
        });
        outcome.names.push(config.services.name(id).to_string());
        outcome.last_client_moved = outcome.last_client_moved.max(moved);
    }

    alike.into_values().collect()
}

/// A cache may fetch an answer at its last moment and keep it for its TTL. An early answer with a
/// long TTL can therefore outlast a later one with a short TTL.
fn last_client_moved(service: &Service, track: &Track<Choice>) -> Option<Duration> {
    let outdated = track
        .spans()
        .filter(|(_, _, choice)| !same_picks(service, choice, track.last()));
    outdated
        .filter_map(|(_, end, choice)| Some(end? + Duration::from_secs(choice.ttl.into())))
        .max()
}
