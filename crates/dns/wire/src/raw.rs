//! Names as plain octets. Code on the hot path, and code that stores names by the million, works on
//! slices of uncompressed wire form instead of on [`Name`](super::Name), and so allocates nothing.
//!
//! The names passed in must be well formed, as those from a [`Name`](super::Name), [`append_name`]
//! or [`name_len`] are. With others the results are wrong, but nothing panics.

use std::fmt;

/// Longest domain name in wire form (RFC 1035 §2.3.4).
pub const NAME_OCTETS_MAX: usize = 255;

/// Longest label (RFC 1035 §2.3.4).
pub const LABEL_OCTETS_MAX: usize = 63;

/// Why a text is not a domain name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NameError {
    /// The text is empty.
    #[error("a name cannot be empty; the root is `.`")]
    Empty,
    /// Two dots in a row, or a dot at the start.
    #[error("a label cannot be empty")]
    EmptyLabel,
    /// Over 63 octets.
    #[error("a label is longer than {LABEL_OCTETS_MAX} octets")]
    LabelTooLong,
    /// Over 255 octets in all.
    #[error("the name is longer than {NAME_OCTETS_MAX} octets")]
    NameTooLong,
    /// A `\` that no character or valid number follows.
    #[error("`\\` must be followed by a character or by three digits up to 255")]
    BadEscape,
    /// Wire form that is not a name.
    #[error("not a name in wire form")]
    BadWire,
}

/// Reads a name as a zone file writes it, and appends its wire form in lower case. The name is
/// relative to `origin` unless it ends in a dot; `@` is the origin itself. After an error, what was
/// appended is undefined.
pub fn append_name(text: &[u8], origin: &[u8], out: &mut Vec<u8>) -> Result<(), NameError> {
    let start = out.len();
    if text == b"@" {
        out.extend_from_slice(origin);
        return Ok(());
    }

    if append_labels(text, out)? {
        out.push(0);
    } else {
        out.extend_from_slice(origin);
    }

    if out.len() - start > NAME_OCTETS_MAX {
        Err(NameError::NameTooLong)
    } else {
        Ok(())
    }
}

/// Appends the labels of a text in wire form and lower case, without the root label. Returns
/// whether the text ended in a dot.
pub(super) fn append_labels(text: &[u8], out: &mut Vec<u8>) -> Result<bool, NameError> {
    match text {
        b"" => return Err(NameError::Empty),
        b"." => return Ok(true),
        _ => {}
    }

    let start = out.len();
    let mut at = 0;
    loop {
        let length_at = out.len();
        out.push(0);
        let mut is_escaped = false;
        let ended_by_dot = loop {
            // Copy octets without a special meaning in one go.
            let rest = &text[at..];
            let plain = rest
                .iter()
                .position(|octet| matches!(octet, b'.' | b'\\'))
                .unwrap_or(rest.len());
            out.extend(rest[..plain].iter().map(u8::to_ascii_lowercase));
            at += plain;
            if out.len() - start > NAME_OCTETS_MAX {
                return Err(NameError::NameTooLong);
            }

            match text.get(at) {
                Some(b'.') => break true,
                Some(_) => {
                    let (octet, taken) = unescape(&text[at..]).ok_or(NameError::BadEscape)?;
                    out.push(octet.to_ascii_lowercase());
                    is_escaped |= !octet.is_ascii();
                    at += taken;
                }
                None => break false,
            }
        };

        if !is_escaped && !out[length_at + 1..].is_ascii() {
            fold_to_a_label(out, length_at + 1);
        }

        match out.len() - length_at - 1 {
            0 => return Err(NameError::EmptyLabel),
            len @ 1..=LABEL_OCTETS_MAX => out[length_at] = len as u8,
            _ => return Err(NameError::LabelTooLong),
        }

        if !ended_by_dot {
            return Ok(false);
        }

        at += 1;
        if at == text.len() {
            return Ok(true);
        }
    }
}

/// Reads `\X` or `\DDD` (RFC 1035 §5.1). Returns the octet that it stands for, and the length of
/// the escape.
pub(super) fn unescape(text: &[u8]) -> Option<(u8, usize)> {
    match *text.get(1)? {
        digit if digit.is_ascii_digit() => {
            let digits = text.get(1..4)?;
            let value = digits.iter().try_fold(0u16, |value, digit| {
                digit
                    .is_ascii_digit()
                    .then(|| value * 10 + u16::from(digit - b'0'))
            })?;
            Some((u8::try_from(value).ok()?, 4))
        }
        octet => Some((octet, 2)),
    }
}

/// Length of the uncompressed name at the start of these octets; `None` if it is cut short, too
/// long, or contains a compression pointer.
#[inline]
pub fn name_len(octets: &[u8]) -> Option<usize> {
    let mut at = 0;
    while at < NAME_OCTETS_MAX {
        match *octets.get(at)? {
            0 => return Some(at + 1),
            len if usize::from(len) <= LABEL_OCTETS_MAX => at += usize::from(len) + 1,
            _ => return None,
        }
    }

    None
}

/// Number of labels in a name, without the root.
#[inline]
pub fn label_count(name: &[u8]) -> usize {
    suffixes(name).count() - 1
}

/// The name, the name without its first label, and so on down to the root.
#[inline]
pub fn suffixes(name: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    std::iter::successors((!name.is_empty()).then_some(name), |name| parent(name))
}

/// The name without its first label; `None` for the root.
#[inline]
pub fn parent(name: &[u8]) -> Option<&[u8]> {
    match *name.first()? {
        0 => None,
        len => name.get(usize::from(len) + 1..),
    }
}

/// Whether a name is `ancestor` or lies below it.
#[inline]
pub fn is_at_or_under(name: &[u8], ancestor: &[u8]) -> bool {
    // A match of the octets alone could begin in the middle of a label.
    name.ends_with(ancestor) && suffixes(name).any(|suffix| suffix.len() == ancestor.len())
}

/// Whether the first label is `*` (RFC 4592 §2.1.1).
#[inline]
pub fn is_wildcard(name: &[u8]) -> bool {
    name.starts_with(b"\x01*")
}

/// A name in wire form, to be printed as text with its closing dot.
#[derive(Clone, Copy)]
pub struct ShowName<'a>(pub &'a [u8]);

impl fmt::Display for ShowName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.first() == Some(&0) {
            return f.write_str(".");
        }

        for suffix in suffixes(self.0) {
            let Some((&len, rest)) = suffix.split_first() else {
                break;
            };
            if len > 0 {
                write_label(rest.get(..usize::from(len)).unwrap_or(rest), f)?;
                f.write_str(".")?;
            }
        }

        Ok(())
    }
}

/// Replaces the text at the end of `out` that starts at `from` by its A-label: `bücher` becomes
/// `xn--bcher-kva`. If the octets are no such text, they stay as they are.
fn fold_to_a_label(out: &mut Vec<u8>, from: usize) {
    let text = std::str::from_utf8(&out[from..]).ok();
    let label = text.and_then(|text| idna::domain_to_ascii(text).ok());
    // Some characters beyond ASCII are converted to dots, which a label cannot contain.
    if let Some(label) = label.filter(|label| !label.is_empty() && !label.contains('.')) {
        out.truncate(from);
        out.extend_from_slice(label.as_bytes());
    }
}

/// Writes one label as zone files do, escaping what would not read back (RFC 1035 §5.1).
pub(crate) fn write_label(label: &[u8], f: &mut impl fmt::Write) -> fmt::Result {
    for &octet in label {
        match octet {
            b'.' | b'\\' | b'"' | b';' | b'(' | b')' | b'@' | b'$' => {
                write!(f, "\\{}", octet as char)?;
            }
            b'!'..=b'~' => f.write_char(octet as char)?,
            _ => write!(f, "\\{octet:03}")?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        append_name(text.as_bytes(), b"\x07example\x00", &mut out).unwrap();
        out
    }

    #[test]
    fn appends_after_what_is_there() {
        let mut out = vec![255; 300];
        append_name(b"WWW", b"\x01x\x00", &mut out).unwrap();
        assert_eq!(out[300..], *b"\x03www\x01x\x00");
        append_name(b"@", b"\x01x\x00", &mut out).unwrap();
        assert_eq!(out[307..], *b"\x01x\x00");
    }

    #[test]
    fn a_relative_name_can_grow_too_long() {
        let origin = wire(&"o.".repeat(100));
        assert_eq!(
            append_name(&b"a.".repeat(30)[..59], &origin, &mut vec![]),
            Err(NameError::NameTooLong)
        );
        assert_eq!(
            append_name(&b"a.".repeat(27)[..53], &origin, &mut vec![]),
            Ok(())
        );
    }

    #[test]
    fn measures_names() {
        assert_eq!(name_len(b"\x03www\x01x\x00rest"), Some(7));
        assert_eq!(name_len(b"\x00"), Some(1));
        assert_eq!(name_len(b""), None);
        assert_eq!(name_len(b"\x03ww"), None);
        assert_eq!(name_len(b"\xc0\x0c"), None);
        assert_eq!(name_len(b"\x40"), None);
        let longest = [[1, b'a'].repeat(127), vec![0]].concat();
        assert_eq!(name_len(&longest), Some(255));
        let too_long = [&[2, b'a', b'a'], &[1, b'a'].repeat(126)[..], &[0]].concat();
        assert_eq!(name_len(&too_long), None);
        assert_eq!(label_count(&wire("a.b.")), 2);
        assert_eq!(label_count(&[0]), 0);
    }

    #[test]
    fn ancestors_match_whole_labels() {
        // The octets match, the labels do not.
        assert!(!is_at_or_under(b"\x03x\x01c\x00", b"\x01c\x00"));
        assert!(is_at_or_under(&wire("a.b."), &wire("b.")));
        assert!(is_at_or_under(&wire("a.b."), &wire(".")));
        assert!(!is_at_or_under(&wire("b."), &wire("a.b.")));
    }

    #[test]
    fn shows_names() {
        assert_eq!(ShowName(&wire("a\\.b.c.")).to_string(), "a\\.b.c.");
        assert_eq!(ShowName(&[0]).to_string(), ".");
        assert_eq!(ShowName(b"\x05ab").to_string(), "ab.");
    }
}
