//! Everything that can open an incident, and the rules that differ between them.

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::Subscription;
use serde::{Deserialize, Serialize};

use crate::events::database::AlertKind;
use crate::events::notice::Recipients;

/// A process that has just started, or begun to lead, gets this long to find a condition again.
const FINDS_WITHIN: Duration = Duration::from_secs(60);

/// Something that is wrong for a time. It is stored, so the names and the forms must not change.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Condition {
    /// This database has this alert.
    DatabaseAlert(String, AlertKind),
    /// The next outage would go worse than usual for this workflow.
    Unready(String),
    /// This workflow cannot start for the loss of this region.
    BlockedTrigger(String, String),
    /// This workflow cannot start for the return of a region to a database.
    BlockedReturn {
        workflow: String,
        cluster: String,
        region: String,
    },
    /// This site sees this region lost, and this workflow has not moved its clients.
    Stall(String, String),
    /// The shared store has lost state.
    StoreBehind,
    /// Role changes are disarmed.
    Disarmed,
    /// Certificates between the hosts expire soon, or have expired.
    Certificates,

    /// This region fails.
    RegionLost(String),
    /// This service fails in this region, which works for other services.
    ServiceLost(String, String),
    /// The clients of this service get no region that works.
    ServiceDown(String),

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

/// The part that reports a [`Condition`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Source {
    Databases,
    Rehearsals,
    Triggers,
    Returns,
    Stalls,
    Store,
    Arming,
    Certificates,
    Regions,
    ServicesInRegions,
    Services,
    SiteBlockers,
}

/// Which of the sites that share a store announces a [`Condition`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    Leader,
    /// The leader, or every site that has been without one for some time.
    LeaderOrLoneSite,
    /// The site that finds it. It needs neither a leader nor the shared store for that.
    EachSite,
}

impl Condition {
    pub(super) fn source(&self) -> Source {
        match self {
            Self::DatabaseAlert(..) => Source::Databases,
            Self::Unready(_) => Source::Rehearsals,
            Self::BlockedTrigger(..) => Source::Triggers,
            Self::BlockedReturn { .. } => Source::Returns,
            Self::Stall(..) => Source::Stalls,
            Self::StoreBehind => Source::Store,
            Self::Disarmed => Source::Arming,
            Self::Certificates => Source::Certificates,
            Self::RegionLost(_) => Source::Regions,
            Self::ServiceLost(..) => Source::ServicesInRegions,
            Self::ServiceDown(_) => Source::Services,
            Self::Disk
            | Self::Unjudged(_)
            | Self::Heartbeat(_)
            | Self::Channel(_)
            | Self::Outdated
            | Self::Promotion
            | Self::Rejoin(..)
            | Self::Stranded(_)
            | Self::Tied(_)
            | Self::ManyTied(_) => Source::SiteBlockers,
        }
    }

    pub(super) fn owner(&self) -> Owner {
        match self {
            Self::Stall(..) | Self::StoreBehind | Self::Disk | Self::Outdated => Owner::EachSite,
            Self::RegionLost(_) | Self::ServiceLost(..) | Self::ServiceDown(_) => {
                Owner::LeaderOrLoneSite
            }
            // Expired certificates cut the sites off from etcd, so that none leads.
            Self::Certificates => Owner::LeaderOrLoneSite,
            _ => Owner::Leader,
        }
    }

    pub(super) fn recipients(&self) -> Recipients {
        match self {
            Self::DatabaseAlert(cluster, _) | Self::Stranded(cluster) | Self::ManyTied(cluster) => {
                Recipients::Database(cluster.clone())
            }
            Self::BlockedTrigger(workflow, _)
            | Self::BlockedReturn { workflow, .. }
            | Self::Stall(workflow, _)
            | Self::Rejoin(workflow, _)
            | Self::Tied(workflow) => Recipients::Workflow(workflow.clone()),
            Self::Channel(channel) => Recipients::Except(channel.clone()),
            Self::RegionLost(_) | Self::ServiceLost(..) => {
                Recipients::Subscribers(Subscription::Health)
            }
            Self::ServiceDown(_) => Recipients::Subscribers(Subscription::Outages),
            _ => Recipients::General,
        }
    }

    /// The incident of a blocker that this site has announced; `None` for other conditions.
    pub(crate) fn incident_of_blocker(&self, site: &str) -> Option<String> {
        Some(match self {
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
            _ => return None,
        })
    }

    /// The incident of an alert about a database.
    pub(crate) fn incident_of_alert(cluster: &str, kind: AlertKind, since: Timestamp) -> String {
        let since = since.strftime("%Y%m%dT%H%M%SZ");
        format!("{cluster}-{}-{since}", kind.as_str())
    }
}

impl Source {
    /// The shortest time between two reviews. Questions and the alerts of databases never wait.
    pub(super) fn review_every(self) -> Duration {
        match self {
            Self::Databases
            | Self::Triggers
            | Self::Returns
            | Self::Stalls
            | Self::Store
            | Self::Arming => Duration::ZERO,
            Self::Regions | Self::ServicesInRegions | Self::Services | Self::SiteBlockers => {
                Duration::from_secs(1)
            }
            Self::Certificates => Duration::from_secs(2),
            Self::Rehearsals => Duration::from_secs(10),
        }
    }

    /// How long a condition must stay away before it counts as ended.
    pub(super) fn resolves_after(self, is_inherited: bool) -> Duration {
        match self {
            // Longer than the time between two tests, so that one good test ends no incident.
            Self::Rehearsals => Duration::from_secs(70),
            // A region that flaps stays one incident.
            Self::Regions | Self::ServicesInRegions | Self::Services => Duration::from_secs(120),
            // The alerts have their own delay, which also covers a start.
            Self::Databases => Duration::ZERO,
            _ if is_inherited => FINDS_WITHIN,
            _ => Duration::ZERO,
        }
    }

    /// Set if conditions that are due together share one incident. Those that would be due within
    /// this time are included, because the checks of many services fail one after the other.
    pub(super) fn group_window(self) -> Option<Duration> {
        match self {
            Self::Rehearsals => Some(Duration::ZERO),
            Self::ServicesInRegions | Self::Services => Some(Duration::from_secs(7)),
            _ => None,
        }
    }

    /// Whether the delay of a condition continues while it is undecided. A trigger that alternates
    /// between its hold-down and a block would otherwise never be announced.
    pub(super) fn waits_while_undecided(self) -> bool {
        self == Self::Triggers
    }

    /// Whether the channels hear that some conditions of an incident have ended while others last.
    pub(super) fn announces_improvements(self) -> bool {
        self == Self::Rehearsals
    }
}
