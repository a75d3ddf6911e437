//! Makes text from outside safe to show in a terminal, a log and a label.
//!
//! Targets choose the text that we show. A terminal would carry out escape sequences in it (CVE-2003-0063 and others
//! like it), a line break would forge a line of the log, and a character that turns the writing direction
//! (CVE-2021-42574) would make a line read as another.

use std::borrow::Cow;

/// Octets that a message may quote from a file or a target. Their text may be of any length, and a message is
/// repeated in logs, answers and the journal.
const WORDS_MAX: usize = 1500;
/// Octets kept from the end of a text that is too long: the end often says what it was about.
const END: usize = 300;

/// The same text, without its middle if it is too long for a message.
pub fn shortened(text: &str) -> Cow<'_, str> {
    if text.len() <= WORDS_MAX {
        return Cow::Borrowed(text);
    }
    // The last character boundary at or before an offset.
    let cut = |at: usize| (0..=at).rev().find(|at| text.is_char_boundary(*at)).unwrap_or_default();
    Cow::Owned(format!("{} … {}", &text[..cut(WORDS_MAX - END)], &text[cut(text.len() - END)..]))
}

/// Names that one message lists; a configuration may have thousands.
const NAMED_MAX: usize = 20;

/// Names for a sentence: the first of them, and how many more there are.
pub fn listed<T: AsRef<str>>(names: &[T]) -> String {
    let first: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// The text on one line, with control characters, line breaks and direction marks written out as escapes, and
/// without its middle if it is too long for a message.
pub fn legible(text: &str) -> Cow<'_, str> {
    match shortened(text) {
        Cow::Borrowed(text) => escaped(text, |_| false),
        Cow::Owned(short) => Cow::Owned(escaped(&short, |_| false).into_owned()),
    }
}

/// The text with the same characters written out, except that line breaks stay. Never shortened.
pub fn legible_lines(text: &str) -> Cow<'_, str> {
    escaped(text, |char| char == '\n')
}

fn escaped(text: &str, kept: impl Fn(char) -> bool) -> Cow<'_, str> {
    // Nearly every text is printable ASCII. This test is quick, and the reasons of every probe round pass here.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return Cow::Borrowed(text);
    }
    let is_fine = |char: char| !does_something(char) || kept(char);
    if text.chars().all(is_fine) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        match is_fine(char) {
            true => out.push(char),
            false => push_escaped(char, &mut out),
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
        char if does_something(char) => out.push_str(&format!("\\u{{{:x}}}", u32::from(char))),
        char => out.push(char),
    }
}

/// Whether a terminal would act on a character instead of showing it: control characters (C0, DEL, C1), line
/// separators, and direction marks (Unicode UAX #9).
fn does_something(char: char) -> bool {
    let turns = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    char.is_control() || turns || matches!(char, '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_names_the_first_are_told() {
        assert_eq!(listed(&["a", "b"]), "a, b");
        let many: Vec<String> = (0..10_000).map(|nth| nth.to_string()).collect();
        assert!(listed(&many).ends_with("18, 19 and 9980 more"), "{}", listed(&many));
    }

    #[test]
    fn what_is_too_long_lacks_its_middle() {
        assert_eq!(shortened("short"), "short");
        let long = format!("begins {} ends", "ü".repeat(1_000_000));
        let short = shortened(&long);
        assert!(
            short.starts_with("begins ü") && short.ends_with("ü ends") && short.contains("ü … ü"),
            "{short}"
        );
        assert!(short.len() <= WORDS_MAX + 10, "{}", short.len());
    }

    #[test]
    fn what_does_something_is_written_out() {
        for (said, shown) in [
            ("as it is: ü, 語, \"", "as it is: ü, 語, \""),
            ("\x1b]0;owned\x07\x1b[2J", "\\x1b]0;owned\\x07\\x1b[2J"),
            ("\u{9b}31m\x7f\0", "\\x9b31m\\x7f\\x00"),
            ("one\r\nlevel=info two\t", "one\\r\\nlevel=info two\\t"),
            ("\u{202e}ssap\u{2069}\u{2028}\u{200f}", "\\u{202e}ssap\\u{2069}\\u{2028}\\u{200f}"),
        ] {
            assert_eq!(legible(said), shown);
        }
        assert_eq!(legible_lines("one\ntwo\r\x1b[1m"), "one\ntwo\\r\\x1b[1m");
        assert!(matches!(legible("fine"), Cow::Borrowed("fine")));
    }
}
