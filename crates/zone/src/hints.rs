//! What to write instead of things in master files that only other servers understand.

/// For a word in the place of a record type: what it means to other servers, and how to get that here.
pub(super) fn of_type(word: &str) -> Option<(&'static str, &'static str)> {
    let dynamic =
        "write a service into the configuration that has this name under `names`: its `policy` chooses";
    Some(match word.to_ascii_uppercase().as_str() {
        "DYNA" | "DYNC" => ("a dynamic record of gdnsd", dynamic),
        "LUA" => ("a record that PowerDNS computes", dynamic),
        "AWS" => (
            "an alias of Route 53",
            "write a CNAME record to the name it leads to; at the top of a zone, where there can be none, an ALIAS record",
        ),
        _ => return None,
    })
}

/// Whether a word is the age that Windows adds to a record, `[AGE:3692440]`. It is not part of the record.
pub(super) fn is_age(word: &[u8]) -> bool {
    word.len() > 6 && word[..5].eq_ignore_ascii_case(b"[AGE:") && word.ends_with(b"]")
}
