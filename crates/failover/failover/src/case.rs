//! The facts of a decision.

use pointsman_base::{Health, Mono, Now, Timestamp};
use pointsman_config::Trigger;
use pointsman_policy::{Eligibility, Override};
use pointsman_region::Agreed;

use crate::Repair;

/// A region's flip, and how far the reaction to it has come.
#[derive(Clone, Debug)]
pub struct Case<'a> {
    /// The name of the region that has flipped.
    pub region: &'a str,
    /// Its health.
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
        /// The trigger that has started it.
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
    /// Why the configured sites can never agree on the region's loss.
    pub too_few_voters: Option<String>,
    /// Another workflow that must come first.
    pub precedent: Option<Precedent>,
    /// The two regions, or why they cannot be chosen.
    pub direction: Result<(SourceRegion<'a>, TargetRegion<'a>), String>,
}

/// The region that the scope would leave.
#[derive(Clone, Debug)]
pub struct SourceRegion<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its last known health.
    pub health: Health,
    /// An operator's override.
    pub order: Option<&'a Override>,
    /// The parts of the scope that are there; `None` if the workflow moves nothing whose place is
    /// known.
    pub holds: Option<Vec<String>>,
    /// A database that works there, and that the move would take along only because another one has
    /// failed.
    pub bystander: Option<&'a str>,
}

/// The region that would take over.
#[derive(Clone, Debug)]
pub struct TargetRegion<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its health and overrides.
    pub eligibility: Option<Eligibility>,
    /// How the workflow's promotions would end its failure.
    pub repair: Option<Repair>,
    /// When its last outage ended.
    pub recovered: Option<Mono>,
    /// When a part of the scope last left it.
    pub left: Option<Timestamp>,
    /// When the trigger's cooldown for it began; `None` if there is none, or it is over.
    pub cooldown_since: Option<Timestamp>,
}

/// Why a workflow must wait for another one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Precedent {
    /// The other one is under way, or has a question of its own.
    Awaited(String),
    /// The other one cannot start, or has failed.
    Stuck(String),
}
