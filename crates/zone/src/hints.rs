//! Hints for master file syntax that only other servers support.

/// For an unsupported record type: what it means to other servers, and the equivalent in Pointsman.
pub(super) fn of_type(word: &str) -> Option<(&'static str, &'static str)> {
    let dynamic = "configure a service that has this name under `names`; its `policy` chooses the answer";
    Some(match word.to_ascii_uppercase().as_str() {
        "DYNA" | "DYNC" => ("a dynamic record of gdnsd", dynamic),
        "LUA" => ("a record that PowerDNS computes", dynamic),
        "AWS" => (
            "an alias of Route 53",
            "write a CNAME record to the alias target, or an ALIAS record at the zone apex",
        ),
        _ => return None,
    })
}

/// Whether a word is the age that Windows adds to a record, `[AGE:3692440]`. It is not part of the record.
pub(super) fn is_age(word: &[u8]) -> bool {
    word.len() > 6 && word[..5].eq_ignore_ascii_case(b"[AGE:") && word.ends_with(b"]")
}
