//! Formats the values of orders for messages.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;

/// A time as shown to operators.
pub fn moment(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// The shares of a dial, such as `eu 90, us 10`.
pub fn describe_shares(shares: &BTreeMap<String, u32>) -> String {
    let parts: Vec<_> = shares
        .iter()
        .map(|(region, share)| format!("{region} {share}"))
        .collect();
    parts.join(", ")
}
