//! Judges the result of a canary's write and read.

use std::time::Duration;

use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_io::{Contact, Failure, FailureClass};

/// Turns the result into facts. A member that accepted the connection and then did not answer is a
/// canary that hangs.
pub(super) fn outcome(
    contact: &Contact,
    done: Result<CanaryFacts, Failure>,
) -> Result<Facts, Failure> {
    match done {
        Err(failure)
            if failure.class == FailureClass::Silent && contact.phases.connected.is_some() =>
        {
            Ok(Facts::Canary(CanaryFacts::Hung))
        }
        done => done.map(Facts::Canary),
    }
}

/// Whether the value read is at most `tolerance` older than the value written; both are in ms since
/// 1970.
pub(super) fn check_freshness(
    place: &str,
    written: i64,
    read: Option<i64>,
    tolerance: Duration,
) -> CanaryFacts {
    let tolerance = i64::try_from(tolerance.as_millis()).unwrap_or(i64::MAX);
    match read {
        None => CanaryFacts::Failed(format!(
            "{place} confirms a write, but a read does not return it"
        )),
        Some(read) if read >= written.saturating_sub(tolerance) => CanaryFacts::Passed,
        Some(read) => {
            let before = written.saturating_sub(read) / 1000;
            CanaryFacts::Failed(format!(
                "{place} confirms a write, but a read returns a value that is {before}s older"
            ))
        }
    }
}
