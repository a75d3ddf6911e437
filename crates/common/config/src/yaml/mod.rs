//! YAML text → a tree in which every value knows its place.
//!
//! Reading a file in two steps (tree, then types) lets [`super::read`] report every error at once:
//! an invalid value is removed from the tree, and reading continues.

mod simple;
mod tags;

use std::fmt;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};
use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_yaml::{Location, Spanned};

pub use self::tags::tag_warnings;
use super::trouble::{SyntaxError, begins, with_blanks};

/// A value and its place in the file.
#[derive(Clone, PartialEq, Debug)]
pub struct Node {
    /// Where the value is.
    pub place: SourceSpan,
    /// The value itself.
    pub value: Value,
}

/// A YAML value, as far as configuration uses them.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// Nothing: `~`, `null`, or no text at all.
    Null,
    /// `true` or `false`; no other spelling.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// Any other number.
    Float(f64),
    /// Any other scalar.
    Text(String),
    /// `- …` or `[…]`.
    List(Vec<Node>),
    /// `key: …` or `{…}`, in the order of the file; keys are unique.
    Map(Vec<(Key, Node)>),
}

/// The key of an entry and its place in the file.
#[derive(Clone, PartialEq, Debug)]
pub struct Key {
    /// Where the key is.
    pub place: SourceSpan,
    /// The key itself.
    pub text: String,
}

impl Value {
    /// What messages call this kind of value.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::Bool(_) => "a boolean",
            Self::Int(_) | Self::Float(_) => "a number",
            Self::Text(_) => "a text",
            Self::List(_) => "a list",
            Self::Map(_) => "a mapping",
        }
    }
}

impl Node {
    /// A value that is in no file.
    pub(crate) fn nowhere(value: Value) -> Self {
        Self {
            place: SourceSpan::whole(&SourceText::new("", "")),
            value,
        }
    }

    /// The value of a key, if this is a mapping that has it.
    pub fn get(&self, key: &str) -> Option<&Node> {
        match &self.value {
            Value::Map(entries) => entries
                .iter()
                .find(|(k, _)| k.text == key)
                .map(|(_, node)| node),
            _ => None,
        }
    }

    /// The value at the end of a path of keys and list positions.
    pub(crate) fn at(&self, path: &[impl AsRef<str>]) -> Option<&Node> {
        path.iter().try_fold(self, |node, step| match &node.value {
            Value::List(items) => items.get(step.as_ref().parse::<usize>().ok()?),
            _ => node.get(step.as_ref()),
        })
    }

    /// Whether two values are equal, apart from their places and the order of keys.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (&self.value, &other.value) {
            (Value::List(mine), Value::List(theirs)) => {
                mine.len() == theirs.len()
                    && mine
                        .iter()
                        .zip(theirs)
                        .all(|(mine, theirs)| mine.is_like(theirs))
            }
            (Value::Map(mine), Value::Map(theirs)) => {
                let has = |(key, node): &(Key, Node)| {
                    other.get(&key.text).is_some_and(|it| node.is_like(it))
                };
                mine.len() == theirs.len() && mine.iter().all(has)
            }
            (mine, theirs) => mine == theirs,
        }
    }

    /// The value as messages quote it.
    pub(super) fn shown(&self) -> String {
        match &self.value {
            Value::Text(text) => format!("the text `{text}`"),
            Value::Bool(value) => format!("`{value}`"),
            Value::Int(_) | Value::Float(_) => format!("the number {}", self.place.text()),
            other => other.kind().to_owned(),
        }
    }

    /// The keys, if this is a mapping.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        match &self.value {
            Value::Map(entries) => entries.as_slice(),
            _ => &[],
        }
        .iter()
        .map(|(key, _)| key)
    }
}

/// The largest file that is read, in octets: no configuration needs a larger one.
const BYTES_MAX: usize = 64 << 20;
const NODES_MAX: usize = 4_000_000;

/// Reads one YAML document.
///
/// # Errors
/// The first syntax error, duplicate key, tab or alias bomb: what follows it cannot be read
/// reliably. Also a file that is too large or not UTF-8.
pub fn parse(source: &Arc<SourceText>) -> Result<Node, Diagnostics> {
    if source.text().len() > BYTES_MAX {
        return Err(only(
            SourceSpan::whole(source),
            format!("the file is larger than {} MiB", BYTES_MAX >> 20),
        ));
    }

    if let Some(at) = source.first_invalid_utf8() {
        let mut diagnostics = Diagnostics::default();
        diagnostics
            .error(
                &SourceSpan::new(source, at..at + 1),
                "this is not UTF-8, which YAML has to be",
            )
            .help("save the file as UTF-8; `iconv -f latin1 -t utf-8` converts from Latin-1");
        return Err(diagnostics);
    }

    simple::parse(source).map_or_else(|| parse_fully(source), Ok)
}

fn parse_fully(source: &Arc<SourceText>) -> Result<Node, Diagnostics> {
    // Proportional to the file, so that thousands of services can share an anchor and an alias bomb
    // stops at once.
    let replayed_max = (20_000 + 20 * source.text().len()).min(NODES_MAX);
    let options = serde_yaml::options! {
        // `on`, `off`, `yes` and `no` are texts in our files, not booleans.
        strict_booleans: true,
        budget: serde_yaml::budget! {
            max_nodes: NODES_MAX,
            max_events: 2 * NODES_MAX,
            max_aliases: NODES_MAX,
            max_merge_keys: NODES_MAX,
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_yaml::alias_limits! { max_total_replayed_events: replayed_max },
    };
    let read: Result<Spanned<Raw>, _> =
        serde_yaml::from_str_with_options(&with_blanks(source.text()), options);
    match read {
        Ok(raw) => build(source, raw),
        Err(error) => {
            let noticed = error
                .location()
                .map_or_else(|| SourceSpan::whole(source), |at| place(source, at));
            let message = plain_message(&error);

            // A duplicate key is wrong right where the parser noticed it.
            let began = if message.starts_with("duplicate") {
                None
            } else {
                begins(source.text(), noticed.span().start)
            };
            let mut diagnostics = Diagnostics::default();
            match began {
                Some(SyntaxError { at, message, help }) => diagnostics
                    .error(&SourceSpan::new(source, at), message)
                    .help(help),
                None => diagnostics.error(&noticed, message),
            };

            Err(diagnostics)
        }
    }
}

fn only(place: SourceSpan, message: String) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    diagnostics.error(&place, message);
    diagnostics
}

/// The reader's message without the position and snippet that it repeats.
fn plain_message(error: &serde_yaml::Error) -> String {
    let text = error.without_snippet().to_string();
    let first = text.lines().next().unwrap_or_default();
    let first = first.strip_prefix("error: ").unwrap_or(first);
    let message = match first.split_once(": ") {
        Some((position, rest)) if position.starts_with("line ") => rest,
        _ => first,
    };
    match message.split_once(", set DuplicateKeyPolicy") {
        Some((message, _)) => message.to_owned(),
        None => message
            .strip_suffix(" at line")
            .unwrap_or(message)
            .to_owned(),
    }
}

fn place(source: &Arc<SourceText>, at: Location) -> SourceSpan {
    let span = at.span();
    let (start, len) = match (span.byte_offset(), span.byte_len()) {
        (Some(start), Some(len)) => (start as usize, len as usize),
        // The location counts characters only: find the octet.
        _ => {
            let mut bytes = source.text().char_indices().map(|(byte, _)| byte);
            (
                bytes
                    .nth(span.offset() as usize)
                    .unwrap_or(source.text().len()),
                1,
            )
        }
    };

    SourceSpan::new(source, start..start.saturating_add(len))
}

fn build(source: &Arc<SourceText>, raw: Spanned<Raw>) -> Result<Node, Diagnostics> {
    // Readers take the spelling of a number from its place, which for an alias must be that of the
    // anchor.
    let is_spelled = match &raw.value {
        Raw::Bool(_) | Raw::Int(_) | Raw::Float(_) => true,
        Raw::Text(text) => text.contains("${"),
        Raw::Null | Raw::List(_) | Raw::Map(_) => false,
    };
    let place = place(
        source,
        if is_spelled {
            raw.defined
        } else {
            raw.referenced
        },
    );
    let value = match raw.value {
        Raw::Null => Value::Null,
        Raw::Bool(value) => Value::Bool(value),
        Raw::Int(value) => Value::Int(value),
        // What reads as a number but is not written as one (`1.1.1`, `012`, `.5`) is a text.
        Raw::Float(_) if !looks_like_a_number(place.text()) => Value::Text(place.text().to_owned()),
        Raw::Float(value) => Value::Float(value),
        // Quotes are part of the place.
        Raw::Text(value) if value == place.text() => unquoted_text(value),
        Raw::Text(value) => Value::Text(value),
        Raw::List(items) => Value::List(
            items
                .into_iter()
                .map(|item| build(source, item))
                .collect::<Result<_, _>>()?,
        ),
        Raw::Map(entries) => {
            let mut built: Vec<(Key, Node)> = Vec::with_capacity(entries.len());
            for (key, value) in entries {
                let key = build(source, key)?;
                let text = match key.value {
                    Value::List(_) | Value::Map(_) => {
                        return Err(only(key.place, "a key must be a scalar".to_owned()));
                    }
                    Value::Text(text) => text,
                    _ => key.place.text().to_owned(),
                };

                built.push((
                    Key {
                        place: key.place,
                        text,
                    },
                    build(source, value)?,
                ));
            }

            Value::Map(built)
        }
    };

    Ok(Node { place, value })
}

/// The parser knows only three spellings of each keyword, but files may have others, such as `TRue`.
fn unquoted_text(text: String) -> Value {
    let lower = text.to_ascii_lowercase();

    // With one of those spellings, only a tag such as `!!str` has made it a text.
    if text.get(1..) == lower.get(1..) || text == text.to_ascii_uppercase() {
        return Value::Text(text);
    }
    match lower.as_str() {
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        "null" => Value::Null,
        _ => Value::Text(text),
    }
}

fn looks_like_a_number(text: &str) -> bool {
    let digits = text.trim_start_matches(['-', '+']);
    digits == "0" || !digits.starts_with('0') || digits.starts_with("0.")
}

/// A value as the YAML parser returns it, before its place is resolved.
enum Raw {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(String),
    List(Vec<Spanned<Raw>>),
    Map(Vec<(Spanned<Raw>, Spanned<Raw>)>),
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(RawVisitor)
    }
}

struct RawVisitor;

impl<'de> Visitor<'de> for RawVisitor {
    type Value = Raw;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }

    fn visit_none<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Raw, E> {
        Ok(Raw::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Raw, E> {
        Ok(Raw::Int(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Raw, E> {
        Ok(i64::try_from(value).map_or(Raw::Float(value as f64), Raw::Int))
    }

    fn visit_i128<E>(self, value: i128) -> Result<Raw, E> {
        Ok(Raw::Float(value as f64))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Raw, E> {
        Ok(Raw::Float(value as f64))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Raw, E> {
        Ok(Raw::Float(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Raw, E> {
        Ok(Raw::Text(value.to_owned()))
    }

    fn visit_string<E>(self, value: String) -> Result<Raw, E> {
        Ok(Raw::Text(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Raw, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element()? {
            items.push(item);
        }
        Ok(Raw::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Raw, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = access.next_entry()? {
            entries.push(entry);
        }
        Ok(Raw::Map(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_have_any_case_and_numbers_any_size() {
        let text =
            "[TRue, fAlse, nULL, 'TRue', !!str true, 18446744073709551616, 0x1FFFFFFFFFFFFFFFF]";
        let root = parse(&SourceText::new("", text)).unwrap();
        let Value::List(items) = root.value else {
            panic!("a list");
        };

        let values = Vec::from_iter(items.into_iter().map(|it| it.value));
        assert!(
            matches!(
                values[..],
                [
                    Value::Bool(true),
                    Value::Bool(false),
                    Value::Null,
                    Value::Text(_),
                    Value::Text(_),
                    Value::Float(_),
                    Value::Text(_)
                ]
            ),
            "{values:?}"
        );
    }

    fn first_error(text: &str) -> String {
        parse(&SourceText::new("f", text)).unwrap_err().to_string()
    }

    #[test]
    fn keeps_order_places_and_words() {
        let source = SourceText::new(
            "f",
            "b: [x, 5]\na: {on: yes}\nn: ~\nversion: 1.10\nzip: 012\n",
        );
        let node = parse(&source).unwrap();
        let keys: Vec<_> = node
            .keys()
            .map(|key| (key.text.as_str(), key.place.to_string()))
            .collect();
        assert_eq!(keys[0], ("b", "f:1:1".to_owned()));
        assert_eq!(keys[1], ("a", "f:2:1".to_owned()));
        assert_eq!(
            node.get("a").and_then(|a| a.get("on")).map(|n| &n.value),
            Some(&Value::Text("yes".into()))
        );
        assert_eq!(node.get("n").map(|n| &n.value), Some(&Value::Null));
        assert_eq!(
            node.get("zip").map(|n| &n.value),
            Some(&Value::Text("012".into()))
        );
        let Some(Value::List(items)) = node.get("b").map(|n| &n.value) else {
            panic!()
        };

        assert_eq!(items[1].place.to_string(), "f:1:8");
    }

    #[test]
    fn refuses_what_is_not_yaml_with_its_place() {
        assert_eq!(
            first_error("a: 1\na: 2\n"),
            "f:2:1: duplicate mapping key: a"
        );
        assert!(
            first_error("a: [1\n").starts_with("f:1:4: "),
            "{}",
            first_error("a: [1\n")
        );
        assert!(
            first_error("a:\n\t- b").starts_with("f:2:"),
            "{}",
            first_error("a:\n\t- b")
        );
        assert!(first_error("x: &a [*a]").starts_with("f:1:"));
        assert!(first_error("a: 1\n---\nb: 2\n").starts_with("f:3:1: multiple YAML documents"));
    }

    #[test]
    fn rejects_invalid_utf8_at_its_location() {
        let reported = parse(&SourceText::from_octets("f", b"a: 1\n# f\xfcr\n".to_vec()))
            .unwrap_err()
            .to_string();
        assert!(
            reported.starts_with("f:2:4: this is not UTF-8"),
            "{reported}"
        );
    }

    #[test]
    fn an_alias_keeps_the_spelling_of_a_number() {
        let text = "a: &all {x: &one 1.10, y: 012, z: 7}\nb: *one\nc: {<<: *all}\nd: *all\n";
        let tree = parse(&SourceText::new("f", text)).unwrap();
        let paths = [&["b"][..], &["c", "x"], &["c", "y"], &["d", "z"]];
        assert_eq!(
            paths.map(|path| tree.at(path).unwrap().place.text()),
            ["1.10", "1.10", "012", "7"]
        );
    }

    #[test]
    fn more_than_ten_thousand_entries_can_share_an_anchor() {
        let uses = String::from_iter((0..12_000).map(|n| format!("s{n}: {{<<: *base}}\n")));
        let tree = parse(&SourceText::new(
            "f",
            format!("base: &base {{a: [x, y]}}\n{uses}"),
        ))
        .unwrap();
        assert!(
            tree.get("s11999")
                .unwrap()
                .is_like(tree.get("base").unwrap())
        );
    }

    #[test]
    fn an_alias_bomb_is_stopped() {
        let mut text = String::from("a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n");
        for n in 1..12 {
            let list = vec![format!("*a{}", n - 1); 10].join(",");
            text.push_str(&format!("a{n}: &a{n} [{list}]\n"));
        }
        assert!(parse(&SourceText::new("f", text)).is_err());
    }
}
