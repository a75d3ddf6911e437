//! Who reports each condition, and the rules for notifications that differ between them.

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::Subscription;
use pointsman_incident::condition::Condition;

use crate::events::database::AlertKind;
use crate::events::notice::{Concerns, Recipients};

/// A process that has just started, or begun to lead, gets this long to find a condition again.
const FINDS_WITHIN: Duration = Duration::from_secs(60);

/// The part that reports a [`Condition`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Source {
    Databases,
    Rehearsals,
    Triggers,
    Returns,
    Stalls,
    Outages,
    Failovers,
    Guards,
    Store,
    StoreSpace,
    Arming,
    Certificates,
    Regions,
    ServicesInRegions,
    Services,
    UnstableChecks,
    UnmeasuredChecks,
    NameServers,
    SiteBlockers,
}

/// Which of the sites that share a store announces a [`Condition`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    Leader,
    /// The leader, or every site that has been without one for some time.
    LeaderOrLoneSite,
    /// The leader, or at once every site that is without one.
    LeaderOrAnySite,
    /// The site that finds it. It needs neither a leader nor the shared store for that.
    EachSite,
}

pub(super) fn owner_of(condition: &Condition) -> Owner {
    match condition {
        Condition::Stall(..) | Condition::StoreBehind | Condition::Disk | Condition::Outdated => {
            Owner::EachSite
        }
        Condition::RegionLost(_)
        | Condition::ServiceLost(..)
        | Condition::ServiceDown(_)
        | Condition::Unstable { .. }
        | Condition::Unmeasured { .. }
        | Condition::NameServer(_) => Owner::LeaderOrLoneSite,
        // Expired certificates and a full etcd cut the sites off from it, so that none leads.
        Condition::Certificates | Condition::StoreSpace => Owner::LeaderOrLoneSite,
        // etcd has been lost for many seconds by the time that a guard acts.
        Condition::StoppedByGuard(_) => Owner::LeaderOrAnySite,
        _ => Owner::Leader,
    }
}

pub(crate) fn recipients_of(condition: &Condition) -> Recipients {
    match condition {
        Condition::DatabaseAlert(cluster, _)
        | Condition::Failover(cluster, _)
        | Condition::StoppedByGuard(cluster)
        | Condition::Stranded(cluster)
        | Condition::ManyTied(cluster) => Recipients::Database(cluster.clone()),
        Condition::BlockedTrigger(workflow, _)
        | Condition::BlockedReturn { workflow, .. }
        | Condition::Stall(workflow, _)
        | Condition::Rejoin(workflow, _)
        | Condition::Tied(workflow) => Recipients::Workflow(workflow.clone()),
        Condition::Outage(workflow, _) => Recipients::Outage(workflow.clone()),
        Condition::Channel(channel) => Recipients::Except(channel.clone()),
        Condition::RegionLost(region)
        | Condition::Unstable {
            region,
            service: None,
        }
        | Condition::Unmeasured {
            region,
            service: None,
        } => Recipients::Subscribers(Subscription::Health, Concerns::Region(region.clone())),
        Condition::ServiceLost(service, _)
        | Condition::Unstable {
            service: Some(service),
            ..
        }
        | Condition::Unmeasured {
            service: Some(service),
            ..
        } => Recipients::Subscribers(Subscription::Health, Concerns::Service(service.clone())),
        Condition::ServiceDown(service) => {
            Recipients::Subscribers(Subscription::Outages, Concerns::Service(service.clone()))
        }
        _ => Recipients::General,
    }
}

/// The incident of a blocker that this site has announced; `None` for other conditions.
pub(crate) fn key_of_blocker(condition: &Condition, site: &str) -> Option<String> {
    Some(match condition {
        Condition::Channel(channel) => format!("channel-{channel}"),
        Condition::Disk => format!("disk-{site}"),
        Condition::Rejoin(workflow, region) => format!("rejoin-{workflow}-{region}-{site}"),
        Condition::Stranded(cluster) => format!("stranded-{cluster}-{site}"),
        Condition::Tied(workflow) => format!("tied-{workflow}-{site}"),
        Condition::ManyTied(cluster) => format!("many-tied-{cluster}-{site}"),
        Condition::Outdated => format!("outdated-{site}"),
        Condition::Promotion => format!("promotion-{site}"),
        Condition::Unjudged(region) => format!("unjudged-{region}-{site}"),
        Condition::Heartbeat(group) => format!("heartbeat-{group}-{site}"),
        _ => return None,
    })
}

/// The incident of an alert about a database.
pub(crate) fn key_of_alert(cluster: &str, kind: AlertKind, since: Timestamp) -> String {
    let since = since.strftime("%Y%m%dT%H%M%SZ");
    format!("{cluster}-{}-{since}", kind.as_str())
}

impl Source {
    pub(super) fn of(condition: &Condition) -> Self {
        match condition {
            Condition::DatabaseAlert(..) => Self::Databases,
            Condition::Unready(_) => Self::Rehearsals,
            Condition::BlockedTrigger(..) => Self::Triggers,
            Condition::BlockedReturn { .. } => Self::Returns,
            Condition::Stall(..) => Self::Stalls,
            Condition::Outage(..) => Self::Outages,
            Condition::Failover(..) => Self::Failovers,
            Condition::StoppedByGuard(_) => Self::Guards,
            Condition::StoreBehind => Self::Store,
            Condition::StoreSpace => Self::StoreSpace,
            Condition::Disarmed => Self::Arming,
            Condition::Certificates => Self::Certificates,
            Condition::RegionLost(_) => Self::Regions,
            Condition::ServiceLost(..) => Self::ServicesInRegions,
            Condition::ServiceDown(_) => Self::Services,
            Condition::Unstable { .. } => Self::UnstableChecks,
            Condition::Unmeasured { .. } => Self::UnmeasuredChecks,
            Condition::NameServer(_) => Self::NameServers,
            Condition::Disk
            | Condition::Unjudged(_)
            | Condition::Heartbeat(_)
            | Condition::Channel(_)
            | Condition::Outdated
            | Condition::Promotion
            | Condition::Rejoin(..)
            | Condition::Stranded(_)
            | Condition::Tied(_)
            | Condition::ManyTied(_) => Self::SiteBlockers,
        }
    }

    /// The shortest time between two reviews. Questions and the alerts of databases never wait.
    pub(super) fn review_every(self) -> Duration {
        match self {
            Self::Databases
            | Self::Triggers
            | Self::Returns
            | Self::Stalls
            | Self::Store
            | Self::Arming => Duration::ZERO,
            Self::Outages
            | Self::Failovers
            | Self::Guards
            | Self::Regions
            | Self::ServicesInRegions
            | Self::Services
            | Self::SiteBlockers => Duration::from_secs(1),
            Self::Certificates
            | Self::StoreSpace
            | Self::UnstableChecks
            | Self::UnmeasuredChecks
            | Self::NameServers => Duration::from_secs(2),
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
            // With one error in ten, a check reaches the limit every few minutes.
            Self::UnstableChecks => Duration::from_secs(600),
            // A new process needs a minute to find it again.
            Self::UnmeasuredChecks => Duration::from_secs(90),
            Self::NameServers => Duration::ZERO,
            // The alerts have their own delay, which also covers a start.
            Self::Databases => Duration::ZERO,
            // One round of probes can show a standby that is about to be stopped again.
            Self::Failovers => Duration::from_secs(3),
            _ if is_inherited => FINDS_WITHIN,
            // A short recovery ends no incident.
            Self::Outages => Duration::from_secs(30),
            // The guard needs this long to start the server once it has reached etcd.
            Self::Guards => Duration::from_secs(15),
            _ => Duration::ZERO,
        }
    }

    /// Conditions that would be due within this time are announced with one that is due now,
    /// because the checks of many services fail one after the other.
    pub(super) fn group_window(self) -> Duration {
        match self {
            Self::ServicesInRegions
            | Self::Services
            | Self::UnstableChecks
            | Self::UnmeasuredChecks => Duration::from_secs(7),
            _ => Duration::ZERO,
        }
    }

    /// Whether a later condition can be part of the incident of an earlier one. Services with checks
    /// of their own may fail for unrelated reasons, and an update would wake nobody.
    pub(super) fn joins_own_kind(self) -> bool {
        !matches!(self, Self::ServicesInRegions | Self::Services)
    }

    /// Whether the delay of a condition continues while it is undecided. A trigger that alternates
    /// between its hold-down and a block would otherwise never be announced, and neither would a
    /// region that flaps.
    pub(super) fn waits_while_undecided(self) -> bool {
        matches!(self, Self::Triggers | Self::UnstableChecks)
    }
}
