//! Formats values for messages.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;

/// A time as shown to operators.
pub(super) fn moment(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

pub(super) fn describe_shares(shares: &BTreeMap<String, u32>) -> String {
    let parts: Vec<_> = shares.iter().map(|(region, share)| format!("{region} {share}")).collect();
    parts.join(", ")
}
