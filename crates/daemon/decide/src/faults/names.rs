//! Shortens lists, so that an incident fits the screen of a phone.

use std::collections::BTreeSet;

use pointsman_base::Timestamp;

use crate::events::text::moment;

const NAMES_MAX: usize = 3;
const LINES_MAX: usize = 3;

/// Such as `www, blog, shop and 197 more services`. `noun` is singular.
pub(crate) fn some_of<T: AsRef<str>>(names: &[T], noun: &str) -> String {
    let first = Vec::from_iter(names.iter().take(NAMES_MAX).map(AsRef::as_ref)).join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first,
        1 => format!("{first} and 1 more {noun}"),
        more => format!("{first} and {more} more {noun}s"),
    }
}

/// The first different lines, and how many are left out.
pub(crate) fn first_lines(mut lines: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    lines.retain(|line| seen.insert(line.clone()));

    let omitted = lines.len().saturating_sub(LINES_MAX);
    lines.truncate(LINES_MAX);
    if omitted > 0 {
        lines.push(format!("… and {omitted} more."));
    }
    lines
}

/// ` since TIME`, or nothing if the time is unknown.
pub(super) fn since(time: Option<Timestamp>) -> String {
    time.map_or_else(String::new, |time| format!(" since {}", moment(time)))
}
