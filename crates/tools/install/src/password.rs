//! Reads a password from a file that an editor or a script has left with blank lines.

use pointsman_base::SecretRef;
use pointsman_io::read_secret_now;

use crate::error::Result;

/// The password in a file, without the blank lines after it.
pub(crate) fn read_password(place: &SecretRef) -> Result<String> {
    Ok(without_blank_lines(read_secret_now(place)?.reveal()).to_owned())
}

/// Spaces at the end of the first line stay, because they may be part of the password.
pub(crate) fn without_blank_lines(text: &str) -> &str {
    match text.split_once('\n') {
        Some((first, rest)) if rest.trim().is_empty() => first.strip_suffix('\r').unwrap_or(first),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blank_lines_are_removed() {
        for (text, password) in [
            ("a \n", "a "),
            ("a\r\n \r\n", "a"),
            ("a\nb\n", "a\nb\n"),
            ("a", "a"),
        ] {
            assert_eq!(without_blank_lines(text), password, "{text:?}");
        }
    }
}
