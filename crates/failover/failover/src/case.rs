//! The facts that a failover decision is based on.

use std::time::Duration;

use pointsman_base::{Health, Mono, RegionId, Timestamp};
use pointsman_config::{Config, Trigger};
use pointsman_policy::{Eligibility, Override};
use pointsman_region::Agreed;
use pointsman_workflow::{Direction, Promotion, Workflow};

use crate::{Repair, StartPlanner, TargetFacts, TriggerState, WriterOutlook, WriterRecovery};

/// The input of [`decide`](crate::decide). A decision can borrow texts for `'a`, whereas the
/// sources of facts need to last only for the call (`'f`).
pub enum Case<'a, 'f> {
    /// A trigger's region has flipped, and its workflow has not started yet.
    Flip(FlipCase<'a, 'f>),
    /// Another workflow has promoted a database that this workflow's services use too.
    Follower(FollowerCase<'a, 'f>),
    /// Patroni has moved a writer to another region on its own.
    Switchover(SwitchoverCase<'a>),
}

/// See [`Case::Flip`].
pub struct FlipCase<'a, 'f> {
    /// The configuration.
    pub config: &'a Config,
    /// The workflow that would start.
    pub workflow: &'f Workflow,
    /// Its trigger.
    pub trigger: &'a Trigger,
    /// How long the trigger has waited.
    pub state: &'f TriggerState,
    /// What is known about the writers in the trigger's region.
    pub writers: WriterOutlook,
    /// Set if another workflow must run first.
    pub precedent: Option<Precedent>,
    /// The regions, with the health that the trigger follows.
    pub scope: &'f dyn ScopeFacts<'a>,
    /// The regions, judged by the workflow's databases alone; `None` if that is the same.
    pub database_scope: Option<&'f dyn ScopeFacts<'a>>,
    /// `None` asks for a forecast, which makes no plan and so knows no vetoes.
    pub planner: Option<&'f dyn StartPlanner>,
}

/// What the daemon knows about the regions of one scope. A decision asks only for what it needs,
/// because thousands of triggers may wait for one region.
pub trait ScopeFacts<'a> {
    /// The health of the trigger's region, as the sites agree on it.
    fn agreed(&self) -> Agreed<'a>;

    /// Why the configured sites can never agree on the loss of that region; `None` if they can.
    fn too_few_voters(&self) -> Option<String>;

    /// What the choice among several targets depends on.
    fn targets(&self) -> &dyn TargetFacts;

    /// A region that the scope would leave.
    fn source(&self, region: RegionId) -> SourceRegion<'a>;

    /// A region that would take over.
    fn target(&self, region: RegionId) -> TargetRegion<'a>;
}

/// See [`Case::Follower`].
pub struct FollowerCase<'a, 'f> {
    /// The name of the shared database.
    pub database: &'a str,
    /// Its promotion.
    pub promotion: &'a Promotion,
    /// From the region of the workflow's clients to that of the new writer.
    pub direction: Direction,
    /// Another database of the workflow, whose writer is not in the target region.
    pub other_database: Option<&'a str>,
    /// Why no workflow can start at present.
    pub closed: Option<String>,
    /// Set if another workflow must run first.
    pub precedent: Option<Precedent>,
    /// `None` asks for a forecast, which makes no plan and so knows no vetoes.
    pub planner: Option<&'f dyn StartPlanner>,
}

/// See [`Case::Switchover`].
#[derive(Clone, Debug)]
pub struct SwitchoverCase<'a> {
    /// A trigger that leaves a region.
    pub trigger: &'a Trigger,
    /// The name of that region.
    pub source: &'a str,
    /// The region that has the writer now.
    pub writer: RegionId,
    /// When the writer moved there.
    pub moved_at: Timestamp,
    /// A service of the workflow still has clients in the source region, and not on purpose.
    pub has_clients_behind: bool,
    /// The workflow is running, or has ended since the writer moved.
    pub has_run: bool,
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
    /// Set if the scope has writers in this region, and none of their hosts answers.
    pub lost_hosts: Option<LostHosts>,
}

/// The writers of a region whose hosts do not answer.
#[derive(Clone, Copy, Debug)]
pub struct LostHosts {
    /// The shortest time for which one of them had been away, when it came back to the region after
    /// a failover.
    pub came_back_after: Option<Duration>,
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
