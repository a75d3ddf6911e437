//! A parser for vscf, gdnsd's configuration language: strings, nested arrays and hashes, and
//! includes.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::{SourceSpan, SourceText};

use super::error::{Read, invalid};
use super::files::Files;

/// The maximum depth of includes and nested values.
const DEPTH_MAX: usize = 64;

/// A value and where it is written.
#[derive(Clone, Debug)]
pub struct Value {
    pub place: SourceSpan,
    pub kind: Kind,
}

#[derive(Clone, Debug)]
pub enum Kind {
    Text(String),
    List(Vec<Value>),
    Map(VscfMap),
}

/// A hash. Its keys keep their order.
#[derive(Clone, Debug, Default)]
pub struct VscfMap {
    pub entries: Vec<Entry>,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub place: SourceSpan,
    pub value: Value,
}

/// Reads a file whose top level is a hash, with all files that it includes.
pub fn read(files: &dyn Files, path: &Path) -> Read<VscfMap> {
    let value = Parser::open(files, path, None, 0)?.file()?;
    match value.kind {
        Kind::Map(map) => Ok(map),
        _ => invalid(
            &value.place,
            "this file must hold keys and values",
            "write `key => value`, without brackets",
        ),
    }
}

struct Parser<'f> {
    files: &'f dyn Files,
    source: Arc<SourceText>,
    path: PathBuf,
    at: usize,
    depth: usize,
}

impl<'f> Parser<'f> {
    /// `from`: the place that includes the file.
    fn open(
        files: &'f dyn Files,
        path: &Path,
        from: Option<&SourceSpan>,
        depth: usize,
    ) -> Read<Self> {
        match files.read(path) {
            Ok(source) => Ok(Self {
                files,
                source,
                path: path.to_owned(),
                at: 0,
                depth,
            }),
            Err(why) => {
                let nowhere = SourceSpan::whole(&SourceText::new(path.display().to_string(), ""));
                let message = format!("cannot read {}: {why}", path.display());
                invalid(
                    from.unwrap_or(&nowhere),
                    message,
                    "put the file there, or correct its path",
                )
            }
        }
    }

    fn span(&self, range: Range<usize>) -> SourceSpan {
        SourceSpan::new(&self.source, range)
    }

    fn here(&self) -> SourceSpan {
        self.span(self.at..self.at + 1)
    }

    /// The next octet that is neither blank nor part of a comment.
    fn peek(&mut self) -> Option<u8> {
        let text = self.source.octets();
        loop {
            match text.get(self.at)? {
                octet if octet.is_ascii_whitespace() => self.at += 1,
                b'#' | b';' => {
                    let rest = &text[self.at..];
                    self.at += rest
                        .iter()
                        .position(|octet| *octet == b'\n')
                        .unwrap_or(rest.len());
                }
                octet => return Some(*octet),
            }
        }
    }

    fn takes(&mut self, octet: u8) -> bool {
        let is_next = self.peek() == Some(octet);
        self.at += usize::from(is_next);
        is_next
    }

    fn file(mut self) -> Read<Value> {
        let place = self.span(0..0);
        let kind = if self.takes(b'[') {
            Kind::List(self.list(&place)?)
        } else {
            Kind::Map(self.map(None)?)
        };
        match self.peek() {
            None => Ok(Value { place, kind }),
            Some(_) => invalid(
                &self.here(),
                "unexpected text after the end of the data",
                "remove the text",
            ),
        }
    }

    fn value(&mut self) -> Read<Value> {
        let octet = self.peek();
        let start = self.at;
        let place = self.here();
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return invalid(
                &place,
                "values are nested too deeply",
                "check whether a file includes itself",
            );
        }

        let kind = match octet {
            Some(b'[') => {
                self.at += 1;
                Kind::List(self.list(&place)?)
            }
            Some(b'{') => {
                self.at += 1;
                Kind::Map(self.map(Some(&place))?)
            }
            Some(b'$') => {
                let (path, place) = self.include()?;
                let file = Self::open(self.files, &path, Some(&place), self.depth)?;
                Value {
                    place,
                    ..file.file()?
                }
                .kind
            }
            _ => Kind::Text(self.text()?),
        };

        self.depth -= 1;
        let end = if matches!(kind, Kind::Text(_)) {
            self.at
        } else {
            start + 1
        };
        Ok(Value {
            place: self.span(start..end),
            kind,
        })
    }

    fn list(&mut self, open: &SourceSpan) -> Read<Vec<Value>> {
        let mut values = Vec::new();
        while !self.takes(b']') {
            if self.peek().is_none() {
                return invalid(open, "this array is never closed", "add the missing `]`");
            }
            values.push(self.value()?);
            self.takes(b',');
        }

        Ok(values)
    }

    /// Reads keys and values up to the closing brace; without `open`, up to the end of the file.
    fn map(&mut self, open: Option<&SourceSpan>) -> Read<VscfMap> {
        let mut map = VscfMap::default();
        loop {
            match (self.peek(), open) {
                (None, None) => return Ok(map),
                (None, Some(open)) => {
                    return invalid(open, "this hash is never closed", "add the missing `}`");
                }
                (Some(b'}'), Some(_)) => {
                    self.at += 1;
                    return Ok(map);
                }
                (Some(b'$'), _) => self.merge(&mut map)?,
                _ => {
                    let start = self.at;
                    let key = self.text()?;
                    let place = self.span(start..self.at);
                    if !self.takes(b'=') {
                        let message = format!("`{key}` has no value");
                        return invalid(&place, message, "write `key => value`");
                    }

                    self.at += usize::from(self.source.octets().get(self.at) == Some(&b'>'));
                    let value = self.value()?;
                    map.add(Entry { key, place, value })?;
                }
            }
            self.takes(b',');
        }
    }

    /// Adds the keys of all files named by an `$include` in key position.
    fn merge(&mut self, map: &mut VscfMap) -> Read<()> {
        let (path, place) = self.include()?;
        let paths = match self.files.list(&path) {
            Some(files) => files,
            None if has_wildcard(&path) => self.matching(&path, &place)?,
            None => vec![path],
        };
        for path in paths {
            if self.depth >= DEPTH_MAX {
                return invalid(
                    &place,
                    "includes are nested too deeply",
                    "check whether a file includes itself",
                );
            }

            let file = Self::open(self.files, &path, Some(&place), self.depth + 1)?.file()?;
            let Kind::Map(more) = file.kind else {
                return invalid(
                    &place,
                    "the included file contains an array, but keys are expected here",
                    "include it as a value",
                );
            };

            more.entries
                .into_iter()
                .try_for_each(|entry| map.add(entry))?;
        }

        Ok(())
    }

    fn matching(&self, pattern: &Path, place: &SourceSpan) -> Read<Vec<PathBuf>> {
        let directory = pattern.parent().unwrap_or(Path::new(""));
        let name = pattern.file_name();
        let name = name.unwrap_or_default().to_string_lossy();
        if has_wildcard(directory) || name.contains('[') {
            let message = "only `*` and `?` are supported, and only in the file name";
            return invalid(place, message, "write an `$include` for each directory");
        }

        let all = self.files.list(directory).unwrap_or_default();
        let fits = |path: &PathBuf| {
            let file = path.file_name().unwrap_or_default().to_string_lossy();
            !file.starts_with('.') && matches(name.as_bytes(), file.as_bytes())
        };
        let found: Vec<_> = all.into_iter().filter(fits).collect();
        if found.is_empty() {
            let message = format!("no file matches {}", pattern.display());
            return invalid(
                place,
                message,
                "put the files there, or remove the `$include`",
            );
        }

        Ok(found)
    }

    /// Reads `$include{path}`.
    fn include(&mut self) -> Read<(PathBuf, SourceSpan)> {
        const KEYWORD: &str = "$include{";
        let start = self.at;
        if !self.source.octets()[start..].starts_with(KEYWORD.as_bytes()) {
            return invalid(
                &self.here(),
                "a `$` begins an `$include{…}` here",
                "put the text in double quotes",
            );
        }

        self.at += KEYWORD.len();
        self.peek();
        let path = self.text()?;
        let place = self.span(start..self.at);
        if !self.takes(b'}') {
            return invalid(
                &place,
                "this `$include` is never closed",
                "write `$include{path}`",
            );
        }

        Ok((
            self.path.parent().unwrap_or(Path::new("")).join(path),
            place,
        ))
    }

    /// Reads a string, quoted or not.
    fn text(&mut self) -> Read<String> {
        let source = Arc::clone(&self.source);
        let text = source.octets();
        let start = self.at;
        let quoted = text.get(start) == Some(&b'"');
        self.at += usize::from(quoted);
        let mut octets = Vec::new();
        loop {
            match text.get(self.at).copied() {
                Some(b'"') if quoted => {
                    self.at += 1;
                    break;
                }
                None if quoted => {
                    let place = self.span(start..start + 1);
                    return invalid(&place, "this quote is never closed", "add the missing `\"`");
                }
                Some(b'\\') => octets.push(self.escaped()?),
                Some(octet)
                    if quoted
                        || !(octet.is_ascii_whitespace() || b"][}{;#,\"=".contains(&octet)) =>
                {
                    octets.push(octet);
                    self.at += 1;
                }
                _ => break,
            }
        }

        if self.at == start {
            let found = text.get(start).map_or("the end".to_owned(), |octet| {
                format!("`{}`", octet.escape_ascii())
            });
            return invalid(
                &self.here(),
                format!("expected a string before {found}"),
                "put special characters in double quotes",
            );
        }

        Ok(String::from_utf8_lossy(&octets).into_owned())
    }

    /// Reads `\x`, or `\123` with the decimal value of an octet.
    fn escaped(&mut self) -> Read<u8> {
        let rest = &self.source.octets()[self.at + 1..];
        let (octet, length) = match rest {
            [b'0'..=b'9', ..] => {
                let digits = rest
                    .get(..3)
                    .and_then(|digits| std::str::from_utf8(digits).ok());
                (digits.and_then(|digits| digits.parse().ok()), 3)
            }
            _ => (rest.first().copied(), 1),
        };

        match octet {
            Some(octet) => {
                self.at += 1 + length;
                Ok(octet)
            }
            None => invalid(
                &self.here(),
                "invalid escape sequence",
                "write `\\` and a character, or three digits up to 255",
            ),
        }
    }
}

fn has_wildcard(path: &Path) -> bool {
    path.to_string_lossy().contains(['*', '?', '['])
}

/// Whether a name matches a shell pattern with `*`, `?` and `[…]`. `*` also matches slashes.
pub fn matches(pattern: &[u8], name: &[u8]) -> bool {
    match (pattern, name) {
        ([], []) => true,
        ([b'*', rest @ ..], _) => {
            matches(rest, name) || (!name.is_empty() && matches(pattern, &name[1..]))
        }
        ([b'?', rest @ ..], [_, more @ ..]) => matches(rest, more),
        ([b'[', rest @ ..], [octet, more @ ..]) if rest.contains(&b']') => {
            let end = rest
                .iter()
                .position(|octet| *octet == b']')
                .unwrap_or_default();
            is_in_class(&rest[..end], *octet) && matches(&rest[end + 1..], more)
        }
        ([one, rest @ ..], [other, more @ ..]) => one == other && matches(rest, more),
        _ => false,
    }
}

/// Whether an octet matches the inside of a bracket expression, such as `a-c` or `!12`.
fn is_in_class(class: &[u8], octet: u8) -> bool {
    let (is_negated, mut rest) = match class {
        [b'!' | b'^', rest @ ..] => (true, rest),
        _ => (false, class),
    };
    loop {
        let (range, more) = match rest {
            [] => return is_negated,
            [first, b'-', last, more @ ..] => (*first..=*last, more),
            [one, more @ ..] => (*one..=*one, more),
        };
        if range.contains(&octet) {
            return !is_negated;
        }

        rest = more;
    }
}

impl VscfMap {
    fn add(&mut self, entry: Entry) -> Read<()> {
        if let Some(first) = self.entries.iter().find(|other| other.key == entry.key) {
            let message = format!("`{}` is already defined at {}", entry.key, first.place);
            return invalid(&entry.place, message, "remove one of the two");
        }
        self.entries.push(entry);
        Ok(())
    }

    pub fn get(&self, key: &str) -> Option<&Value> {
        self.entries
            .iter()
            .find(|entry| entry.key == key)
            .map(|entry| &entry.value)
    }

    /// A number within limits, or `default` if the key is not there.
    pub fn number(
        &self,
        key: &str,
        within: std::ops::RangeInclusive<u32>,
        default: u32,
    ) -> Read<u32> {
        let Some(value) = self.get(key) else {
            return Ok(default);
        };
        match value.text()?.parse() {
            Ok(number) if within.contains(&number) => Ok(number),
            _ => {
                let message = format!(
                    "`{key}` must be a whole number from {} to {}",
                    within.start(),
                    within.end()
                );
                invalid(
                    &value.place,
                    message,
                    "gdnsd refuses this configuration as well: correct it first",
                )
            }
        }
    }

    /// `true` or `false`, or `default` if the key is not there.
    pub fn flag(&self, key: &str, default: bool) -> Read<bool> {
        let Some(value) = self.get(key) else {
            return Ok(default);
        };
        match value.text()?.to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => invalid(
                &value.place,
                format!("`{key}` must be `true` or `false`"),
                "write one of the two",
            ),
        }
    }

    /// Refuses all keys but these.
    pub fn only(&self, known: &[&str], what: &str) -> Read<()> {
        let unknown = self
            .entries
            .iter()
            .find(|entry| !known.contains(&entry.key.as_str()));
        let Some(Entry { key, place, .. }) = unknown else {
            return Ok(());
        };

        let near = pointsman_base::nearest(key, known.iter().copied());
        let help = near.map_or("remove it, or correct its name".to_owned(), |near| {
            format!("did you mean `{near}`?")
        });
        invalid(place, format!("{what} has no `{key}`"), help)
    }
}

impl Value {
    pub fn text(&self) -> Read<&str> {
        match &self.kind {
            Kind::Text(text) => Ok(text),
            _ => invalid(
                &self.place,
                "expected a single string",
                "write it without brackets",
            ),
        }
    }

    pub fn map(&self) -> Read<&VscfMap> {
        match &self.kind {
            Kind::Map(map) => Ok(map),
            _ => invalid(&self.place, "expected a hash", "write `{ key => value }`"),
        }
    }

    /// The values of an array; a single value stands for an array of one.
    pub fn list(&self) -> &[Value] {
        match &self.kind {
            Kind::List(values) => values,
            _ => std::slice::from_ref(self),
        }
    }

    /// Like [`Self::list`], for values that must be strings.
    pub fn strings(&self) -> Read<Vec<&str>> {
        self.list().iter().map(Value::text).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::Texts;
    use super::*;

    fn shown(value: &Kind) -> String {
        match value {
            Kind::Text(text) => format!("<{text}>"),
            Kind::List(values) => {
                format!(
                    "[{}]",
                    values
                        .iter()
                        .map(|value| shown(&value.kind))
                        .collect::<Vec<_>>()
                        .join(" ")
                )
            }
            Kind::Map(map) => {
                let each = map
                    .entries
                    .iter()
                    .map(|entry| format!("{}:{}", entry.key, shown(&entry.value.kind)));
                format!("{{{}}}", each.collect::<Vec<_>>().join(" "))
            }
        }
    }

    fn parsed(files: &[(&str, &str)]) -> Result<String, String> {
        let map = read(&Texts(files), Path::new("config"));
        map.map(|map| shown(&Kind::Map(map)))
            .map_err(|diagnostics| diagnostics.to_string())
    }

    #[test]
    fn all_ways_to_write_the_same() {
        for text in [
            "options = {\n listen = [ 192.0.2.1, 192.0.2.2 ],\n}",
            "\"options\" => { listen => [ 192.0.2.1 192.0.2.2 ] } # end",
            "options={listen=[192.0.2.1 192.0.2.2]}; end",
        ] {
            assert_eq!(
                parsed(&[("config", text)]).unwrap(),
                "{options:{listen:[<192.0.2.1> <192.0.2.2>]}}"
            );
        }

        let text =
            r#"a => "white space" b => white\ space c => \092\=\= d => ex\097mple e => "x\"y""#;
        let all = r#"{a:<white space> b:<white space> c:<\==> d:<example> e:<x"y>}"#;
        assert_eq!(parsed(&[("config", text)]).unwrap(), all);
    }

    #[test]
    fn includes_are_values_or_further_keys() {
        let files = [
            (
                "config",
                "a => $include{ \"one\" }\n$include{d}\n$include{e/*.cfg}",
            ),
            ("one", "[ x y ]"),
            ("d/f", "b => 1, $include{g/h}"),
            ("d/g/h", "c => 2"),
            ("e/i.cfg", "d => 3"),
            ("e/other", "nonsense"),
        ];
        assert_eq!(parsed(&files).unwrap(), "{a:[<x> <y>] b:<1> c:<2> d:<3>}");
    }

    #[test]
    fn errors_have_a_location_and_a_hint() {
        for (text, expected) in [
            (
                "a => {\n b => 1",
                "config:1:6: this hash is never closed (add the missing `}`)",
            ),
            (
                "a => 1\na => 2",
                "config:2:1: `a` is already defined at config:1:1 (remove one of the two)",
            ),
            (
                "a\nb => 1",
                "config:1:1: `a` has no value (write `key => value`)",
            ),
            (
                "a => \"x",
                "config:1:6: this quote is never closed (add the missing `\"`)",
            ),
            (
                "a => $include{b}",
                "config:1:6: cannot read b: there is none (put the file there, or correct its \
                 path)",
            ),
            (
                "$include{x/*}",
                "config:1:1: no file matches x/* (put the files there, or remove the `$include`)",
            ),
            (
                "$include{config}",
                "config:1:1: includes are nested too deeply (check whether a file includes itself)",
            ),
        ] {
            assert_eq!(parsed(&[("config", text)]).unwrap_err(), expected, "{text}");
        }
    }
}
