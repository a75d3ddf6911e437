//! Adds to the incidents what Pointsman has done, what it will do, and what it asks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_order::{OrderGuard, OrderKind};
use pointsman_workflow::{Cause, ExecutionView, Moved};

use super::{COMMANDS_MAX, Draft, needs_no_advice, symptoms};
use crate::condition::Condition;
use crate::fault::Fault;
use crate::findings::{
    Findings, NextStep, SuggestedOrder, TriggerKind, TriggerOutlook, TroubleKind, WaitingExecution,
    WorkflowFinding,
};
use crate::phrases::{describe_answers, first_lines, some_quoted};
use crate::{IncidentChoice, IncidentText, IncidentTopic, TracedIncident, question};

/// A fault that has started no trigger after this long is not going to. With the default timers, a
/// silent primary takes about half of that.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(30);

/// A trigger, with its workflow.
type Outlook<'a> = (&'a WorkflowFinding, &'a TriggerOutlook);

pub(super) fn add<'a>(findings: &'a Findings, drafts: &mut Vec<Draft<'a>>) {
    let mut related = Vec::new();
    for draft in drafts.iter_mut() {
        let workflows = workflows_of(findings, draft.fault.as_ref());
        draft.incident.view.workflows = workflows.keys().map(|it| (*it).to_owned()).collect();
        related.push(workflows);
    }

    let mut outlooks: Vec<Vec<Outlook<'_>>> = vec![Vec::new(); drafts.len()];
    let mut unexplained: BTreeMap<&str, Vec<Outlook<'_>>> = BTreeMap::new();
    for workflow in &findings.workflows {
        for outlook in &workflow.outlooks {
            match position_for((workflow, outlook), drafts, &related) {
                Some(position) => outlooks[position].push((workflow, outlook)),
                None if needs_operator(&outlook.next) => {
                    let others = unexplained.entry(&outlook.region).or_default();
                    others.push((workflow, outlook));
                }
                None => {}
            }
        }
    }

    let mut waiting = Vec::from_iter(&findings.waiting);
    for ((draft, workflows), outlooks) in drafts.iter_mut().zip(&related).zip(&outlooks) {
        add_conditions(&mut draft.incident, outlooks);
        let Some(fault) = &draft.fault else {
            let lines = describe_outlooks(findings, &mut draft.incident, outlooks, false);
            draft.incident.view.text.actions.extend(lines);
            continue;
        };

        let responds = |it: &mut &WaitingExecution| responds_to(&it.view, fault, workflows);
        let response = Response {
            findings,
            fault,
            workflows,
            outlooks,
            waiting: waiting.extract_if(.., responds).collect(),
        };
        response.add_to(&mut draft.incident);
    }

    let blocked = unexplained.into_values();
    drafts.extend(blocked.map(|outlooks| of_blocked_triggers(findings, &outlooks).into()));
    let questions = question::without_fault(findings, waiting);
    drafts.extend(questions.into_iter().map(Draft::from));
}

/// The workflows that move or repair what a fault concerns, by name.
fn workflows_of<'a>(
    findings: &'a Findings,
    fault: Option<&Fault<'_>>,
) -> BTreeMap<&'a str, &'a WorkflowFinding> {
    let Some(fault) = fault else {
        return BTreeMap::new();
    };

    let failures = fault.all().flat_map(|it| &it.failures);
    let services = BTreeSet::from_iter(failures.map(|it| &it.service));
    let troubles = fault.all().flat_map(|it| &it.databases);
    let databases = BTreeSet::from_iter(troubles.map(|it| &it.database));
    let lost = fault.all().filter(|it| it.loss.is_some());
    let regions = BTreeSet::from_iter(lost.map(|it| &it.region.name));

    let workflows = findings.workflows.iter().filter(|workflow| {
        workflow.regions.iter().any(|it| regions.contains(it))
            || workflow.services.iter().any(|it| services.contains(it))
            || workflow.databases.iter().any(|it| databases.contains(it))
    });
    workflows.map(|it| (it.name.as_str(), it)).collect()
}

/// The incident that a trigger reacts to.
fn position_for(
    (workflow, outlook): Outlook<'_>,
    drafts: &[Draft<'_>],
    related: &[BTreeMap<&str, &WorkflowFinding>],
) -> Option<usize> {
    let is_related = |position: &usize| related[*position].contains_key(&*workflow.name);
    let has_region = |position: &usize| {
        let regions = &drafts[*position].incident.view.regions;
        regions.contains(&outlook.region)
    };
    let is_alert = |position: &usize| drafts[*position].fault.is_none();

    let exact = (0..drafts.len()).find(|it| has_region(it) && (is_related(it) || is_alert(it)));
    if matches!(outlook.next, NextStep::Unconfirmed { .. }) {
        return exact;
    }
    exact.or_else(|| (0..drafts.len()).find(is_related))
}

fn needs_operator(next: &NextStep) -> bool {
    matches!(next, NextStep::Blocked { .. } | NextStep::Stalled { .. })
}

/// Whether a waiting execution responds to a fault. A planned move of something else out of a
/// region that works is a matter of its own.
fn responds_to(
    view: &ExecutionView,
    fault: &Fault<'_>,
    workflows: &BTreeMap<&str, &WorkflowFinding>,
) -> bool {
    fault.all().any(|fault| {
        let region = &fault.region.name;
        let moves_database = view.moves.iter().any(|movement| {
            let Moved::Database(name) = &movement.what else {
                return false;
            };
            fault.databases.iter().any(|it| it.database == *name)
        });
        let is_own = workflows.contains_key(&*view.workflow)
            && (view.deactivate == *region || view.moves.is_empty());
        let is_triggered =
            matches!(&view.cause, Cause::Flip { region: lost, .. } if lost == region);
        let leaves_lost_region =
            fault.loss.is_some() && (is_triggered || view.deactivate == *region);
        moves_database || is_own || leaves_lost_region
    })
}

fn add_conditions(incident: &mut TracedIncident, outlooks: &[Outlook<'_>]) {
    for (workflow, outlook) in outlooks {
        let workflow = &workflow.name;
        let region = &outlook.region;
        let conditions = &mut incident.conditions;

        match (&outlook.kind, &outlook.next) {
            (_, NextStep::Unconfirmed { .. }) => {}
            (TriggerKind::Health { .. }, _) => conditions.extend([
                Condition::Outage(workflow.clone(), region.clone()),
                Condition::BlockedTrigger(workflow.clone(), region.clone()),
                Condition::Stall(workflow.clone(), region.clone()),
            ]),
            (TriggerKind::Return(cluster), _) => {
                conditions.insert(Condition::BlockedReturn {
                    workflow: workflow.clone(),
                    cluster: cluster.clone(),
                    region: region.clone(),
                });
            }
        }
    }
}

/// Everything that responds to one fault.
struct Response<'a> {
    findings: &'a Findings,
    fault: &'a Fault<'a>,
    workflows: &'a BTreeMap<&'a str, &'a WorkflowFinding>,
    outlooks: &'a [Outlook<'a>],
    waiting: Vec<&'a WaitingExecution>,
}

impl Response<'_> {
    fn add_to(&self, incident: &mut TracedIncident) {
        let Self {
            findings, fault, ..
        } = *self;

        let mut actions = Vec::from_iter(
            fault
                .databases
                .iter()
                .filter_map(|it| it.action(fault.affects_clients())),
        );
        let is_rejoining = !actions.is_empty();
        if fault.is_local() {
            actions.push(
                "A failover starts only if most sites see it too. This site's answers follow its \
                 own checks."
                    .to_owned(),
            );
        }

        // An alert knows the risk of its order, which a blocked trigger may offer too.
        if self.waiting.is_empty() {
            let alerts = symptoms(findings, incident).into_iter();
            for alert in alerts
                .filter(|it| !needs_no_advice(fault, it))
                .take(COMMANDS_MAX)
            {
                alert.offer_remedy(incident, findings.now);
            }
        }

        let outlooks = self.relevant_outlooks();
        actions.extend(describe_outlooks(
            findings,
            incident,
            &outlooks,
            self.is_new(),
        ));
        if !is_rejoining {
            actions.extend(self.describe_running());
        }

        let has_response = !actions.is_empty() || !self.waiting.is_empty();
        if !has_response && self.could_fail_over() {
            let outlook = if self.workflows.values().any(|it| it.has_just_moved) {
                "A failover has just ended. The checks may take a few seconds to pass."
            } else {
                "No failover starts without an operator."
            };
            actions.push(outlook.to_owned());
        }

        // A question has this warning among its risks.
        if self.waiting.is_empty() && fault.may_be_isolated() {
            incident.view.text.causes.push(format!(
                "If {} is only cut off, its primary may still be working for clients inside it.",
                fault.region.name
            ));
        }

        incident.view.text.actions = first_lines(actions);
        incident
            .view
            .text
            .actions
            .extend(self.describe_moved_clients());

        self.offer_ways_out(incident);
        self.add_failover_conditions(incident);
        question::add(incident, &self.waiting);
    }

    /// An outage stays one incident while its trigger changes state, and what is left to repair
    /// after a failover belongs to the incident of that failover.
    fn add_failover_conditions(&self, incident: &mut TracedIncident) {
        if self.fault.is_local() {
            return;
        }

        let region = &self.fault.region.name;
        for workflow in self.workflows.values() {
            if incident.view.affects_clients {
                let regions = self.fault.all().map(|it| it.region.name.clone());
                let outages = regions.map(|it| Condition::Outage(workflow.name.clone(), it));
                incident.conditions.extend(outages);
            } else {
                let databases = workflow.databases.iter();
                let failovers = databases.map(|it| Condition::Failover(it.clone(), region.clone()));
                incident.conditions.extend(failovers);
            }
        }
    }

    /// An open execution speaks for its workflow, unless nothing runs it.
    fn relevant_outlooks(&self) -> Vec<Outlook<'_>> {
        let asking = BTreeSet::from_iter(self.waiting.iter().map(|it| &it.view.workflow));
        let databases = &self.fault.databases;
        let has_returned = databases
            .iter()
            .any(|it| matches!(it.kind, TroubleKind::OldPrimaryBack));
        let is_rejoining = databases.iter().any(|it| it.is_being_rejoined());
        let may_fail_over = self.fault.affects_clients()
            && !databases
                .iter()
                .any(|it| it.waits_for_standby() || matches!(it.kind, TroubleKind::Misdirected));

        let mut outlooks = self.outlooks.to_vec();
        outlooks.retain(|(workflow, outlook)| match (&outlook.next, &outlook.kind) {
            _ if asking.contains(&workflow.name) => false,
            (NextStep::Stalled { .. }, _) => true,
            _ if workflow.is_running => false,
            (NextStep::Unconfirmed { .. }, _) => may_fail_over && !self.fault.is_local(),
            (NextStep::Spent(_), _) => has_returned,
            (NextStep::Waits(_), TriggerKind::Return(_)) => !is_rejoining,
            _ => true,
        });
        outlooks
    }

    /// Whether the checks may still confirm the fault.
    fn is_new(&self) -> bool {
        let began = self.fault.began();
        began.is_none_or(|began| self.findings.now < began + CONFIRMED_WITHIN)
    }

    fn could_fail_over(&self) -> bool {
        let mut stuck = self.fault.stuck_failures();
        self.fault.affects_clients()
            && (!self.workflows.is_empty() || stuck.any(|it| it.is_switched_by_workflow))
    }

    fn describe_running(&self) -> Option<String> {
        let asking = BTreeSet::from_iter(self.waiting.iter().map(|it| &it.view.workflow));
        let running = self.workflows.values().filter(|it| it.is_running);
        let running = Vec::from_iter(running.map(|it| &it.name).filter(|it| !asking.contains(it)));
        if running.is_empty() {
            return None;
        }

        let running = some_quoted(&running, "workflow");
        Some(match &self.findings.automation_blocker {
            Some(why) => format!("Pointsman cannot continue {running}: {why}."),
            None => format!("Pointsman is running {running}."),
        })
    }

    /// The clients of a database have a sentence of their own, and so have those that are stuck.
    fn describe_moved_clients(&self) -> Vec<String> {
        let Findings {
            outages,
            only_observes,
            ..
        } = self.findings;
        let users = BTreeSet::from_iter(self.fault.databases.iter().flat_map(|it| &it.services));

        let moved = self.fault.failures.iter().filter(|failure| {
            let has_last_resort =
                outages.contains_key(&failure.service) && !failure.is_switched_by_workflow;
            (has_last_resort || !failure.is_stuck) && !users.contains(&failure.service)
        });
        describe_answers(
            moved.map(|it| (&*it.service, &*it.answered)),
            *only_observes,
        )
    }

    /// Offers the orders for clients that no workflow is moving, or is about to.
    fn offer_ways_out(&self, incident: &mut TracedIncident) {
        let is_active = |workflow: &&&WorkflowFinding| {
            let mut outlooks = workflow.outlooks.iter();
            workflow.is_running
                || workflow.has_just_moved
                || outlooks.any(|outlook| match outlook.next {
                    NextStep::Unconfirmed { .. } => self.is_new(),
                    NextStep::Spent(_) | NextStep::None => false,
                    _ => true,
                })
        };
        let active = self.workflows.values().filter(is_active);
        let handled = BTreeSet::from_iter(active.flat_map(|it| &it.services));

        let stuck = self.fault.stuck_failures();
        for failure in stuck.filter(|it| !handled.contains(&it.service)) {
            if let Some(order) = &failure.way_out {
                let choice =
                    IncidentChoice::new(format!("Move clients out of {}.", failure.region));
                incident.offer_order(choice, &order.clone().into(), self.findings.now);
            }
        }
    }
}

/// One sentence for each different next step, with the workflows that it is true of. The orders of
/// the first ones become choices. `is_new`: the checks may still confirm the fault.
fn describe_outlooks(
    findings: &Findings,
    incident: &mut TracedIncident,
    outlooks: &[Outlook<'_>],
    is_new: bool,
) -> Vec<String> {
    let mut starts = Vec::new();
    let mut predicates: Vec<(String, Vec<&str>)> = Vec::new();
    let mut orders = Vec::new();
    let mut is_shortened = false;

    for (workflow, outlook) in outlooks {
        let predicate =
            match &outlook.next {
                NextStep::None => continue,
                NextStep::Unconfirmed {
                    hindrance: Some(why),
                    ..
                }
                | NextStep::Hindered(why) => {
                    incident.topics.insert(IncidentTopic::Blocked);
                    format!(" cannot start at present: {why}.")
                }
                NextStep::Unconfirmed { after, .. } => {
                    if is_new || after.is_some() {
                        starts.push(*after);
                    }
                    continue;
                }
                NextStep::Starts(after) => {
                    starts.push(Some(*after));
                    continue;
                }
                NextStep::Waits(why) => format!(": {why}."),
                NextStep::Blocked {
                    why,
                    order,
                    last_resort,
                } => {
                    incident.topics.insert(IncidentTopic::Blocked);
                    orders.extend(order.iter().map(|order| (override_choice(order), order)));

                    // A standby that confirms no commits lacks some, so a move would lose them.
                    if !findings.databases.iter().any(|it| {
                        it.waits_for_standby() && workflow.databases.contains(&it.database)
                    }) {
                        orders.extend(
                            last_resort
                                .iter()
                                .map(|order| (last_resort_choice(), order)),
                        );
                    }
                    format!(" cannot start automatically: {why}.")
                }
                NextStep::Stalled { why, order } => {
                    incident.topics.insert(IncidentTopic::Stalled);

                    // The incident offers to force a primary only while no workflow can start.
                    let lacks_quorum = findings.databases.iter().any(|it| it.survivor.is_some());
                    if !lacks_quorum || !matches!(order.order, OrderKind::Run { .. }) {
                        orders.push((override_choice(order), order));
                    }
                    format!(
                        " has not failed over, although {} sees {} lost: {why}.",
                        findings.site, outlook.region
                    )
                }
                NextStep::Spent(order) => {
                    orders.push((IncidentChoice::new("To run it again:"), order));
                    format!(
                        " starts only once for each promotion, and {} does not follow the primary.",
                        outlook.region
                    )
                }
            };

        match predicates.iter().position(|(known, _)| *known == predicate) {
            Some(position) => predicates[position].1.push(&workflow.name),
            None if predicates.len() < COMMANDS_MAX => {
                predicates.push((predicate, vec![&workflow.name]));
            }
            None => is_shortened = true,
        }
    }

    for (choice, order) in orders.iter().take(COMMANDS_MAX) {
        incident.offer_order(choice.clone(), order, findings.now);
    }
    if is_shortened || orders.len() > COMMANDS_MAX {
        incident.offer(IncidentChoice::with_command(
            "List the other workflows that have not started.",
            "pointsman workflow list",
        ));
    }

    let mut lines = Vec::from_iter(describe_start(&starts));
    for (predicate, mut workflows) in predicates {
        workflows.dedup();
        let noun = if workflows.len() == 1 {
            "workflow"
        } else {
            "workflows"
        };
        let names = some_quoted(&workflows, "workflow");
        lines.push(format!("The {noun} {names}{predicate}"));
    }
    lines
}

/// The choice to override what keeps a workflow from starting.
fn override_choice(suggested: &SuggestedOrder) -> IncidentChoice {
    let order = &suggested.order;
    if order.overrides(OrderGuard::Unfit) {
        last_resort_choice()
    } else if matches!(order, OrderKind::Run { .. }) {
        IncidentChoice::new("To move anyway:")
    } else {
        IncidentChoice::new("To override:")
    }
}

fn last_resort_choice() -> IncidentChoice {
    let risk = "The reason above still holds, so clients may fail in the other region too.";
    IncidentChoice {
        risk: Some(risk.to_owned()),
        ..IncidentChoice::new("Move the clients anyway.").minor()
    }
}

/// `starts`: for each workflow, the time until its start if that is known.
fn describe_start(starts: &[Option<Duration>]) -> Option<String> {
    if starts.is_empty() {
        return None;
    }

    let when = match starts.iter().flatten().min() {
        None => String::new(),
        Some(after) if after.is_zero() => " within seconds".to_owned(),
        Some(after) => format!(" in about {} s", after.as_millis().div_ceil(1000)),
    };
    Some(format!(
        "A failover starts automatically{when} if the outage lasts."
    ))
}

/// A trigger can also wait for a region that is degraded, or healthy again.
fn of_blocked_triggers(findings: &Findings, outlooks: &[Outlook<'_>]) -> TracedIncident {
    let mut workflows = Vec::from_iter(outlooks.iter().map(|(it, _)| it.name.clone()));
    workflows.dedup();
    let (_, first) = outlooks[0];

    let names = some_quoted(&workflows, "workflow");
    let region = &first.region;
    let mut text = IncidentText::new(if workflows.len() == 1 {
        format!("The workflow {names} is due for {region}, but has not started.")
    } else {
        format!("The workflows {names} are due for {region}, but have not started.")
    });
    if let TriggerKind::Health { health } = &first.kind {
        text.causes.push(health.clone());
    }
    let finding = findings.regions.iter().find(|it| it.name == *region);
    let disagreement = finding.and_then(|it| it.disagreement.as_ref());
    text.causes.extend(disagreement.map(|it| format!("{it}.")));

    let mut incident = TracedIncident::new(text, false);
    incident.view.workflows = workflows;
    add_conditions(&mut incident, outlooks);
    incident.view.text.actions = describe_outlooks(findings, &mut incident, outlooks, false);
    incident
}
