//! Text as editors and spreadsheets save it. Every reader of a user's file begins here.

use std::borrow::Cow;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The text of a file in UTF-8, without a byte order mark, and with LF in every line end. Content
/// that is neither UTF-8 nor UTF-16 stays as it is.
pub fn plain_text(octets: &[u8]) -> Cow<'_, [u8]> {
    let octets = octets.strip_prefix(BYTE_ORDER_MARK).unwrap_or(octets);
    decoded(Cow::Borrowed(octets))
}

/// Like [`plain_text`], but keeps a byte order mark in UTF-8, so that offsets are those of the file.
pub(crate) fn decoded(mut octets: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    if let Some(text) = utf_16(&octets) {
        octets = Cow::Owned(text.into_bytes());
    }

    // Old Macs ended lines with CR alone, and some spreadsheets still export such files.
    if !octets.contains(&b'\n') && octets.contains(&b'\r') && str::from_utf8(&octets).is_ok() {
        let line_ends = octets.to_mut().iter_mut().filter(|it| **it == b'\r');
        line_ends.for_each(|octet| *octet = b'\n');
    }
    octets
}

/// Decodes UTF-16 that begins with a byte order mark, as Windows programs save "Unicode"; `None`
/// for other files.
pub fn utf_16(octets: &[u8]) -> Option<String> {
    let order: fn([u8; 2]) -> u16 = match octets {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let units = octets[2..]
        .chunks(2)
        .map(|pair| order([pair[0], pair.get(1).copied().unwrap_or_default()]));
    char::decode_utf16(units)
        .collect::<Result<String, _>>()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_to_save_a_text_gives_its_lines() {
        for saved in [
            &b"a\nb\n"[..],
            b"a\rb\r",
            b"a\r\nb\r\n",
            b"\xef\xbb\xbfa\nb\n",
            b"\xff\xfea\0\r\0b\0",
            b"\xfe\xff\0a\0\n\0b",
        ] {
            let text = plain_text(saved);
            let lines = Vec::from_iter(str::from_utf8(&text).unwrap().lines());
            assert_eq!(lines, ["a", "b"], "{saved:?}");
        }
        assert_eq!(*plain_text(b"\xe9\r"), *b"\xe9\r");
    }
}
