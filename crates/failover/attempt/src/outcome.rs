//! Shorthands for the outcomes of calls.

use pointsman_workflow::{Outcome, RetryAdvice};

/// An intermediate result of a call, or the outcome if the call ends early.
pub type CallResult<T> = Result<T, Outcome>;

/// The call has certainly not had its effect.
pub fn not_applied(reason: impl Into<String>, retry: RetryAdvice) -> Outcome {
    Outcome::not_applied(reason, retry)
}

/// The call may have had its effect.
pub fn unknown(reason: impl Into<String>) -> Outcome {
    Outcome::Unknown {
        reason: reason.into(),
        shut: None,
    }
}
