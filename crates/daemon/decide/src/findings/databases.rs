//! Finds the server behind the trouble of a database.

use std::collections::BTreeSet;

use pointsman_base::{ClusterId, RegionId, Timestamp};
use pointsman_cluster::{NodeView, Standing};
use pointsman_incident::findings::{
    DatabaseAlert, DatabaseTrouble, Findings, NextStep, RejoinProgress, ServerDuty, ServerSymptom,
    SuggestedOrder, TroubleKind, TroubledServer,
};
use pointsman_workflow::{NodeRole, Op};

use super::obstacles::failing_rejoin;
use super::{Observer, Scope, service_names};
use crate::databases::database::Database;
use crate::databases::review::writer_routes;
use crate::databases::waiting_commits::CommitAlone;
use crate::databases::{AlertKind, Problem, Unprotected, describe};
use crate::situation::Situation;
use crate::triggers::OrderBudget;
use crate::workflows::planner::Planner;

impl Observer<'_> {
    pub(super) fn add_databases(self, scope: &Scope, findings: &mut Findings) {
        let Planner {
            situation,
            oversight,
            ..
        } = self.planner;

        for id in &scope.databases {
            let Some(database) = oversight.database(situation.setup.config.clusters.name(*id))
            else {
                continue;
            };

            let alerts = AlertKind::ALL
                .into_iter()
                .filter_map(|it| self.alert(database, it));
            let alerts = Vec::from_iter(alerts);
            if scope.is_execution || !alerts.is_empty() || is_confirmed(self.planner, database) {
                findings.databases.extend(self.trouble(scope, database));
            }
            findings.alerts.extend(alerts);
        }
    }

    fn alert(self, database: &Database, kind: AlertKind) -> Option<DatabaseAlert> {
        let view = self
            .planner
            .database_alert(&database.scope.op.cluster, kind, self.now)?;
        Some(DatabaseAlert {
            database: view.cluster,
            kind,
            since: view.since,
            impact: view.parts.impact,
            cause: view.parts.cause,
            advice: view.parts.advice,
            follows_standby: matches!(
                database.alerts.present(kind),
                Some((Problem::CommitsAlone { .. }, _))
            ),
            order: view
                .order
                .map(|order| SuggestedOrder::because(order, kind.as_str())),
        })
    }

    /// `None` if the database works, or if it has a second primary. That has an alert of its own,
    /// and the advice for a missing server could make it worse.
    fn trouble(self, scope: &Scope, database: &Database) -> Option<DatabaseTrouble> {
        let planner = self.planner;
        let situation = planner.situation;
        let has_wrong_primary = database.topology().unfenced_primaries().len() > 1
            || database.alerts.is_present(AlertKind::SeveralWriters)
            || database.alerts.is_present(AlertKind::ReplacedWriter);
        if has_wrong_primary {
            return None;
        }

        let (kind, servers) = classify(planner, database)?;
        let (&first, others) = servers.split_first()?;
        let region_name = database.region_of(first);
        let region = situation.setup.config.regions.id(region_name)?;

        let op = &database.scope.op;
        let is_unfenced = situation.engine.owes_fence(&op.cluster, &op.nodes[first]);
        let duty = duty_of(situation, database, &kind, &servers, is_unfenced);

        // A database can be shared with the services of other teams.
        let mut services = BTreeSet::from_iter(database.scope.services.iter().copied());
        if !scope.is_everything && !scope.services.is_empty() {
            services = &services & &scope.services;
        }

        if matches!(kind, TroubleKind::Misdirected) {
            services.retain(|it| situation.answered(*it).contains(&region));
        }

        let model = situation.database(database.scope.id)?;
        let writer = database.with_role(NodeRole::Writer).next();
        let primary_region = writer
            .map(|it| database.region_of(it))
            .or(model.writer_region());
        let holder = situation.engine.holder(&op.cluster);
        let survivor = match kind {
            TroubleKind::NoPrimary => database.survivor(situation, first),
            _ => None,
        };
        Some(DatabaseTrouble {
            survivor: survivor.map(|it| troubled_server(database, it, ServerDuty::Unknown)),
            database: op.cluster.clone(),
            since: began(planner, database, &kind, region),
            kind,
            server: troubled_server(database, first, duty),
            other_servers: Vec::from_iter(
                others.iter().map(|it| troubled_server(database, *it, duty)),
            ),
            services: service_names(situation.setup, &services),
            primary_region: primary_region.map(str::to_owned),
            is_protected: planner.oversight.protection_of(&op.cluster).protected == Some(true),
            is_managed: op.is_managed(),
            is_barred: is_barred(situation, &op.cluster, region_name),
            guard_veto: database.guard_veto(situation, first),
            is_unfenced,
            // Probes show no primary while a promotion runs, or if its outcome is unknown.
            is_being_replaced: holder.is_some_and(|holder| holder.changes_roles),
            rejoin: self.rejoin_progress(database.scope.id, region),
        })
    }

    fn rejoin_progress(self, cluster: ClusterId, region: RegionId) -> RejoinProgress {
        let situation = self.planner.situation;
        let Situation { setup, engine, .. } = situation;
        let name: &str = setup.config.clusters.name(cluster);
        let region_name: &str = setup.config.regions.name(region);

        let holder = engine.holder(name);
        let is_paused = holder.as_ref().is_some_and(|holder| !holder.runs);
        if let Some(holder) = holder.filter(|holder| holder.runs)
            && let Some(plan) = engine.plan(holder.id)
            && plan.stages.iter().any(|stage| {
                matches!(stage.op.inner(), Op::Rejoin(op) if op.database.region == region_name)
            })
        {
            return match failing_rejoin(engine, holder.id, self.now) {
                Some(_) => RejoinProgress::Failing,
                None => RejoinProgress::UnderWay,
            };
        }

        let mut workflows = setup.config.workflows.iter();
        let Some(workflow) = workflows.position(|entry| {
            let mut triggers = entry.returns.iter();
            triggers.any(|it| it.cluster == cluster && it.region == region)
        }) else {
            return RejoinProgress::Manual;
        };

        let mut budget = OrderBudget::default();
        let outlooks =
            self.triggers
                .outlooks(situation, workflow, &|_| false, &mut budget, self.now);
        let is_coming = outlooks.iter().any(|outlook| {
            outlook.region == region_name
                && matches!(outlook.next, NextStep::Waits(_) | NextStep::None)
        });
        if is_coming && !is_paused {
            RejoinProgress::UnderWay
        } else {
            RejoinProgress::Automatic
        }
    }
}

/// Whether the trouble of a database has outlasted a single round of probes.
fn is_confirmed(planner: Planner<'_>, database: &Database) -> bool {
    let situation = planner.situation;
    let group = situation.servers(database.scope.id);
    let judgement = group.and_then(|it| situation.health_tracker.groups[it].judgement.as_ref());

    judgement.is_some_and(|(judgement, _)| judgement.verdict != Standing::Quorum)
        || database.writer_with_waiting_commits().is_some()
        || planner
            .oversight
            .protection_of(&database.scope.op.cluster)
            .protected
            == Some(false)
}

fn began(
    planner: Planner<'_>,
    database: &Database,
    kind: &TroubleKind,
    region: RegionId,
) -> Option<Timestamp> {
    let situation = planner.situation;
    let alert = |kind| Some(database.alerts.present(kind)?.1);

    match kind {
        TroubleKind::NoPrimary | TroubleKind::HiddenPrimary { .. } => {
            situation
                .database(database.scope.id)?
                .regions()?
                .nobody_since
        }
        TroubleKind::WaitingCommits { .. } => alert(AlertKind::NoWriter),
        TroubleKind::Misdirected => alert(AlertKind::MisdirectedClients),
        TroubleKind::Crashing => alert(AlertKind::CrashingWriter),
        TroubleKind::Uninspected { .. } => {
            let region = situation.local_region_state(region);
            region.unknown_since().map(|since| since.wall)
        }
        TroubleKind::ServerDown | TroubleKind::OldPrimaryBack | TroubleKind::Unprotected { .. } => {
            planner
                .oversight
                .protection_of(&database.scope.op.cluster)
                .since
        }
    }
}

/// The role of the first of the servers that have the trouble.
fn duty_of(
    situation: Situation<'_>,
    database: &Database,
    kind: &TroubleKind,
    servers: &[usize],
    is_unfenced: bool,
) -> ServerDuty {
    let model = situation.database(database.scope.id);
    let last_replaced = model.and_then(|model| model.last_replaced_writer());
    let is_only_suspect = servers.len() == 1
        && model.and_then(|model| model.writer_region()).is_some()
        && database.probed()[servers[0]].role != NodeRole::Standby;

    match kind {
        TroubleKind::NoPrimary | TroubleKind::HiddenPrimary { .. } if is_only_suspect => {
            ServerDuty::Primary
        }
        TroubleKind::OldPrimaryBack => ServerDuty::OldPrimary,
        TroubleKind::ServerDown if is_unfenced => ServerDuty::OldPrimary,
        // A replaced primary may have been a standby since, or not.
        TroubleKind::ServerDown if last_replaced != Some(servers[0]) => ServerDuty::Standby,
        _ => ServerDuty::Unknown,
    }
}

fn troubled_server(database: &Database, server: usize, duty: ServerDuty) -> TroubledServer {
    let topology = database.topology();
    let symptom = match (topology.view(server), topology.role(server)) {
        (NodeView::Denied(why), _) => ServerSymptom::RejectsLogin(why.clone()),
        (NodeView::Malformed(why) | NodeView::Unmeasured(why), _) => {
            ServerSymptom::Unprobed(why.clone())
        }
        (_, NodeRole::Refuses) => ServerSymptom::Refuses,
        (_, NodeRole::Silent) => ServerSymptom::Silent,
        (_, NodeRole::Standby) => ServerSymptom::Standby,
        (_, NodeRole::Fenced) if database.is_read_only_without_fence(server) => {
            ServerSymptom::ReadOnly
        }
        (_, NodeRole::Fenced) => ServerSymptom::Closed,
        (_, NodeRole::Writer | NodeRole::Stuck) => {
            let trouble = topology.facts(server).and_then(|it| it.trouble.as_ref());
            ServerSymptom::CannotCommit(trouble.map(ToString::to_string))
        }
    };

    TroubledServer {
        address: topology.address(server).to_string(),
        host: database.scope.op.nodes[server].target.address.host.clone(),
        region: database.region_of(server).to_owned(),
        duty,
        symptom,
    }
}

fn waiting_commits(database: &Database, writer: usize) -> TroubleKind {
    let topology = database.topology();
    let absent = topology.servers().find(|it| !topology.role(*it).answers());
    let CommitAlone { advice, statement } = CommitAlone::of(topology, writer);

    TroubleKind::WaitingCommits {
        absent: absent.map(|it| Box::new(troubled_server(database, it, ServerDuty::Standby))),
        advice,
        risk: CommitAlone::RISK,
        statement,
    }
}

fn hidden_primary(planner: Planner<'_>, database: &Database) -> TroubleKind {
    let site = &planner.situation.setup.config.site.name;
    let sentences = || describe::disagreement(database, site).trim_end().to_owned();
    TroubleKind::HiddenPrimary {
        disagreement: database.writes_for_other_sites().then(sentences),
    }
}

fn is_barred(situation: Situation<'_>, cluster: &str, region: &str) -> bool {
    // A guard that watches another server keeps nothing from starting.
    situation.databases.unguarded(cluster, region).is_none()
        && situation
            .sites
            .is_some_and(|sites| sites.guards_in(cluster, region).is_barred)
}

/// The kind of a database's trouble, and the servers that have it.
fn classify(planner: Planner<'_>, database: &Database) -> Option<(TroubleKind, Vec<usize>)> {
    let topology = database.topology();
    let model = planner.situation.database(database.scope.id)?;
    let servers = |is_meant: &dyn Fn(usize) -> bool| {
        Vec::from_iter(topology.servers().filter(|server| is_meant(*server)))
    };
    let uninspected = servers(&|server| {
        matches!(
            topology.view(server),
            NodeView::Denied(_) | NodeView::Malformed(_) | NodeView::Unmeasured(_)
        )
    });

    let cluster = &planner.situation.setup.config.clusters[database.scope.id];
    let password_of_checks = match cluster.kind.monitor() {
        Some(monitor) => &monitor.password,
        None => &database.scope.op.password,
    };
    let uninspected_kind = || TroubleKind::Uninspected {
        password: password_of_checks.as_ref().map(ToString::to_string),
    };

    if let Some(writer) = database.writer_with_waiting_commits()
        && !model.was_just_promoted()
    {
        return Some((waiting_commits(database, writer), vec![writer]));
    }

    // The newest round can be older than the promotion.
    let can_commit = |server| topology.facts(server).is_some_and(|it| !it.cannot_commit());
    let primary = database
        .with_role(NodeRole::Writer)
        .find(|it| can_commit(*it));
    if primary.is_none() && !model.was_just_promoted() {
        let suspects = last_primaries(database, model.writer_region());
        return Some(if suspects.iter().any(|it| uninspected.contains(it)) {
            (uninspected_kind(), uninspected)
        } else if database.has_hidden_writer() {
            (hidden_primary(planner, database), suspects)
        } else {
            (TroubleKind::NoPrimary, suspects)
        });
    }

    if let Some((Problem::MisdirectedClients(routes), _)) =
        database.alerts.present(AlertKind::MisdirectedClients)
    {
        // The newest round can also be older than the dial.
        let current_routes = writer_routes(
            planner.situation.setup,
            planner.situation.traffic,
            planner.situation.databases,
            database,
        );
        if let Some(route) = routes.iter().find(|it| current_routes.contains(it)) {
            let servers = topology.in_region(&route.region).collect();
            return Some((TroubleKind::Misdirected, servers));
        }
    }
    if database.alerts.is_present(AlertKind::CrashingWriter) && !model.was_just_promoted() {
        return Some((TroubleKind::Crashing, Vec::from_iter(primary)));
    }

    let down = servers(&|server| !topology.role(server).answers());
    let fenced = Vec::from_iter(database.with_role(NodeRole::Fenced));
    let protection = planner.oversight.protection_of(&database.scope.op.cluster);
    if !uninspected.is_empty() {
        Some((uninspected_kind(), uninspected))
    } else if !down.is_empty() {
        Some((TroubleKind::ServerDown, down))
    } else if model.was_just_promoted() {
        None
    } else if !fenced.is_empty() {
        Some((TroubleKind::OldPrimaryBack, fenced))
    } else if protection.reason.is_some_and(is_trouble_of_standby) {
        let region = topology.region(primary?);
        let remote = servers(&|server| topology.region(server) != region);
        Some((
            TroubleKind::Unprotected {
                why: protection.why,
            },
            remote,
        ))
    } else {
        None
    }
}

/// Standbys that have diverged have an alert of their own.
fn is_trouble_of_standby(reason: Unprotected) -> bool {
    matches!(
        reason,
        Unprotected::NotStreaming
            | Unprotected::Delayed
            | Unprotected::NotApplying
            | Unprotected::Lagging
    )
}

/// The servers that may have been the primary of a database that has none.
fn last_primaries(database: &Database, region: Option<&str>) -> Vec<usize> {
    let topology = database.topology();
    let mut servers = Vec::from_iter(topology.servers());
    if let Some(region) = region
        && topology.in_region(region).next().is_some()
    {
        servers.retain(|server| topology.region(*server) == region);
    }

    let with_role = |is_meant: fn(NodeRole) -> bool| {
        let meant = servers.iter().copied();
        Vec::from_iter(meant.filter(|server| is_meant(topology.role(*server))))
    };
    let candidates = [
        with_role(NodeRole::is_primary),
        with_role(|role| !role.answers()),
    ];
    let found = candidates.into_iter().find(|servers| !servers.is_empty());
    found.unwrap_or(servers)
}
