//! Copies what the status page shows out of the daemon. This runs in the control loop, so it explains no service and
//! limits the number of executions.

use std::collections::BTreeSet;
use std::sync::Arc;

use pointsman_base::{Health, Named, Now, RegionId, ServiceId, Timestamp};
use pointsman_config::{Config, Failback, SwitchedBy};
use pointsman_decide::view::{PartView, ServiceView, Status};
use pointsman_decide::{Daemon, OrderKind, suggested};
use pointsman_region::{Choice, Duty, Override};
use pointsman_workflow::{ExecutionView, ObligationView};

use super::offers::{Offer, dial_release, execution_offers, exit_offer, region_offers};
use super::rows::ExecutionRow;
use crate::problems::{Entry as _, Place, check_severity};

/// Most open executions that are listed, in addition to those that wait for an operator.
const OPEN_MAX: usize = 500;
/// Most finished executions that are listed.
const ENDED_MAX: usize = 1000;
/// For each unfit region, the most services for which a way out is planned.
const WAYS_OUT_MAX: usize = 3;

/// A copy of the daemon's state, to make a [`Snapshot`](super::Snapshot) from.
#[derive(Debug)]
pub struct Capture {
    pub(super) config: Arc<Config>,
    /// Has no services.
    pub(super) status: Status,
    pub(super) services: Named<ServiceId, CapturedService>,
    pub(super) overrides: Vec<(String, Override)>,
    /// The region of each cluster's writer.
    pub(super) writers: Vec<(String, String)>,
    pub(super) waiting: Vec<ExecutionView>,
    pub(super) executions: Vec<ExecutionRow>,
    /// How many executions are open, including those that are not listed.
    pub(super) open: usize,
    pub(super) obligations: Vec<ObligationView>,
    pub(super) ways_out: Vec<Exit>,
    /// Those for regions and questions; the ways out have their own.
    pub(super) offers: Vec<Offer>,
    /// Regions that are healthy again, and that some service uses only after `region release`.
    pub(super) awaiting_release: Vec<String>,
}

#[derive(Debug)]
pub(super) struct CapturedService {
    pub choice: Option<Choice>,
    pub places: Vec<Place>,
    pub parts: Vec<PartView>,
    pub is_dialled: bool,
    /// The regions that it was dialled away from, and when.
    pub left: Vec<(String, Timestamp)>,
}

/// The command that moves a service out of an unfit region.
#[derive(Debug)]
pub(super) struct Exit {
    pub service: String,
    pub region: String,
    pub command: String,
    pub offer: Option<Offer>,
}

/// Copies the state that the status page shows.
pub fn capture(daemon: &Daemon, serving: bool, now: Now) -> Capture {
    let config = &daemon.setup().config;
    let status = crate::status::status_without_services(daemon, serving, now);
    let name = |region: RegionId| config.regions.name(region).to_string();
    let overrides =
        config.regions.ids().filter_map(|id| Some((name(id), daemon.traffic().override_of(id)?.clone())));
    let writers = config.clusters.ids().filter_map(|cluster| {
        Some((config.clusters.name(cluster).to_string(), name(daemon.situation().writer_of(cluster)?)))
    });
    let waiting = daemon.engine().waiting(now);
    let listed: BTreeSet<_> = waiting.iter().map(|view| view.id.0.as_str()).collect();
    let open =
        daemon.engine().executions(now).take(OPEN_MAX).filter(|view| !listed.contains(view.id.0.as_str()));
    let ended = daemon.engine().settled().rev().take(ENDED_MAX);
    let executions = waiting.iter().chain(ended).map(ExecutionRow::of);
    let executions = executions.chain(open.map(|view| ExecutionRow::of(&view))).collect();
    // A release does not move a service that workflows switch.
    let is_manual = |id: ServiceId| {
        let service = &config.services[id];
        service.failback == Failback::Manual && service.switched_by == SwitchedBy::Health
    };
    let held = config.regions.ids().zip(&status.regions).filter(|(id, view)| {
        view.duty == Duty::Held
            && daemon.traffic().override_of(*id).is_none()
            && daemon.traffic().held_services(*id).any(is_manual)
    });
    let regions = config.regions.ids().zip(&status.regions);
    let offers = regions.flat_map(|(id, view)| region_offers(daemon, id, view, now));
    let offers = offers.chain(waiting.iter().flat_map(|view| execution_offers(daemon, view))).collect();
    Capture {
        offers,
        awaiting_release: held.map(|(id, _)| name(id)).collect(),
        config: Arc::clone(config),
        services: config.services.map(|id, _| capture_service(daemon, id, now)),
        overrides: overrides.collect(),
        writers: writers.collect(),
        waiting,
        executions,
        open: daemon.engine().len(),
        obligations: daemon.situation().obligations(now),
        ways_out: exits(daemon, &status, now),
        status,
    }
}

fn capture_service(daemon: &Daemon, id: ServiceId, now: Now) -> CapturedService {
    let config = &daemon.setup().config;
    let places = config.services[id].layers.iter().filter_map(|(region, layers)| {
        let state = daemon.senses().places.get(&(id, *region))?;
        let failing = layers.values().flat_map(|layer| &layer.checks).filter(|check| {
            let state = &daemon.senses().checks[**check];
            check_severity(state.verdict(), state.window().unknown_for(now.mono).is_some()).is_some()
        });
        Some(Place {
            region: config.regions.name(*region).to_string(),
            health: state.health(),
            last_known: state.known_health().filter(|_| state.health() == Health::Unknown),
            failing_checks: failing.map(|check| config.checks.name(*check).to_string()).collect(),
        })
    });
    CapturedService {
        choice: daemon.traffic().choice(id).cloned(),
        places: places.collect(),
        parts: crate::pools::parts(config, daemon.traffic(), id),
        is_dialled: daemon.traffic().dial(id).is_some(),
        left: daemon.traffic().ordered(id).1.iter().map(|(region, at)| (region.clone(), *at)).collect(),
    }
}

/// Ways out for the first services that stay in each unfit region.
fn exits(daemon: &Daemon, status: &Status, now: Now) -> Vec<Exit> {
    let config = &daemon.setup().config;
    let regions = config.regions.ids().zip(&status.regions).filter(|(_, view)| view.has_problem());
    let exits = regions.flat_map(|(region, view)| {
        let staying = config.services.ids().filter(move |service| is_stranded(daemon, *service, region));
        staying.take(WAYS_OUT_MAX).filter_map(move |service| {
            let order = exit(daemon, service, region, now)?;
            let offer = exit_offer(daemon, service, &view.name, &order, now);
            let command = suggested(&order, now.wall);
            let (service, region) = (config.services.name(service).to_string(), view.name.clone());
            Some(Exit { service, region, command, offer })
        })
    });
    exits.collect()
}

/// Whether a service has clients in an unfit region, and health will not move them.
fn is_stranded(daemon: &Daemon, service: ServiceId, region: RegionId) -> bool {
    daemon.setup().config.services[service].switched_by == SwitchedBy::Workflow
        && daemon.traffic().place_of(service, region).is_some_and(|place| !place.fit())
        && daemon.traffic().choice(service).is_some_and(|choice| choice.has(region))
}

/// The order that moves a stranded service. `None` if the guards refuse every order, or if a workflow for the
/// service is open, about to start or blocked: that workflow reports what it needs.
fn exit(daemon: &Daemon, service: ServiceId, region: RegionId, now: Now) -> Option<OrderKind> {
    let workflows = daemon.setup().workflows.iter().enumerate();
    let moving: Vec<_> = workflows.filter(|(_, workflow)| workflow.services().contains(&service)).collect();
    let is_busy = moving.iter().any(|(position, workflow)| {
        let (trigger, _) = daemon.triggers().describe_triggers(daemon.situation(), *position, now.mono);
        daemon.engine().has_open(&workflow.name) || matches!(trigger.as_str(), "holding" | "blocked")
    });
    if is_busy {
        return None;
    }
    let mut by_workflow =
        moving.iter().filter_map(|(_, workflow)| daemon.situation().way_by(workflow, region, now).ok());
    let by_workflow = by_workflow.next().filter(|_| daemon.situation().automation().enabled);
    by_workflow.or_else(|| daemon.situation().way_by_dial(service, region, now).ok())
}

/// One service by its own name, and the commands that move it out of unfit regions or end its dial and drains.
pub fn service_with_commands(daemon: &Daemon, name: &str, now: Now) -> Option<(ServiceView, Vec<String>)> {
    let id = daemon.setup().config.services.id(name)?;
    let service = &daemon.setup().config.services[id];
    let stranded = service.regions.iter().filter(|region| is_stranded(daemon, id, **region));
    let exits = stranded.filter_map(|region| exit(daemon, id, *region, now));
    let drains = daemon.traffic().drains().keys().filter(|target| match target.address() {
        Some(address) => service.pools.values().any(|pool| pool.has(address)),
        None => target.place().is_some_and(|(service, _)| service == name),
    });
    let releases = drains.map(|target| OrderKind::ReleasePart { target: target.clone() });
    let orders = exits.chain(dial_release(daemon, id)).chain(releases);
    let commands = orders.map(|order| suggested(&order, now.wall)).collect();
    Some((crate::status::explain_service(daemon, id, None, now), commands))
}
