//! Masks secrets in text that is shown or stored: secrets that we passed to a program or a server,
//! and secrets written literally in a file.

use std::collections::HashMap;
use std::ops::Range;

use super::Secret;

/// Keys whose value usually is a secret.
const SECRET_KEYS: [&str; 8] = [
    "password",
    "passwd",
    "secret",
    "token",
    "api_key",
    "apikey",
    "authorization",
    "private_key",
];
/// Endings of further keys whose value is hidden in messages. A workflow file is not refused
/// because of these.
const LIKELY_ENDS: [&str; 11] = [
    "pass",
    "password",
    "pwd",
    "auth",
    "bearer",
    "basic",
    "token",
    "secret",
    "access_key",
    "routing_key",
    "slack",
];
/// Prefixes of well-known credentials.
pub const SECRET_STARTS: [&str; 8] = [
    "Bearer ", "Basic ", "AKIA", "ghp_", "glpat-", "xoxb-", "xoxp-", "sk_live_",
];
/// The replacement for a secret.
pub(super) const MASK: &str = "***";
/// Any part of a secret with this many bytes is masked, because output may be truncated, quoted or
/// split into lines. Shorter parts also occur by chance.
const PART_MIN: usize = 8;

/// Whether a key, a variable or an option of this name usually holds a secret.
pub fn is_secret_key(name: &str) -> bool {
    let name = name
        .trim_start_matches('-')
        .to_ascii_lowercase()
        .replace('-', "_");
    let mut prefixes = SECRET_KEYS.iter().filter_map(|key| name.strip_suffix(key));
    prefixes.any(|prefix| prefix.is_empty() || prefix.ends_with('_'))
}

/// Like [`is_secret_key`], but also for similar and misspelt names. For uses in which a wrong guess
/// does little harm.
pub fn may_be_secret_key(name: &str) -> bool {
    let plain = name.to_ascii_lowercase().replace('-', "_");
    is_secret_key(name)
        || LIKELY_ENDS.iter().any(|end| plain.ends_with(end))
        || super::nearest(&plain, ["password"]).is_some()
}

/// The text with `***` in place of each of these secrets, and of each long part of one.
pub fn masked(text: &str, secrets: &[Secret]) -> String {
    let mut hidden = vec![false; text.len()];
    for secret in secrets
        .iter()
        .map(|secret| secret.reveal().trim().as_bytes())
        .filter(|it| !it.is_empty())
    {
        let len = secret.len().min(PART_MIN);
        let parts: std::collections::HashSet<&[u8]> = secret.windows(len).collect();
        for (at, _) in text
            .as_bytes()
            .windows(len)
            .enumerate()
            .filter(|(_, part)| parts.contains(part))
        {
            hidden[at..at + len].fill(true);
        }
    }

    let mut out = String::with_capacity(text.len());
    let mut hiding = false;
    for (at, char) in text.char_indices() {
        match (std::mem::replace(&mut hiding, hidden[at]), hidden[at]) {
            (_, false) => out.push(char),
            (false, true) => out.push_str(MASK),
            (true, true) => {}
        }
    }

    out
}

/// Finds likely secrets in a text: the value of a key such as `password`, the password in a URL, or
/// a token of a well-known form. References such as `{file: …}` are not secrets.
pub fn written_secrets(text: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();

    // A large file repeats a few keys thousands of times.
    let mut verdicts = HashMap::new();
    for (at, sign) in text.match_indices([':', '=']) {
        let before = text[..at].trim_end_matches(['"', '\'', ' ']);
        let after = &text[at + 1..];
        let key = before
            .rsplit(|char: char| !char.is_ascii_alphanumeric() && !"_-".contains(char))
            .next();
        if let Some(rest) = after.strip_prefix("//")
            && sign == ":"
        {
            let authority = rest
                .split(|char: char| char == '/' || char.is_whitespace())
                .next()
                .unwrap_or_default();
            if let (Some(colon), Some(end)) = (authority.find(':'), authority.rfind('@')) {
                found.push(at + 3 + colon + 1..at + 3 + end);
            }
        } else if key.is_some_and(|key| {
            *verdicts
                .entry(key)
                .or_insert_with(|| may_be_secret_key(key))
        }) {
            found.push(value_at(
                text,
                text.len() - after.trim_start_matches(' ').len(),
                sign == ":",
            ));
        }
    }

    // Slack's webhooks have their secret in the path.
    for (at, start) in text.match_indices("/services/T") {
        found.push(value_at(text, at + start.len(), false));
    }

    for (at, start) in SECRET_STARTS
        .iter()
        .flat_map(|start| text.match_indices(start))
    {
        found.extend(
            Some(value_at(text, at + start.len(), false)).filter(|value| value.len() >= PART_MIN),
        );
    }

    found.retain(|range| !range.is_empty());
    found
}

/// Whether a value, such as a URL or an argument of a program, likely contains a secret.
pub fn contains_secret(value: &str) -> bool {
    // In `auth:8080`, a host's name only looks like a key.
    let is_port = |found: &Range<usize>| {
        value[..found.start].ends_with(':') && !value[found.end..].starts_with('@')
    };
    written_secrets(value).iter().any(|found| !is_port(found))
}

/// The scalar that begins at an offset, without its quotes. Only a value of YAML may contain spaces
/// without quotes.
fn value_at(text: &str, at: usize, is_yaml: bool) -> Range<usize> {
    let line = text[at..].lines().next().unwrap_or_default();
    let until = |ends: &[char]| line.find(ends).unwrap_or(line.len());
    match line.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            at + 1..at + 1 + line[1..].find(quote).unwrap_or(line.len() - 1)
        }
        None | Some('{' | '[' | '#' | '|' | '>' | '$') => at..at,
        Some(_) if is_yaml => {
            at..at
                + line[..until(&[',', '}'])]
                    .split(" #")
                    .next()
                    .unwrap_or_default()
                    .trim_end()
                    .len()
        }
        Some(_) => at..at + until(&[' ', '"', '\'', '&', ',', ']', '}']),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_whole_cut_off_and_line_by_line() {
        let secrets = ["SEKRET0123456789", "pin", "first line\nsecond line\n", ""].map(Secret::new);
        for (text, shown) in [
            ("+ test -z SEKRET0123456789 && x", "+ test -z *** && x"),
            ("T0123456789 was the start", "*** was the start"),
            ("ü pin ü", "ü *** ü"),
            ("> first line\r\n> second line\r\n", "> ***\r\n> ***\r\n"),
            ("0123 and a line", "0123 and a line"),
        ] {
            assert_eq!(masked(text, &secrets), shown);
        }
    }

    #[test]
    fn finds_secrets_in_the_forms_that_people_write() {
        for (text, secrets) in [
            ("k: {algorithm: hmac-sha256, secret: QUFB=}", &["QUFB="][..]),
            ("  password: two words  # old", &["two words"]),
            ("\"token\": \"a, b\"", &["a, b"]),
            ("[\"host=db password=hunter2 user=x\"]", &["hunter2"]),
            (
                "url: postgres://me:p@ss@db:5432/x?api_key=k&b=1",
                &["p@ss", "k"],
            ),
            ("x-key: \"Bearer abcdefgh1234\"", &["abcdefgh1234"]),
            (
                "{pasword: a1, requirepass: b2, PGPASSWORD: c3, port: 4}",
                &["a1", "b2", "c3"],
            ),
            ("token: {file: secrets/token}\npassword:\n  env: X", &[]),
            ("url: http://db:5432/a@b", &[]),
        ] {
            let found: Vec<&str> = written_secrets(text)
                .into_iter()
                .map(|range| &text[range])
                .collect();
            assert_eq!(found, secrets, "{text}");
        }
    }
}
