//! How many parts of a sharded system may be lost.

/// How many parts of a sharded system may be lost before the system counts as lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LostMax {
    /// This many parts.
    Count(u64),
    /// This percentage of all parts.
    Percent(u8),
}

impl LostMax {
    /// Whether `lost` parts out of `total` are too many.
    pub fn exceeded(self, lost: u64, total: u64) -> bool {
        match self {
            Self::Count(most) => lost > most,
            Self::Percent(most) => u128::from(lost) * 100 > u128::from(total) * u128::from(most),
        }
    }
}

/// Orphaned parts on a member that was removed long ago must not move traffic. The loss of an
/// active member affects far more than 10% of the parts.
impl Default for LostMax {
    fn default() -> Self {
        Self::Percent(10)
    }
}

/// A number, or a share such as `10%`.
impl<'de> serde::Deserialize<'de> for LostMax {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::{Error, Visitor};
        struct Text;
        impl Visitor<'_> for Text {
            type Value = LostMax;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a number of parts, or a share such as 10%")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<LostMax, E> {
                let share = text
                    .strip_suffix('%')
                    .map(|share| share.parse().ok().filter(|share| *share < 100));
                let read = match share {
                    Some(share) => share.map(LostMax::Percent),
                    None => text.parse().ok().map(LostMax::Count),
                };
                read.ok_or_else(|| {
                    E::custom(format!(
                        "`{text}` is neither a number nor a share below 100%"
                    ))
                })
            }
            fn visit_u64<E: Error>(self, number: u64) -> Result<LostMax, E> {
                Ok(LostMax::Count(number))
            }
        }

        deserializer.deserialize_any(Text)
    }
}
