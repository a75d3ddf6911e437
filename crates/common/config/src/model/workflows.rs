//! Workflow files and what starts them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::{ClusterId, Health, RegionId, SecretRef, ServiceId, SourceSpan};

use crate::{Calendar, Config, ScopeKind};

/// A workflow file and what starts it.
#[derive(Clone, Debug)]
pub struct WorkflowUse {
    /// The workflow file.
    pub file: PathBuf,
    /// Replaces the name in the file, so that many entries can use one file.
    pub name: Option<String>,
    /// The health that its triggers follow.
    pub scope: ScopeKind,
    /// The workflows that must end first when they leave the same region.
    pub after: Vec<(String, SourceSpan)>,
    /// The channels that are notified of its executions.
    pub channels: BTreeSet<String>,
    /// The flips that start it.
    pub when: Vec<Trigger>,
    /// The returns of replaced writers that start it. Empty if `when` is not.
    pub returns: Vec<ReturnTrigger>,
    /// The region to move to. `None`: the one that came back, or after a loss another one that is
    /// fit.
    pub activate: Option<RegionId>,
    /// The region to leave. `None`: the one that was lost, or after a return the other one.
    pub deactivate: Option<RegionId>,
    /// Values of the workflow's parameters, where they are not its defaults.
    pub parameters: BTreeMap<String, String>,
    /// The schedules that start the workflow.
    pub schedules: Vec<Scheduled>,
    /// The token with which other programs start it; `None`: they may not.
    pub token: Option<SecretRef>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// A scheduled start.
#[derive(Clone, Debug)]
pub struct Scheduled {
    /// At which times.
    pub when: Calendar,
    /// The region to leave.
    pub from: RegionId,
    /// The region to move to. `None`: the workflow chooses one.
    pub to: Option<RegionId>,
    /// The run is skipped unless `from` has the writer of this database.
    pub if_writer_of: Option<ClusterId>,
    /// Only a drill.
    pub drill: Option<ScheduledDrill>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

/// The largest share of clients that a drill may move, in percent. To move more, run the workflow
/// itself.
pub const DRILL_PERCENT_MAX: u32 = 50;

/// A scheduled drill.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScheduledDrill {
    /// The share of the clients, in percent.
    pub percent: u32,
    /// The workflow itself runs instead, and runs back at the end.
    pub whole: bool,
    /// For how long.
    pub lasts: Duration,
}

/// A flip that starts a workflow.
#[derive(Clone, Debug)]
pub struct Trigger {
    /// The region that flips.
    pub region: RegionId,
    /// The states that it has to flip to: any one of them.
    pub turns: Vec<Health>,
    /// How long it must stay in such a state before the workflow starts.
    pub hold: Duration,
    /// If the workflow would move to a region that was left less than this ago, an operator is
    /// asked first.
    pub cooldown: Duration,
    /// The file sets `cooldown`. Only then does it also follow a move that an operator makes out of
    /// a healthy region.
    pub has_own_cooldown: bool,
    /// A writer whose host is lost is replaced during the cooldown too, unless its last move already
    /// took it back to a region that it had just left.
    pub lost_host_skips_cooldown: bool,
    /// The region to move to. `None`: as in [`WorkflowUse`].
    pub activate: Option<RegionId>,
    /// The region to leave. `None`: as in [`WorkflowUse`].
    pub deactivate: Option<RegionId>,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

impl Trigger {
    /// Whether the workflow leaves the region that flips; otherwise it moves there. A trigger with
    /// `healthy` waits for a region to come back; one with `degraded` and without `healthy` waits
    /// for a region to get worse.
    pub fn leaves(&self) -> bool {
        !self.turns.contains(&Health::Healthy)
    }

    /// Whether the trigger leaves a region that has stopped serving.
    pub fn is_for_loss(&self) -> bool {
        self.leaves() && self.turns.iter().any(|health| health.is_bad())
    }

    /// Describes the states that fire the trigger.
    pub fn describe_turns(&self) -> String {
        let turns: Vec<_> = self.turns.iter().map(|health| health.as_str()).collect();
        turns.join(" or ")
    }
}

/// Starts a workflow when a region answers after a promotion elsewhere, and does not follow the new
/// writer.
#[derive(Clone, Debug)]
pub struct ReturnTrigger {
    /// The region that returns.
    pub region: RegionId,
    /// The database.
    pub cluster: ClusterId,
    /// How long the region must have been back before the workflow starts.
    pub hold: Duration,
    /// A server that refuses connections counts as back, because a guard keeps a replaced writer
    /// from starting.
    pub even_if_stopped: bool,
    /// Where the configuration names it.
    pub place: SourceSpan,
}

impl ReturnTrigger {
    /// The regions that can have the writer when this one returns; empty if the cluster has no
    /// server in this one.
    pub fn other_regions(&self, config: &Config) -> BTreeSet<RegionId> {
        let groups = config.clusters[self.cluster]
            .groups
            .iter()
            .map(|group| &config.groups[*group]);
        let members = groups
            .filter(|group| group.inside.is_none())
            .flat_map(|group| &group.members);
        let mut regions: BTreeSet<RegionId> = members.map(|member| member.region).collect();
        if regions.remove(&self.region) {
            regions
        } else {
            BTreeSet::new()
        }
    }
}

/// What a name in a workflow file stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Alias {
    /// A cluster.
    pub cluster: Option<ClusterId>,
    /// A region. Together with `cluster`, it selects that cluster's part in the region.
    pub region: Option<RegionId>,
    /// A service.
    pub service: Option<ServiceId>,
}
