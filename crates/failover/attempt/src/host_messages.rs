//! The JSON messages between a promotion and the agent on the host of a PostgreSQL server.

use pointsman_base::Token;
use pointsman_config::HostPort;
use pointsman_workflow::DatabaseOp;
use serde::{Deserialize, Serialize};

/// A request about the agent's server.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HostOrder {
    /// What to do.
    pub request: HostRequest,
    /// The execution of the promotion.
    pub execution: String,
    /// The token of its attempt.
    pub token: Token,
    /// How long the promotion waits for the answer.
    pub timeout_seconds: f64,
    /// The database.
    pub op: DatabaseOp,
}

/// What a promotion can ask of the agent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostRequest {
    /// Change nothing, and answer with a [`Description`].
    Describe,
    /// Have the server write its changed pages.
    Checkpoint,
    /// Make the fenced server unable to start as a primary, and shut it down.
    Retire,
    /// Undo that, and refuse it from now on for this token and older ones.
    Resume,
}

/// The answer to a [`HostOrder`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostAnswer {
    /// The agent's server.
    Described(Description),
    /// The server has shut down, and its last record begins at this position.
    Retired(u64),
    /// The request is done.
    Done,
    /// The request is not done.
    Failed(HostFailure),
}

/// The server on an agent's host.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Description {
    /// Its address.
    pub server: HostPort,
    /// The name under which a rejoin connects it to the writer; `None` if it does not answer.
    pub standby_name: Option<String>,
    /// The execution that has shut it down.
    pub retired_by: Option<String>,
}

/// Why a request is not done.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HostFailure {
    /// The reason, for operators.
    pub why: String,
    /// Something was changed, or may still be.
    pub may_take_effect: bool,
}
