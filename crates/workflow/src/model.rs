//! A workflow as its file says it, checked against the configuration: names are ids, numbers
//! have their defaults, and the stages stand in an order without cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId, ServiceId, SourceSpan};
use serde::{Deserialize, Serialize};

use super::condition::Condition;
use super::{DatabaseRole, Op, Text};

/// A workflow file that was read and found valid.
#[derive(Clone, Debug)]
pub struct Workflow {
    /// Its name: part of the id of each of its executions.
    pub name: String,
    /// Description for operators.
    pub description: Option<String>,
    /// In which of the two forms the file is written.
    pub form: Form,
    /// How long an execution may run before it is paused for an operator.
    pub timeout: Duration,
    /// In the order of the file. A stage's `needs` are positions in this list.
    pub stages: Vec<Stage>,
    /// Stages that run once all others are over, however those went.
    pub finally: Vec<Stage>,
    /// Hash over all of the above except descriptions, and over the order of stages: a file whose
    /// stages were sorted is a different workflow.
    pub hash: String,
    /// How the region to move to is found when nobody names it.
    pub activate: Target,
    /// The region to leave when nobody names it.
    pub deactivate: Option<RegionId>,
    /// The whole file, for messages.
    pub place: SourceSpan,
}

impl Workflow {
    /// The clusters whose writer role it moves or takes away. Two executions that change one
    /// cluster never run at once.
    pub fn clusters(&self) -> BTreeSet<ClusterId> {
        self.stages.iter().filter_map(|stage| stage.spec.cluster()).collect()
    }

    /// The services whose shares it sets.
    pub fn services(&self) -> BTreeSet<ServiceId> {
        self.stages.iter().flat_map(|stage| stage.spec.services()).copied().collect()
    }

    /// The positions of the stages, each after all that it needs.
    pub(super) fn in_order(&self) -> Vec<usize> {
        let mut order: Vec<usize> = Vec::with_capacity(self.stages.len());
        // The needs form no cycle, so that each round places at least one stage.
        while order.len() < self.stages.len() {
            let next = (0..self.stages.len()).find(|at| {
                !order.contains(at) && self.stages[*at].needs.iter().all(|need| order.contains(need))
            });
            match next {
                Some(next) => order.push(next),
                None => break,
            }
        }
        order
    }

    /// The stages that must be settled before one may start, directly or through others.
    pub(super) fn ancestors(&self, stage: usize) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut ahead = self.stages[stage].needs.clone();
        while let Some(next) = ahead.pop() {
            if found.insert(next) {
                ahead.extend(&self.stages[next].needs);
            }
        }
        found
    }
}

/// The two forms of a workflow file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    /// `stages:` alone, each with `agent` and `spec`: one after the other, in the file's order.
    Article,
    /// The full form, marked `version: 1`.
    Version1,
}

/// How the region to move to is found when nobody names it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Target {
    /// The configuration names it.
    Named(RegionId),
    /// There are only two regions: the other one.
    Other,
    /// The first healthy region, in the order of the policies of the services that are dialled.
    FirstFit(Vec<RegionId>),
    /// An operator must name it.
    Asked,
}

/// One stage of a workflow file.
#[derive(Clone, Debug)]
pub struct Stage {
    /// Its name: part of the idempotency key of its calls.
    pub name: String,
    /// Description for operators.
    pub description: Option<String>,
    /// Positions of the stages that must be settled before it starts.
    pub needs: Vec<usize>,
    /// Time limits, retries, and what a failure means.
    pub policy: StagePolicy,
    /// What the stage does.
    pub spec: Spec,
    /// The agent that carries it out, if that is not this daemon. May contain `${…}`.
    pub runs_on: Option<String>,
    /// When it is needed at all.
    pub when: Condition,
    /// What undoes it, if the file says so; otherwise its agent knows, or nothing can.
    pub rollback: Option<Spec>,
    /// Where the file defines it.
    pub place: SourceSpan,
}

impl Stage {
    /// The name of the stage that undoes it.
    pub(crate) fn undone_by(&self) -> String {
        format!("{}.rollback", self.name)
    }
}

/// How patient the engine is with a stage, and what it does when the stage fails.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct StagePolicy {
    /// From its first call to its end, with every retry and every wait between.
    pub timeout: Duration,
    /// Time limit of one call.
    pub attempt_timeout: Duration,
    /// How often it is tried, and how long the waits between are.
    pub retry: RetryPolicy,
    /// What a failure means for the rest of the execution.
    pub on_failure: OnFailure,
}

/// How often to try, and how long to wait between two attempts.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct RetryPolicy {
    /// Most attempts, the first one included.
    pub max_attempts: u32,
    /// Wait after the first attempt.
    pub initial_interval: Duration,
    /// Factor by which each wait is longer than the one before.
    pub multiplier: f64,
    /// Longest wait.
    pub max_interval: Duration,
    /// Whether waits are randomised.
    pub jitter: Jitter,
}

impl RetryPolicy {
    /// The default: exponential with full jitter, because a region that comes back must not be met
    /// by all clients at once.
    pub const DEFAULT: Self = Self {
        max_attempts: 5,
        initial_interval: Duration::from_secs(1),
        multiplier: 2.0,
        max_interval: Duration::from_secs(30),
        jitter: Jitter::Full,
    };

    /// The longest wait after this many attempts.
    pub fn ceiling(&self, attempts: u32) -> Duration {
        let steps = attempts.saturating_sub(1).min(i32::MAX as u32) as i32;
        let seconds = self.initial_interval.as_secs_f64() * self.multiplier.powi(steps);
        // Past the range of a Duration it is past `max_interval` as well.
        Duration::try_from_secs_f64(seconds).map_or(self.max_interval, |wait| wait.min(self.max_interval))
    }

    /// The wait after this many attempts.
    pub fn wait(&self, attempts: u32, rng: &mut fastrand::Rng) -> Duration {
        let ceiling = self.ceiling(attempts);
        match self.jitter {
            Jitter::None => ceiling,
            Jitter::Full => ceiling.mul_f64(rng.f64()),
        }
    }
}

/// Whether waits are randomised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Jitter {
    /// No: each wait is as long as the policy allows.
    None,
    /// Yes: each wait is random, between zero and what the policy allows.
    Full,
}

/// What the failure of a stage means for the rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// The execution ends as failed, once nothing is under way any more.
    Abort,
    /// The rest goes on as if it had succeeded; the execution ends with an exception.
    Continue,
    /// The execution waits for an operator: retry, skip or cancel.
    Pause,
    /// What the stages have changed is undone, the last change first, and the execution ends as failed. Once a
    /// database may have another writer, nothing is undone any more: the execution waits for an operator.
    Rollback,
}

/// A side of the move, or a region by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// The region that is moved to.
    Activated,
    /// The region that is left.
    Deactivated,
    /// This one, whatever the move.
    Region(RegionId),
}

/// What a stage does, before the regions of the move are known.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::large_enum_variant, reason = "there is one for each stage of a file")]
pub enum Spec {
    /// Requests capacity in a region.
    Capacity {
        /// The region.
        region: Side,
        /// Percentage of the region's full capacity.
        percent: u32,
        /// URL and headers of the hook; `None`: the region's own hook.
        hook: Option<(String, BTreeMap<String, Text>)>,
        /// Further keys, passed on to the hook as they are.
        extra: BTreeMap<String, serde_json::Value>,
    },
    /// Gives the writer role to a region's node, or takes it away.
    Database {
        /// The cluster.
        cluster: ClusterId,
        /// The role that the node shall have.
        role: DatabaseRole,
        /// Region of the node.
        region: Side,
    },
    /// Founds a Galera cluster anew.
    Bootstrap(ClusterId),
    /// Sets the shares of the traffic of one or more services, all at once.
    Dial {
        /// The services.
        services: Vec<ServiceId>,
        /// The share of each region.
        shares: Shares,
    },
    /// Anything that depends on the regions only through `${…}` in its texts.
    Fixed(Op),
}

/// How a service's traffic is divided among regions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Shares {
    /// One region gets all of it.
    All(Side),
    /// One region gets so many percent, and the region that is left keeps the rest.
    Part(Side, u32),
    /// Percents, which add up to 100.
    Percent(BTreeMap<RegionId, u32>),
}

impl Spec {
    /// The agent's name, as in the file.
    pub fn agent(&self) -> &'static str {
        match self {
            Self::Capacity { .. } => "capacity",
            Self::Database { .. } | Self::Bootstrap(_) => "database",
            Self::Dial { .. } => "dial",
            Self::Fixed(op) => op.agent(),
        }
    }

    /// The services whose shares it sets.
    pub fn services(&self) -> &[ServiceId] {
        match self {
            Self::Dial { services, .. } => services,
            _ => &[],
        }
    }

    /// The cluster whose roles it changes.
    pub fn cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Database { cluster, .. } => Some(*cluster),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_a_ceiling_and_stay_below_it() {
        let policy = RetryPolicy { max_interval: Duration::from_secs(5), ..RetryPolicy::DEFAULT };
        let ceilings: Vec<_> = (1..=5).map(|n| policy.ceiling(n).as_secs()).collect();
        assert_eq!(ceilings, [1, 2, 4, 5, 5]);
        assert_eq!(policy.ceiling(u32::MAX), Duration::from_secs(5));
        let mut rng = fastrand::Rng::with_seed(1);
        let waits: Vec<_> = (0..1000).map(|_| policy.wait(3, &mut rng)).collect();
        assert!(waits.iter().all(|wait| *wait <= Duration::from_secs(4)));
        let mean = waits.iter().sum::<Duration>() / 1000;
        assert!(mean > Duration::from_millis(1800) && mean < Duration::from_millis(2200), "{mean:?}");
        let plain = RetryPolicy { jitter: Jitter::None, ..policy };
        assert_eq!(plain.wait(3, &mut rng), Duration::from_secs(4));
    }
}
