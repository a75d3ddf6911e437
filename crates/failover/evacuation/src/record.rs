//! What is stored about an evacuation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Timestamp, stable_hash};
use pointsman_order::{EvenIf, Goal, Order, OrderKind};
use pointsman_policy::OverrideKind;
use serde::{Deserialize, Serialize};

/// The report keeps the reasons of this many failures, so that it fits into one value of the store.
const REASONS_MAX: usize = 100;

/// An evacuation, or the return from one.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Evacuation {
    /// The region that is left, or returned to.
    pub region: String,
    /// What moves.
    pub goal: Goal,
    /// Who has ordered it. Its steps have the same owner.
    pub owner: String,
    /// Why.
    pub reason: String,
    /// The most steps that run at once.
    pub parallel: u32,
    /// The drain overrides the guard against a service without a region.
    pub even_if_empty: bool,
    /// The drain overrides the guard against overload.
    pub even_if_overloaded: bool,
    /// When it was ordered.
    pub started: Timestamp,
    /// The journal index from which executions belong to it.
    pub first_index: u64,
    /// Each after its dependencies.
    pub steps: Vec<EvacuationStep>,
    /// What a return would bring back.
    pub departed: Departed,
    /// An operator has paused it.
    pub is_paused: bool,
    /// `None` while it is open.
    pub end: Option<EvacuationEnd>,
}

/// How an evacuation has ended.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct EvacuationEnd {
    pub(crate) at: Timestamp,
    pub(crate) state: EvacuationState,
    pub(crate) result: String,
    /// The steps that have not moved, by position.
    pub(crate) unfinished: BTreeMap<usize, StepState>,
}

/// What evacuations have set out to move from a region.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Departed {
    /// The services that workflows move.
    pub services: BTreeSet<String>,
    /// The databases.
    pub databases: BTreeSet<String>,
    /// The services that only a dial moves, with their shares before.
    pub dials: BTreeMap<String, BTreeMap<String, u32>>,
}

/// The run of one workflow, or the dial of one service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EvacuationStep {
    /// The workflow or the service.
    pub name: String,
    /// The source region; empty for a dial that restores earlier shares.
    pub from: String,
    /// The target region of a workflow.
    pub to: String,
    /// The shares of a dial; `None` for a workflow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shares: Option<BTreeMap<String, u32>>,
    /// The positions of the steps that must move first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<usize>,
    /// The same for all steps that are linked by shared databases: the name of one of those.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// For this workflow, the source region was healthy when the evacuation began.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_healthy: bool,
}

/// How far a step has come.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "state", content = "why")]
pub enum StepState {
    /// It has not started.
    Pending,
    /// It has not started, and its database has left already.
    Stranded,
    /// A guard has refused its start, which will be tried again.
    Refused(String),
    /// Its execution runs.
    Running,
    /// This execution waits for an operator.
    Waiting(String),
    /// It is done.
    Moved,
    /// It has failed for this reason.
    Failed(String),
    /// It does not start, because this step has failed.
    Held(String),
}

impl EvacuationStep {
    /// The order that carries it out.
    pub fn order(&self) -> OrderKind {
        let name = self.name.clone();
        let even_if = EvenIf::default();
        match self.shares.clone() {
            Some(shares) => OrderKind::Dial {
                service: name,
                shares,
                expires: None,
                even_if,
            },
            None => OrderKind::Run {
                workflow: name,
                activate: Some(self.to.clone()),
                deactivate: self.from.clone(),
                parameters: BTreeMap::new(),
                even_if,
            },
        }
    }
}

impl Evacuation {
    /// The drain that ends it, or the release that begins a return.
    pub fn region_order(&self, now: Timestamp) -> Option<OrderKind> {
        let region = self.region.clone();
        let even_if_empty = self.even_if_empty;
        let even_if_overloaded = self.even_if_overloaded;
        match self.goal {
            Goal::DrainFor(seconds) => {
                let expires = now
                    .checked_add(Duration::from_secs(seconds))
                    .unwrap_or(Timestamp::MAX);
                Some(OrderKind::Override {
                    region,
                    kind: OverrideKind::Drain,
                    expires,
                    even_if_empty,
                    even_if_overloaded,
                })
            }
            Goal::Return => Some(OrderKind::Release { region }),
            Goal::Database(_) => None,
        }
    }

    /// One of its orders, with its owner and reason.
    pub fn signed(&self, what: OrderKind) -> Order {
        Order {
            owner: self.owner.clone(),
            reason: self.reason.clone(),
            what,
        }
    }

    /// Whether another order with this region and goal only repeats it.
    pub fn is_like(&self, region: &str, goal: &Goal) -> bool {
        self.region == region
            && (self.goal == *goal
                || matches!((&self.goal, goal), (Goal::DrainFor(_), Goal::DrainFor(_))))
    }

    /// Identifies its moves at all sites.
    pub fn digest(&self) -> String {
        let hashes = self.steps.iter().map(|it| {
            stable_hash(
                format!("{} {} {} {}", it.name, it.from, it.to, it.shares.is_some()).as_bytes(),
            )
        });
        format!("{:016x}", hashes.fold(0, u64::wrapping_add))
    }

    /// Ends it, and keeps these states of its steps for the report.
    pub fn finish(
        &mut self,
        state: EvacuationState,
        result: String,
        steps: Vec<StepState>,
        at: Timestamp,
    ) {
        let mut unfinished = BTreeMap::from_iter(
            steps
                .into_iter()
                .enumerate()
                .filter(|(_, it)| *it != StepState::Moved),
        );
        let reasons = unfinished.values_mut().filter_map(|it| match it {
            StepState::Failed(why) | StepState::Refused(why) => Some(why),
            _ => None,
        });
        reasons.skip(REASONS_MAX).for_each(String::clear);
        if (&self.goal, state) == (&Goal::Return, EvacuationState::Succeeded) {
            self.departed = Departed::default();
        }

        self.end = Some(EvacuationEnd {
            at,
            state,
            result,
            unfinished,
        });
    }
}

/// The state of an evacuation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EvacuationState {
    /// It continues without an operator.
    Running,
    /// It is paused, or all that is left depends on an operator.
    Waiting,
    /// Everything has moved.
    Succeeded,
    /// Something has not moved, or the drain was refused.
    Failed,
    /// An operator has ended it, or it has expired.
    Cancelled,
}
