//! Gathers the findings of all parts, and has their incidents written.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use pointsman_base::Now;
use pointsman_incident::condition::Condition;
use pointsman_incident::findings::Obstacle;
use pointsman_incident::{IncidentText, TracedIncident, trace};
use pointsman_sites::Sites;

use crate::daemon::Daemon;
use crate::findings::{Observer, Scope, failing_channels, is_worth_showing, risks, site_blockers};
use crate::incidents::{Ending, Narrator, recipients_of};
use crate::notifications::channels_for;
use crate::notifications::store_space::StoreSpace;

/// The daemon at one moment, as the source of all texts about incidents.
pub(super) struct DaemonNarrator<'a> {
    daemon: &'a Daemon,
    observer: Observer<'a>,
    /// Finding them goes through all workflows, and each team's channel needs them.
    obstacles: OnceCell<Vec<Obstacle>>,
}

impl<'a> DaemonNarrator<'a> {
    pub fn new(daemon: &'a Daemon, now: Now) -> Self {
        Self {
            daemon,
            observer: observer!(daemon, now),
            obstacles: OnceCell::new(),
        }
    }

    fn find_obstacles(&self) -> Vec<Obstacle> {
        let daemon = self.daemon;
        let now = self.observer.now;

        // These come first, because they explain several of the others.
        let mut all = Vec::new();
        if let Some(why) = daemon.storage.sites().and_then(Sites::overdue_recovery) {
            all.push(Obstacle::StoreBehind {
                why: why.to_owned(),
            });
        }
        let situation = daemon.situation();
        all.extend(StoreSpace { situation }.obstacle());
        if let Some(why) = daemon.arming.disarmed_because() {
            all.push(Obstacle::Disarmed {
                why: why.to_owned(),
            });
        }

        all.extend(site_blockers(self.observer, &daemon.evacuations));
        all.retain(|obstacle| is_worth_showing(obstacle, &daemon.engine, now));

        let faults = daemon
            .notices
            .site_faults(&daemon.setup.config, &daemon.reported);
        all.extend(failing_channels(faults));

        let expiring = daemon.expiring_certificates(now);
        if let Some(ends) = expiring.first_expiry() {
            let holders = expiring.holders().into_iter().map(str::to_owned).collect();
            all.push(Obstacle::Certificates { holders, ends });
        }
        all
    }
}

impl Narrator for DaemonNarrator<'_> {
    fn channels(&self, condition: &Condition) -> Option<BTreeSet<String>> {
        channels_for(&self.daemon.setup, &recipients_of(condition))
    }

    fn general_channels(&self) -> &BTreeSet<String> {
        &self.daemon.setup.config.general_channels
    }

    fn is_team_channel(&self, channel: &str) -> bool {
        let config = &self.daemon.setup.config;
        let hears_of_all = config.subscriptions.contains_key(channel)
            && !config.team_only_channels.contains(channel);
        !config.general_channels.contains(channel) && !hears_of_all
    }

    fn incidents(&self, team_channel: Option<&str>) -> Vec<TracedIncident> {
        let daemon = self.daemon;
        let setup = &daemon.setup;
        let obstacles = self.obstacles.get_or_init(|| self.find_obstacles());

        if let Some(channel) = team_channel {
            let mut findings = self.observer.findings(&Scope::of_channel(setup, channel));
            let concerns_team = |obstacle: &&Obstacle| {
                let channels = self.channels(&obstacle.condition());
                channels.is_some_and(|channels| channels.contains(channel))
            };
            findings.obstacles = obstacles.iter().filter(concerns_team).cloned().collect();
            return trace(&findings);
        }

        let mut findings = self.observer.findings(&Scope::everything(setup));
        findings.obstacles.clone_from(obstacles);
        findings.lost_sites = self.observer.lost_sites(&daemon.site_views());
        if !findings.lost_sites.is_empty() {
            findings.exposure = daemon.oversight.exposure(daemon.situation());
        }
        let name_servers = &daemon.reported.name_servers;
        findings.name_servers = name_servers.silent(&setup.config, self.observer.now);
        if let Some(rehearsed) = &daemon.reported.rehearsed {
            findings.risks = risks(setup, &rehearsed.rehearsals, &daemon.unattended);
        }
        trace(&findings)
    }

    fn page(&self, text: &IncidentText) -> String {
        let console = self.daemon.setup.config.console_url.as_ref();
        text.page(console.map(|url| format!("{url}#/problems")).as_deref())
    }

    fn ending(&self, ended: &[Condition]) -> Option<Ending> {
        self.observer.ending(ended, &self.daemon.reported)
    }
}
