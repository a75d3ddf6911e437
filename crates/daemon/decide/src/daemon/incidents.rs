//! Collects the conditions of all parts, and notifies the channels of those that begin or end.

use pointsman_base::Now;
use pointsman_config::Mode;
use pointsman_store_protocol::StateKey;

use crate::daemon::Daemon;
use crate::databases::DatabaseAlerts;
use crate::events::notice::{Keeper, Notice};
use crate::incidents::SiteRole;
use crate::notifications::certificates::CertificateAlarm;
use crate::notifications::channels_for;
use crate::notifications::disarmed::DisarmedRoles;
use crate::notifications::outages::{LostRegions, LostServices, Outages, ServicesDown};
use crate::notifications::site_blockers::SiteBlockers;
use crate::notifications::store_recovery::StoreRecovery;
use crate::triggers::stall::StalledFailovers;
use crate::triggers::{BlockedReturns, BlockedTriggers};
use crate::workflows::rehearsals::RehearsalAlarm;

impl Daemon {
    /// Reviews everything but the alerts of databases.
    pub(super) fn review_incidents(&mut self, now: Now) {
        if self.setup.config.channels.is_empty() {
            return;
        }

        let role = self.site_role();
        let mut notices = self.review_failovers(role, now);
        notices.extend(self.review_outages(role, now));

        let certificates = CertificateAlarm::new(situation!(self), &self.reported, now);
        notices.extend(self.incidents.review(&certificates, role, now));
        self.announce(notices);
    }

    /// The record of an alert also spares a later process the alert's delay, so it is kept even if
    /// there is no channel.
    pub(super) fn review_database_alerts(&mut self, assessed: &[String], now: Now) {
        // This mode only resolves what an earlier one has opened.
        let is_observing = self.setup.config.mode == Mode::Observe;

        let role = self.site_role();
        let planner = planner!(self);
        let alerts = DatabaseAlerts {
            oversight: &self.oversight,
            engine: &self.engine,
            assessed: if is_observing { &[] } else { assessed },
            has_asked: &|execution| self.notices.has_asked(execution),
            explain: &|cluster, kind| planner.explain_alert(cluster, kind, now),
            now,
        };

        let notices = self.incidents.review(&alerts, role, now);
        self.announce(notices);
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

    /// Queues the notices of a review, and its changes for the stores.
    fn announce(&mut self, notices: Vec<Notice>) {
        for notice in notices.iter().filter(|notice| notice.lasts) {
            if let Some(channels) = channels_for(&self.setup, &notice.recipients) {
                self.incidents.note_audience(&notice.incident, channels);
            }
        }
        self.emit(notices);

        for write in self.incidents.take_writes() {
            match write.keeper {
                Keeper::Leader => self.storage.remember(write.key, write.value.as_ref()),
                Keeper::Site => self.storage.write_local((write.key, write.value)),
            }
        }
    }

    /// Reviews what prevents a failover now, and what would prevent the next one.
    fn review_failovers(&mut self, role: SiteRole, now: Now) -> Vec<Notice> {
        let planner = planner!(self);
        let situation = planner.situation;
        let triggers = &self.triggers;
        let incidents = &mut self.incidents;

        let blocked = BlockedTriggers {
            triggers,
            planner,
            now,
        };
        let stalled = StalledFailovers {
            triggers,
            planner,
            now,
        };
        let store = StoreRecovery {
            sites: situation.sites,
            now,
        };
        let site_blockers = SiteBlockers {
            planner,
            reported: &self.reported,
            triggers,
            evacuations: &self.evacuations,
            notices: &self.notices,
            now,
        };

        let mut notices = incidents.review(&blocked, role, now);
        notices.extend(incidents.review(&BlockedReturns { triggers, now }, role, now));
        notices.extend(incidents.review(&stalled, role, now));
        notices.extend(incidents.review(&store, role, now));
        notices.extend(incidents.review(&DisarmedRoles { situation, now }, role, now));
        notices.extend(incidents.review(&site_blockers, role, now));

        if let Some(rehearsed) = &self.reported.rehearsed {
            let alarm = RehearsalAlarm {
                setup: situation.setup,
                results: &rehearsed.rehearsals,
                unattended: &self.unattended,
                now,
            };
            notices.extend(incidents.review(&alarm, role, now));
        }
        notices
    }

    /// Reviews the changes of health that channels have subscribed to.
    fn review_outages(&mut self, role: SiteRole, now: Now) -> Vec<Notice> {
        let outages = Outages {
            situation: situation!(self),
            now,
        };

        let incidents = &mut self.incidents;
        let mut notices = incidents.review(&ServicesDown(outages), role, now);
        notices.extend(incidents.review(&LostRegions(outages), role, now));
        notices.extend(incidents.review(&LostServices(outages), role, now));
        notices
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
