//! What the probes of a site find.

use std::time::Duration;

use pointsman_base::{CheckId, GroupId};
use pointsman_check::{Sample, Target};
use pointsman_cluster::{DatabaseFacts, Facts, Linearizable, LinearizableResult, NodeView, Round};
use pointsman_config::{CheckKind, Config};
use pointsman_sim::{SiteInput, World};

use super::layout::{EU, US};
use super::network::Node;
use super::process::ProcessId;
use super::{Fault, Installation};

/// The round trips of a probe: TCP, TLS and a request.
const ROUND_TRIPS: u32 = 3;
/// How long a round waits for a server that is known to be silent.
const ROUND_GRACE: Duration = Duration::from_millis(250);
/// A heartbeat that has waited this long counts as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(15);

impl Installation {
    pub(super) fn probe(&mut self, site: usize, process: ProcessId, target: Target) {
        let config = std::sync::Arc::clone(&self.sites[site].setup.config);
        let began = self.clock_of(site).mono;

        let (took, result) = match target {
            Target::Check(check) => {
                let sample = self.sample(site, &config, check);
                (sample.took, SiteInput::Sample(began, Box::new(sample)))
            }
            Target::Group(group) => {
                let round = self.round(site, &config, group);
                (round.took, SiteInput::Round(began, Box::new(round)))
            }
        };

        // A reload ends the probes that are under way.
        self.after(took, move |it| {
            if std::sync::Arc::ptr_eq(&config, &it.sites[site].setup.config) {
                it.give_to_site(process, result);
            }
        });
    }

    fn probe_takes(&self, site: usize, host: Node) -> Duration {
        self.delay(Node::Site(site), host) * 2 * ROUND_TRIPS
    }

    fn sample(&self, site: usize, config: &Config, id: CheckId) -> Sample {
        let check = &config.checks[id];
        let region = check.region.map_or(EU, |region| region.0 as usize);
        let is_mistyped =
            matches!(&check.kind, CheckKind::Http(http) if http.url.path() == "/missing");
        let lacks_writer =
            self.conditions.web_needs_writer && !self.is_open(EU) && !self.is_open(US);

        let mut took = self.probe_takes(site, Node::Web(region));
        let finding = if self.has(Fault::Unmeasured(site)) {
            "unknown: no socket"
        } else if !self.are_linked(Node::Site(site), Node::Web(region)) {
            took = check.schedule.timeout;
            "silent: timeout"
        } else if self.has(Fault::Throttled(region)) {
            "unknown: status 429"
        } else if is_mistyped {
            "error: status 404"
        } else if self.has(Fault::ApplicationFails(region)) || lacks_writer {
            "error: status 503"
        } else {
            "pass"
        };

        let mut world = World::default();
        world.check(config.checks.name(id), finding);
        Sample {
            took,
            ..world.sample(config, id)
        }
    }

    fn round(&mut self, site: usize, config: &Config, group: GroupId) -> Round {
        let views = Vec::from([EU, US].map(|region| self.view(site, region)));
        let is_silent = |region: &usize| matches!(views[*region], NodeView::Silent(_));

        let answering = [EU, US].into_iter().filter(|region| !is_silent(region));
        let last_answer = answering
            .map(|region| self.probe_takes(site, Node::Database(region)))
            .max();
        let cluster = &config.clusters[config.groups[group].cluster];
        let timeout = cluster.schedule.timeout;

        // With `failover_after`, a round does not wait for a server that has timed out twice.
        let mut is_awaited = false;
        for region in [EU, US] {
            let since = &mut self.sites[site].silent_since[region];
            *since = is_silent(&region).then(|| since.unwrap_or(self.now));
            is_awaited |= since.is_some_and(|since| {
                let is_known = self.now.since(since) > 2 * timeout + cluster.schedule.interval;
                !is_known || cluster.failover_after.is_none()
            });
        }
        let took = match last_answer {
            Some(last) if !is_awaited && [EU, US].iter().any(is_silent) => last + ROUND_GRACE,
            Some(last) if !is_awaited => last,
            _ => timeout,
        };

        Round {
            took,
            waited: last_answer.map_or(Duration::ZERO, |last| took.saturating_sub(last)),
            linearizable: self.sites[site].heartbeat.clone(),
            ..Round::of(group, views)
        }
    }

    /// What a probe of a site finds at a server.
    pub fn view(&self, site: usize, region: usize) -> NodeView {
        if self.has(Fault::Unmeasured(site)) {
            NodeView::Unmeasured("no socket".to_owned())
        } else if !self.are_linked(Node::Site(site), Node::Database(region)) {
            NodeView::Silent("no answer".to_owned())
        } else if !self.cluster.servers[region].is_running() {
            NodeView::Refused("connection refused".to_owned())
        } else if self.is_server_frozen(region) {
            NodeView::Silent("no answer".to_owned())
        } else {
            NodeView::Answered(Facts::Database(self.facts(region)))
        }
    }

    fn facts(&self, region: usize) -> DatabaseFacts {
        let mut facts = self.cluster.facts(region, self.cluster.probed_role(region));
        if self.conditions.is_mariadb && !facts.standby {
            let uptime = self.now.since(self.hosts[region].started_at);
            facts.uptime = Some(Duration::from_secs(uptime.as_secs()));

            let record = self.cluster.state(region).record;
            if facts.fenced && !record.is_some_and(|record| record.is_fence()) {
                facts.trouble = Some("is read-only, as after a restart".to_owned());
            }
        }
        facts
    }

    /// Commits a heartbeat at a server that has just answered as the writer.
    pub(super) fn send_heartbeat(&mut self, site: usize, member: usize) {
        let hangs_since = self.began(Fault::DiskHang(member));
        let result = if !matches!(self.view(site, member), NodeView::Answered(_)) {
            LinearizableResult::Unmeasured("no answer".to_owned())
        } else if hangs_since.is_some_and(|since| self.now.since(since) >= HANGS_AFTER) {
            LinearizableResult::Hung
        } else if self.is_open(member) {
            LinearizableResult::Passed
        } else {
            LinearizableResult::Unmeasured("no answer".to_owned())
        };

        self.heartbeat_senders.insert(site);
        self.sites[site].heartbeat = Some(Linearizable {
            at: self.clock_of(site).mono,
            member,
            result,
        });
    }
}
