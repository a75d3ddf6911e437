//! The preview, the progress and the report of an evacuation.

use std::collections::BTreeMap;

use pointsman_base::{Timestamp, listed, rounded_span};
use pointsman_order::Goal;
use serde::{Deserialize, Serialize};

use crate::record::EvacuationState;
use crate::{Evacuation, EvacuationStep, StepState};

/// An evacuation, as shown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EvacuationView {
    /// The region that is left, or returned to.
    pub region: String,
    /// What moves.
    pub goal: Goal,
    /// Who has ordered it.
    pub owner: String,
    /// Why.
    pub reason: String,
    /// When it was ordered.
    pub started: Timestamp,
    /// When it ended; `None` while it is open.
    pub ended: Option<Timestamp>,
    /// Its state.
    pub state: EvacuationState,
    /// One line with the number of steps in each state.
    pub progress: String,
    /// Its result, or what it waits for; may be empty.
    pub why: String,
    /// Its steps. The status leaves them out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepView>,
}

/// A step, as shown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StepView {
    /// The workflow or the service.
    pub name: String,
    /// The target regions.
    pub to: String,
    /// How far it has come.
    #[serde(flatten)]
    pub state: StepState,
}

impl StepState {
    /// As in JSON.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Stranded => "stranded",
            Self::Refused(_) => "refused",
            Self::Running => "running",
            Self::Waiting(_) => "waiting",
            Self::Moved => "moved",
            Self::Failed(_) => "failed",
            Self::Held(_) => "held",
        }
    }

    /// What is wrong with the step, if anything.
    pub fn trouble(&self) -> Option<String> {
        match self {
            Self::Pending | Self::Running | Self::Moved => None,
            Self::Stranded => {
                Some("its database has moved, so its clients cannot write".to_owned())
            }
            Self::Refused(why) | Self::Failed(why) => Some(why.clone()),
            Self::Waiting(id) => Some(format!(
                "`pointsman workflow show {id}` shows what it waits for"
            )),
            Self::Held(culprit) => Some(format!("{culprit} has failed")),
        }
    }
}

impl EvacuationStep {
    /// The target region of a workflow, or the shares of a dial.
    pub fn target(&self) -> String {
        let dial = self.shares.as_ref().map(|it| {
            Vec::from_iter(it.iter().map(|(region, share)| format!("{region}={share}"))).join(" ")
        });
        dial.unwrap_or_else(|| self.to.clone())
    }
}

impl Evacuation {
    /// A name for it, to begin a sentence with.
    pub fn title(&self) -> String {
        match &self.goal {
            Goal::DrainFor(_) => format!("the evacuation of {}", self.region),
            Goal::Return => format!("the return to {}", self.region),
            Goal::Database(cluster) => format!("the move of `{cluster}` out of {}", self.region),
        }
    }

    /// A line for each step, and the warnings.
    pub fn preview(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "{} makes these moves, {} at a time:",
            self.title(),
            self.parallel
        )];
        for step in &self.steps {
            let after = Vec::from_iter(step.after.iter().map(|at| &self.steps[*at].name));
            let after = if after.is_empty() {
                String::new()
            } else {
                format!(", after {}", listed(&after))
            };
            let verb = if step.shares.is_some() { "dial" } else { "run" };
            lines.push(format!("{verb} {} to {}{after}", step.name, step.target()));
        }

        if self.steps.is_empty() {
            lines = vec!["no workflow or dial is needed".to_owned()];
        }

        lines.extend(self.warnings());
        lines
    }

    /// The shared databases whose services cannot all follow at once.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let mut sizes: BTreeMap<&String, u32> = BTreeMap::new();
        self.steps
            .iter()
            .filter_map(|it| it.group.as_ref())
            .for_each(|it| *sizes.entry(it).or_default() += 1);
        sizes
            .into_iter()
            .filter(|(_, size)| *size > self.parallel)
            .map(|(group, size)| {
                format!(
                    "{size} workflows share `{group}`, and their clients cannot write until their \
                     turn; `--parallel {size}` shortens that"
                )
            })
    }

    /// `blocker`: why no step can start now.
    pub fn view(&self, states: Vec<StepState>, blocker: Option<String>) -> EvacuationView {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        states
            .iter()
            .for_each(|it| *counts.entry(it.as_str()).or_default() += 1);
        let moved = counts.remove("moved").unwrap_or_default();
        let others = String::from_iter(
            counts
                .iter()
                .map(|(state, count)| format!(", {count} {state}")),
        );
        let (state, why) = match (&self.end, self.awaited(&states).or(blocker)) {
            (Some(end), _) => (end.state, end.result.clone()),
            (None, Some(why)) => (EvacuationState::Waiting, why),
            (None, None) => (EvacuationState::Running, String::new()),
        };
        let ended = self.end.as_ref().map(|end| end.at);
        let took = ended.map(|at| {
            format!(
                " after {}",
                rounded_span(at.duration_since(self.started).unsigned_abs())
            )
        });
        let verb = match state {
            EvacuationState::Running => "is running",
            EvacuationState::Waiting => "waits for an operator",
            EvacuationState::Succeeded => "has succeeded",
            EvacuationState::Failed => "has failed",
            EvacuationState::Cancelled => "was cancelled",
        };

        EvacuationView {
            region: self.region.clone(),
            goal: self.goal.clone(),
            owner: self.owner.clone(),
            reason: self.reason.clone(),
            started: self.started,
            ended,
            state,
            progress: format!(
                "{} {verb}{}: {moved} of {} moved{others}",
                self.title(),
                took.unwrap_or_default(),
                states.len()
            ),
            why,
            steps: self
                .steps
                .iter()
                .zip(states)
                .map(|(step, state)| StepView {
                    name: step.name.clone(),
                    to: step.target(),
                    state,
                })
                .collect(),
        }
    }

    fn awaited(&self, states: &[StepState]) -> Option<String> {
        if self.is_paused {
            return Some(format!(
                "it is paused; `pointsman evacuation resume {} --reason \"…\"` continues it",
                self.region
            ));
        }

        let waiting = states
            .iter()
            .find(|it| matches!(it, StepState::Waiting(_)))?;
        if !states.contains(&StepState::Running) && self.next(states).is_empty() {
            waiting.trouble()
        } else {
            None
        }
    }
}
