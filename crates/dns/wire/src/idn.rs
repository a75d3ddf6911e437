//! Internationalized domain names (RFC 5890): converts A-labels to Unicode for display.

use super::raw::suffixes;

/// The Unicode form of a name, such as `bücher.example.`; `None` if the name has no A-labels.
pub fn to_unicode(name: &[u8]) -> Option<String> {
    let labels = suffixes(name).filter_map(|suffix| {
        let (len, rest) = suffix.split_first().filter(|(len, _)| **len > 0)?;
        rest.get(..usize::from(*len))
    });
    let mut text = String::new();
    let mut differs = false;
    for label in labels {
        let label = std::str::from_utf8(label).ok()?;
        match idna::domain_to_unicode(label) {
            (shown, Ok(())) if label.starts_with("xn--") && shown != label => {
                text.push_str(&shown);
                differs = true;
            }
            _ => text.push_str(label),
        }

        text.push('.');
    }

    differs.then_some(text)
}

#[cfg(test)]
mod tests {
    use crate::{Name, to_unicode};

    #[test]
    fn names_are_asked_for_by_their_a_labels_and_read_as_written() {
        for (written, asked) in [
            ("bücher.shop.test", "xn--bcher-kva.shop.test."),
            ("BÜCHER.Shop.test", "xn--bcher-kva.shop.test."),
            ("*.日本語.test", "*.xn--wgv71a119e.test."),
            ("_dmarc.bücher.test", "_dmarc.xn--bcher-kva.test."),
            ("w\u{200b}ww.test", "www.test."),
        ] {
            let name = Name::parse(written).unwrap();
            assert_eq!(name.to_string(), asked);
        }

        let name = Name::parse("www.bücher.test").unwrap();
        assert_eq!(
            to_unicode(name.as_wire()).as_deref(),
            Some("www.bücher.test.")
        );
        assert_eq!(to_unicode(Name::parse("www.test").unwrap().as_wire()), None);
    }

    #[test]
    fn octets_that_are_written_as_such_stay() {
        assert_eq!(
            Name::parse(r"b\195\188cher.test").unwrap().to_string(),
            r"b\195\188cher.test."
        );
    }
}
