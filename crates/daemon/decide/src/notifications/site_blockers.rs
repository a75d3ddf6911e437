//! Notifies the channels while a failover could not start, so that operators hear of it before the
//! outage.

mod sharing;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{GroupId, Health, Mono, Now, RegionId};
use pointsman_cluster::LinearizableResult;
use pointsman_config::Mode;
use pointsman_workflow::{ExecutionId, NodeRole};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::events::notice::{Notice, Recipients};
use crate::notifications::Notices;
use crate::situation::Situation;
use crate::storage::Storage;
use crate::triggers::Triggers;
use crate::view::reported::ReportedFacts;
use crate::workflows::evacuations::Evacuations;

/// The incidents that are open, in this site's own store.
const KEY: &str = "impediments";
const NOTIFY_AFTER: Duration = Duration::from_secs(60);
/// For blockers that clients suffer from. A site that has just started reaches etcd sooner.
const NOTIFY_SOON_AFTER: Duration = Duration::from_secs(5);
/// An agent that starts after its server can miss the first attempts.
const HARMLESS_ATTEMPTS: u32 = 2;
const REVIEW_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SiteBlocker {
    /// This site cannot write to its state directory.
    Disk,
    /// The health of this region, which a trigger would leave, is unknown.
    Unjudged(String),
    /// The heartbeat of this group gives no result.
    Heartbeat(String),
    /// A site cannot notify this channel.
    Channel(String),
    /// This site has missed a promotion, or is isolated and may have.
    Outdated,
    /// A promotion has not ended, and the writer's region is lost.
    Promotion,
    /// This workflow's attempts to rejoin this region keep failing.
    Rejoin(String, String),
    /// Services do not follow this database.
    Stranded(String),
    /// This workflow's own checks fail, and it shares its database.
    Tied(String),
    /// The same for many workflows of this database.
    ManyTied(String),
}

#[derive(Clone, Copy, Debug)]
enum State {
    Since(Mono),
    Notified,
    /// An earlier process has notified the channels, and this one may not have found the cause yet.
    Inherited,
}

/// What keeps this site from judging or acting.
#[derive(Debug, Default)]
pub(crate) struct SiteBlockers {
    present: BTreeMap<SiteBlocker, State>,
    next_review: Mono,
    first_review: Option<Mono>,
}

impl SiteBlockers {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let open = state
            .get(KEY)
            .and_then(|it| Vec::<SiteBlocker>::deserialize(it).ok())
            .unwrap_or_default();
        Self {
            present: open.into_iter().map(|it| (it, State::Inherited)).collect(),
            ..Self::default()
        }
    }

    fn open(&self) -> BTreeSet<SiteBlocker> {
        self.present
            .iter()
            .filter(|(_, it)| !matches!(it, State::Since(_)))
            .map(|(it, _)| it.clone())
            .collect()
    }

    pub(crate) fn keep(&self, storage: &mut Storage) {
        storage.set_local(KEY, Some(&self.open()).filter(|it| !it.is_empty()));
    }

    /// Returns whether an incident has begun or ended.
    #[must_use]
    pub(crate) fn review(
        &mut self,
        situation: Situation<'_>,
        (reported, triggers, evacuations): (&ReportedFacts, &Triggers, &Evacuations),
        delivery: &Notices,
        time: Now,
    ) -> (Vec<Notice>, bool) {
        let now = time.mono;
        if now < self.next_review {
            return (Vec::new(), false);
        }

        let mut notices = Vec::new();
        let before = self.open();
        self.next_review = now + REVIEW_EVERY;
        let site = &situation.setup.config.site.name;
        let mut earlier = std::mem::take(&mut self.present);
        let faults = delivery
            .site_faults(&situation.setup.config, reported)
            .into_iter()
            .rev();
        let channels: BTreeMap<_, _> = faults
            .filter_map(|it| {
                Some((
                    SiteBlocker::Channel(it.channel?),
                    format!("at {}, {}", it.site, it.why),
                ))
            })
            // A site that has lost the lead still reports the end of what it has raised.
            .filter(|(it, _)| {
                situation.storage.decides()
                    || matches!(earlier.get(it), Some(State::Notified | State::Inherited))
            })
            .collect();
        for (site_blocker, why) in situation
            .site_blockers(time)
            .into_iter()
            .chain(channels)
            .chain(situation.sharing_site_blockers(triggers, evacuations, time))
        {
            let state = match earlier.remove(&site_blocker).unwrap_or(State::Since(now)) {
                State::Since(since) if now.since(since) >= site_blocker.notify_after() => {
                    notices.push(site_blocker.notice(
                        site,
                        &site_blocker.describe(site, &why),
                        false,
                    ));
                    State::Notified
                }
                State::Inherited => State::Notified,
                state => state,
            };
            self.present.insert(site_blocker, state);
        }

        let is_starting = now.since(*self.first_review.get_or_insert(now)) < NOTIFY_AFTER;
        for (ended, state) in earlier {
            match state {
                State::Since(_) => {}
                State::Inherited if is_starting => drop(self.present.insert(ended, state)),
                State::Inherited | State::Notified => {
                    notices.push(ended.notice(site, &ended.describe_end(site), true));
                }
            }
        }

        (notices, before != self.open())
    }
}

impl SiteBlocker {
    fn notify_after(&self) -> Duration {
        match self {
            Self::Outdated | Self::Stranded(_) | Self::Tied(_) | Self::ManyTied(_) => {
                NOTIFY_SOON_AFTER
            }
            _ => NOTIFY_AFTER,
        }
    }

    fn notice(&self, site: &str, message: &str, has_ended: bool) -> Notice {
        let state = if has_ended { "resolved" } else { "raised" };
        let notice = Notice::new(&self.incident(site), state, message, has_ended);
        match self {
            Self::Stranded(cluster) | Self::ManyTied(cluster) => notice.for_database(cluster),
            Self::Tied(workflow) | Self::Rejoin(workflow, _) => notice.for_workflow(workflow),
            Self::Channel(channel) => Notice {
                recipients: Recipients::Except(channel.clone()),
                ..notice
            },
            _ => notice,
        }
    }

    fn incident(&self, site: &str) -> String {
        match self {
            Self::Channel(channel) => format!("channel-{channel}"),
            Self::Disk => format!("disk-{site}"),
            Self::Rejoin(workflow, region) => format!("rejoin-{workflow}-{region}-{site}"),
            Self::Stranded(cluster) => format!("stranded-{cluster}-{site}"),
            Self::Tied(workflow) => format!("tied-{workflow}-{site}"),
            Self::ManyTied(cluster) => format!("many-tied-{cluster}-{site}"),
            Self::Outdated => format!("outdated-{site}"),
            Self::Promotion => format!("promotion-{site}"),
            Self::Unjudged(region) => format!("unjudged-{region}-{site}"),
            Self::Heartbeat(group) => format!("heartbeat-{group}-{site}"),
        }
    }

    fn describe(&self, site: &str, why: &str) -> String {
        match self {
            Self::Channel(channel) => {
                format!("Questions and alerts may not reach the channel `{channel}`: {why}")
            }
            Self::Stranded(_) | Self::Tied(_) | Self::ManyTied(_) => why.to_owned(),
            Self::Rejoin(_, region) => {
                format!("{region} may have no standby for the next failover: {why}")
            }
            Self::Promotion => format!("Clients are still waiting for a failover: {why}"),
            Self::Outdated => format!("Clients that reach only {site} fail: {why}"),
            Self::Disk => format!(
                "Failovers and orders at {site} are at risk, because it cannot store its state: \
                 {why}"
            ),
            Self::Unjudged(region) => format!(
                "An outage of {region} may start no failover, because {site} cannot determine its \
                 health: {why}"
            ),
            Self::Heartbeat(group) => format!(
                "Writes to `{group}` may fail without starting a failover, because the heartbeat \
                 of {site} does not pass: {why}"
            ),
        }
    }

    fn describe_end(&self, site: &str) -> String {
        match self {
            Self::Channel(channel) => format!("The channel `{channel}` no longer fails."),
            Self::Rejoin(workflow, region) => {
                format!("{site} no longer retries `{workflow}` for {region}.")
            }
            Self::Promotion => format!("{site} no longer waits for a promotion."),
            Self::Stranded(name) | Self::Tied(name) | Self::ManyTied(name) => {
                format!("{site} no longer waits for an order to move `{name}`.")
            }
            Self::Outdated => format!("{site} answers all services again."),
            Self::Disk => format!("{site} stores its state again."),
            Self::Unjudged(region) => {
                format!("{site} no longer waits to learn the health of {region}.")
            }
            Self::Heartbeat(group) => {
                format!("{site} no longer waits for a heartbeat of `{group}`.")
            }
        }
    }
}

impl Situation<'_> {
    fn site_blockers(&self, now: Now) -> Vec<(SiteBlocker, String)> {
        let config = &self.setup.config;
        let disk = self.storage.disk_trouble();
        let mut all = Vec::from_iter(disk.map(|why| (SiteBlocker::Disk, why.to_owned())));
        all.extend(
            self.describe_doubted_dials()
                .map(|why| (SiteBlocker::Outdated, why)),
        );

        // One site's doubt is harmless while the others agree, and only the leader knows whether
        // they do.
        if self.storage.decides() && config.mode == Mode::Act {
            for (region, own) in self.health_tracker.regions.iter() {
                // A loss that this site sees is reported as a stalled failover.
                if self.agreed(region).is_current()
                    || self
                        .agreement()
                        .consensus(region)
                        .is_some_and(|it| it.sites >= config.evidence)
                    || own.known_health().is_some_and(Health::is_bad)
                    || !self.would_leave(region)
                {
                    continue;
                }

                let why = if own.unknown_since().is_some() {
                    own.why()
                } else {
                    self.agreed(region).why()
                };
                all.push((
                    SiteBlocker::Unjudged(config.regions.name(region).to_string()),
                    why.to_string(),
                ));
            }

            let heartbeats = config.groups.ids().filter_map(|id| {
                let why = self.heartbeat_trouble(id)?;
                Some((
                    SiteBlocker::Heartbeat(config.groups.name(id).to_string()),
                    why,
                ))
            });
            all.extend(heartbeats);
            all.extend(
                self.awaited_promotion(now)
                    .map(|why| (SiteBlocker::Promotion, why)),
            );
            all.extend(
                self.engine
                    .open()
                    .iter()
                    .filter_map(|id| self.failing_rejoin(id, now)),
            );
        }

        all
    }

    /// The attempts of a stage may take many minutes, and its failure is reported only after the
    /// last one.
    fn awaited_promotion(&self, now: Now) -> Option<String> {
        let mut clusters = self.setup.config.clusters.names();
        clusters.find_map(|cluster| self.awaited_promotion_of(cluster, now))
    }

    fn awaited_promotion_of(&self, cluster: &str, now: Now) -> Option<String> {
        let holder = self.engine.holder(cluster)?;
        let id = holder.id;
        let plan = self.engine.plan(id)?;
        if !holder.runs || !holder.changes_roles || plan.only_rejoins() {
            return None;
        }

        let source = self.setup.config.regions.id(&plan.deactivate)?;
        let health = self
            .for_triggers_of(&plan.workflow)
            .agreed(source)
            .last_health();
        if !health.is_bad() {
            return None;
        }

        let failure = match self.last_failure_of(id, now) {
            Some(why) => format!("The last attempt reported: {}.", why.trim_end_matches('.')),
            None if self.is_replication_broken(cluster, &plan.deactivate, &plan.activate) => {
                format!(
                    "That server receives nothing from {source}. Repair the replication, or stop the \
                 database server in {source} and give up the commits that only it has.",
                    source = plan.deactivate
                )
            }
            None => "Read that server's log.".to_owned(),
        };
        Some(format!(
            "{id} has not promoted `{cluster}` in {} yet. {failure} For details, run `pointsman \
             workflow show {id}`.",
            plan.activate
        ))
    }

    /// Whether the primary in `from` answers, and all servers in `to` are standbys that do not
    /// stream.
    fn is_replication_broken(&self, cluster: &str, from: &str, to: &str) -> bool {
        let Some(topology) = self.databases.get(cluster).and_then(|it| it.topology()) else {
            return false;
        };

        let is_primary =
            |server| matches!(topology.role(server), NodeRole::Writer | NodeRole::Fenced);
        let is_detached =
            |server| topology.role(server) == NodeRole::Standby && !topology.is_streaming(server);
        topology.in_region(from).any(is_primary) && topology.in_region(to).all(is_detached)
    }

    /// What the stage that an execution is retrying has last reported.
    fn last_failure_of(&self, id: &ExecutionId, now: Now) -> Option<String> {
        let stages = self.engine.execution(&id.0, now)?.stages;
        let retried = stages
            .into_iter()
            .find(|stage| stage.attempts > 0 && stage.ended.is_none() && !stage.why.is_empty())?;
        Some(retried.why)
    }

    fn failing_rejoin(&self, id: &ExecutionId, now: Now) -> Option<(SiteBlocker, String)> {
        self.engine.plan(id).filter(|plan| plan.only_rejoins())?;

        // A question has its own message.
        let view = self
            .engine
            .execution(&id.0, now)
            .filter(|it| it.decisions.is_empty())?;
        let stage = view
            .stages
            .iter()
            .find(|it| it.attempts > HARMLESS_ATTEMPTS && it.ended.is_none())?;
        let why = format!(
            "it has not rejoined in {} attempts. `pointsman workflow show {id}` says why.",
            stage.attempts
        );
        Some((SiteBlocker::Rejoin(view.workflow, view.activate), why))
    }

    fn heartbeat_trouble(&self, group: GroupId) -> Option<String> {
        let config = &self.setup.config;
        config.clusters[config.groups[group].cluster]
            .kind
            .heartbeat()?;
        self.blocker_to_heartbeats().or_else(|| {
            match &self.health_tracker.groups[group].proof.as_ref()?.result {
                LinearizableResult::Unmeasured(why) => Some(why.clone()),
                _ => None,
            }
        })
    }

    /// Whether the loss of a region would have to start a workflow.
    fn would_leave(&self, region: RegionId) -> bool {
        self.setup
            .workflows
            .iter()
            .zip(&self.setup.config.workflows)
            .any(|(workflow, workflow_entry)| {
                workflow_entry
                    .when
                    .iter()
                    .any(|trigger| trigger.region == region && trigger.leaves())
                    && self
                        .still_in(workflow, region)
                        .is_none_or(|still| !still.is_empty())
            })
    }
}
