//! Deserialisers that several sections share.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use pointsman_base::parse_span;
use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

use crate::read::Placed;

/// Reads a section whose presence enables a feature. An empty section is an error, because it would
/// silently disable the feature.
pub(super) fn not_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    section: D,
) -> Result<Option<T>, D::Error> {
    struct Section<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Section<T> {
        type Value = Option<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a mapping")
        }

        fn visit_none<E: de::Error>(self) -> Result<Self::Value, E> {
            Err(E::custom(
                "expected a mapping, found nothing: write `{}` for the defaults, or leave the key \
                 out",
            ))
        }

        fn visit_some<D: Deserializer<'de>>(self, section: D) -> Result<Self::Value, D::Error> {
            T::deserialize(section).map(Some)
        }
    }

    section.deserialize_option(Section(PhantomData))
}

impl<T: Default> Default for Placed<T> {
    /// The value of a key that is left out. Its place is empty and never shown.
    fn default() -> Self {
        Self {
            value: T::default(),
            place: pointsman_base::SourceSpan::whole(&pointsman_base::SourceText::new("", "")),
        }
    }
}

/// A duration as people write it, always with a unit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Span(pub Duration);

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Span;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a duration such as 30s")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Span, E> {
                parse_span(text).map(Span).map_err(E::custom)
            }
            fn visit_u64<E: de::Error>(self, number: u64) -> Result<Span, E> {
                self.visit_str(&number.to_string())
            }
        }

        deserializer.deserialize_str(Text)
    }
}
