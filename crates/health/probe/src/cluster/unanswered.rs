//! Judges a linearizable probe that got no answer.

use pointsman_cluster::LinearizableResult;
use pointsman_io::{Contact, Failure, FailureClass};

/// What to conclude when the linearizable probe got no answer.
pub(super) fn unanswered(failure: Failure, contact: &Contact) -> LinearizableResult {
    // A probe hangs only at a member that accepted the connection.
    if failure.class == FailureClass::Silent && contact.phases.connected.is_some() {
        LinearizableResult::Hung
    } else {
        LinearizableResult::Unmeasured(failure.description)
    }
}
