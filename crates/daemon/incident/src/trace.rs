//! Traces findings back to their faults, and makes one incident of each.

mod checks;
mod name_servers;
mod responses;
mod risks;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use pointsman_workflow::Survival;

use crate::condition::Condition;
use crate::fault::{Fault, describe_outage, faults, restore_region};
use crate::findings::{DatabaseAlert, Findings, LostSite, RegionFinding, ServerSymptom};
use crate::phrases::{describe_answers, first_lines, sentence, since};
use crate::{AlertKind, IncidentChoice, IncidentText, IncidentTopic, TracedIncident};

/// The most commands of one kind that an incident offers.
pub const COMMANDS_MAX: usize = 3;

/// An incident while it is put together.
struct Draft<'a> {
    incident: TracedIncident,
    /// `None` if the incident is not about the failure of a region or a server.
    fault: Option<Fault<'a>>,
}

impl From<TracedIncident> for Draft<'_> {
    fn from(incident: TracedIncident) -> Self {
        Self {
            incident,
            fault: None,
        }
    }
}

/// One incident for each fault, those that affect clients first.
pub fn trace(findings: &Findings) -> Vec<TracedIncident> {
    // 1. What is broken?
    let mut drafts = of_faults_and_alerts(findings);
    add_impaired_regions(findings, &mut drafts);
    add_outages_without_failure(findings, &mut drafts);
    add_lost_sites(findings, &mut drafts);

    // 2. What does Pointsman do about it, and what keeps it from that?
    responses::add(findings, &mut drafts);
    let mut incidents = Vec::from_iter(drafts.into_iter().map(|draft| draft.incident));
    add_exposure(findings, &mut incidents);
    crate::obstacle::add(findings, &mut incidents);

    // 3. What does it mean for the next outage?
    risks::add(findings, &mut incidents);

    // 4. What is wrong without being an outage, and is not explained yet?
    checks::add(findings, &mut incidents);
    name_servers::add(findings, &mut incidents);

    for incident in &mut incidents {
        // Each site sends its own message, and one of them may only have lost its route.
        if findings.has_separate_sites && !incident.view.regions.is_empty() {
            let view = format!("This is the view of site {} alone.", findings.site);
            incident.view.text.actions.push(view);
        }

        incident.view.is_confirmed = !incident.conditions.is_empty();
        if incident.view.affects_clients {
            incident.topics.insert(IncidentTopic::Outage);
        }
    }
    incidents.sort_by_key(|incident| !incident.view.affects_clients);
    incidents
}

/// The text of the incident in which the only waiting execution of these findings asks.
pub fn describe_question(findings: &Findings) -> IncidentText {
    let mut incidents = trace(findings).into_iter();
    let asking = incidents.find(|incident| !incident.view.executions.is_empty());
    asking.unwrap_or_default().view.text
}

fn of_faults_and_alerts(findings: &Findings) -> Vec<Draft<'_>> {
    let faults = faults(findings);
    let troubled = BTreeSet::from_iter(findings.databases.iter().map(|it| &it.database));
    let alerts = findings.alerts.iter();
    let alerts = alerts.filter(|it| !(it.is_symptom() && troubled.contains(&it.database)));
    let alerts = alerts.map(|alert| Draft::from(of_alert(findings, alert)));

    // The first incident about a database explains what else is wrong with it.
    let (mut drafts, harmless): (Vec<_>, Vec<_>) =
        alerts.partition(|draft| draft.incident.view.affects_clients);
    drafts.extend(faults.causes.into_iter().map(|it| of_fault(findings, it)));
    drafts.extend(harmless);

    for fault in faults.consequences {
        if let Some(cause) = incident_behind(fault.region, &mut drafts)
            && (cause.view.affects_clients || !fault.affects_clients())
        {
            add_subjects(cause, &fault);
            continue;
        }

        // A second primary makes all regions fail some seconds before it raises its alert.
        let has_same_cause = |other: &Fault<'_>| {
            let cluster = fault.loss.and_then(|loss| loss.cluster.as_ref());
            cluster.is_some()
                && other
                    .loss
                    .is_some_and(|loss| loss.cluster.as_ref() == cluster)
                && (other.affects_clients() || !fault.affects_clients())
        };
        match drafts
            .iter_mut()
            .find(|it| it.fault.as_ref().is_some_and(has_same_cause))
        {
            Some(draft) => add_subjects(&mut draft.incident, &fault),
            None => add_fault(findings, fault, &mut drafts),
        }
    }
    drafts
}

/// A fault that leaves the same clients without a region as an earlier one is a further cause of that
/// incident.
fn add_fault<'a>(findings: &'a Findings, fault: Fault<'a>, drafts: &mut Vec<Draft<'a>>) {
    let text = fault.text();
    let mut incidents = drafts.iter_mut().map(|draft| &mut draft.incident);
    let Some(incident) = incidents.find(|it| it.view.text.impact == text.impact) else {
        drafts.push(of_fault(findings, fault));
        return;
    };

    add_subjects(incident, &fault);
    let region = fault.region.name.clone();
    incident.topics.insert(IncidentTopic::Region(region));

    let known = &mut incident.view.text;
    known.causes = first_lines([known.causes.clone(), text.causes].concat());
    for choice in text.choices {
        if !known.choices.contains(&choice) {
            known.choices.push(choice);
        }
    }
}

fn of_alert(findings: &Findings, alert: &DatabaseAlert) -> TracedIncident {
    let text = alert.text(findings.now);
    let mut incident = TracedIncident::new(text, alert.kind.affects_clients());
    incident.view.databases.push(alert.database.clone());
    add_alert(&mut incident, alert);
    alert.offer_remedy(&mut incident, findings.now);
    incident
}

fn add_alert(incident: &mut TracedIncident, alert: &DatabaseAlert) {
    let DatabaseAlert { database, kind, .. } = alert;
    if !incident.view.alerts.contains(kind) {
        incident.view.alerts.push(*kind);
    }

    let condition = Condition::DatabaseAlert(database.clone(), *kind);
    incident.conditions.insert(condition);

    // Such an alert has news only if its order is new.
    if !(alert.is_symptom() && alert.order.is_some() && alert.kind.affects_clients()) {
        let topic = IncidentTopic::Alert(database.clone(), *kind);
        incident.topics.insert(topic);
    }
}

fn of_fault<'a>(findings: &'a Findings, fault: Fault<'a>) -> Draft<'a> {
    let mut incident = TracedIncident::new(fault.text(), fault.affects_clients());
    for part in fault.all() {
        add_subjects(&mut incident, part);
        let region = part.region.name.clone();
        incident.topics.insert(IncidentTopic::Region(region));

        let stopped = part.databases.iter().filter(|it| it.kind.affects_clients());
        let topics = stopped.map(|it| IncidentTopic::Database(it.database.clone()));
        incident.topics.extend(topics);

        for trouble in part.databases.iter().filter(|it| it.is_stopped_by_guard()) {
            let condition = Condition::StoppedByGuard(trouble.database.clone());
            incident.conditions.insert(condition.clone());
            incident.topics.insert(IncidentTopic::Obstacle(condition));
        }
    }

    let mut details = Vec::new();
    for alert in symptoms(findings, &incident) {
        add_alert(&mut incident, alert);
        details.push(format!("{}: {}", alert.impact, alert.cause));

        // The first line speaks only of writes and failovers.
        if alert.kind == AlertKind::StrandedStandbys && incident.view.databases.len() == 1 {
            incident.view.text.causes.push(format!("{}.", alert.impact));
        }
        if alert.follows_standby {
            incident.view.text.causes.push(sentence(&alert.cause));
        }
    }
    incident.view.text.details = first_lines(details);
    if findings.is_alone {
        incident.view.text.details.push(format!(
            "This is the view of {} alone, which reaches no leader site.",
            findings.site
        ));
    }

    Draft {
        incident,
        fault: Some(fault),
    }
}

/// The alerts that the failing servers of an incident raise.
fn symptoms<'a>(findings: &'a Findings, incident: &TracedIncident) -> Vec<&'a DatabaseAlert> {
    let databases = BTreeSet::from_iter(&incident.view.databases);
    let alerts = findings.alerts.iter();
    Vec::from_iter(alerts.filter(|it| it.is_symptom() && databases.contains(&it.database)))
}

/// Makes an incident explain the region, the databases and the services of a fault.
fn add_subjects(incident: &mut TracedIncident, fault: &Fault<'_>) {
    let region = &fault.region.name;
    let view = &mut incident.view;
    if !view.regions.contains(region) {
        view.regions.push(region.clone());
    }
    let databases = fault.databases.iter().map(|it| it.database.clone());
    view.databases.extend(databases);

    let failing = fault.failures.iter().map(|it| &it.service);
    let users = fault.databases.iter().flat_map(|it| &it.services);
    let mut known = BTreeSet::from_iter(view.services.clone());
    let new = failing
        .chain(users)
        .filter(|it| known.insert((*it).clone()));
    view.services.extend(new.cloned());

    let conditions = &mut incident.conditions;
    if fault.loss.is_some() && !fault.is_local() {
        conditions.insert(Condition::RegionLost(region.clone()));
    } else {
        let lost = |service: &String| Condition::ServiceLost(service.clone(), region.clone());
        conditions.extend(fault.failures.iter().map(|it| lost(&it.service)));
    }

    let stuck = fault.stuck_failures();
    conditions.extend(stuck.map(|it| Condition::ServiceDown(it.service.clone())));
}

/// The incident about the database that makes a region unhealthy.
fn incident_behind<'d>(
    region: &RegionFinding,
    drafts: &'d mut [Draft<'_>],
) -> Option<&'d mut TracedIncident> {
    let mut incidents = drafts.iter_mut().map(|draft| &mut draft.incident);
    incidents.find(|incident| {
        let mut blamed = region.blamed_databases.iter();
        incident.view.explains_databases() && blamed.any(|it| incident.view.databases.contains(it))
    })
}

/// Adds the regions that still serve, but are degraded or unknown because of an incident.
fn add_impaired_regions(findings: &Findings, drafts: &mut [Draft<'_>]) {
    for region in findings.regions.iter().filter(|it| it.is_impaired) {
        if let Some(incident) = incident_behind(region, drafts)
            && !incident.view.regions.contains(&region.name)
        {
            incident.view.regions.push(region.name.clone());
        }
    }
}

/// One incident for the services that have no region although none fails, as after too many drains.
fn add_outages_without_failure(findings: &Findings, drafts: &mut Vec<Draft<'_>>) {
    let failing = BTreeSet::from_iter(findings.failures.iter().map(|it| &it.service));
    let outages = findings.outages.iter();
    let outages = Vec::from_iter(outages.filter(|(service, _)| !failing.contains(service)));
    if outages.is_empty() {
        return;
    }

    let services = Vec::from_iter(outages.iter().map(|(service, _)| (*service).clone()));
    let exclusions = outages.iter().flat_map(|(_, outage)| &outage.exclusions);
    let answers = outages.iter().map(|(name, it)| (&***name, &*it.answered));
    let mut choices = vec![IncidentChoice::with_command(
        "Make one of the regions available again. To see what keeps each out of service:",
        "pointsman status --problems",
    )];
    choices.extend(
        outages
            .iter()
            .find_map(|(name, it)| restore_region(name, it)),
    );

    let text = IncidentText {
        causes: first_lines(exclusions.cloned().collect()),
        actions: describe_answers(answers, findings.only_observes),
        choices,
        ..IncidentText::new(describe_outage(findings, &services))
    };
    let mut incident = TracedIncident::new(text, true);
    incident.conditions = services
        .iter()
        .cloned()
        .map(Condition::ServiceDown)
        .collect();
    incident.view.services = services;
    drafts.push(incident.into());
}

/// A site in a lost region is part of that incident. So is one beside a silent database server, because
/// a region whose health ignores its databases is not lost with their host. Each other site has an
/// incident of its own.
fn add_lost_sites(findings: &Findings, drafts: &mut Vec<Draft<'_>>) {
    for site in &findings.lost_sites {
        let is_lost_with = |fault: &Fault<'_>| {
            let mut symptoms = fault.databases.iter().map(|it| &it.server.symptom);
            let is_silent = symptoms.any(|it| matches!(it, ServerSymptom::Silent));
            (fault.loss.is_some() || is_silent) && site.region.as_ref() == Some(&fault.region.name)
        };
        let mut all = drafts.iter_mut();
        match all.find(|it| it.fault.iter().flat_map(Fault::all).any(is_lost_with)) {
            Some(draft) => draft.incident.view.sites.push(site.name.clone()),
            None => drafts.push(of_lost_site(findings, site).into()),
        }
    }
}

/// The page of an outage has more urgent things to say.
fn add_exposure(findings: &Findings, incidents: &mut [TracedIncident]) {
    let mut views = incidents.iter_mut().map(|incident| &mut incident.view);
    if let Some(view) = views.find(|it| !it.sites.is_empty() && !it.affects_clients) {
        view.text.actions.extend(findings.exposure.describe());
    }
}

fn of_lost_site(findings: &Findings, site: &LostSite) -> TracedIncident {
    let name = &site.name;
    let noun = if site.is_witness {
        "the witness"
    } else {
        "site"
    };
    let lost = format!(
        "{noun} {name} is lost{}",
        since(Some(site.since), findings.now)
    );

    let (impact, action) = match (site.prevents_failover, site.is_witness) {
        (true, is_witness) => (
            format!(
                "Clients are not affected, but {}: {lost}.",
                outlook(Survival::Fails)
            ),
            if is_witness {
                "Too few sites are left to agree on the loss of a region."
            } else {
                "Too few sites are left to agree on the loss of a region. Resolvers may have to \
                 try another name server."
            },
        ),
        (false, true) => (
            format!("Clients are not affected: {lost}."),
            "The other sites can still fail over.",
        ),
        (false, false) => (
            format!("Resolvers may have to try another name server: {lost}."),
            "The other sites keep answering.",
        ),
    };
    let text = IncidentText {
        causes: vec![format!(
            "{name} is not connected to etcd. Its host, its daemon or its network is down."
        )],
        actions: vec![action.to_owned()],
        choices: vec![IncidentChoice::with_command(
            format!("Repair {name}. To find the cause, run there:"),
            "pointsman doctor",
        )],
        ..IncidentText::new(impact)
    };

    let mut incident = TracedIncident::new(text, false);
    incident.view.sites.push(name.clone());
    incident.topics.insert(IncidentTopic::Site(name.clone()));
    if site.prevents_failover {
        incident.topics.insert(IncidentTopic::NoFailover);
    }
    incident
}

/// What a result of a rehearsal means, as a clause.
fn outlook(result: Survival) -> &'static str {
    match result {
        Survival::Fails => "no automatic failover is possible",
        Survival::Asks => "the next failover needs an approval",
        Survival::Unknown | Survival::Recovers => "the next failover may not work",
    }
}

/// Whether the advice of an alert is in the text already, or would disturb a rejoin.
fn needs_no_advice(fault: &Fault<'_>, alert: &DatabaseAlert) -> bool {
    let mut troubles = fault.all().flat_map(|it| &it.databases);
    troubles.any(|trouble| {
        let has_advice = alert.kind == AlertKind::NoWriter && trouble.waits_for_standby();
        trouble.database == alert.database && (has_advice || trouble.is_being_rejoined())
    })
}
