//! The incidents that `status`, `doctor` and the console show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Now, RegionId, Timestamp};
use pointsman_cluster::Standing;
use pointsman_routing::return_triggers;
use pointsman_workflow::{Cause, ExecutionView, Moved, quoted};

use super::alert::{self, SYMPTOMS};
use super::database::DatabaseFaultKind;
use super::decision::NEEDS_DECISION;
use super::names::{first_lines, since, some_of};
use super::{Fault, RegionLoss, split_off_command};
use crate::view::{IncidentChoice, IncidentText, IncidentView, SiteView, Status};
use crate::workflows::planner::Planner;

/// The most commands of one kind that an incident offers.
pub(super) const COMMANDS_MAX: usize = 3;

/// A fault that has started no trigger after this long is not going to. With the default timers, a
/// silent writer takes about half of that.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(30);

/// Builds the incidents of one status.
struct Lister<'a> {
    planner: Planner<'a>,
    status: &'a Status,
    /// The executions that wait for an operator, and are not part of an incident yet.
    waiting: Vec<ExecutionView>,
    now: Now,
}

impl Planner<'_> {
    /// One incident for each fault, those that affect clients first. `status` needs no services.
    pub fn incidents(self, status: &Status, now: Now) -> Vec<IncidentView> {
        let mut lister = Lister {
            planner: self,
            status,
            waiting: self.situation.engine.waiting(now),
            now,
        };

        let confirmed = confirmed_databases(status);
        let commits_wait = |cluster: &str| {
            let database = self.oversight.database(cluster);
            database.is_some_and(|it| it.writer_with_waiting_commits().is_some())
        };
        let mut faults = self.faults(|it| confirmed.contains(it) || commits_wait(it));
        let consequences = Vec::from_iter(faults.extract_if(.., |it| is_consequence(it, self)));
        faults.sort_by_key(|fault| !fault.affects_clients());

        // The first incident about a database explains what else is wrong with it.
        let alerts = lister.of_alerts().into_iter();
        let (mut incidents, harmless): (Vec<_>, Vec<_>) = alerts.partition(|it| it.affects_clients);
        incidents.extend(faults.iter().map(|fault| lister.of_fault(fault)));
        incidents.extend(harmless);

        for fault in &consequences {
            let cause = lister.incident_behind(fault.region, &mut incidents);
            match cause {
                Some(incident) if incident.affects_clients || !fault.affects_clients() => {
                    absorb(incident, fault);
                }
                _ => incidents.push(lister.of_fault(fault)),
            }
        }
        lister.add_degraded_regions(&mut incidents);

        incidents.extend(lister.of_other_decisions());
        let lone_sites = lister.of_other_sites(&incidents);
        incidents.extend(lone_sites);

        incidents.sort_by_key(|incident| !incident.affects_clients);
        incidents
    }
}

/// The databases whose trouble has outlasted a single round of probes.
fn confirmed_databases(status: &Status) -> BTreeSet<&str> {
    let groups = status.groups.iter();
    let groups = groups.filter(|group| group.standing.is_some_and(|it| it != Standing::Quorum));
    let unprotected = status.protection.iter();
    let unprotected = unprotected.filter(|view| view.protected == Some(false));

    let mut names = BTreeSet::from_iter(groups.filter_map(|it| it.name.split('/').next()));
    names.extend(unprotected.map(|view| view.cluster.as_str()));
    names.extend(status.database_alerts.iter().map(|it| it.cluster.as_str()));
    names
}

/// Whether a region fails only because of a database's trouble elsewhere, such as a lost primary
/// that its application needs.
fn is_consequence(fault: &Fault<'_>, planner: Planner<'_>) -> bool {
    let Some(RegionLoss { why, .. }) = &fault.loss else {
        return false;
    };

    let situation = planner.situation;
    fault.databases.is_empty()
        && (situation.cluster_behind(why).is_some() || situation.lacks_only_writer(fault.region))
}

fn absorb(incident: &mut IncidentView, fault: &Fault<'_>) {
    incident.regions.push(fault.region_name().to_owned());

    let known = BTreeSet::from_iter(incident.services.clone());
    let services = service_names(fault).into_iter();
    incident
        .services
        .extend(services.filter(|name| !known.contains(name)));
}

fn service_names(fault: &Fault<'_>) -> Vec<String> {
    let users = fault.databases.iter().flat_map(|it| &it.services);
    let services = BTreeSet::from_iter(fault.services.iter().chain(users));
    let names = &fault.situation.setup.config.services;
    Vec::from_iter(services.into_iter().map(|id| names.name(*id).to_string()))
}

impl Lister<'_> {
    fn of_alerts(&self) -> Vec<IncidentView> {
        let mut incidents = Vec::new();
        for raised in &self.status.database_alerts {
            let has_fault = || self.planner.fault_of_database(&raised.cluster).is_some();
            if SYMPTOMS.contains(&raised.kind) && has_fault() {
                continue;
            }

            let mut text = alert::standalone_text(raised);
            text.choices.push(alert::choice(raised));
            incidents.push(IncidentView {
                text,
                affects_clients: raised.kind.affects_clients(),
                databases: vec![raised.cluster.clone()],
                alerts: vec![raised.kind],
                ..IncidentView::default()
            });
        }
        incidents
    }

    fn of_fault(&mut self, fault: &Fault<'_>) -> IncidentView {
        let databases = fault.databases.iter().map(|it| it.name().to_owned());
        let mut incident = IncidentView {
            text: fault.text(),
            affects_clients: fault.affects_clients(),
            regions: vec![fault.region_name().to_owned()],
            databases: databases.collect(),
            services: service_names(fault),
            workflows: self.workflows_of(fault),
            ..IncidentView::default()
        };

        let databases = BTreeSet::from_iter(fault.databases.iter().map(|it| it.name()));
        let alerts = self.status.database_alerts.iter();
        let alerts = alerts
            .filter(|it| SYMPTOMS.contains(&it.kind) && databases.contains(it.cluster.as_str()));
        let alerts = Vec::from_iter(alerts);
        incident.alerts = Vec::from_iter(BTreeSet::from_iter(alerts.iter().map(|it| it.kind)));

        if fault.loss.is_some() {
            let lost = self.lost_sites();
            let inside = lost.filter(|site| site.region.as_deref() == Some(fault.region_name()));
            incident.sites = inside.map(|site| site.name.clone()).collect();
        }

        let waiting = self.take_waiting(fault, &incident);
        self.add_responses(fault, &waiting, &mut incident);
        if waiting.is_empty() {
            let alerts = alerts.into_iter().filter(|it| !fault.has_advice_of(it));
            let choices = alerts.take(COMMANDS_MAX).map(alert::choice);
            add_new_choices(&mut incident.text, choices);
        }
        add_new_choices(&mut incident.text, self.ways_out(fault, &waiting));
        self.add_decisions(&waiting, &mut incident);
        incident
    }

    /// The workflows that move or repair what a fault concerns.
    fn workflows_of(&self, fault: &Fault<'_>) -> Vec<String> {
        let setup = self.planner.situation.setup;
        let services = BTreeSet::from_iter(fault.services.iter().copied());
        let clusters = BTreeSet::from_iter(fault.databases.iter().map(|it| it.id()));

        let mut names = BTreeSet::new();
        for (position, workflow) in setup.workflows.iter().enumerate() {
            let member = &setup.fleet[position];
            let mut triggers = setup.config.workflows[position].when.iter();
            let leaves = fault.loss.is_some() && triggers.any(|it| it.region == fault.region);
            if leaves
                || member.services.iter().any(|it| services.contains(it))
                || member.promoted.iter().any(|it| clusters.contains(it))
            {
                names.insert(workflow.name.clone());
            }
        }

        let returns = return_triggers(setup).filter(|(_, it)| clusters.contains(&it.cluster));
        names.extend(returns.map(|(workflow, _)| workflow.name.clone()));
        names.into_iter().collect()
    }

    /// Removes the waiting executions that respond to a fault. A planned move of something else
    /// out of a region that works is a matter of its own.
    fn take_waiting(&mut self, fault: &Fault<'_>, incident: &IncidentView) -> Vec<ExecutionView> {
        let region = fault.region_name();
        let workflows = BTreeSet::from_iter(&incident.workflows);
        let databases = BTreeSet::from_iter(&incident.databases);
        let responds = |view: &mut ExecutionView| {
            let moves_database = view.moves.iter().any(|movement| {
                matches!(&movement.what, Moved::Database(name) if databases.contains(name))
            });
            let is_own = workflows.contains(&view.workflow)
                && (view.deactivate == region || view.moves.is_empty());
            let is_triggered =
                matches!(&view.cause, Cause::Flip { region: lost, .. } if lost == region);
            let leaves_lost_region =
                fault.loss.is_some() && (is_triggered || view.deactivate == region);
            moves_database || is_own || leaves_lost_region
        };
        self.waiting.extract_if(.., responds).collect()
    }

    /// Adds what Pointsman has done without an operator, or will do.
    fn add_responses(
        &self,
        fault: &Fault<'_>,
        waiting: &[ExecutionView],
        incident: &mut IncidentView,
    ) {
        let situation = self.planner.situation;
        let mut actions = Vec::from_iter(fault.databases.iter().filter_map(|it| it.action()));
        let is_rejoining = !actions.is_empty();

        if fault.is_local() {
            actions.push("No failover starts. This site's answers follow its own checks.".into());
        }

        let paused = BTreeSet::from_iter(waiting.iter().map(|view| &view.workflow));
        let own = BTreeSet::from_iter(&incident.workflows);
        let mut kinds = fault.databases.iter().map(|database| database.kind);
        let has_returned = kinds.any(|kind| kind == DatabaseFaultKind::OldPrimaryBack);

        let mut running = Vec::new();
        let mut triggers: BTreeMap<(bool, &str), Vec<&str>> = BTreeMap::new();
        let entries = &situation.setup.config.workflows;
        for (workflow, entry) in self.status.workflows.iter().zip(entries) {
            if !own.contains(&workflow.name) || paused.contains(&workflow.name) {
                continue;
            }

            let is_blocked = workflow.state == "blocked";
            let is_spent = has_returned && !entry.returns.is_empty() && workflow.state == "ran";
            if situation.engine.has_open(&workflow.name) {
                running.push(workflow.name.as_str());
            } else if is_blocked || workflow.state == "holding" || is_spent {
                let key = (!is_blocked, workflow.description.as_str());
                triggers.entry(key).or_default().push(&workflow.name);
            }
        }

        let has_more_triggers = triggers.len() > COMMANDS_MAX;
        for ((can_start, description), workflows) in triggers.into_iter().take(COMMANDS_MAX) {
            let workflows = named_workflows(&workflows);
            let (description, choice) = split_off_command(description);
            add_new_choices(&mut incident.text, choice);
            actions.push(if can_start {
                format!("{workflows}: {description}.")
            } else {
                format!("{workflows} cannot start automatically: {description}.")
            });
        }
        if has_more_triggers {
            let all = IncidentChoice::with_command(
                "List the other workflows that have not started.",
                "pointsman workflow list",
            );
            add_new_choices(&mut incident.text, [all]);
        }
        if !running.is_empty() && !is_rejoining {
            let running = some_of(&backticked(&running), "workflow");
            actions.push(if self.status.automation.enabled {
                format!("Pointsman is running {running}.")
            } else {
                let why = self.status.automation.because.join("; ");
                format!("Pointsman cannot continue {running}: {why}.")
            });
        }

        let has_response = !actions.is_empty() || !waiting.is_empty();
        if !has_response && fault.affects_clients() && !incident.workflows.is_empty() {
            let outlook = if self.awaits_confirmation(fault, &own) {
                "A failover starts automatically if the outage lasts and is confirmed."
            } else {
                "No failover starts without an operator."
            };
            actions.push(outlook.to_owned());
        }

        // The clients of a database have a sentence of their own.
        let stuck = BTreeSet::from_iter(fault.stuck_services());
        let users = BTreeSet::from_iter(fault.databases.iter().flat_map(|it| &it.services));
        let mut moved = fault.services.clone();
        moved.retain(|service| !stuck.contains(service) && !users.contains(service));

        incident.text.actions = first_lines(actions);
        incident
            .text
            .actions
            .extend(situation.describe_answers(&moved));
    }

    /// Whether the fault is new, and one of these workflows has a trigger for the loss of its
    /// region. A silent writer shows as a fault before the region's health has changed.
    fn awaits_confirmation(&self, fault: &Fault<'_>, workflows: &BTreeSet<&String>) -> bool {
        let setup = self.planner.situation.setup;
        let is_new = |began: Timestamp| self.now.wall < began + CONFIRMED_WITHIN;

        let positions = workflows.iter().filter_map(|it| setup.fleet.position(it));
        let mut triggers = positions.flat_map(|at| &setup.config.workflows[at].when);
        self.status.automation.enabled
            && !fault.databases.iter().any(|it| it.waits_for_standby())
            && fault.began().is_some_and(is_new)
            && triggers.any(|trigger| trigger.is_for_loss() && trigger.region == fault.region)
    }

    /// The commands for clients that nothing moves out of a region, not even an approval of the
    /// `waiting` executions.
    fn ways_out(&self, fault: &Fault<'_>, waiting: &[ExecutionView]) -> Vec<IncidentChoice> {
        let region = fault.region_name();
        let config = &self.planner.situation.setup.config;
        let stuck = fault.stuck_services().into_iter();
        let mut stuck = BTreeSet::from_iter(stuck.map(|id| &**config.services.name(id)));
        for movement in waiting.iter().flat_map(|view| &view.moves) {
            if let Moved::Service(name) = &movement.what {
                stuck.remove(name.as_str());
            }
        }

        let asking = BTreeSet::from_iter(waiting.iter().map(|view| &view.workflow));
        let stalls = self.status.stalls.iter();
        let stalls = stalls.filter(|it| it.region == region && !asking.contains(&it.workflow));

        let mut choices = Vec::new();
        choices.extend(stalls.take(COMMANDS_MAX).map(|stall| {
            let what = format!(
                "{} has not failed over: {}. To override:",
                stall.workflow, stall.why
            );
            IncidentChoice::with_command(what, &stall.command)
        }));

        let groups = self.status.stranded.iter().filter(|group| {
            group.region == region && group.services.iter().any(|it| stuck.contains(it.as_str()))
        });
        let commands = groups.flat_map(|group| &group.commands).take(COMMANDS_MAX);
        choices.extend(commands.map(|command| {
            IncidentChoice::with_command(format!("Move clients out of {region}."), command)
        }));
        choices
    }

    /// One decision is shown in full. Several are only named, because each has risks of its own.
    fn add_decisions(&self, waiting: &[ExecutionView], incident: &mut IncidentView) {
        let ids = waiting.iter().map(|view| view.id.0.clone());
        incident.executions.extend(ids);

        if let [view] = waiting
            && let [decision] = &view.decisions[..]
        {
            let text = std::mem::take(&mut incident.text);
            incident.text = self.planner.add_decision(text, view, decision, self.now);
            incident.text.details.push(decision.describe());
            return;
        }

        let workflows = Vec::from_iter(waiting.iter().map(|view| view.workflow.as_str()));
        if !workflows.is_empty() {
            let names = some_of(&backticked(&workflows), "workflow");
            incident.text.impact += NEEDS_DECISION;
            incident
                .text
                .actions
                .push(format!("Pointsman has questions about {names}."));
        }
        for view in waiting.iter().take(COMMANDS_MAX) {
            incident.text.choices.push(IncidentChoice::with_command(
                format!("Read and answer the question of `{}`.", view.workflow),
                format!("pointsman workflow show {}", quoted(&view.id.0)),
            ));
        }
        if waiting.len() > COMMANDS_MAX {
            let all =
                IncidentChoice::with_command("List all questions.", "pointsman workflow list");
            incident.text.choices.push(all);
        }
    }

    /// The incident about the database that makes a region unhealthy.
    fn incident_behind<'i>(
        &self,
        region: RegionId,
        incidents: &'i mut [IncidentView],
    ) -> Option<&'i mut IncidentView> {
        let situation = self.planner.situation;
        let clusters = &situation.setup.config.clusters;

        let why = situation.local_region_state(region).why();
        let mut names = situation.lacked_writers(region);
        names.extend(
            situation
                .cluster_behind(&why)
                .map(|id| clusters.name(id).to_string()),
        );

        let mut incidents = incidents.iter_mut();
        incidents.find(|incident| {
            incident.explains_databases()
                && names.iter().any(|name| incident.databases.contains(name))
        })
    }

    /// Adds the regions that still serve, but are degraded or unknown because of an incident.
    fn add_degraded_regions(&self, incidents: &mut [IncidentView]) {
        let regions = self.planner.situation.setup.config.regions.ids();
        for (id, region) in regions.zip(&self.status.regions) {
            if matches!(region.health, Health::Degraded | Health::Unknown)
                && let Some(incident) = self.incident_behind(id, incidents)
                && !incident.regions.contains(&region.name)
            {
                incident.regions.push(region.name.clone());
            }
        }
    }

    /// One incident for each direction in which executions wait although nothing has failed.
    fn of_other_decisions(&mut self) -> Vec<IncidentView> {
        let mut by_direction: BTreeMap<_, Vec<ExecutionView>> = BTreeMap::new();
        for view in std::mem::take(&mut self.waiting) {
            let direction = (view.deactivate.clone(), view.activate.clone());
            by_direction.entry(direction).or_default().push(view);
        }

        let mut incidents = Vec::new();
        for ((from, to), waiting) in by_direction {
            let mut incident = IncidentView::default();
            if let [view] = &waiting[..] {
                let fault = self.planner.fault_of_execution(view);
                incident.affects_clients = fault.is_some_and(|fault| fault.affects_clients());
                incident.text = self.planner.text_before_decision(view);
            } else {
                incident.text = IncidentText::new(format!(
                    "{} workflows from {from} to {to} are waiting.",
                    waiting.len()
                ));
            }

            self.add_decisions(&waiting, &mut incident);
            incidents.push(incident);
        }
        incidents
    }

    fn lost_sites(&self) -> impl Iterator<Item = &SiteView> {
        let sites = self.status.sites.iter();
        sites.filter(|site| !site.here && !site.connected && site.away_since.is_some())
    }

    /// One incident for each site that is lost although its region is not.
    fn of_other_sites(&self, incidents: &[IncidentView]) -> Vec<IncidentView> {
        // A site that cannot reach etcd sees all others as lost.
        if self.status.sites.iter().any(|it| it.here && !it.connected) {
            return Vec::new();
        }

        let is_listed = |site: &SiteView| incidents.iter().any(|it| it.sites.contains(&site.name));
        let incident = |site: &SiteView| {
            let name = &site.name;
            let text = IncidentText {
                causes: vec![format!(
                    "{name} is not connected to etcd. Its host, its daemon or its network is down."
                )],
                actions: vec!["The other sites keep answering.".to_owned()],
                choices: vec![IncidentChoice::with_command(
                    format!("Repair {name}. To find the cause, run there:"),
                    "pointsman doctor",
                )],
                ..IncidentText::new(format!(
                    "Resolvers may have to try another name server: site {name} is lost{}.",
                    since(site.away_since)
                ))
            };
            IncidentView {
                text,
                sites: vec![name.clone()],
                ..IncidentView::default()
            }
        };
        let lone = self.lost_sites().filter(|site| !is_listed(site));
        lone.map(incident).collect()
    }
}

/// Adds the choices whose commands the text does not offer yet, whatever their `--reason`.
fn add_new_choices(text: &mut IncidentText, choices: impl IntoIterator<Item = IncidentChoice>) {
    let order = |choice: &IncidentChoice| {
        let command = choice.command.as_ref().unwrap_or(&choice.what);
        command.split(" --reason ").next().map(str::to_owned)
    };
    for choice in choices {
        if !text
            .choices
            .iter()
            .any(|known| order(known) == order(&choice))
        {
            text.choices.push(choice);
        }
    }
}

fn backticked(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| format!("`{name}`")).collect()
}

/// The subject of a sentence about workflows.
fn named_workflows(names: &[&str]) -> String {
    let noun = if names.len() == 1 {
        "workflow"
    } else {
        "workflows"
    };
    format!("The {noun} {}", some_of(&backticked(names), "workflow"))
}
