//! Assesses each database after every round of probes, and acts on the result.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{Now, RegionId};
use pointsman_cluster::Round;
use pointsman_config::{Mode, SwitchedBy};
use pointsman_health_tracker::HealthTracker;
use pointsman_routing::Setup;
use pointsman_sites::Sites;
use pointsman_workflow::{DatabaseOp, Engine, ExecutionId, Gate, NodeMemory, Subject};

use super::PendingMoves;
use super::alerts::AlertChange;
use super::database::Database;
use crate::Event;
use crate::databases::{
    AlertKind, Assessment, KnownRoles, Notified, Problem, Route, Server, assess, describe,
};
use crate::databases::{AlertView, Oversight};
use crate::events::database::DatabaseEvent;
use crate::events::notice::{Notice, Output};
use crate::situation::Situation;
use crate::storage::Storage;

/// How long two servers may accept writes, or one may be unfenced, without an alert.
const UNFENCED_GRACE: Duration = Duration::from_secs(5);
/// How long clients may be unable to write without an alert, while no move is under way.
const OUTAGE_GRACE: Duration = Duration::from_secs(10);
/// The same while a move is under way or about to start. A promotion may wait 60 s for a standby's
/// timeout.
const MOVE_GRACE: Duration = Duration::from_secs(120);

/// How long a standby stays connected to a dead writer by default.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a standby may be without the writer's log, which leaves time to restart it or to copy a
/// small Redis server.
const STRANDED_GRACE: Duration = Duration::from_secs(30);

/// What one round says about a database, and how long each problem may last without an alert.
pub(crate) struct Review {
    assessment: Assessment,
    grace: [(AlertKind, Duration); AlertKind::ALL.len()],
}

impl Oversight {
    /// Processes a round of probes, and retries the fences of servers that answer again.
    pub(crate) fn oversee_round(
        &mut self,
        setup: &Setup,
        health_tracker: &HealthTracker,
        sites: Option<&Sites>,
        engine: &mut Engine,
        round: &Round,
        now: Now,
    ) {
        let config = &setup.config;
        let name: &str = config.clusters.name(config.groups[round.group].cluster);

        let Some(database) = self.databases.get_mut(name) else {
            return;
        };

        // A blind site would wrongly record all servers as unreachable.
        if health_tracker.self_check.blind().is_some() || self.called.contains(name) {
            return;
        }
        let Some(news) = database.take_round(round, now.mono) else {
            return;
        };

        self.role_changes += u64::from(news.changed);
        self.probed.insert(name.to_owned());
        if news.changed {
            engine.retry_restorations(name);
        }

        for server in news.returned {
            engine.retry_fences(name, &database.scope.op.nodes[server]);
        }

        self.note_followers(name);
        if let Some(sites) = sites {
            self.compare_with_sites(config, sites, name, now.mono);
        }
    }

    /// Retries the fences of the servers that answer. A new leader would otherwise begin their
    /// backoff again.
    pub(crate) fn retry_fences(&self, engine: &mut Engine) {
        for (name, database) in &self.databases {
            let servers = database.scope.op.nodes.iter().zip(database.probed());
            servers
                .filter(|(_, probed)| probed.role.answers())
                .for_each(|(node, _)| engine.retry_fences(name, node));
        }
    }

    /// Whether this site may commit a heartbeat at a server. It must know that no promotion has
    /// replaced the server.
    pub(crate) fn allows_heartbeat(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        server: usize,
    ) -> bool {
        let node = self
            .databases
            .get(cluster)
            .and_then(|database| database.scope.op.nodes.get(server));

        // A `reader` stage leaves a fence owed before any promotion.
        let is_replaced = node
            .zip(self.history.last(situation.engine, cluster))
            .is_some_and(|(node, last)| {
                last.region != node.region && situation.engine.owes_fence(cluster, node)
            });
        !is_replaced && situation.blocker_to_heartbeats().is_none()
    }

    /// Adds the token of its cluster's last promotion to an operation.
    pub(crate) fn add_last_promotion(&self, engine: &Engine, op: &mut DatabaseOp) {
        op.promoted = self
            .history
            .last(engine, &op.cluster)
            .and_then(|last| last.token);
    }

    /// Directs the restoration of synchronous replication to the writer, if its address has
    /// changed. A fence keeps its address, because the replaced server may still run there.
    pub(crate) fn readdress(&self, op: &mut DatabaseOp) {
        let restores = op.owed.as_mut().and_then(|owed| owed.restores.as_mut());
        let Some(((server, _), database)) = restores.zip(self.databases.get(&op.cluster)) else {
            return;
        };

        let nodes = &database.scope.op.nodes;
        let Some(writer) = database.replication().only_writer().map(|at| &nodes[at]) else {
            return;
        };

        let is_in_region = op
            .nodes
            .iter()
            .any(|it| it.target.address == *server && it.region == writer.region);
        if is_in_region && nodes.iter().all(|it| it.target.address != *server) {
            server.clone_from(&writer.target.address);
            op.nodes.clone_from(nodes);
        }
    }

    /// Drops the recorded promotions that the databases do not confirm.
    pub(crate) fn adopt_promotions(&mut self, engine: &Engine, found: &[NodeMemory]) {
        for cluster in self.databases.keys() {
            self.history.adopt(engine, cluster, found);
        }
    }

    /// The names of the databases that are watched.
    pub fn watched_databases(&self) -> impl Iterator<Item = &str> {
        self.databases.keys().map(String::as_str)
    }

    /// Whether an alert about a database is raised.
    pub fn has_database_alert(&self, cluster: &str, kind: AlertKind) -> bool {
        self.databases
            .get(cluster)
            .is_some_and(|database| database.alerts.raised(kind).is_some())
    }

    fn known_roles(
        &self,
        situation: Situation<'_>,
        triggers: &impl PendingMoves,
        database: &Database,
    ) -> KnownRoles {
        let op = &database.scope.op;
        let servers = op
            .nodes
            .iter()
            .zip(database.probed())
            .map(|(node, probed)| Server {
                region: node.region.clone(),
                role: probed.role,
                fence_owed: situation.engine.owes_fence(&op.cluster, node),
            });
        let last = self.history.last(situation.engine, &op.cluster);
        let round = database.replication();
        let mut stranded = round.stranded();

        // Before any move, the operator may have set standbys up in ways that the probes cannot
        // follow. No standby should follow a writer that the last promotion has replaced.
        let has_moved = last.map_or(op.sentinels.is_some(), |last| {
            round
                .only_writer()
                .is_some_and(|writer| round.region(writer) == last.region)
        });
        stranded
            .retain(|at| has_moved && !triggers.will_rejoin(&op.cluster, database.region_of(*at)));
        let lowered = situation
            .engine
            .restoration(&op.cluster)
            .map(|(_, server)| server);
        KnownRoles {
            stranded,
            commits_alone: lowered.and_then(|server| {
                op.nodes
                    .iter()
                    .position(|node| node.target.address == *server)
                    .or_else(|| database.replication().only_writer())
            }),
            servers: servers.collect(),
            successor: last.map(|last| database.successor(last)),
            routes: situation.routes(database),
            hidden_writer: database.has_hidden_writer(),
            spanning_patroni: op.spanning_patroni().is_some(),
            has_provider: op.provider.is_some(),
            changing_roles: situation
                .engine
                .holder(&op.cluster)
                .is_some_and(|holder| holder.changes_roles),
            armed: situation.engine.is_armed(),
            automation: situation.gate() == Gate::Open,
        }
    }

    /// How long a problem may last without an alert.
    fn grace(
        &self,
        setup: &Setup,
        engine: &Engine,
        triggers: &impl PendingMoves,
        database: &Database,
        kind: AlertKind,
    ) -> Duration {
        let scope = &database.scope;
        if self
            .notified
            .get(&notified_key(&scope.op.cluster, kind))
            .is_some()
        {
            return Duration::ZERO;
        }

        let is_moving = || {
            engine
                .holder(&scope.op.cluster)
                .is_some_and(|holder| holder.runs && !holder.is_for_return)
                || scope
                    .workflows
                    .iter()
                    .any(|workflow| triggers.holds_down(setup, engine, *workflow))
        };

        // The time in which a server may restart, and in which a trigger would notice that it has
        // not.
        let cluster = &setup.config.clusters[scope.id];
        let restart =
            cluster.time_to_truth_max() + cluster.schedule.interval * cluster.schedule.fall;
        match kind {
            AlertKind::NoWriter if is_moving() || scope.op.spanning_patroni().is_some() => {
                restart + MOVE_GRACE
            }
            AlertKind::NoWriter => restart + OUTAGE_GRACE,
            AlertKind::UnreachableWriter => restart + STANDBY_TIMEOUT,
            AlertKind::MisdirectedClients if is_moving() => MOVE_GRACE,
            // One of two writers has become unreachable. The new alert must begin before the old
            // one ends.
            AlertKind::ReplacedWriter
                if database.alerts.raised(AlertKind::SeveralWriters).is_some() =>
            {
                Duration::ZERO
            }
            AlertKind::MisdirectedClients | AlertKind::ReplacedWriter => OUTAGE_GRACE,
            AlertKind::StrandedStandbys if is_moving() => MOVE_GRACE,
            AlertKind::StrandedStandbys => STRANDED_GRACE,
            AlertKind::CrashingWriter if is_moving() => MOVE_GRACE,
            AlertKind::CrashingWriter => OUTAGE_GRACE,
            // A replica needs a moment to connect to a new writer, and to catch up.
            AlertKind::LoweredDurability if scope.op.mysql.is_some() => OUTAGE_GRACE,
            AlertKind::LoweredDurability | AlertKind::DivergedStandbys => Duration::ZERO,
            AlertKind::IdleSlots if engine.holder(&scope.op.cluster).is_some() => MOVE_GRACE,
            AlertKind::IdleSlots => STRANDED_GRACE,
            AlertKind::SeveralWriters | AlertKind::UnfencedServers | AlertKind::Other => {
                UNFENCED_GRACE
            }
        }
    }

    /// Keeps the recorded promotion current, and restores fences. Also returns whether it has
    /// opened an obligation.
    #[must_use]
    pub(crate) fn act_on(
        &mut self,
        engine: &mut Engine,
        cluster: &str,
        Review { assessment, .. }: &Review,
        now: Now,
    ) -> (Vec<Event>, bool) {
        let mut events = Vec::new();
        let history = &mut self.history;
        let Some(database) = self.databases.get_mut(cluster) else {
            return (events, false);
        };

        let mut report = |what, description| {
            events.push(Event::Database {
                cluster: cluster.to_owned(),
                what,
                description,
            });
        };

        history.keep(engine, cluster);
        let last = history.last(engine, cluster).cloned();
        let restorable = if assessment.may_restore {
            last.as_ref().and_then(|last| last.token)
        } else {
            None
        };
        engine.allow_restoring(cluster, restorable);
        let is_superseded = database.stays_superseded(assessment, now.mono);
        let Some(last) = last else {
            return (events, false);
        };

        if is_superseded {
            history.supersede(engine, cluster);
            report(
                DatabaseEvent::Superseded,
                describe::superseded(database, &last),
            );
        }

        let mut fences = Vec::new();
        for server in database.take_restorable(&last, assessment, now.mono) {
            let owed = database.restoring_fence(&last, server);
            // Under Patroni one obligation covers all servers of a region.
            if !fences.contains(&owed.what) {
                fences.push(owed.what.clone());
                report(
                    DatabaseEvent::FenceUndone,
                    describe::undone(database, server, &last),
                );
                engine.owe(
                    Subject::Stage {
                        execution: last.execution.clone(),
                        stage: last.stage.clone(),
                    },
                    owed,
                );
            }
        }

        (events, !fences.is_empty())
    }

    /// Notifies the channels of an alert, unless this or an earlier leader has done so.
    pub(crate) fn notify_of(&mut self, alert: &AlertView) -> Notice {
        let key = notified_key(&alert.cluster, alert.kind);
        let notified = Notified {
            cluster: alert.cluster.clone(),
            kind: alert.kind,
            since: alert.since,
        };
        let notice = Notice::new(&notified.incident(), "raised", &alert.message(), false);
        self.notified.set(&key, Some(notified));
        notice.for_database(&alert.cluster).stored()
    }

    /// Notifies the channels of the alerts that have ended.
    fn resolve_notified(&mut self, now: Now) -> Vec<Output> {
        let mut outputs = Vec::new();
        let databases = &self.databases;
        let over = self
            .notified
            .iter()
            .filter(|(_, Notified { cluster, kind, .. })| {
                databases
                    .get(cluster)
                    .is_none_or(|database| database.alerts.is_resolved(*kind, now.mono))
            });
        let over = over.filter(|(_, notified)| notified.kind != AlertKind::Other);
        let over: Vec<Notified> = over.map(|(_, notified)| notified.clone()).collect();
        for notified in over {
            let Notified { cluster, kind, .. } = &notified;
            let message = describe::resolved(self.databases.get(cluster), cluster, *kind);
            outputs.push(
                Notice::new(&notified.incident(), "resolved", &message, true)
                    .for_database(cluster)
                    .stored()
                    .into(),
            );
            self.notified.set(&notified_key(cluster, *kind), None);
        }

        outputs
    }

    /// The databases that have a new round which no call has outdated.
    pub(crate) fn take_probed(&mut self, now: Now) -> BTreeSet<String> {
        for cluster in std::mem::take(&mut self.called) {
            self.probed.remove(&cluster);
            if let Some(database) = self.databases.get_mut(&cluster) {
                database.call_ended(now.mono);
            }
        }
        std::mem::take(&mut self.probed)
    }

    /// Reports losses and resolved alerts, and stores what has changed.
    #[must_use]
    pub(crate) fn report_and_store(&mut self, storage: &mut Storage, now: Now) -> Vec<Output> {
        let mut outputs = Vec::new();
        for (key, value) in self
            .protection
            .unprotected
            .take_changes()
            .into_iter()
            .chain(self.followers.take_changes())
        {
            storage.set_local(key, value.as_ref());
        }

        if storage.decides() {
            outputs.extend(self.report_losses(now));
            outputs.extend(self.resolve_notified(now));
        }

        for (key, value) in self.take_changes() {
            storage.remember(&key, value.as_ref());
        }

        outputs
    }

    /// Assesses a database.
    pub(crate) fn review(
        &self,
        situation: Situation<'_>,
        triggers: &impl PendingMoves,
        cluster: &str,
    ) -> Option<Review> {
        let database = self.databases.get(cluster)?;
        let mut assessment = assess(&self.known_roles(situation, triggers, database));
        if database.only_standbys_hear_writer() && situation.engine.holder(cluster).is_none() {
            assessment.problems.push(Problem::UnreachableWriter);
        }
        if situation.is_crashing(cluster) {
            assessment.problems.push(Problem::CrashingWriter);
        }

        let has_moved = self.history.stored(cluster).is_some();
        let is_alerting = database.alerts.is_present(AlertKind::DivergedStandbys);
        assessment
            .problems
            .extend(database.replication().differences(
                situation.positions,
                has_moved,
                is_alerting,
            ));
        let grace = AlertKind::ALL.map(|kind| {
            (
                kind,
                self.grace(situation.setup, situation.engine, triggers, database, kind),
            )
        });
        Some(Review { assessment, grace })
    }

    /// Raises and resolves alerts; `None` if the round is not conclusive. `restores`: a fence is
    /// being restored.
    pub(crate) fn update_alerts(
        &mut self,
        cluster: &str,
        Review { assessment, grace }: &Review,
        restores: bool,
        now: Now,
    ) -> Option<Vec<AlertChange>> {
        let database = self.databases.get_mut(cluster)?;
        if !assessment.conclusive {
            return None;
        }

        let grace = |kind| match grace.iter().find(|(of, _)| *of == kind) {
            // Operators must be notified of an undone fence, however soon it is restored.
            Some((_, grace)) if !(restores && kind == AlertKind::SeveralWriters) => *grace,
            _ => Duration::ZERO,
        };
        Some(database.alerts.update(&assessment.problems, grace, now))
    }

    /// Whether the channels have yet to hear of a problem.
    pub(crate) fn must_notify(
        &self,
        engine: &Engine,
        has_asked: impl Fn(&ExecutionId) -> bool,
        cluster: &str,
        kind: AlertKind,
    ) -> bool {
        let is_present = self
            .databases
            .get(cluster)
            .is_some_and(|it| it.alerts.is_present(kind));
        let key = notified_key(cluster, kind);
        if !is_present || self.notified.get(&key).is_some() {
            return false;
        }

        // The question of an open execution has already said that nobody can write.
        let holder = engine
            .holder(cluster)
            .filter(|holder| !holder.is_for_return);
        let has_asked = holder.is_some_and(|holder| has_asked(holder.id));
        kind != AlertKind::NoWriter || !has_asked
    }
}

impl Situation<'_> {
    /// Why this site commits no heartbeats.
    pub(crate) fn blocker_to_heartbeats(&self) -> Option<String> {
        let sites = self.sites?;
        if sites.cut_off().is_some() || self.storage.lacks_orders() {
            return Some("this site lacks the current shared state".to_owned());
        }
        sites
            .unaware_of_heartbeats()
            .map(|site| format!("the site {site} must be upgraded first"))
    }

    /// Where DNS sends the clients that must be able to write.
    fn routes(&self, database: &Database) -> Vec<Route> {
        let config = &self.setup.config;
        if config.mode == Mode::Observe {
            return Vec::new();
        }

        let writer = self.writer_of(database.scope.id);
        let routes = database.scope.services.iter().flat_map(|service| {
            let mut regions: Vec<RegionId> = self
                .traffic
                .choice(*service)
                .into_iter()
                .flat_map(|choice| choice.regions())
                .collect();

            // A policy may answer with standby regions on purpose, as long as it includes the
            // writer's.
            if config.services[*service].switched_by == SwitchedBy::Health
                && writer.is_none_or(|writer| regions.contains(&writer))
            {
                regions.clear();
            }

            regions.into_iter().map(|region| Route {
                service: config.services.name(*service).to_string(),
                region: config.regions.name(region).to_string(),
            })
        });
        routes.collect()
    }
}

impl Notified {
    /// The key by which a channel matches the end of an alert with its beginning.
    fn incident(&self) -> String {
        format!(
            "{}-{}-{}",
            self.cluster,
            self.kind.as_str(),
            self.since.strftime("%Y%m%dT%H%M%SZ")
        )
    }
}

fn notified_key(cluster: &str, kind: AlertKind) -> String {
    format!("{cluster}/{}", kind.as_str())
}
