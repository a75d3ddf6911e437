//! Makes untrusted text safe to show in a terminal, a log or a label.
//!
//! Checked targets control part of the text that we show. A terminal would execute escape sequences
//! in that text (CVE-2003-0063), a line break could forge a log line, and a bidirectional override
//! (CVE-2021-42574) could change how a line reads.

use std::borrow::Cow;

/// Maximum bytes that a message quotes from a file or a target. The source can have any length, and
/// messages are repeated in logs, API responses and the journal.
const QUOTED_BYTES_MAX: usize = 1500;
/// Bytes kept from the end of a shortened text, because the end often names the subject.
const TAIL_BYTES: usize = 300;

/// Removes the middle of a text that is too long for a message.
pub fn shortened(text: &str) -> Cow<'_, str> {
    if text.len() <= QUOTED_BYTES_MAX {
        return Cow::Borrowed(text);
    }

    // The last character boundary at or before an offset.
    let cut = |at: usize| {
        (0..=at)
            .rev()
            .find(|at| text.is_char_boundary(*at))
            .unwrap_or_default()
    };
    Cow::Owned(format!(
        "{} … {}",
        &text[..cut(QUOTED_BYTES_MAX - TAIL_BYTES)],
        &text[cut(text.len() - TAIL_BYTES)..]
    ))
}

/// Maximum number of names in one message. A configuration may have thousands.
const NAMED_MAX: usize = 20;

/// Joins the first names with commas, and adds the number of omitted names.
pub fn listed<T: AsRef<str>>(names: &[T]) -> String {
    let first: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// The error for a name that does not exist, with the names that do. `kind`: what is named, such as
/// "workflow".
pub fn no_such<T: AsRef<str>>(kind: &str, name: &str, existing: &[T]) -> String {
    match existing {
        [] => format!("there is no {kind} `{name}`; none is configured"),
        _ => format!(
            "there is no {kind} `{name}`; there are {}",
            listed(existing)
        ),
    }
}

/// The text on one line, with control characters, line breaks and direction marks written out as
/// escapes, and without its middle if it is too long for a message.
pub fn legible(text: &str) -> Cow<'_, str> {
    match shortened(text) {
        Cow::Borrowed(text) => escaped(text, |_| false),
        Cow::Owned(short) => Cow::Owned(escaped(&short, |_| false).into_owned()),
    }
}

/// Escapes text like [`legible`], but never shortens it.
pub fn legible_in_full(text: &str) -> Cow<'_, str> {
    escaped(text, |_| false)
}

/// Like [`legible_lines`], with a mark before each further line, so that none passes for a line of
/// the text around it.
pub fn marked_lines(text: &str) -> String {
    legible_lines(text.trim_end_matches('\n')).replace('\n', "\n  | ")
}

/// Escapes text like [`legible`], but keeps line breaks and never shortens it.
pub fn legible_lines(text: &str) -> Cow<'_, str> {
    escaped(text, |char| char == '\n')
}

fn escaped(text: &str, kept: impl Fn(char) -> bool) -> Cow<'_, str> {
    // Fast path: nearly all text is printable ASCII, and every probe result passes through here.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return Cow::Borrowed(text);
    }

    let is_fine = |char: char| !is_terminal_control(char) || kept(char);
    if text.chars().all(is_fine) {
        return Cow::Borrowed(text);
    }

    let mut out = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        if is_fine(char) {
            out.push(char);
        } else {
            push_escaped(char, &mut out);
        }
    }

    Cow::Owned(out)
}

/// Appends a character, written out as an escape if a terminal would act on it.
pub fn push_escaped(char: char, out: &mut String) {
    match char {
        '\r' => out.push_str("\\r"),
        '\n' => out.push_str("\\n"),
        '\t' => out.push_str("\\t"),
        char if char.is_control() => out.push_str(&format!("\\x{:02x}", u32::from(char))),
        char if is_terminal_control(char) => out.push_str(&format!("\\u{{{:x}}}", u32::from(char))),
        char => out.push(char),
    }
}

/// Whether a terminal would act on a character instead of showing it: control characters (C0, DEL,
/// C1), line separators, and direction marks (Unicode UAX #9).
fn is_terminal_control(char: char) -> bool {
    let is_bidi_control = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    char.is_control() || is_bidi_control || matches!(char, '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_show_the_first_names() {
        assert_eq!(listed(&["a", "b"]), "a, b");
        let many: Vec<String> = (0..10_000).map(|nth| nth.to_string()).collect();
        assert!(
            listed(&many).ends_with("18, 19 and 9980 more"),
            "{}",
            listed(&many)
        );
    }

    #[test]
    fn long_text_loses_its_middle() {
        assert_eq!(shortened("short"), "short");
        let long = format!("begins {} ends", "ü".repeat(1_000_000));
        let short = shortened(&long);
        assert!(
            short.starts_with("begins ü") && short.ends_with("ü ends") && short.contains("ü … ü"),
            "{short}"
        );
        assert!(short.len() <= QUOTED_BYTES_MAX + 10, "{}", short.len());
    }

    #[test]
    fn control_characters_are_escaped() {
        for (message, shown) in [
            ("as it is: ü, 語, \"", "as it is: ü, 語, \""),
            ("\x1b]0;owned\x07\x1b[2J", "\\x1b]0;owned\\x07\\x1b[2J"),
            ("\u{9b}31m\x7f\0", "\\x9b31m\\x7f\\x00"),
            ("one\r\nlevel=info two\t", "one\\r\\nlevel=info two\\t"),
            (
                "\u{202e}ssap\u{2069}\u{2028}\u{200f}",
                "\\u{202e}ssap\\u{2069}\\u{2028}\\u{200f}",
            ),
        ] {
            assert_eq!(legible(message), shown);
        }

        assert_eq!(legible_lines("one\ntwo\r\x1b[1m"), "one\ntwo\\r\\x1b[1m");
        assert!(matches!(legible("fine"), Cow::Borrowed("fine")));
    }

    #[test]
    fn an_unknown_name_is_reported_with_the_known_ones() {
        assert_eq!(
            no_such("region", "x", &["eu", "us"]),
            "there is no region `x`; there are eu, us"
        );
        assert_eq!(
            no_such::<&str>("workflow", "x", &[]),
            "there is no workflow `x`; none is configured"
        );
    }
}
