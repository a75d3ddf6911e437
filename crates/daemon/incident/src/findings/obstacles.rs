//! What keeps a site from judging or acting.

use pointsman_base::Timestamp;
use pointsman_workflow::ExecutionId;

use super::SuggestedOrder;
use crate::ObstacleKind;
use crate::condition::Condition;

/// Something that keeps a site from judging or acting. Each `why` is a clause.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Obstacle {
    /// The site cannot write to its state directory.
    Disk { why: String },
    /// The shared store has lost state that the sites have.
    StoreBehind { why: String },
    /// The shared store is full, or close to that.
    StoreSpace(SpaceShortage),
    /// No database may be promoted, because the stored state was lost or restored.
    Disarmed { why: String },
    /// The certificates of these holders expire soon, the first one at `ends`.
    Certificates {
        holders: Vec<String>,
        ends: Timestamp,
    },
    /// A site cannot notify a channel.
    Channel {
        channel: String,
        site: String,
        why: String,
    },
    /// The site has missed a promotion, or is isolated and may have.
    Outdated { why: String },
    /// The health of a region that a trigger would leave is unknown.
    Unjudged { region: String, why: String },
    /// The heartbeat of a group of a database's servers gives no result.
    Heartbeat {
        group: String,
        database: String,
        why: String,
    },
    /// A promotion has not ended, and the primary's region is lost.
    SlowPromotion {
        execution: ExecutionId,
        database: String,
        source: String,
        target: String,
        delay: PromotionDelay,
    },
    /// The attempts to rejoin a region keep failing.
    FailingRejoin {
        execution: ExecutionId,
        workflow: String,
        region: String,
        attempts: u32,
    },
    /// The clients of these workflows have not followed a shared database out of a region.
    Stranded {
        database: String,
        region: String,
        workflows: Vec<String>,
        why: String,
        order: SuggestedOrder,
    },
    /// The services of these workflows fail next to a shared database that works.
    Tied {
        database: String,
        region: String,
        workflows: Vec<String>,
        why: String,
        order: SuggestedOrder,
    },
}

/// How short of space the shared store is.
#[derive(Clone, Copy, Debug)]
pub enum SpaceShortage {
    /// It still accepts writes.
    Near {
        /// Its size.
        bytes: u64,
        /// The size at which it refuses writes.
        quota: u64,
    },
    /// It refuses writes.
    Full,
}

/// Why a promotion takes long.
#[derive(Clone, Debug)]
pub enum PromotionDelay {
    /// Its last attempt has reported this.
    Failed(String),
    /// The standby receives nothing from a primary that answers.
    BrokenReplication,
    /// Nothing is known.
    Unknown,
}

impl Obstacle {
    /// The condition by which the channels are notified.
    pub fn condition(&self) -> Condition {
        match self {
            Self::Disk { .. } => Condition::Disk,
            Self::StoreBehind { .. } => Condition::StoreBehind,
            Self::StoreSpace(_) => Condition::StoreSpace,
            Self::Disarmed { .. } => Condition::Disarmed,
            Self::Certificates { .. } => Condition::Certificates,
            Self::Channel { channel, .. } => Condition::Channel(channel.clone()),
            Self::Outdated { .. } => Condition::Outdated,
            Self::Unjudged { region, .. } => Condition::Unjudged(region.clone()),
            Self::Heartbeat { group, .. } => Condition::Heartbeat(group.clone()),
            Self::SlowPromotion { .. } => Condition::Promotion,
            Self::FailingRejoin {
                workflow, region, ..
            } => Condition::Rejoin(workflow.clone(), region.clone()),
            Self::Stranded { database, .. } => Condition::Stranded(database.clone()),
            Self::Tied {
                database,
                workflows,
                ..
            } => match &workflows[..] {
                [only] => Condition::Tied(only.clone()),
                _ => Condition::ManyTied(database.clone()),
            },
        }
    }

    pub(crate) fn kind(&self) -> Option<ObstacleKind> {
        match self {
            Self::Disk { .. } => Some(ObstacleKind::Disk),
            Self::StoreBehind { .. } => Some(ObstacleKind::StoreBehind),
            Self::StoreSpace(_) => Some(ObstacleKind::StoreSpace),
            Self::Disarmed { .. } => Some(ObstacleKind::Disarmed),
            Self::Certificates { .. } => Some(ObstacleKind::Certificates),
            Self::Channel { .. } => Some(ObstacleKind::Channel),
            Self::Outdated { .. } => Some(ObstacleKind::Outdated),
            Self::Unjudged { .. }
            | Self::Heartbeat { .. }
            | Self::SlowPromotion { .. }
            | Self::FailingRejoin { .. }
            | Self::Stranded { .. }
            | Self::Tied { .. } => None,
        }
    }
}
