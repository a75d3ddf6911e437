//! Help for forms that are natural to try, often because another server has them, and that the configuration lacks.

/// The keys that lead to the mistake (`*` is any one), how its message begins, and what to write instead.
const GUESSES: [(&[&str], &str, &str); 6] = [
    (
        &["services", "*", "fallback"],
        "unknown key",
        "for an address of last resort, put a region without checks last in the policy; see also `all_down`",
    ),
    (
        &["zones", "views", "*"],
        "expected",
        "write `LABEL: FILE`; the clients of a label are listed in a file under `geo.networks`",
    ),
    (
        &["geo", "networks"],
        "expected",
        "name files, as in `networks: [networks.txt]`, with lines such as `10.0.0.0/8 inside`",
    ),
    (&["keys"], "expected", "write `keys: {NAME: {algorithm: hmac-sha256, secret: {file: PATH}}}`"),
    (
        &["zones", "dnssec"],
        "expected a mapping, found `",
        "write `dnssec: {}` to sign the zone, or leave the key out",
    ),
    (
        &["zones", "*.*"],
        "unknown key",
        "`zones` is a list: write `- {name: example.com, file: example.com.zone}`",
    ),
];

/// What to write instead, if a mistake at these keys is a known guess. The pattern `*.*` is any key with a dot.
pub(super) fn help(keys: &[&str], message: &str) -> Option<String> {
    let fits = |(pattern, key): (&&str, &&str)| match *pattern {
        "*" => true,
        "*.*" => key.contains('.'),
        _ => pattern == key,
    };
    let known = GUESSES.iter().find(|(path, begins, _)| {
        path.len() == keys.len() && path.iter().zip(keys).all(fits) && message.starts_with(begins)
    });
    known.map(|(.., help)| (*help).to_owned())
}
