//! Finds the problems in a status.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{Health, Timestamp, listed, rounded_span};
use pointsman_cluster::Standing;
use pointsman_config::Mode;
use pointsman_decide::anycast::AdviceCause;
use pointsman_decide::databases::AlertKind;
use pointsman_decide::view::{
    GroupView, ListenerFault, ObstacleKind, RegionView, SiteView, Status,
};
use pointsman_decide::{EvenIf, Gap, Knowledge, OrderKind, in_place_of_refused, suggested};
use pointsman_geo::LATENCY_KIND;
use pointsman_latency::STALE_AFTER;
use pointsman_policy::Duty;
use pointsman_sign::ParentView;
use pointsman_workflow::{
    self as workflow, Decision, ExecutionView, Gate, ObligationView, OrderVerb,
};

use super::entry::Severity::{Critical, Notice, Warning};
use super::entry::{Entry, health_severity};
use super::problem::{Problem, ProblemKind as Kind, Subject};
use super::routing::Routing;
use super::{
    anycast_rules, declared_rules, evacuation_rules, load_rules, pool_rules, readiness_rules,
    service_rules,
};

/// All problems: decisions that block a recovery, those of regions, then the rest.
/// `services` takes the place of `status.services`, which is not read.
pub fn problems(
    status: &Status,
    services: &[Routing],
    executions: &[ExecutionView],
    obligations: &[ObligationView],
) -> Vec<Problem> {
    let mut found: Vec<_> = status
        .regions
        .iter()
        .filter_map(|region| health(region, status.at))
        .collect();
    found.extend(
        status
            .regions
            .iter()
            .filter_map(|region| duty(region, status)),
    );
    for rule in [
        load_rules::stale,
        load_rules::steered,
        load_rules::shortfall,
    ] {
        found.extend(status.regions.iter().filter_map(rule));
    }

    found.extend(pool_rules::pools(&status.pools));
    found.extend(
        status
            .part_drains
            .iter()
            .map(|drain| pool_rules::drain(drain, status.at)),
    );
    found.extend(service_rules::services(services, &status.stranded));
    found.extend(status.staying_services.iter().map(service_rules::staying));
    found.extend(this_site(status));
    found.extend(anycast_rules::anycast(status));
    found.extend(store(status));
    found.extend(databases(status));
    found.extend(workflows(status));
    found.extend(evacuation_rules::evacuations(status));
    found.extend(readiness_rules::site_faults(&status.site_faults));
    found.extend(readiness_rules::certificates(status));
    found.extend(not_loaded(status));
    found.extend(old_latency_map(status));
    found.extend(status.sites.iter().filter_map(|view| site(view, status.at)));
    found.extend(status.groups.iter().filter_map(cluster));
    found.extend(service_rules::checks(status, services));
    found.extend(names(status));
    found.extend(
        status
            .global_services
            .iter()
            .flat_map(|view| declared_rules::problems(view, status.at)),
    );
    found.extend(executions.iter().flat_map(|view| decisions(view, status)));
    found.extend(
        obligations
            .iter()
            .filter_map(|owed| obligation(owed, status)),
    );
    found.sort_by_key(|problem| !problem.blocks_recovery);
    found
}

fn ago(then: Timestamp, now: Timestamp) -> String {
    rounded_span(Duration::from_secs(
        now.duration_since(then).as_secs().max(0).unsigned_abs(),
    ))
}

fn health(region: &RegionView, now: Timestamp) -> Option<Problem> {
    let name = &region.name;
    if region.is_unchecked() {
        return None;
    }

    let severity = health_severity(region.health)?;
    let summary = match (region.health, region.since) {
        // While the health is unknown, `since` belongs to the last known health.
        (health @ Health::Unknown, _) | (health, None) => {
            format!("the health of {name} is {health}")
        }
        (Health::NoQuorum, Some(since)) => {
            format!("{name} has had no quorum for {}", ago(since, now))
        }
        (health, Some(since)) => format!("{name} has been {health} for {}", ago(since, now)),
    };

    Some(
        Problem::new(
            Kind::RegionHealth,
            severity,
            Subject::Region(name.clone()),
            summary,
        )
        .because(&region.why)
        .or_several(match region.health {
            Health::NoQuorum => "regions have no quorum".to_owned(),
            Health::Unknown => "regions cannot be measured".to_owned(),
            health => format!("regions are {health}"),
        }),
    )
}

fn duty(region: &RegionView, status: &Status) -> Option<Problem> {
    let name = &region.name;
    let commands = match region.duty {
        Duty::Active => return None,
        Duty::Quarantined => Vec::new(),
        Duty::Drained | Duty::Forced | Duty::Held => {
            vec![suggested(
                &OrderKind::Release {
                    region: name.clone(),
                },
                status.at,
            )]
        }
    };

    let summary = format!("{name} is {}", region.duty.as_str());
    let problem = Problem::new(
        Kind::RegionDuty,
        Warning,
        Subject::Region(name.clone()),
        summary,
    );
    let problem = problem.or_several(format!("regions are {}", region.duty.as_str()));
    Some(Problem {
        commands,
        needs_operator: status.awaiting_release.contains(name),
        ..problem.because(region.duty_why.clone().unwrap_or_default())
    })
}

fn this_site(status: &Status) -> Vec<Problem> {
    let problem =
        |severity, summary: &str| Problem::new(Kind::ThisSite, severity, Subject::Daemon, summary);
    let mut found = Vec::new();
    if !status.serving && status.mode != Mode::Observe {
        found.push(problem(Warning, "this site does not serve DNS yet").affecting_clients(true));
    }

    for ListenerFault {
        listener,
        is_down,
        why,
    } in &status.listener_faults
    {
        let fault = if *is_down {
            problem(Critical, &format!("`{listener}` serves no clients"))
        } else {
            problem(
                Warning,
                &format!("`{listener}` keeps its earlier certificate until the next restart"),
            )
        };
        found.push(fault.because(why).affecting_clients(*is_down));
    }

    if let Some(why) = &status.blind {
        let blind = problem(
            Critical,
            "this site is blind (it assumes that its own network has failed)",
        );
        found.push(blind.because(format!("{why}; answers are held, and no workflow starts")));
    }

    if let Some(reload) = &status.unconfirmed_reload {
        let owner = &reload.owner;
        let left = ago(status.at, reload.until);
        let summary = if status.at < reload.until {
            format!("the reload by {owner} is rolled back in {left} unless it is confirmed")
        } else {
            format!("the reload by {owner} was not confirmed in time, and is still served")
        };
        let commands = ["--confirm", "--roll-back"].map(|flag| format!("pointsman reload {flag}"));
        found.push(problem(Warning, &summary).waiting_for(commands));
    }

    found
}

fn store(status: &Status) -> Vec<Problem> {
    let problem =
        |severity, summary: &str| Problem::new(Kind::Store, severity, Subject::Daemon, summary);
    let mut found = Vec::new();
    if status.serving
        && let Some(gap) = status.shared_state.as_ref().and_then(Knowledge::gap)
    {
        let lacking = problem(
            Critical,
            "this site has no shared state, and answers some names with SERVFAIL",
        );
        let advice = match gap {
            Gap::NoCopy => {
                ". Restore the link to etcd, or a backup. Only if the state is lost everywhere:"
            }
            _ => "",
        };
        let commands = Vec::from_iter(gap.remedy().map(|order| suggested(&order, status.at)));
        let needs_operator = !commands.is_empty();
        found.push(Problem {
            commands,
            needs_operator,
            ..lacking
                .because(format!("{gap}{advice}"))
                .affecting_clients(true)
        });
    }

    if let Some(why) = &status.disk_trouble {
        let disk = problem(Warning, "this site cannot write to its state directory");
        found.push(disk.because(why).symptom_of(ObstacleKind::Disk));
    }
    if status.store_behind.is_some() {
        let behind = problem(Critical, "etcd has lost shared state");
        found.push(behind.symptom_of(ObstacleKind::StoreBehind));
    }

    if status.store_usage.is_some_and(|it| it.is_nearly_full()) {
        let filling = problem(Critical, "etcd is close to its quota")
            .because("compact and defragment it")
            .symptom_of(ObstacleKind::StoreSpace);
        found.push(filling);
    }

    if let Some(since) = status.state_new_since {
        let summary = format!(
            "this site started without saved state {} ago",
            ago(since, status.at)
        );
        found.push(problem(Notice, &summary).because(
            "that is normal at its first start; otherwise earlier orders and executions are lost",
        ));
    }

    if let Some(why) = &status.disarmed {
        let disarmed = problem(Critical, "no database can fail over")
            .because(why)
            .symptom_of(ObstacleKind::Disarmed);
        found.push(disarmed.waiting_for([suggested(&OrderKind::Adopt, status.at)]));
    }

    found
}

fn databases(status: &Status) -> Vec<Problem> {
    let alerts = status.database_alerts.iter().map(|alert| {
        let what = match alert.kind {
            AlertKind::NoWriter => "has no primary",
            AlertKind::UnreachableWriter => "has a primary that only its standbys reach",
            AlertKind::CrashingWriter => "has a primary that keeps crashing",
            AlertKind::SeveralWriters => "has several primaries",
            AlertKind::ReplacedWriter => "accepts writes on a replaced server",
            AlertKind::MisdirectedClients => "cannot be written where DNS points",
            AlertKind::UnfencedServers => "has unfenced servers",
            AlertKind::StrandedStandbys => "has standbys that do not follow the primary",
            AlertKind::LoweredDurability => "commits without a synchronous standby",
            AlertKind::DivergedStandbys => "has standbys that may have other data",
            AlertKind::IdleSlots => "has unused replication slots",
            AlertKind::UnguardedWriter => "has a primary that its guard would not stop",
            AlertKind::ArchiveGap => "may have a gap in its WAL archive",
            AlertKind::LostSlots => "has lost logical replication slots",
            AlertKind::StaleReplicas => "has replicas that return old data",
            AlertKind::GrowingSlots => "has replication slots that will fill its disk",
            AlertKind::WaitingConsumers => "has logical consumers that wait for a standby",
            AlertKind::Other => "has an alert",
        };

        let about = Subject::Cluster(alert.cluster.clone());
        let summary = format!("`{}` {what}", alert.cluster);
        let is_risk = !alert.kind.affects_clients() && alert.kind != AlertKind::UnfencedServers;
        let problem = Problem::new(
            Kind::DatabaseAlert,
            if is_risk { Warning } else { Critical },
            about,
            summary,
        );
        let problem = Problem {
            alert: Some(alert.kind),
            ..problem
        };
        problem
            .because(&alert.what)
            .waiting_for(alert.command.clone())
            .affecting_clients(alert.kind.affects_clients())
    });
    let unprotected = status
        .protection
        .iter()
        .filter(|view| view.protected == Some(false))
        .map(|view| {
            let span = view
                .since
                .map(|since| format!(" for {}", ago(since, status.at)))
                .unwrap_or_default();
            let summary = format!("`{}` has been unprotected{span}", view.cluster);
            Problem::new(
                Kind::Unprotected,
                Warning,
                Subject::Cluster(view.cluster.clone()),
                summary,
            )
            .because(&view.why)
        });
    alerts.chain(unprotected).collect()
}

fn workflows(status: &Status) -> Vec<Problem> {
    let mut found = Vec::new();

    // A site without workflows is not meant to act, so its mode alone is no problem.
    let because = &status.automation.because;
    let is_by_design = status.workflows.is_empty()
        && because.as_slice() == Gate::Mode(status.mode).reason().as_slice();
    if !status.automation.enabled && !is_by_design {
        let problem = Problem::new(
            Kind::Automation,
            Warning,
            Subject::Daemon,
            "workflows cannot run",
        );
        found.push(problem.because(because.join("; ")));
    }

    for stall in &status.stalls {
        let summary = format!(
            "{} is lost, and {} has not failed over",
            stall.region, stall.workflow
        );
        let problem = Problem::new(
            Kind::Stall,
            Critical,
            Subject::Region(stall.region.clone()),
            summary,
        );
        found.push(
            problem
                .because(format!("{}. To override:", stall.why))
                .waiting_for([stall.command.clone()]),
        );
    }

    found.extend(
        status
            .readiness
            .iter()
            .filter_map(readiness_rules::workflow),
    );
    let stalled: BTreeSet<_> = status.stalls.iter().map(|stall| &stall.workflow).collect();
    for view in status
        .workflows
        .iter()
        .filter(|view| !stalled.contains(&view.name))
    {
        let Some(severity) = view.severity() else {
            continue;
        };

        let summary = match severity {
            Critical => format!("the trigger of {} is blocked", view.name),
            Warning | Notice => format!("{} waits to start", view.name),
        };
        let about = Subject::Workflow(view.name.clone());
        found
            .push(Problem::new(Kind::Trigger, severity, about, summary).because(&view.description));
    }

    found
}

/// Configurations, zone files, dynamic updates and geo databases that are not served.
fn not_loaded(status: &Status) -> Vec<Problem> {
    let problem = |about, summary: String| Problem::new(Kind::NotLoaded, Critical, about, summary);
    let mut found = Vec::new();
    for reload in &status.refused_reloads {
        let (about, what) = match &reload.zone {
            Some(zone) => (Subject::Zone(zone.clone()), format!("the zone {zone}")),
            None => (Subject::Daemon, "the configuration".to_owned()),
        };
        let since = ago(reload.since, status.at);
        let summary = format!("{what} on disk was not applied (reload failed {since} ago)");
        found.push(problem(about, summary).because(&reload.why));
    }

    for zone in &status.zones {
        let about = || Subject::Zone(zone.name.clone());
        for why in &zone.update_problems {
            found.push(
                problem(about(), format!("updates of {} are not served", zone.name)).because(why),
            );
        }

        if let Some(why) = &zone.refused {
            let summary = format!("{} {}", zone.name, in_place_of_refused(zone.vacant));
            found.push(
                problem(about(), summary)
                    .because(why)
                    .affecting_clients(zone.vacant),
            );
        }
    }

    if let Some(why) = status.geo.as_ref().and_then(|geo| geo.trouble.as_ref()) {
        let summary = "geo databases: newer files cannot be loaded".to_owned();
        found.push(problem(Subject::Daemon, summary).because(why.trim_end()));
    }

    found
}

fn old_latency_map(status: &Status) -> Option<Problem> {
    let map = status
        .geo
        .as_ref()?
        .databases
        .iter()
        .find(|database| database.kind == LATENCY_KIND)?;
    let age = Duration::try_from(status.at.duration_since(map.built?))
        .ok()
        .filter(|age| *age > STALE_AFTER)?;
    let summary = format!("the latency map was built {} ago", rounded_span(age));
    let detail = format!(
        "`fastest` still uses {}; check the job that runs `pointsman latency build`",
        map.file
    );
    Some(Problem::new(Kind::LatencyMap, Warning, Subject::Daemon, summary).because(detail))
}

/// The state of a site, as words that follow its name.
pub(crate) fn describe_site(site: &SiteView) -> &'static str {
    if let Some(cause) = site
        .anycast
        .filter(|cause| site.connected && cause.is_notable())
    {
        return cause.describe();
    }
    match (site.connected, site.serving) {
        (false, _) if site.here => "cannot reach the shared store",
        (false, _) if site.away_since.is_some() => "is lost",
        (false, _) => "has not reported",
        (true, _) if site.blind.is_some() => "is blind",
        (true, true) if site.anycast == Some(AdviceCause::NoSharedState) => {
            AdviceCause::NoSharedState.describe()
        }
        (true, false) if !site.is_witness => "does not serve DNS",
        (true, _) if !site.differs.is_empty() => "differs from this site",
        (true, false) => "only votes",
        (true, true) => "serves",
    }
}

fn site(site: &SiteView, now: Timestamp) -> Option<Problem> {
    let summary = format!("site {} {}", site.name, describe_site(site));
    let away = site
        .away_since
        .map(|since| format!("no contact for {}", ago(since, now)));
    let reasons: Vec<_> = away
        .iter()
        .chain(&site.blind)
        .chain(&site.differs)
        .collect();
    Some(
        Problem::new(
            Kind::Site,
            site.severity()?,
            Subject::Site(site.name.clone()),
            summary,
        )
        .because(listed(&reasons))
        .or_several(format!("sites have the state \"{}\"", describe_site(site))),
    )
}

/// The cluster that a group of voters is part of. A group inside a region is named
/// `CLUSTER/REGION`.
pub(crate) fn cluster_of(group: &GroupView) -> &str {
    group
        .name
        .split_once('/')
        .map_or(&group.name, |(cluster, _)| cluster)
}

fn cluster(group: &GroupView) -> Option<Problem> {
    let state = match group.standing {
        None => "has not been probed yet".to_owned(),
        Some(Standing::NoQuorum) => "has no quorum".to_owned(),
        Some(Standing::SplitBrain) => "has a split brain".to_owned(),
        Some(Standing::Unknown) => "cannot be measured".to_owned(),
        Some(standing) => format!("is {}", standing.as_str().replace('_', "-")),
    };

    let about = Subject::Cluster(cluster_of(group).to_owned());
    let summary = format!("`{}` {state}", group.name);
    Some(Problem {
        region: group
            .name
            .split_once('/')
            .map(|(_, region)| region.to_owned()),
        ..Problem::new(Kind::Cluster, group.severity()?, about, summary).because(&group.reason)
    })
}

/// Alias targets, zone transfers and DNSSEC.
fn names(status: &Status) -> Vec<Problem> {
    let aliases = status.aliases.iter().filter_map(|alias| {
        let severity = alias.severity()?;
        let about = Subject::Alias(alias.target.clone());
        let summary = format!(
            "the alias target {} is {}",
            alias.target,
            alias.state.as_str()
        );
        let problem = Problem::new(Kind::Alias, severity, about, summary).because(&alias.why);
        Some(problem.affecting_clients(severity == Critical))
    });
    let withheld = status
        .zones
        .iter()
        .filter(|zone| zone.transfers)
        .filter_map(|zone| {
            let why = zone.withheld.as_ref()?;
            let about = Subject::Zone(zone.name.clone());
            let summary = format!("transfers of {} are withheld", zone.name);
            Some(Problem::new(Kind::TransfersWithheld, Warning, about, summary).because(why))
        });
    let signed = status.signed_zones.iter().filter_map(|zone| {
        let severity = zone.severity()?;
        let name = zone.zone.to_string();
        let summary = format!("{name} has a DNSSEC problem");
        let why = match (&zone.trouble, &zone.parent) {
            (Some(why), _) | (None, ParentView::Differs { why, .. }) => why.as_str(),
            _ => "",
        };
        Some(Problem::new(Kind::Dnssec, severity, Subject::Zone(name), summary).because(why))
    });
    let lagging: BTreeSet<&String> = status
        .signed_zones
        .iter()
        .flat_map(|zone| &zone.blocked_by)
        .collect();
    let blocked = lagging.into_iter().map(|site| {
        let zones = status
            .signed_zones
            .iter()
            .filter(|zone| zone.blocked_by.contains(site));
        let zones: Vec<String> = zones.map(|zone| zone.zone.to_string()).collect();
        let summary = format!(
            "the key rollover of {} waits for site {site}",
            listed(&zones)
        );
        Problem::new(
            Kind::RolloverBlocked,
            Warning,
            Subject::Site(site.clone()),
            summary,
        )
        .because("it may still answer with older keys. Reconnect it, or, if no queries reach it:")
        .waiting_for([suggested(
            &OrderKind::RollWithout { site: site.clone() },
            status.at,
        )])
    });
    aliases
        .chain(withheld)
        .chain(signed)
        .chain(blocked)
        .collect()
}

/// What an operator must decide about an execution.
pub fn decisions<'a>(
    view: &'a ExecutionView,
    status: &Status,
) -> impl Iterator<Item = Problem> + use<'a> {
    let blocks_recovery = !view.decisions.is_empty() && is_recovery(view, status);
    let decisions: &[_] = if view.state.is_over() {
        &[]
    } else {
        &view.decisions
    };
    decisions.iter().map(move |decision| {
        let (severity, impact) = if blocks_recovery {
            (Critical, ", and blocks a recovery")
        } else {
            (Warning, "")
        };
        let summary = format!("{} waits for an operator{impact}", view.id);
        let problem = Problem::new(
            Kind::Decision,
            severity,
            Subject::Execution(view.id.0.clone()),
            summary,
        )
        .because(describe_decision(view, decision))
        .waiting_for(decision.commands.clone());
        Problem {
            question: decision.question.clone(),
            asks: decision.headline().map(str::to_owned),
            decision: Some(view.subject(decision.stage.as_deref())),
            blocks_recovery,
            ..problem
        }
    })
}

/// Whether clients are affected until an execution continues.
fn is_recovery(view: &ExecutionView, status: &Status) -> bool {
    let is_lost = |region: &RegionView| {
        region.name == view.deactivate && region.last_known.unwrap_or(region.health).is_bad()
    };
    let has_begun = |it: &workflow::Move| {
        matches!(it.what, workflow::Moved::Database(_)) && (it.shut.is_some() || it.done.is_some())
    };

    // An execution without moves may recover something with programs of its own.
    let is_unfinished = view.moves.is_empty() || view.moves.iter().any(|it| it.done.is_none());
    is_unfinished && (status.regions.iter().any(is_lost) || view.moves.iter().any(has_begun))
}

pub(crate) fn describe_decision(view: &ExecutionView, decision: &Decision) -> String {
    let part = decision
        .stage
        .as_ref()
        .map_or("The execution".to_owned(), |stage| {
            format!("Stage `{stage}`")
        });
    format!(
        "From {} to {}. {part} is {}",
        view.deactivate,
        view.activate,
        decision.describe()
    )
}

/// Other obligations are the reason why their region is quarantined, and are shown there.
fn obligation(owed: &ObligationView, status: &Status) -> Option<Problem> {
    let id = owed.id;
    let region = owed.place();
    let what = &owed.what;
    let summary = if !status.regions.iter().any(|view| view.name == region) {
        format!("{region} is no longer configured, but task {id} is pending ({what})")
    } else if owed.waits_for_operator {
        format!("task {id} in {region} waits for an operator ({what})")
    } else {
        return None;
    };

    let problem = Problem::new(
        Kind::Obligation,
        Warning,
        Subject::Execution(owed.execution.0.clone()),
        summary,
    );
    let problem = Problem {
        decision: Some(workflow::Subject::Obligation(id)),
        ..problem
    };
    if !owed.waits_for_operator {
        return Some(problem.because("`pointsman workflow list` shows its last result"));
    }

    let of = workflow::Subject::Obligation(id);
    let verb = OrderVerb::Applied;
    let resolve = suggested(
        &OrderKind::Steer {
            of,
            verb,
            question: None,
            even_if: EvenIf::default(),
        },
        status.at,
    );
    Some(
        problem
            .because(format!(
                "{}. Only after you have done it manually:",
                owed.why
            ))
            .waiting_for([resolve]),
    )
}
