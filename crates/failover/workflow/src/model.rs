//! A parsed workflow that was validated against the configuration: names are resolved to ids,
//! defaults are applied, and the stages form an acyclic graph.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId, ServiceId, SourceSpan};
use serde::{Deserialize, Serialize};

use super::Spec;
use super::condition::Condition;

/// A workflow file that was read and found valid.
#[derive(Clone, Debug)]
pub struct Workflow {
    /// The workflow's name, which is part of the id of each execution.
    pub name: String,
    /// Description for operators.
    pub description: Option<String>,
    /// In which of the two forms the file is written.
    pub form: Form,
    /// How long an execution may run before it is paused for an operator.
    pub timeout: Duration,
    /// In the order of the file. A stage's `needs` are positions in this list.
    pub stages: Vec<Stage>,
    /// Stages that run after all others have ended, whatever their outcome.
    pub finally: Vec<Stage>,
    /// Hash over all of the above except descriptions, and over the order of stages: a file whose
    /// stages were sorted is a different workflow.
    pub hash: String,
    /// How the target region is chosen if the start does not name one.
    pub activate: TargetChoice,
    /// The source region if the start does not name one.
    pub deactivate: Option<RegionId>,
    /// The whole file, for messages.
    pub place: SourceSpan,
}

impl Workflow {
    /// The clusters whose roles the workflow changes. Two executions that change the same cluster
    /// never run at once.
    pub fn clusters(&self) -> BTreeSet<ClusterId> {
        self.stages
            .iter()
            .filter_map(|stage| stage.spec.cluster())
            .collect()
    }

    /// Like [`Self::clusters`], including those of rollbacks and `finally` stages.
    pub fn affected_clusters(&self) -> BTreeSet<ClusterId> {
        self.all_specs().filter_map(Spec::cluster).collect()
    }

    /// Whether each stage names the same services and databases as in `other`, which is the same
    /// file with other parameters.
    pub fn selects_same_targets(&self, other: &Self) -> bool {
        let mut pairs = self.all_specs().zip(other.all_specs());
        pairs.all(|(spec, other_spec)| {
            spec.services() == other_spec.services() && spec.cluster() == other_spec.cluster()
        })
    }

    /// The specs of all stages, including rollbacks and `finally`.
    fn all_specs(&self) -> impl Iterator<Item = &Spec> {
        let stages = self.stages.iter().chain(&self.finally);
        stages.flat_map(|stage| std::iter::once(&stage.spec).chain(&stage.rollback))
    }

    /// The clusters in which the workflow promotes a server.
    pub fn promoted(&self) -> BTreeSet<ClusterId> {
        self.stages
            .iter()
            .filter_map(|stage| stage.spec.promoted_cluster())
            .collect()
    }

    /// The services that the workflow dials.
    pub fn services(&self) -> BTreeSet<ServiceId> {
        self.stages
            .iter()
            .flat_map(|stage| stage.spec.services())
            .copied()
            .collect()
    }

    /// Whether the failure of any stage starts a rollback.
    pub(super) fn can_roll_back(&self) -> bool {
        self.stages
            .iter()
            .any(|stage| stage.policy.on_failure == OnFailure::Rollback)
    }

    /// The positions of the stages, each after the stages that it needs.
    pub(super) fn dependency_order(&self) -> Vec<usize> {
        let mut order = Vec::with_capacity(self.stages.len());

        // The needs form no cycle, so some stage is ready until all are placed.
        while let Some(position) = self.first_ready_stage(&order) {
            order.push(position);
        }

        order
    }

    /// The first stage that is not among `placed`, and needs only stages that are.
    fn first_ready_stage(&self, placed: &[usize]) -> Option<usize> {
        (0..self.stages.len()).find(|position| {
            let needs = &self.stages[*position].needs;
            !placed.contains(position) && needs.iter().all(|need| placed.contains(need))
        })
    }

    /// The stages that must be settled before this stage may start, directly or through others.
    pub(super) fn ancestors(&self, stage: usize) -> BTreeSet<usize> {
        let mut ancestors = BTreeSet::new();
        let mut unvisited = self.stages[stage].needs.clone();
        while let Some(position) = unvisited.pop() {
            if ancestors.insert(position) {
                unvisited.extend(&self.stages[position].needs);
            }
        }

        ancestors
    }
}

/// The two forms of a workflow file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    /// The short form: only `stages:`, each with `agent` and `spec`. The stages run one after the
    /// other, in the file's order.
    Article,
    /// The full form, marked `version: 1`.
    Version1,
}

/// How the target region is chosen if the start does not name one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TargetChoice {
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
    /// The stage's name, which is part of the idempotency key of its calls.
    pub name: String,
    /// Description for operators.
    pub description: Option<String>,
    /// Positions of the stages that must be settled before it starts.
    pub needs: Vec<usize>,
    /// Time limits, retries, and what a failure means.
    pub policy: StagePolicy,
    /// What the stage does.
    pub spec: Spec,
    /// The remote agent that performs the stage; `None` for the daemon itself. May contain `${…}`.
    pub runs_on: Option<String>,
    /// The condition under which the stage runs.
    pub when: Condition,
    /// The rollback that the file defines. Without one, only the agent's built-in rollback applies,
    /// if there is one.
    pub rollback: Option<Spec>,
    /// Where the file defines it.
    pub place: SourceSpan,
}

impl Stage {
    /// The name of the stage's rollback stage.
    pub(crate) fn rollback_name(&self) -> String {
        format!("{}.rollback", self.name)
    }
}

/// The time limits and retries of a stage, and the effect of its failure.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct StagePolicy {
    /// The time limit from the first call to the end, including all retries and backoffs.
    pub timeout: Duration,
    /// Time limit of one call.
    pub attempt_timeout: Duration,
    /// The number of attempts and the backoff between them.
    pub retry: RetryPolicy,
    /// What a failure means for the rest of the execution.
    pub on_failure: OnFailure,
}

/// How often to try, and how long to wait between two attempts.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct RetryPolicy {
    /// The maximum number of attempts, including the first.
    pub max_attempts: u32,
    /// Wait after the first attempt.
    pub initial_interval: Duration,
    /// Factor by which each wait is longer than the one before.
    pub multiplier: f64,
    /// Longest wait.
    pub max_interval: Duration,
    /// Whether waits are randomised.
    pub jitter: RetryJitter,
}

impl RetryPolicy {
    /// The default: exponential backoff with full jitter, so that retries do not all hit a
    /// recovering region at once.
    pub const DEFAULT: Self = Self {
        max_attempts: 5,
        initial_interval: Duration::from_secs(1),
        multiplier: 2.0,
        max_interval: Duration::from_secs(30),
        jitter: RetryJitter::Full,
    };

    /// The longest wait after this many attempts.
    pub fn ceiling(&self, attempts: u32) -> Duration {
        let steps = attempts.saturating_sub(1).min(i32::MAX as u32) as i32;
        let seconds = self.initial_interval.as_secs_f64() * self.multiplier.powi(steps);

        // A wait that overflows a `Duration` also exceeds `max_interval`.
        Duration::try_from_secs_f64(seconds)
            .map_or(self.max_interval, |wait| wait.min(self.max_interval))
    }

    /// The wait after this many attempts.
    pub fn wait(&self, attempts: u32, rng: &mut fastrand::Rng) -> Duration {
        let ceiling = self.ceiling(attempts);
        match self.jitter {
            RetryJitter::None => ceiling,
            RetryJitter::Full => ceiling.mul_f64(rng.f64()),
        }
    }
}

/// Whether waits are randomised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RetryJitter {
    /// No: each wait is as long as the policy allows.
    None,
    /// Yes: each wait is random, between zero and what the policy allows.
    Full,
}

/// What the failure of a stage means for the rest.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// The execution fails, once no call is in flight.
    Abort,
    /// The remaining stages run as if the stage had succeeded, and the execution ends with an
    /// exception.
    Continue,
    /// The execution waits for an operator: retry, skip or cancel.
    Pause,
    /// The stages are rolled back in reverse order, and the execution fails. If a database may
    /// already have a new writer, nothing is rolled back and the execution waits for an operator.
    Rollback,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_to_a_ceiling_and_stay_below_it() {
        let policy = RetryPolicy {
            max_interval: Duration::from_secs(5),
            ..RetryPolicy::DEFAULT
        };
        let ceilings: Vec<_> = (1..=5).map(|n| policy.ceiling(n).as_secs()).collect();
        assert_eq!(ceilings, [1, 2, 4, 5, 5]);
        assert_eq!(policy.ceiling(u32::MAX), Duration::from_secs(5));
        let mut rng = fastrand::Rng::with_seed(1);
        let waits: Vec<_> = (0..1000).map(|_| policy.wait(3, &mut rng)).collect();
        assert!(waits.iter().all(|wait| *wait <= Duration::from_secs(4)));
        let mean = waits.iter().sum::<Duration>() / 1000;
        assert!(
            mean > Duration::from_millis(1800) && mean < Duration::from_millis(2200),
            "{mean:?}"
        );
        let plain = RetryPolicy {
            jitter: RetryJitter::None,
            ..policy
        };
        assert_eq!(plain.wait(3, &mut rng), Duration::from_secs(4));
    }
}
