//! One call to these agents.

use std::fmt::Display;

pub(super) use pointsman_attempt::{STATEMENT_TIME_MAX, inspection, pause};
use pointsman_workflow::{Outcome, RetryAdvice};

use crate::{Agents, not_applied};

pub(super) type Task<'a> = pointsman_attempt::Task<'a, Agents>;

/// The outcome of a statement that failed before its purpose was achieved.
pub(super) fn stopped(doing: &str, error: &impl Display) -> Outcome {
    not_applied(format!("{doing}: {error}"), RetryAdvice::Backoff)
}
