//! Turns a failure to reach a target into the finding of a check.

use pointsman_check::Finding;
use pointsman_io::{Failure, FailureClass};

/// What a failed request means for a check. An invalid response counts as a failure, because
/// clients of the service get it too. (Voters of a cluster are judged more cautiously.)
pub(super) fn finding(failure: Failure) -> Finding {
    match failure.class {
        FailureClass::Refused | FailureClass::Silent | FailureClass::Malformed => {
            Finding::Fail(failure.description)
        }
        FailureClass::Denied | FailureClass::Unmeasured => Finding::Unknown(failure.description),
    }
}
