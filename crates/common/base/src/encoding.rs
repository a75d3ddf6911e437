//! Bytes as text: Base64, hexadecimal and percent-encoding.

use data_encoding::{BASE64, HEXLOWER};

/// Encodes bytes in Base64 with padding (RFC 4648 §4).
pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64.encode(bytes.as_ref())
}

/// Decodes Base64 with padding. White space is ignored, because keys and certificates are often
/// wrapped.
pub fn from_base64(text: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    let digits: Vec<u8> = text
        .as_ref()
        .iter()
        .copied()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();

    // The library would accept two values in a row, such as a secret that was pasted twice.
    let ends_at_padding = digits
        .iter()
        .skip_while(|byte| **byte != b'=')
        .all(|byte| *byte == b'=');
    if ends_at_padding {
        BASE64.decode(&digits).ok()
    } else {
        None
    }
}

/// Encodes bytes in lower-case hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Encodes every byte but letters, digits, `-`, `.`, `_` and those that are `kept`.
pub fn percent_encoded(text: &str, kept: &[u8]) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) || kept.contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }

    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_may_be_wrapped() {
        assert_eq!(from_base64("Zm9v\r\n Yg=\t=\n").unwrap(), b"foob");
    }

    #[test]
    fn malformed_base64_is_refused() {
        for bad in [
            "Z", "Zg", "Zg=", "Zg===", "Zh==", "Zg==Zg==", "Z*==", "Zm9=", "=", "Zm9v=", "Zm9v====",
        ] {
            assert_eq!(from_base64(bad), None, "{bad}");
        }
    }
}
