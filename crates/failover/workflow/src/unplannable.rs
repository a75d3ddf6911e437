//! The error of planning a workflow.

/// Why no plan can be made.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Unplannable {
    /// What is missing.
    pub message: String,
    /// How to fix it, if that is known.
    pub help: Option<String>,
    /// The position of the stage; `None` if the error is about the move itself.
    pub stage: Option<usize>,
}

impl Unplannable {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            help: None,
            stage: None,
        }
    }

    pub(crate) fn help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Attributes the error to the stage at this position.
    pub(crate) fn in_stage(mut self, position: usize) -> Self {
        self.stage = Some(position);
        self
    }
}
