//! Finds the origin of a YAML syntax error. The parser often notices the error several lines later.

use std::borrow::Cow;
use std::ops::Range;

/// What is wrong, and where.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SyntaxError {
    pub at: Range<usize>,
    pub message: String,
    pub help: &'static str,
}

/// Searches for the origin of an error that the parser noticed at offset `noticed`.
pub(super) fn begins(text: &str, noticed: usize) -> Option<SyntaxError> {
    fence(text)
        .or_else(|| wildcard(text, noticed))
        .or_else(|| tab(text, noticed))
        .or_else(|| open_quote(text, noticed))
        .or_else(|| odd_indent(text, noticed))
}

/// The fence of a code block in Markdown that was copied together with the YAML.
fn fence(text: &str) -> Option<SyntaxError> {
    let at = text.len() - text.trim_start().len();
    let line = text[at..]
        .lines()
        .next()
        .filter(|line| line.starts_with("```"))?;
    Some(SyntaxError {
        at: at..at + line.len(),
        message: "this line is a Markdown code fence, copied from a page".to_owned(),
        help: "remove the lines that begin with ```",
    })
}

/// A wildcard name without quotes, which YAML takes for a reference to an anchor.
fn wildcard(text: &str, noticed: usize) -> Option<SyntaxError> {
    text.get(noticed..)?.starts_with("*.").then(|| SyntaxError {
        at: noticed..noticed + 1,
        message: "YAML reads a value that begins with `*` as a reference to an anchor".to_owned(),
        help: "put the name in quotes: \"*.example.com\"",
    })
}

/// A tab before a key, up to the line where the parser noticed the error.
fn tab(text: &str, noticed: usize) -> Option<SyntaxError> {
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        let blanks = line.len() - line.trim_start().len();
        if let Some(tab) = line[..blanks].find('\t')
            && key(line.trim_end()).is_some()
        {
            return Some(SyntaxError {
                at: at + tab..at + tab + 1,
                message: "this key is indented with a tab".to_owned(),
                help: "indent with spaces, as many as the neighbouring keys have",
            });
        }

        at += line.len();
        if at > noticed {
            break;
        }
    }

    None
}

/// Replaces no-break spaces by ordinary ones where YAML needs those: after `key:`, and before a
/// key.
pub(super) fn with_blanks(text: &str) -> Cow<'_, str> {
    const SPACE: char = '\u{a0}';
    if !text.contains(SPACE) {
        return Cow::Borrowed(text);
    }

    let mut out = String::with_capacity(text.len());
    let mut before_key = true;
    for character in text.chars() {
        if character == SPACE && (before_key || out.ends_with(':')) {
            // Two blanks, because a no-break space has two octets: places in the text stay the
            // same.
            out.push_str("  ");
            continue;
        }
        before_key = character == '\n' || (before_key && character == ' ');
        out.push(character);
    }

    Cow::Owned(out)
}

/// Finds a quote that is not closed on its line, although the next non-comment line is blank or
/// begins with a key, and so cannot continue the quoted text.
fn open_quote(text: &str, noticed: usize) -> Option<SyntaxError> {
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        if at > noticed {
            break;
        }

        let mut after = text[at + line.len()..].lines();
        let next = after
            .find(|line| !line.trim_start().starts_with('#'))
            .unwrap_or_default();
        if let Some(quote) = unclosed(line)
            && (key(next).is_some() || next.trim().is_empty())
        {
            return Some(SyntaxError {
                at: at + quote..at + line.trim_end().len(),
                message: "this quote is not closed".to_owned(),
                help: "close it on its line",
            });
        }

        at += line.len();
    }

    None
}

/// The offset of a quote that opens on this line and is not closed on it, or only by the opening
/// quote of another text.
fn unclosed(line: &str) -> Option<usize> {
    let mut open: Option<(usize, char)> = None;
    let mut before = ' ';
    let mut characters = line.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        match open {
            Some((_, '"')) if character == '\\' => drop(characters.next()),
            // A doubled single quote is one of the text.
            Some((_, '\''))
                if character == '\'' && characters.next_if(|(_, next)| *next == '\'').is_some() => {
            }
            Some((start, quote)) if character == quote => {
                if characters
                    .peek()
                    .is_some_and(|(_, next)| next.is_alphanumeric())
                {
                    return Some(start);
                }
                open = None;
            }
            Some(_) => {}
            None if character == '#' && before == ' ' => return None,
            None if matches!(character, '"' | '\'')
                && matches!(before, ' ' | '[' | '{' | ',' | '(') =>
            {
                open = Some((at, character));
            }
            None => {}
        }
        before = character;
    }

    open.map(|(at, _)| at)
}

/// The key that a line begins with.
fn key(line: &str) -> Option<&str> {
    let line = line.trim_start().trim_start_matches("- ");
    let (key, rest) = line.split_once(':')?;
    let is_word = !key.is_empty()
        && key
            .chars()
            .all(|c| c.is_alphanumeric() || "-_./".contains(c));
    (is_word && (rest.is_empty() || rest.starts_with([' ', '\r']))).then_some(key)
}

/// A key whose indentation does not fit: it is neither below the key before it, nor in line with an
/// earlier one.
fn odd_indent(text: &str, noticed: usize) -> Option<SyntaxError> {
    let mut columns: Vec<usize> = Vec::new();
    let mut at = 0;
    let mut depth = 0_i32;
    let mut opens = true;
    let mut is_last = false;
    for line in text.split_inclusive('\n') {
        let from = at;
        at += line.len();
        if is_last {
            break;
        }

        let content = line.split(" #").next().unwrap_or_default().trim();
        if content.is_empty() || content.starts_with('#') {
            continue;
        }

        // Look one line further than the parser got: it notices a value that ends too soon at the
        // value, and the misplaced key is on the line after it.
        is_last = from > noticed;
        let was_inside = depth > 0;
        depth += content
            .chars()
            .map(|c| i32::from("[{".contains(c)) - i32::from("]}".contains(c)))
            .sum::<i32>();
        let column = line.len() - line.trim_start().len();
        let Some(key) = key(line.trim_end()) else {
            continue;
        };
        if was_inside {
            continue;
        }

        while columns.last().is_some_and(|last| *last > column) {
            columns.pop();
            opens = false;
        }

        let fits = columns.last().is_none_or(|last| *last == column || opens);
        if !fits || (columns.is_empty() && column > 0) {
            let start = from + column;
            return Some(SyntaxError {
                at: start..start + key.len(),
                message: format!(
                    "`{key}` is indented by {column} spaces, which matches none of the keys above \
                     it"
                ),
                help: "align it with the other keys of its mapping",
            });
        }

        if columns.last() != Some(&column) {
            columns.push(column);
        }

        // The further keys of a list item line up behind its dash.
        if line.trim_start().starts_with("- ") {
            columns.push(column + 2);
        }

        opens = content.ends_with(':') || content.ends_with('|') || content.ends_with('>');
    }

    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Option<(usize, String)> {
        let trouble = begins(text, text.len())?;
        Some((
            1 + text[..trouble.at.start].matches('\n').count(),
            trouble.message,
        ))
    }

    #[test]
    fn an_unclosed_quote_is_reported_where_it_opens() {
        let (line, message) = found("a: 1\nb: \"x\nc: 2\n").unwrap();
        assert!(
            line == 2 && message.contains("not closed"),
            "{line} {message}"
        );
        let (line, message) =
            found("a: 1\nb: \"x  # a text\n      # of two lines\nc: \"2\"\n").unwrap();
        assert!(
            line == 2 && message.contains("not closed"),
            "{line} {message}"
        );
        assert_eq!(found("a: \"x\n  y\"\nb: it's # \"\n"), None);
        assert_eq!(found("a: {b: 'it''s', c: \"d\"}\n"), None);

        // The next text's opening quote closes it.
        let (line, message) = found("a: 1\nb: {c: \"x, d: {e: \"8.\"}}\nf: 2\n").unwrap();
        assert!(
            line == 2 && message.contains("not closed"),
            "{line} {message}"
        );
    }

    #[test]
    fn tabs_and_fences_are_named() {
        let (line, message) = found("a:\n  b: 1\n\tc: 2\n").unwrap();
        assert!(line == 3 && message.contains("a tab"), "{line} {message}");
        let (line, message) = found("```yaml\na: 1\n```\n").unwrap();
        assert!(
            line == 1 && message.contains("copied from"),
            "{line} {message}"
        );
    }

    #[test]
    fn a_misindented_key_is_reported_at_the_key() {
        for (text, slipped) in [
            ("a:\n  b:\n    c: 1\n   d: 2\n", "`d`"),
            ("a:\n  b: 1\n   c: 2\n", "`c`"),
            ("a:\n  b: 1\n c: 2\n", "`c`"),
            ("a:\n  b/c: 1  # one\n   d/e: 2\n", "`d/e`"),
        ] {
            let (_, message) = found(text).unwrap();
            assert!(message.starts_with(slipped), "{text}: {message}");
        }
        assert_eq!(
            found("a:\n  - b: 1\n    c: 2\n  - b: 3\nd: {e: 1,\n f: 2}\ng: |\n  x: 1\n"),
            None
        );
    }

    #[test]
    fn no_break_spaces_are_blanks_where_one_must_stand() {
        assert_eq!(
            with_blanks("mode:\u{a0}answer\n\u{a0}b: K\u{a0}n\n"),
            "mode:  answer\n  b: K\u{a0}n\n"
        );
    }
}
