//! Assesses each database after every round of probes, and acts on the result.

use std::time::Duration;

use pointsman_base::{Now, RegionId};
use pointsman_cluster::Round;
use pointsman_config::{Mode, SwitchedBy};
use pointsman_workflow::{DatabaseOp, Gate, Memory, Subject};

use super::alerts::AlertChange;
use super::database::Database;
use super::{AlertKind, Assessment, DatabaseEvent, Notified, Route, Server, Snapshot, assess, describe};
use crate::{Daemon, Event, TriggerState};

/// How long two servers may accept writes, or one may be unfenced, without an alert.
const UNFENCED_GRACE: Duration = Duration::from_secs(5);
/// How long clients may be unable to write without an alert, while no move is under way.
const OUTAGE_GRACE: Duration = Duration::from_secs(10);
/// The same while a move is under way or about to start. A promotion may wait 60 s for a standby's timeout.
const MOVE_GRACE: Duration = Duration::from_secs(120);
/// How long a standby may be without the writer's log, which leaves time to restart it or to copy a small Redis server.
const STRANDED_GRACE: Duration = Duration::from_secs(30);

impl Daemon {
    /// Processes a round of probes, and retries the fences of servers that answer again.
    pub(crate) fn oversee_round(&mut self, round: &Round, now: Now) {
        let config = &self.setup.config;
        let name: &str = config.clusters.name(config.groups[round.group].cluster);
        let oversight = &mut self.oversight;
        let Some(database) = oversight.databases.get_mut(name) else { return };
        // A blind site would wrongly record all servers as unreachable.
        if self.senses.self_check.blind().is_some() || oversight.called.contains(name) {
            return;
        }
        let Some(news) = database.take_round(round, now.mono) else { return };
        oversight.role_changes += u64::from(news.changed);
        oversight.probed.insert(name.to_owned());
        if news.changed {
            self.engine.retry_restorations(name);
        }
        for server in news.returned {
            self.engine.retry_fences(name, &database.scope.op.nodes[server]);
        }
    }

    /// Acts on the rounds and outcomes since the last conclusion.
    pub(crate) fn oversee(&mut self, now: Now) {
        for cluster in std::mem::take(&mut self.oversight.called) {
            self.oversight.probed.remove(&cluster);
            if let Some(database) = self.oversight.databases.get_mut(&cluster) {
                database.call_ended(now.mono);
            }
        }
        for cluster in std::mem::take(&mut self.oversight.probed) {
            self.oversee_database(&cluster, now);
            self.update_protection(&cluster, now);
            self.evaluate_returns(&cluster, now);
        }
        for (key, value) in self.oversight.protection.unprotected.take_changes() {
            self.outbox.set(key, value.as_ref());
        }
        if self.decides() {
            self.report_losses(now);
            self.resolve_notified(now);
        }
        for (key, value) in self.oversight.take_changes() {
            self.remember(&key, value.as_ref());
        }
    }

    /// Adds the token of its cluster's last promotion to an operation.
    pub(crate) fn add_last_promotion(&self, op: &mut DatabaseOp) {
        op.promoted = self.oversight.history.last(&self.engine, &op.cluster).and_then(|last| last.token);
    }

    /// Drops the recorded promotions that the databases do not confirm.
    pub(crate) fn adopt_promotions(&mut self, found: &[Memory]) {
        for cluster in self.oversight.databases.keys() {
            self.oversight.history.adopt(&self.engine, cluster, found);
        }
    }

    /// The names of the databases that are watched.
    pub fn watched_databases(&self) -> impl Iterator<Item = &str> {
        self.oversight.databases.keys().map(String::as_str)
    }

    /// Whether an alert about a database is raised.
    pub fn has_database_alert(&self, cluster: &str, kind: AlertKind) -> bool {
        self.oversight.databases.get(cluster).is_some_and(|database| database.alerts.raised(kind).is_some())
    }

    fn oversee_database(&mut self, cluster: &str, now: Now) {
        let Some(database) = self.oversight.databases.get(cluster) else { return };
        let assessment = assess(&self.snapshot(database));
        let grace = AlertKind::ALL.map(|kind| (kind, self.grace(database, kind)));
        let restores = self.decides() && self.act_on(cluster, &assessment, now);
        let Some(database) = self.oversight.databases.get_mut(cluster).filter(|_| assessment.conclusive)
        else {
            return;
        };
        let grace = |kind| match grace.iter().find(|(of, _)| *of == kind) {
            // Operators must be notified of an undone fence, however soon it is restored.
            Some((_, grace)) if !(restores && kind == AlertKind::SeveralWriters) => *grace,
            _ => Duration::ZERO,
        };
        for change in database.alerts.update(&assessment.problems, grace, now) {
            let (what, words) = match change {
                AlertChange::Raised(kind) => {
                    let alert = self.database_alert(cluster, kind, now);
                    (DatabaseEvent::Alert(kind), alert.map(|alert| alert.message()).unwrap_or_default())
                }
                AlertChange::Resolved(kind) => (
                    DatabaseEvent::Resolved(kind),
                    describe::resolved(self.oversight.databases.get(cluster), cluster, kind),
                ),
            };
            self.events.push(Event::Database { cluster: cluster.to_owned(), what, words });
        }
        if self.decides() && self.setup.config.mode != Mode::Observe {
            AlertKind::ALL.into_iter().for_each(|kind| self.notify_of(cluster, kind, now));
        }
    }

    fn snapshot(&self, database: &Database) -> Snapshot {
        let op = &database.scope.op;
        let servers = op.nodes.iter().zip(database.probed()).map(|(node, probed)| Server {
            region: node.region.clone(),
            role: probed.role,
            fence_owed: self.engine.owes_fence(&op.cluster, node),
        });
        let last = self.oversight.history.last(&self.engine, &op.cluster);
        let round = database.replication();
        let mut stranded = round.stranded();
        // Before any move, the operator may have set standbys up in ways that the probes cannot follow. No standby should
        // follow a writer that the last promotion has replaced.
        let has_moved = last.map_or(op.sentinels.is_some(), |last| {
            round.only_writer().is_some_and(|writer| round.region(writer) == last.region)
        });
        stranded.retain(|at| has_moved && !self.is_rejoining(&op.cluster, database.region_of(*at)));
        let lowered = self.engine.restoration(&op.cluster).map(|(_, server)| server);
        Snapshot {
            stranded,
            commits_alone: op.nodes.iter().position(|node| Some(&node.target.address) == lowered),
            servers: servers.collect(),
            successor: last.map(|last| database.successor(last)),
            routes: self.routes(database),
            hidden_writer: database.has_hidden_writer(),
            spanning_patroni: op.spanning_patroni().is_some(),
            changing_roles: self.engine.holder(&op.cluster).is_some_and(|holder| holder.changes_roles),
            armed: self.engine.is_armed(),
            automation: self.view().gate() == Gate::Open,
        }
    }

    /// Where DNS sends the clients that must be able to write.
    fn routes(&self, database: &Database) -> Vec<Route> {
        let config = &self.setup.config;
        let writer = self.view().writer_of(database.scope.id);
        let services = database.scope.services.iter().filter(|_| config.mode != Mode::Observe);
        let routes = services.flat_map(|service| {
            let mut regions: Vec<RegionId> =
                self.traffic.choice(*service).into_iter().flat_map(|choice| choice.regions()).collect();
            // A policy may answer with standby regions on purpose, as long as it includes the writer's.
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

    /// How long a problem may last without an alert.
    fn grace(&self, database: &Database, kind: AlertKind) -> Duration {
        let scope = &database.scope;
        if self.oversight.notified.get(&notified_key(&scope.op.cluster, kind)).is_some() {
            return Duration::ZERO;
        }
        let is_moving = || {
            let mut watches = scope.workflows.iter().flat_map(|workflow| self.watches_of(*workflow));
            self.engine.holder(&scope.op.cluster).is_some_and(|holder| holder.runs && !holder.is_for_return)
                || watches.any(|watch| matches!(watch.state, TriggerState::Holding { .. }))
        };
        // The time in which a server may restart, and in which a trigger would notice that it has not.
        let cluster = &self.setup.config.clusters[scope.id];
        let restart = cluster.time_to_truth + cluster.schedule.interval * cluster.schedule.fall;
        match kind {
            AlertKind::NoWriter if is_moving() || scope.op.spanning_patroni().is_some() => {
                restart + MOVE_GRACE
            }
            AlertKind::NoWriter => restart + OUTAGE_GRACE,
            AlertKind::MisdirectedClients if is_moving() => MOVE_GRACE,
            // One of two writers has become unreachable. The new alert must begin before the old one ends.
            AlertKind::ReplacedWriter if database.alerts.raised(AlertKind::SeveralWriters).is_some() => {
                Duration::ZERO
            }
            AlertKind::MisdirectedClients | AlertKind::ReplacedWriter => OUTAGE_GRACE,
            AlertKind::StrandedStandbys if is_moving() => MOVE_GRACE,
            AlertKind::StrandedStandbys => STRANDED_GRACE,
            AlertKind::LoweredDurability => Duration::ZERO,
            AlertKind::SeveralWriters | AlertKind::UnfencedServers | AlertKind::Other => UNFENCED_GRACE,
        }
    }

    /// Keeps the recorded promotion current, and restores fences. Returns whether it has opened an obligation.
    fn act_on(&mut self, cluster: &str, assessment: &Assessment, now: Now) -> bool {
        let (history, engine) = (&mut self.oversight.history, &mut self.engine);
        let Some(database) = self.oversight.databases.get_mut(cluster) else { return false };
        let mut report =
            |what, words| self.events.push(Event::Database { cluster: cluster.to_owned(), what, words });
        history.keep(engine, cluster);
        let last = history.last(engine, cluster).cloned();
        engine.allow_restoring(
            cluster,
            last.as_ref().and_then(|last| last.token).filter(|_| assessment.may_restore),
        );
        let is_superseded = database.stays_superseded(assessment, now.mono);
        let Some(last) = last else { return false };
        if is_superseded {
            history.supersede(engine, cluster);
            report(DatabaseEvent::Superseded, describe::superseded(database, &last));
        }
        let mut fences = Vec::new();
        for server in database.take_restorable(&last, assessment, now.mono) {
            let owed = database.restoring_fence(&last, server);
            // Under Patroni one obligation covers all servers of a region.
            if !fences.contains(&owed.what) {
                fences.push(owed.what.clone());
                report(DatabaseEvent::FenceUndone, describe::undone(database, server, &last));
                engine.owe(
                    Subject::Stage { execution: last.execution.clone(), stage: last.stage.clone() },
                    owed,
                );
            }
        }
        !fences.is_empty()
    }

    /// Notifies the channels of an alert, unless this or an earlier leader has done so.
    fn notify_of(&mut self, cluster: &str, kind: AlertKind, now: Now) {
        let is_present = self.oversight.databases.get(cluster).is_some_and(|it| it.alerts.is_present(kind));
        let key = notified_key(cluster, kind);
        if !is_present || self.oversight.notified.get(&key).is_some() {
            return;
        }
        // The question of an open execution has already said that nobody can write.
        let holder = self.engine.holder(cluster).filter(|holder| !holder.is_for_return);
        let has_asked = holder.is_some_and(|holder| self.notices.has_asked(holder.id));
        if kind == AlertKind::NoWriter && has_asked {
            return;
        }
        let Some(alert) = self.database_alert(cluster, kind, now) else { return };
        let notified = Notified { cluster: cluster.to_owned(), kind, since: alert.since };
        self.announce(&notified.incident(), "raised", &alert.message(), false);
        self.oversight.notified.set(&key, Some(notified));
    }

    /// Notifies the channels of the alerts that have ended.
    fn resolve_notified(&mut self, now: Now) {
        let databases = &self.oversight.databases;
        let over = self.oversight.notified.iter().filter(|(_, Notified { cluster, kind, .. })| {
            databases.get(cluster).is_none_or(|database| database.alerts.is_resolved(*kind, now.mono))
        });
        let over = over.filter(|(_, notified)| notified.kind != AlertKind::Other);
        let over: Vec<Notified> = over.map(|(_, notified)| notified.clone()).collect();
        for notified in over {
            let Notified { cluster, kind, .. } = &notified;
            let message = describe::resolved(self.oversight.databases.get(cluster), cluster, *kind);
            self.announce(&notified.incident(), "resolved", &message, true);
            self.oversight.notified.set(&notified_key(cluster, *kind), None);
        }
    }
}

impl Notified {
    /// The key by which a channel matches the end of an alert with its beginning.
    fn incident(&self) -> String {
        format!("{}-{}-{}", self.cluster, self.kind.as_str(), self.since.strftime("%Y%m%dT%H%M%SZ"))
    }
}

fn notified_key(cluster: &str, kind: AlertKind) -> String {
    format!("{cluster}/{}", kind.as_str())
}
