//! Everything that the channels can be notified of, and of its end.

use serde::{Deserialize, Serialize};

use crate::AlertKind;

/// Something that is wrong for a time. It is stored, so the names and the forms must not change.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// This database has this alert.
    DatabaseAlert(String, AlertKind),
    /// The next outage would go worse than usual for this workflow.
    Unready(String),
    /// This workflow cannot start for the loss of this region.
    BlockedTrigger(String, String),
    /// This workflow cannot start for the return of a region to a database.
    BlockedReturn {
        /// The workflow.
        workflow: String,
        /// The database.
        cluster: String,
        /// The region.
        region: String,
    },
    /// This site sees this region lost, and this workflow has not moved its clients.
    Stall(String, String),
    /// Clients that this workflow moves fail in this region, and it has not moved them yet.
    Outage(String, String),
    /// This database has failed over from this region, which is not its standby yet.
    Failover(String, String),
    /// A guard without etcd keeps the primary of this database stopped.
    StoppedByGuard(String),
    /// The shared store has lost state.
    StoreBehind,
    /// The shared store is full, or close to that.
    StoreSpace,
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
    /// Checks of a region have many errors, or keep failing and recovering.
    Unstable {
        /// The region.
        region: String,
        /// Set if the checks are that service's own.
        service: Option<String>,
    },
    /// Checks of a region have given no result for some time.
    Unmeasured {
        /// The region.
        region: String,
        /// Set if the checks are that service's own.
        service: Option<String>,
    },
    /// This name server does not answer.
    NameServer(String),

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

impl Condition {
    /// Whether clients fail for as long as it lasts.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::DatabaseAlert(_, kind) => kind.affects_clients(),
            Self::Outage(..)
            | Self::ServiceDown(_)
            | Self::StoppedByGuard(_)
            | Self::Outdated
            | Self::Promotion
            | Self::Stranded(_)
            | Self::Tied(_)
            | Self::ManyTied(_) => true,
            Self::Unready(_)
            | Self::BlockedTrigger(..)
            | Self::BlockedReturn { .. }
            | Self::Stall(..)
            | Self::Failover(..)
            | Self::StoreBehind
            | Self::StoreSpace
            | Self::Disarmed
            | Self::Certificates
            | Self::RegionLost(_)
            | Self::ServiceLost(..)
            | Self::Unstable { .. }
            | Self::Unmeasured { .. }
            | Self::NameServer(_)
            | Self::Disk
            | Self::Unjudged(_)
            | Self::Heartbeat(_)
            | Self::Channel(_)
            | Self::Rejoin(..) => false,
        }
    }
}
