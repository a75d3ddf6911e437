//! The state of a trigger, or of all triggers of a workflow, as it is shown and shared.

use pointsman_failover::TriggerState;

/// What a trigger of any kind is doing. The variants are ordered by urgency, the most urgent first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TriggerPhase {
    /// The workflow is due, but must not start.
    Blocked,
    /// The workflow will start after a hold-down, or after another workflow.
    Holding,
    /// The workflow has started for the current occasion.
    Ran,
    /// Nothing is due.
    Idle,
    /// The workflow has no trigger.
    Manual,
    /// A label that this release does not know, from a leader site with a later release.
    Other(String),
}

impl TriggerPhase {
    /// Reads the label that the leader site has reported.
    pub(super) fn from_label(label: String) -> Self {
        [
            Self::Blocked,
            Self::Holding,
            Self::Ran,
            Self::Idle,
            Self::Manual,
        ]
        .into_iter()
        .find(|phase| phase.label() == label)
        .unwrap_or(Self::Other(label))
    }

    /// The value in the API, in metrics and in the reports of sites.
    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Blocked => "blocked",
            Self::Holding => "holding",
            Self::Ran => "ran",
            Self::Idle => "idle",
            Self::Manual => "manual",
            Self::Other(label) => label,
        }
    }
}

impl From<&TriggerState> for TriggerPhase {
    fn from(state: &TriggerState) -> Self {
        match state {
            TriggerState::Idle | TriggerState::Left { .. } => Self::Idle,
            TriggerState::Holding { .. } => Self::Holding,
            TriggerState::Blocked { .. } => Self::Blocked,
            TriggerState::Ran { .. } => Self::Ran,
        }
    }
}

/// A phase for code to react to, and a text for operators.
#[derive(Debug)]
pub(crate) struct TriggerSummary {
    pub(crate) phase: TriggerPhase,
    /// Empty if there is nothing to explain.
    pub(crate) description: String,
}

impl TriggerSummary {
    /// The phase's label and the description, as the API and the reports of sites have them.
    pub(crate) fn into_texts(self) -> (String, String) {
        (self.phase.label().to_owned(), self.description)
    }
}
