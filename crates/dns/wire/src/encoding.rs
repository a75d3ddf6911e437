//! The encodings of record data in zone files (RFC 4648). Letters are read in either case.

use std::fmt;

use data_encoding::{BASE32HEX_NOPAD, BASE64, HEXUPPER, HEXUPPER_PERMISSIVE};

/// Decodes hexadecimal digits and appends the octets. Returns whether all digits were valid and
/// their number was even.
pub fn from_hex(text: &[u8], out: &mut Vec<u8>) -> bool {
    HEXUPPER_PERMISSIVE
        .decode(text)
        .map(|octets| out.extend(octets))
        .is_ok()
}

/// Decodes Base64 and appends the octets. Returns whether the text was valid.
pub(crate) fn append_base64(text: &[u8], out: &mut Vec<u8>) -> bool {
    pointsman_base::from_base64(text)
        .map(|octets| out.extend(octets))
        .is_some()
}

/// Decodes Base32 with the extended hex alphabet and without padding (RFC 5155 §3.3), and appends
/// the octets. Returns whether the text was valid.
pub(crate) fn from_base32(text: &[u8], out: &mut Vec<u8>) -> bool {
    BASE32HEX_NOPAD
        .decode(&text.to_ascii_uppercase())
        .map(|octets| out.extend(octets))
        .is_ok()
}

pub(crate) fn write_hex(octets: &[u8], f: &mut impl fmt::Write) -> fmt::Result {
    HEXUPPER.encode_write(octets, f)
}

pub(crate) fn write_base64(octets: &[u8], f: &mut impl fmt::Write) -> fmt::Result {
    BASE64.encode_write(octets, f)
}

pub(crate) fn write_base32(octets: &[u8], f: &mut impl fmt::Write) -> fmt::Result {
    BASE32HEX_NOPAD.encode_write(octets, f)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_read_in_either_case() {
        let mut out = Vec::new();
        assert!(from_hex(b"00fF", &mut out) && from_base32(b"cpNG", &mut out));
        assert_eq!(out, b"\x00\xfffo");
    }

    #[test]
    fn refuses_what_is_not_hex_or_base_32() {
        let mut out = Vec::new();
        assert!(!from_hex(b"0", &mut out));
        assert!(!from_hex(b"0g", &mut out));
        assert!(!from_base32(b"W", &mut out));
        assert!(!from_base32(b"1", &mut out));
    }
}
