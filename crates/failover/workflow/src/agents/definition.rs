//! What each agent must define. No field or method has a default, so the compiler reports
//! everything that a new agent still lacks.

use pointsman_config::schema::Shape;
use pointsman_config::yaml::Node;
use pointsman_config::{Carried, Config};

use super::reader::Reader;
use super::{Op, Spec};
use crate::unplannable::Unplannable;

/// How the stages of an agent are written in a workflow file.
pub(crate) struct Definition {
    /// Reads a stage's `spec`, and reports its errors.
    pub bind: fn(&mut Reader<'_>, &Node) -> Option<Spec>,
    /// The shape of `spec`, for the JSON Schema.
    pub shape: fn() -> Shape,
    /// The keys whose values have no quoting, such as arguments, host names and paths. A webhook's
    /// parameters are restricted there. This applies to keys of the same name in all stages.
    pub unquoted_keys: &'static [&'static str],
    /// The agent's value in `carries` of a remote agent; `None` if its stages always run in the
    /// daemon.
    pub remote: Option<Carried>,
    /// Whether its stages are allowed under `finally` and `rollback`.
    pub may_clean_up: bool,
}

/// What the planner and the engine need to know about an operation.
pub(crate) trait Operation {
    /// See [`Op::agent`].
    fn agent(&self) -> &'static str;

    /// See [`Op::describe`].
    fn describe(&self) -> String;

    /// Visits every text that may contain `${…}`.
    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String));

    /// Validates the texts after their placeholders are filled in.
    fn check_filled(&self) -> Result<(), Unplannable>;

    /// What to do about an unknown outcome. Each implementation explains why its choice is safe.
    fn recovery(&self) -> Recovery;

    /// See [`Op::refuses_old_tokens`].
    fn refuses_old_tokens(&self) -> bool;

    /// Whether the operation leaves nothing that must be reverted, so that a failover need not wait
    /// for its calls.
    fn is_harmless(&self) -> bool;

    /// See [`Op::resource`].
    fn resource(&self) -> Option<&str>;

    /// The operation that undoes this one, if the agent has one. `stage` is the name of the stage
    /// that is undone, and `from` is the source region of the move.
    fn built_in_rollback(&self, stage: &str, from: &str) -> Option<Op>;

    /// `Some` if the operation gives a region a writer, clients or capacity, or takes them away.
    fn directed(&self) -> Option<&dyn Directed>;
}

/// An operation that has a direction between regions.
pub(crate) trait Directed {
    /// Whether the operation moves a writer or clients, in a plan with this target region.
    fn moves(&self, target: &str) -> bool;

    /// The regions that the plan uses because of this operation; see [`crate::Plan::uses`].
    fn uses(&self) -> Vec<&str>;

    /// How the operation works against the move, if it does.
    fn conflict(&self, plan: &PlanContext<'_>) -> Option<Conflict>;
}

/// The plan around one operation.
pub(crate) struct PlanContext<'a> {
    pub config: &'a Config,
    /// The source region.
    pub from: &'a str,
    /// The target region.
    pub to: &'a str,
    /// The operations of all stages, without rollbacks and `finally`.
    pub all: &'a [&'a Op],
    /// The operations that follow this one in the file.
    pub later: &'a [&'a Op],
}

/// How an operation works against a move.
pub(crate) struct Conflict {
    /// Continues a sentence that starts with the stage's name.
    pub what: String,
    /// See [`crate::Contradiction::harms`].
    pub harms: bool,
}

/// What to do when the outcome of a call is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Recovery {
    /// Repeat the call under the same idempotency key.
    Redo,
    /// Check whether the call took effect. If the check is inconclusive, repeat the call.
    CheckThenRedo,
    /// Check whether the call took effect. If the check is inconclusive, ask an operator.
    CheckThenAsk,
    /// There is no way to check: ask an operator.
    Ask,
}

impl Recovery {
    /// Recovery of `exec` and `http`: only the workflow's author knows whether they can be checked
    /// or repeated.
    pub(super) fn declared(is_observable: bool, is_idempotent: bool) -> Self {
        match (is_observable, is_idempotent) {
            (true, true) => Self::CheckThenRedo,
            (true, false) => Self::CheckThenAsk,
            (false, true) => Self::Redo,
            (false, false) => Self::Ask,
        }
    }
}
