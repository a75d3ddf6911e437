//! Builds the tree of a simple document directly from the parser's events.
//!
//! Passing each value's place through serde takes three times as long as parsing, which is most of
//! a large reload. This reader decides nothing itself: it gives up on errors, anchors, tags and
//! merges, and the full reader then starts again.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use pointsman_base::{SourceSpan, SourceText};
use serde_yaml::granit_parser::{Event, Parser, ScalarStyle, ScanError, Span};

use super::{Key, NODES_MAX, Node, Value, parse_fully};

/// Far below the limit of the full reader.
const DEPTH_MAX: usize = 24;

/// `None`: the full reader is needed.
pub(super) fn parse(source: &Arc<SourceText>) -> Option<Node> {
    // The full reader skips a byte order mark, and treats no-break spaces specially.
    if source.text().contains(['\u{feff}', '\u{a0}']) {
        return None;
    }

    let events = Parser::new_from_str(source.text()).take(NODES_MAX);
    let mut reader = Reader {
        source,
        events,
        unquoted: HashMap::new(),
    };
    let (Event::StreamStart { .. }, Event::DocumentStart { version: None, .. }) =
        (reader.next()?.0, reader.next()?.0)
    else {
        return None;
    };

    let first = reader.next()?;
    let root = reader.node(first, 0)?;
    matches!(
        (reader.next()?.0, reader.next()?.0),
        (Event::DocumentEnd { .. }, Event::StreamEnd { .. })
    )
    .then_some(root)
}

struct Reader<'a, E> {
    source: &'a Arc<SourceText>,
    events: E,
    /// What the full reader has made of unquoted scalars that may be more than a text.
    unquoted: HashMap<String, Value>,
}

impl<'a, E: Iterator<Item = Result<(Event<'a>, Span), ScanError>>> Reader<'a, E> {
    fn next(&mut self) -> Option<(Event<'a>, Span)> {
        self.events.next()?.ok()
    }

    fn node(&mut self, (event, span): (Event<'a>, Span), depth: usize) -> Option<Node> {
        let place = SourceSpan::new(self.source, span.byte_range()?);
        let value = match event {
            Event::Scalar {
                value,
                style,
                anchor_id: 0,
                tag: None,
                ..
            } => {
                if matches!(style, ScalarStyle::Plain { .. }) && !is_only_text(&value) {
                    self.unquoted(&value)?
                } else {
                    Value::Text(value.into_owned())
                }
            }
            Event::SequenceStart {
                anchor_id: 0,
                tag: None,
                ..
            } if depth < DEPTH_MAX => self.list(depth + 1)?,
            Event::MappingStart {
                anchor_id: 0,
                tag: None,
                ..
            } if depth < DEPTH_MAX => self.map(depth + 1)?,
            _ => return None,
        };

        Some(Node { place, value })
    }

    fn list(&mut self, depth: usize) -> Option<Value> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, _) => break,
                item => items.push(self.node(item, depth)?),
            }
        }

        items.shrink_to_fit();
        Some(Value::List(items))
    }

    fn map(&mut self, depth: usize) -> Option<Value> {
        let mut entries = Vec::new();
        loop {
            let key = match self.next()? {
                (Event::MappingEnd { .. }, _) => break,
                key => self.node(key, depth)?,
            };

            // Keys such as `1` and `0x1` can be equal although their texts differ.
            let Value::Text(text) = key.value else {
                return None;
            };

            let value = self.next()?;
            entries.push((
                Key {
                    place: key.place,
                    text,
                },
                self.node(value, depth)?,
            ));
        }

        entries.shrink_to_fit();
        let mut keys = HashSet::with_capacity(entries.len());
        let is_simple = entries
            .iter()
            .all(|(key, _)| key.text != "<<" && keys.insert(key.text.as_str()));
        is_simple.then_some(Value::Map(entries))
    }

    fn unquoted(&mut self, text: &str) -> Option<Value> {
        if let Some(value) = self.unquoted.get(text) {
            return Some(value.clone());
        }

        let alone = parse_fully(&SourceText::new("", format!("key: {text}"))).ok()?;
        let value = match &alone.get("key")?.value {
            Value::Text(read) if read != text => return None,
            Value::List(_) | Value::Map(_) => return None,
            value => value.clone(),
        };
        self.unquoted.insert(text.to_owned(), value.clone());
        Some(value)
    }
}

/// Whether an unquoted scalar, such as a name or an address, cannot be a number, a boolean or null.
fn is_only_text(text: &str) -> bool {
    const KEYWORDS: [&str; 6] = ["null", "true", "false", "nan", "inf", "infinity"];
    let is_name = text.starts_with(|first: char| first.is_ascii_alphabetic())
        && !KEYWORDS
            .iter()
            .any(|keyword| text.eq_ignore_ascii_case(keyword));
    is_name || text.contains([':', '/']) || text.matches('.').count() > 1
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Returns whether the text is simple.
    #[track_caller]
    fn assert_readers_agree(text: &str) -> bool {
        let source = SourceText::new("f", text);
        let simple = parse(&source);
        assert!(
            simple.is_none() || simple == parse_fully(&source).ok(),
            "{text}\n{simple:#?}"
        );
        simple.is_some()
    }

    fn count_simple_files(directory: &Path) -> usize {
        let paths = std::fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let count = |path: std::path::PathBuf| match path.extension() {
            Some(extension) if extension == "yaml" => std::fs::read_to_string(path)
                .is_ok_and(|text| assert_readers_agree(&text))
                .into(),
            _ if path.is_dir() => count_simple_files(&path),
            _ => 0,
        };

        paths.map(count).sum()
    }

    #[test]
    fn agrees_with_the_full_reader_on_the_files_of_the_repository() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let simple = ["config", "tests/cases", "tests/released"]
            .map(|it| count_simple_files(&root.join(it)));
        assert!(simple.iter().all(|count| *count > 5), "{simple:?}");
    }

    #[test]
    fn agrees_with_the_full_reader_on_each_pair_of_odd_scalars() {
        let scalars = "|~|null|Null|true|TRUE|yes|off|y|nan|.nan|.inf|-Infinity|e5|1e5|0|-0|012|0x1F|0o7|0b1|1_000|+1|1.10|.5|\
             1.1.1|1:30|::1|1/2|5s|99999999999999999999|<<|'<<'|=|-|---|...|a \
             b|'a'|a|\"\\u00e9\"|é|''|'1'|\"~\"|\
             [a]|{}|&a b|*a|!!str 1|! 1|a #b|a\n\n   b|1\n   2|>\n   1\n|>-\n   ~|>\n\
             |\u{7}|? a|a\r";
        let mut simple = 0;
        for (a, b) in scalars
            .split('|')
            .flat_map(|a| scalars.split('|').map(move |b| (a, b)))
        {
            let texts = [
                format!("{a}: {b}\n"),
                format!("k: {{{a}: [{b}], {b}}}"),
                format!("- {a}\n- {b}\n{a}"),
            ];
            simple += texts
                .iter()
                .filter(|text| assert_readers_agree(text))
                .count();
        }

        assert!(simple > 1000, "{simple}");
        assert!(
            scalars
                .split('|')
                .filter(|text| assert_readers_agree(text))
                .count()
                > 10
        );
    }
}
