//! Collects the conditions of all parts, and notifies the channels of those that begin or end.

mod narrator;

use std::cell::LazyCell;
use std::collections::BTreeSet;

use pointsman_base::Now;
use pointsman_config::Mode;
use pointsman_incident::condition::Condition;
use pointsman_incident::{IncidentView, is_unplanned_promotion};
use pointsman_store_protocol::StateKey;
use pointsman_workflow::{ExecutionView, State};

use self::narrator::DaemonNarrator;
use crate::daemon::Daemon;
use crate::databases::{AlertKind, DatabaseAlerts, StoppedWriters};
use crate::events::notice::Keeper;
use crate::findings::{failing_channels, site_blockers};
use crate::incidents::{Changes, FailoverStory, Incidents, Narrator as _, Reporter as _, SiteRole};
use crate::notifications::certificates::CertificateAlarm;
use crate::notifications::disarmed::DisarmedRoles;
use crate::notifications::failovers::UnrepairedFailovers;
use crate::notifications::outages::{LostRegions, LostServices, Outages, ServicesDown};
use crate::notifications::partial_faults::{SilentNameServers, UnmeasuredChecks, UnstableChecks};
use crate::notifications::site_blockers::SiteBlockers;
use crate::notifications::store_recovery::StoreRecovery;
use crate::notifications::store_space::StoreSpace;
use crate::notifications::{failover_conditions, failover_incident, failure_incident};
use crate::triggers::stall::StalledFailovers;
use crate::triggers::{BlockedReturns, BlockedTriggers, UnmovedClients};
use crate::workflows::rehearsals::RehearsalAlarm;

impl Daemon {
    /// One incident for each fault, those that affect clients first. The channels get the same.
    pub fn incidents(&self, now: Now) -> Vec<IncidentView> {
        let incidents = DaemonNarrator::new(self, now).incidents(None);
        incidents.into_iter().map(|it| it.view).collect()
    }

    /// Reviews everything but the alerts of databases.
    pub(super) fn review_incidents(&mut self, now: Now) {
        if self.setup.config.channels.is_empty() {
            return;
        }

        let mut incidents = std::mem::take(&mut self.incidents);
        let mut changes = Changes::default();
        self.review_clients(&mut incidents, &mut changes, now);
        self.review_partial_faults(&mut incidents, &mut changes, now);
        self.review_readiness(&mut incidents, &mut changes, now);
        self.incidents = incidents;
        self.announce(changes, now);
    }

    /// The record of an alert also spares a later process the alert's delay, so it is kept even if
    /// there is no channel.
    pub(super) fn review_database_alerts(&mut self, assessed: &[String], now: Now) {
        // This mode only resolves what an earlier one has opened.
        let is_observing = self.setup.config.mode == Mode::Observe;

        let role = self.site_role();
        let alerts = DatabaseAlerts {
            oversight: &self.oversight,
            engine: &self.engine,
            assessed: if is_observing { &[] } else { assessed },
            has_asked: &|execution| self.notices.has_asked(execution),
            now,
        };

        let mut changes = Changes::default();
        self.incidents.review(&alerts, role, now, &mut changes);
        self.announce(changes, now);
    }

    /// Queues the messages about executions that have ended. That about a failover begins an
    /// incident, which lasts until the old primary is a standby.
    pub(super) fn note_ended_executions(&mut self, ended: &[ExecutionView], now: Now) {
        let failovers = ended
            .iter()
            .filter(|it| it.state != State::Failed && is_unplanned_promotion(it));
        let failovers = Vec::from_iter(failovers.map(|it| (it, self.notices.has_asked(&it.id))));
        self.notices
            .note_ends(&self.setup, &mut self.storage, ended);

        for (view, has_asked) in failovers {
            let workflow = &view.workflow;
            let region = &view.deactivate;
            let mut outages = vec![
                Condition::Outage(workflow.clone(), region.clone()),
                Condition::BlockedTrigger(workflow.clone(), region.clone()),
            ];
            let databases = pointsman_incident::promoted_databases(view);
            outages.extend(
                databases.map(|it| Condition::DatabaseAlert(it.to_owned(), AlertKind::NoWriter)),
            );

            let story = FailoverStory {
                conditions: failover_conditions(view).collect(),
                outages,
                key: failover_incident(self.situation(), view),
                channels: self.notices.channels_awaiting_end(&self.setup, &view.id),
                // An operator who has answered a question gets no page about its result.
                paged_region: (!has_asked).then(|| region.clone()),
            };
            self.incidents.begin_failover(&story, now);
        }
        for view in ended.iter().filter(|view| view.state == State::Failed) {
            self.follow_failed_execution(view, now);
        }
        self.store_incidents();
    }

    /// The message about a failed execution is the page of its outage, so the end of that outage
    /// resolves it. If no client fails, an operator must close it.
    fn follow_failed_execution(&mut self, view: &ExecutionView, now: Now) {
        let outage = Condition::Outage(view.workflow.clone(), view.deactivate.clone());
        let clients = UnmovedClients {
            triggers: &self.triggers,
            planner: planner!(self),
            has_asked: &|_| false,
            now: now.mono,
        };
        if !clients.is_undecided(&outage) {
            return;
        }

        let story = FailoverStory {
            conditions: vec![outage],
            outages: Vec::new(),
            key: failure_incident(&view.id),
            channels: self.notices.channels_awaiting_end(&self.setup, &view.id),
            paged_region: Some(view.deactivate.clone()),
        };
        self.incidents.begin_failover(&story, now);
    }

    fn site_role(&self) -> SiteRole {
        if self.storage.decides() {
            SiteRole::Decides
        } else if self.situation().has_leader() {
            SiteRole::Follows
        } else {
            SiteRole::Alone
        }
    }

    /// Queues the notices about the changes, and the new state for the stores.
    fn announce(&mut self, changes: Changes, now: Now) {
        if !changes.is_empty() {
            let role = self.site_role();
            let mut incidents = std::mem::take(&mut self.incidents);
            let notices = incidents.notices(changes, &DaemonNarrator::new(self, now), role, now);
            self.incidents = incidents;
            self.emit(notices);
        }
        self.store_incidents();
    }

    fn store_incidents(&mut self) {
        for write in self.incidents.take_writes() {
            match write.keeper {
                Keeper::Leader => self.storage.remember(write.key, write.value.as_ref()),
                Keeper::Site => self.storage.write_local((write.key, write.value)),
            }
        }
    }

    /// Reviews what fails now, and what keeps a failover from ending that.
    fn review_clients(&self, incidents: &mut Incidents, changes: &mut Changes, now: Now) {
        let role = self.site_role();
        let planner = planner!(self);
        let setup = &*self.setup;
        let triggers = &self.triggers;

        let stalled = StalledFailovers {
            triggers,
            setup,
            now: now.mono,
        };
        let unmoved = UnmovedClients {
            triggers,
            planner,
            has_asked: &|execution| self.notices.has_asked(execution),
            now: now.mono,
        };
        incidents.review(&BlockedTriggers { triggers, setup }, role, now, changes);
        incidents.review(&BlockedReturns { triggers }, role, now, changes);
        incidents.review(&stalled, role, now, changes);
        incidents.review(&unmoved, role, now, changes);
        incidents.review(&UnrepairedFailovers(planner), role, now, changes);

        let stopped = StoppedWriters {
            oversight: &self.oversight,
            situation: planner.situation,
            now,
        };
        incidents.review(&stopped, role, now, changes);

        let outages = Outages {
            situation: planner.situation,
        };
        incidents.review(&ServicesDown(outages), role, now, changes);
        incidents.review(&LostRegions(outages), role, now, changes);
        incidents.review(&LostServices(outages), role, now, changes);
    }

    /// Reviews what is wrong although the regions count as healthy.
    fn review_partial_faults(&self, incidents: &mut Incidents, changes: &mut Changes, now: Now) {
        let role = self.site_role();
        let situation = self.situation();

        let name_servers = SilentNameServers {
            config: &self.setup.config,
            servers: &self.reported.name_servers,
            now,
        };
        incidents.review(&UnstableChecks::new(situation, now), role, now, changes);
        incidents.review(&UnmeasuredChecks { situation, now }, role, now, changes);
        incidents.review(&name_servers, role, now, changes);
    }

    /// Reviews what would prevent the next failover.
    fn review_readiness(&self, incidents: &mut Incidents, changes: &mut Changes, now: Now) {
        let role = self.site_role();
        let situation = self.situation();
        let config = &self.setup.config;

        let blockers = SiteBlockers {
            site: &config.site.name,
            obstacles: &|| {
                let mut all = site_blockers(observer!(self, now), &self.evacuations);
                all.extend(failing_channels(
                    self.notices.site_faults(config, &self.reported),
                ));
                all
            },
        };
        let store = StoreRecovery {
            sites: situation.sites,
        };
        let disarmed = DisarmedRoles {
            arming: &self.arming,
        };
        let certificates = CertificateAlarm::new(situation, &self.reported, now);
        incidents.review(&store, role, now, changes);
        incidents.review(&StoreSpace { situation }, role, now, changes);
        incidents.review(&disarmed, role, now, changes);
        incidents.review(&blockers, role, now, changes);
        incidents.review(&certificates, role, now, changes);

        let Some(rehearsed) = &self.reported.rehearsed else {
            return;
        };
        let traced = LazyCell::new(|| DaemonNarrator::new(self, now).incidents(None));
        let alarm = RehearsalAlarm {
            results: &rehearsed.rehearsals,
            unattended: &self.unattended,
            causes: &|condition| {
                let behind = traced.iter().filter(|it| it.conditions.contains(condition));
                let topics = behind.flat_map(|it| &it.topics).filter(|it| it.is_cause());
                BTreeSet::from_iter(topics.cloned())
            },
            now,
        };
        incidents.review(&alarm, role, now, changes);
    }

    /// Applies a change that the leader site has made to its incidents.
    pub(super) fn follow_incident(&mut self, key: StateKey<'_>) {
        if let StateKey::Other(name) = key
            && let Some(sites) = self.storage.sites()
            && !sites.leads()
        {
            self.incidents.follow(name, sites.value_text(key));
        }
    }

    /// Reads the leader site's incidents again, after this site's copy has been replaced.
    pub(super) fn reread_incidents(&mut self) {
        if let Some(sites) = self.storage.sites()
            && !sites.leads()
        {
            self.incidents.reread(&sites.state());
        }
    }
}
