//! Formats values for messages.

use std::collections::BTreeMap;

use pointsman_base::{Timestamp, legible_in_full};
use pointsman_workflow::By;

/// A time as shown to operators.
pub fn moment(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// The shares of a dial, such as `eu 90, us 10`.
pub fn describe_shares(shares: &BTreeMap<String, u32>) -> String {
    let parts: Vec<_> = shares.iter().map(|(region, share)| format!("{region} {share}")).collect();
    parts.join(", ")
}

/// The owner and the reason of a reload, fit for terminals and logs. Each is `None` if it is empty.
pub(crate) fn owner_and_reason(by: Option<By>) -> (Option<String>, Option<String>) {
    let given = |text: &str| (!text.trim().is_empty()).then(|| legible_in_full(text).into());
    by.map_or((None, None), |by| (given(&by.who), given(&by.why)))
}
