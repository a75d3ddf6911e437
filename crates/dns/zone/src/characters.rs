//! Finds characters that look like others, or are invisible: a no-break space copied from a web
//! page, typographic quotes that an editor has inserted. Between ordinary quotes they are part of a
//! text, and stay.

use std::borrow::Cow;

/// A character in a master file that is not what it looks like.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MisleadingCharacter {
    /// Offset where it begins.
    pub at: usize,
    pub len: usize,
    pub message: String,
    pub help: &'static str,
}

/// Replaces look-alike spaces and quotes with ASCII ones, and returns a warning for each. The text
/// keeps its length, so that offsets stay valid. Invisible characters inside words stay, because
/// name parsing ignores them.
pub(super) fn replace_lookalikes(text: &[u8]) -> (Cow<'_, [u8]>, Vec<MisleadingCharacter>) {
    let mut found = Vec::new();
    if text.is_ascii() {
        return (Cow::Borrowed(text), found);
    }

    let mut plain = Cow::Borrowed(text);
    let mut at = if text.starts_with("\u{feff}".as_bytes()) {
        3
    } else {
        0
    };

    // Offset of a typographic quote that has opened a text, until the text is closed.
    let mut open: Option<usize> = None;
    while at < text.len() {
        match text[at] {
            b'\\' => at += 2,
            b';' if open.is_none() => at = end_of_line(text, at),
            b'"' if open.is_none() => at = end_of_quotes(text, at),
            b'\n' => {
                open = None;
                at += 1;
            }
            octet if octet.is_ascii() => at += 1,
            _ => {
                let Some(character) = character(&text[at..]) else {
                    at += 1;
                    continue;
                };

                let len = character.len_utf8();
                let code = format!("U+{:04X}", u32::from(character));
                let mut say = |message: String, help| {
                    found.push(MisleadingCharacter {
                        at,
                        len,
                        message,
                        help,
                    });
                };

                match character {
                    '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}'
                        if open.is_none() =>
                    {
                        plain.to_mut()[at..at + len].fill(b' ');
                        say(
                            format!("an unusual space character ({code}) is read as a blank"),
                            "replace it with an ordinary blank",
                        );
                    }
                    '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                        say(
                            format!("an invisible character ({code}) is at this position"),
                            "delete it together with the adjacent characters, and type those again",
                        );
                    }
                    '\u{201c}'..='\u{201f}' => {
                        match open.take() {
                            None if closes(&text[at + len..]) => open = Some(at),
                            None => {
                                say(
                                    format!(
                                        "a typographic quote ({code}) is not read as a quote here"
                                    ),
                                    "write `\"`",
                                );
                                at += len;
                                continue;
                            }
                            Some(_) => {
                                say(
                                    format!("typographic quotes ({code}) are read as `\"`"),
                                    "write `\"`",
                                );
                            }
                        }

                        let place = &mut plain.to_mut()[at..at + len];
                        place.fill(b' ');

                        // Put the quote next to the text that it encloses.
                        place[if open.is_some() { len - 1 } else { 0 }] = b'"';
                    }
                    _ => {}
                }

                at += len;
            }
        }
    }

    (plain, found)
}

/// Whether there is another typographic quote on the line.
fn closes(rest: &[u8]) -> bool {
    let line = &rest[..end_of_line(rest, 0)];
    String::from_utf8_lossy(line).contains(['\u{201c}', '\u{201d}', '\u{201e}', '\u{201f}'])
}

fn end_of_line(text: &[u8], at: usize) -> usize {
    text[at..]
        .iter()
        .position(|octet| *octet == b'\n')
        .map_or(text.len(), |more| at + more)
}

/// The offset after the closing quote; the end of the line if there is none.
fn end_of_quotes(text: &[u8], open: usize) -> usize {
    let mut at = open + 1;
    while at < text.len() {
        match text[at] {
            b'"' => return at + 1,
            b'\n' => return at,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }

    text.len()
}

fn character(text: &[u8]) -> Option<char> {
    let chunk = text.utf8_chunks().next()?;
    chunk.valid().chars().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> (String, Vec<String>) {
        let (plain, found) = replace_lookalikes(text.as_bytes());
        assert_eq!(plain.len(), text.len(), "places stay what they are");
        let message = found
            .iter()
            .map(|one| format!("{} {}", one.at, one.message))
            .collect();
        (String::from_utf8(plain.into_owned()).unwrap(), message)
    }

    #[test]
    fn lookalike_spaces_and_quotes_are_replaced() {
        let (plain, message) = read("www\u{a0}A 192.0.2.1");
        assert_eq!(
            (plain.as_str(), message),
            (
                "www  A 192.0.2.1",
                vec!["3 an unusual space character (U+00A0) is read as a blank".to_owned()]
            )
        );
        let (plain, message) = read("@ TXT \u{201c}v=DMARC1; p=none\u{201d}\n");
        assert_eq!(plain, "@ TXT   \"v=DMARC1; p=none\"  \n");
        assert!(
            message.len() == 1 && message[0].contains("U+201D"),
            "{message:?}"
        );
        let (_, message) = read("w\u{200b}ww A 192.0.2.1");
        assert!(
            message[0].contains("invisible character (U+200B)"),
            "{message:?}"
        );
    }

    #[test]
    fn literal_characters_are_kept() {
        for text in [
            "\u{feff}www A 192.0.2.1",
            "@ TXT \"\u{201c}a\u{a0}b\u{201d}\"",
            "a ; \u{201c}b\u{a0}\u{201d}",
            "b\u{fc}cher A 192.0.2.1",
        ] {
            assert_eq!(read(text), (text.to_owned(), vec![]), "{text}");
        }

        let lost = "@ TXT \u{201c}a";
        let (plain, message) = read(lost);
        assert!(
            plain == lost && message[0].contains("not read as a quote"),
            "{message:?}"
        );
    }
}
