//! Formats values for messages.

pub use pointsman_order::{describe_shares, moment};

use pointsman_base::legible_in_full;
use pointsman_workflow::By;

/// The owner and the reason of a reload, made safe for terminals and logs. Each is `None` if it is
/// empty.
pub(crate) fn owner_and_reason(by: Option<By>) -> (Option<String>, Option<String>) {
    match by {
        Some(by) => (legible_unless_blank(&by.who), legible_unless_blank(&by.why)),
        None => (None, None),
    }
}

fn legible_unless_blank(text: &str) -> Option<String> {
    if text.trim().is_empty() {
        return None;
    }
    Some(legible_in_full(text).into())
}
