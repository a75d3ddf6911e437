//! The facts that a failover decision is based on.

use pointsman_base::{Health, Mono, Now, Timestamp};
use pointsman_config::Trigger;
use pointsman_policy::{Eligibility, Override};
use pointsman_region::Agreed;

use crate::{Repair, WriterRecovery};

/// The input of [`decide`](crate::decide): a region's flip, and the progress of its failover.
#[derive(Clone, Debug)]
pub struct Case<'a> {
    /// The name of the region that has flipped.
    pub region: &'a str,
    /// The region's health, as the sites agree on it.
    pub agreed: Agreed<'a>,
    /// How far the failover has come.
    pub progress: FailoverProgress<'a>,
    /// The present time.
    pub now: Now,
}

/// How far a failover has come.
#[derive(Clone, Debug)]
pub enum FailoverProgress<'a> {
    /// A trigger has not started its workflow yet.
    Triggered(Box<Proposal<'a>>),
    /// An execution has neither fenced nor moved anything yet.
    Started {
        /// The trigger that started the execution.
        trigger: &'a Trigger,
        /// A database of the scope has its writer outside the source region.
        has_writer_elsewhere: bool,
    },
}

/// The move that a trigger would make.
#[derive(Clone, Debug)]
pub struct Proposal<'a> {
    /// The trigger.
    pub trigger: &'a Trigger,
    /// Why the configured sites can never agree on the region's loss; `None` if they can.
    pub too_few_voters: Option<String>,
    /// Set if another workflow must run first.
    pub precedent: Option<Precedent>,
    /// The source and the target, or why the workflow cannot choose them.
    pub direction: Result<(SourceRegion<'a>, TargetRegion<'a>), String>,
}

/// The region that the scope would leave.
#[derive(Clone, Debug)]
pub struct SourceRegion<'a> {
    /// The region's name.
    pub name: &'a str,
    /// The region's last known health.
    pub health: Health,
    /// An operator's override of the region, such as a drain.
    pub order: Option<&'a Override>,
    /// The services and writers of the scope that are in this region; `None` if the workflow moves
    /// nothing whose location is known.
    pub holds: Option<Vec<String>>,
    /// A database that works in this region, and that would be moved only because another database
    /// has failed.
    pub bystander: Option<&'a str>,
    /// The writers in this region that are down, and may be back soon.
    pub recoveries: Vec<WriterRecovery<'a>>,
}

/// The region that would take over.
#[derive(Clone, Debug)]
pub struct TargetRegion<'a> {
    /// The region's name.
    pub name: &'a str,
    /// The region's health and overrides.
    pub eligibility: Option<Eligibility>,
    /// How the workflow's promotions would end the region's failure; `None` if they would not.
    pub repair: Option<Repair>,
    /// When the region's last outage ended.
    pub recovered: Option<Mono>,
    /// When a part of the scope last left the region.
    pub left: Option<Timestamp>,
    /// When the trigger's cooldown for the region began; `None` if no cooldown is running.
    pub cooldown_since: Option<Timestamp>,
}

/// Why a workflow must wait for another one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Precedent {
    /// The other workflow is running, or waits for an operator.
    Awaited(String),
    /// The other workflow cannot start, or has failed.
    Stuck(String),
}
