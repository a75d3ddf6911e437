//! Source files, and locations in them.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use crate::saved_text::decoded;

/// A text and its name in messages; usually a file's content and its path.
#[derive(Debug, PartialEq, Eq)]
pub struct SourceText {
    name: String,
    text: String,
    /// The file's octets, if not all of them are UTF-8.
    octets: Option<Vec<u8>>,
    /// Byte offset of the start of each line.
    lines: Vec<usize>,
}

/// Replaces each byte that is not valid UTF-8. One byte long, so that offsets do not change.
const INVALID_BYTE_PLACEHOLDER: char = '?';

impl SourceText {
    /// Keeps a text, so that messages can quote it.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Arc<Self> {
        Self::with_octets(name.into(), text.into(), None)
    }

    /// Keeps the content of a file in any encoding: master files are octets (RFC 1035 §5.1).
    pub fn from_octets(name: impl Into<String>, octets: Vec<u8>) -> Arc<Self> {
        match String::from_utf8(decoded(Cow::Owned(octets)).into_owned()) {
            Ok(text) => Self::new(name, text),
            Err(foreign) => {
                let octets = foreign.into_bytes();
                let mut text = String::with_capacity(octets.len());
                for chunk in octets.utf8_chunks() {
                    text.push_str(chunk.valid());
                    text.extend(chunk.invalid().iter().map(|_| INVALID_BYTE_PLACEHOLDER));
                }
                Self::with_octets(name.into(), text, Some(octets))
            }
        }
    }

    fn with_octets(name: String, text: String, octets: Option<Vec<u8>>) -> Arc<Self> {
        let lines = std::iter::once(0)
            .chain(text.match_indices('\n').map(|(at, _)| at + 1))
            .collect();
        Arc::new(Self {
            name,
            text,
            octets,
            lines,
        })
    }

    /// The name for messages: the path as the user gave it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The text, with a `?` for each octet that is not UTF-8.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The raw bytes of the file.
    pub fn octets(&self) -> &[u8] {
        self.octets.as_deref().unwrap_or(self.text.as_bytes())
    }

    /// The offset of the first octet that is not UTF-8, if there is one.
    pub fn first_invalid_utf8(&self) -> Option<usize> {
        Some(
            std::str::from_utf8(self.octets.as_deref()?)
                .err()?
                .valid_up_to(),
        )
    }

    /// The line that holds a byte offset.
    pub fn line(&self, offset: usize) -> &str {
        let next = self.lines.partition_point(|start| *start <= offset);
        let end = self
            .lines
            .get(next)
            .map_or(self.text.len(), |next| next - 1);
        &self.text[self.lines[next - 1]..end]
    }

    /// The offset of the first line that is longer than `octets`.
    pub fn longer_line(&self, octets: usize) -> Option<usize> {
        let ends = self.lines.iter().skip(1).copied().chain([self.text.len()]);
        self.lines
            .iter()
            .zip(ends)
            .find(|(start, end)| end - **start > octets)
            .map(|(start, _)| *start)
    }

    /// Line and column of a byte offset, both counted from 1; the column counts characters.
    pub fn line_column(&self, offset: usize) -> (usize, usize) {
        let mut offset = offset.min(self.text.len());
        while !self.text.is_char_boundary(offset) {
            offset -= 1;
        }
        let line = self.lines.partition_point(|start| *start <= offset);
        let start = self.lines[line - 1];
        (line, self.text[start..offset].chars().count() + 1)
    }
}

/// A byte range in a [`SourceText`]. Cheap to clone; printed as `file:line:column`.
#[derive(Clone, PartialEq, Eq)]
pub struct SourceSpan {
    source: Arc<SourceText>,
    span: Range<usize>,
}

impl SourceSpan {
    /// A byte range of a source, clipped to its length.
    pub fn new(source: &Arc<SourceText>, span: Range<usize>) -> Self {
        let end = span.end.min(source.text.len());
        Self {
            source: Arc::clone(source),
            span: span.start.min(end)..end,
        }
    }

    /// The start of the source, for diagnostics about the whole file.
    pub fn whole(source: &Arc<SourceText>) -> Self {
        Self::new(source, 0..0)
    }

    /// The source that contains the span.
    pub fn source(&self) -> &Arc<SourceText> {
        &self.source
    }

    /// The span's byte offsets.
    pub fn span(&self) -> Range<usize> {
        self.span.clone()
    }

    /// The text in the span.
    pub fn text(&self) -> &str {
        self.source.text.get(self.span()).unwrap_or_default()
    }
}

impl fmt::Display for SourceSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (line, column) = self.source.line_column(self.span.start);
        write!(f, "{}:{line}:{column}", self.source.name)
    }
}

impl fmt::Debug for SourceSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_lines_and_characters_from_one() {
        let source = SourceText::new("zone", "a\nbü c\n");
        assert_eq!(SourceSpan::new(&source, 0..1).to_string(), "zone:1:1");
        assert_eq!(SourceSpan::new(&source, 6..7).to_string(), "zone:2:4");
        assert_eq!(SourceSpan::new(&source, 6..7).text(), "c");
        assert_eq!(SourceSpan::new(&source, 99..120).to_string(), "zone:3:1");
    }

    #[test]
    fn lines_may_end_as_on_old_macs() {
        assert_eq!(
            SourceText::from_octets("zone", b"a\rb\r".to_vec()).text(),
            "a\nb\n"
        );
        assert_eq!(
            SourceText::from_octets("zone", b"a\r\nb\rc\n".to_vec()).text(),
            "a\r\nb\rc\n"
        );
    }

    #[test]
    fn octets_of_another_encoding_keep_their_places() {
        let source = SourceText::from_octets("zone", b"a\nb\xfc\xdf c \xe2\x82\n".to_vec());
        assert_eq!(source.text(), "a\nb?? c ??\n");
        assert_eq!(source.octets(), b"a\nb\xfc\xdf c \xe2\x82\n");
        assert_eq!(source.first_invalid_utf8(), Some(3));
        assert_eq!(SourceSpan::new(&source, 6..7).to_string(), "zone:2:5");
        assert_eq!(SourceSpan::new(&source, 6..7).text(), "c");
        let source = SourceText::from_octets("zone", "bü c".into());
        assert_eq!(
            (source.text(), source.octets(), source.first_invalid_utf8()),
            ("bü c", "bü c".as_bytes(), None)
        );
    }
}
