//! Formats names, scalars and lists for the YAML output.

use std::fmt::Display;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Longest name of a region or a service.
pub const NAME_MAX: usize = 63;

/// Converts a text to a valid name of a region, a service or a site.
pub fn name(text: &str) -> String {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    text.chars()
        .map(|c| if fits(c) { c } else { '-' })
        .take(NAME_MAX)
        .collect()
}

/// A text as a scalar in YAML, in quotes if it could be read as anything else.
pub fn scalar(text: &str) -> String {
    const MEANINGS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/'))
        && !MEANINGS.contains(&text.to_ascii_lowercase().as_str());
    if is_plain || text.parse::<Ipv4Addr>().is_ok() {
        text.to_owned()
    } else {
        serde_json::Value::from(text).to_string()
    }
}

/// Formats already formatted items as a YAML list.
pub fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(", "))
}

/// The host part of a URL.
pub fn host(address: &str) -> String {
    if address.parse::<Ipv6Addr>().is_ok() {
        format!("[{address}]")
    } else {
        address.to_owned()
    }
}
