//! Hints for master file syntax that only other servers support.

use std::ops::Range;

pub(super) const USE_A_SERVICE: &str =
    "configure a service that has this name under `names`; its `policy` chooses the answer";

/// The records whose comment cli53 has marked with a routing policy of Route 53, each with that
/// policy.
pub(super) fn routed_records(text: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
    text.match_indices("; AWS routing=\"")
        .filter_map(|(at, mark)| {
            let start = text[..at].rfind('\n').map_or(0, |it| it + 1);
            let policy = text[at + mark.len()..].split(['"', '\n']).next()?;
            (!text[start..].trim_start().starts_with(';')).then_some((start..at, policy))
        })
}

/// For an unsupported record type: what it means to other servers, and the equivalent in Pointsman.
pub(super) fn of_type(word: &str) -> Option<(&'static str, &'static str)> {
    Some(match word.to_ascii_uppercase().as_str() {
        "DYNA" | "DYNC" => ("a dynamic record of gdnsd", USE_A_SERVICE),
        "LUA" => ("a record that PowerDNS computes", USE_A_SERVICE),
        "AWS" => (
            "an alias of Route 53",
            "write a CNAME record to the alias target, or an ALIAS record at the zone apex",
        ),
        _ => return None,
    })
}

/// Whether a word is the age that Windows adds to a record, `[AGE:3692440]`. It is not part of the
/// record.
pub(super) fn is_age(word: &[u8]) -> bool {
    word.len() > 6 && word[..5].eq_ignore_ascii_case(b"[AGE:") && word.ends_with(b"]")
}
