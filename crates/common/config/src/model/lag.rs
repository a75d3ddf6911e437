//! Bounds on how far a cluster's members may be behind.

use std::time::Duration;

use pointsman_base::{parse_span, show_span};

/// How far a region's copy of a cluster's data may be behind, and how long a region that was
/// further behind must stay within that to count as caught up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LagBound {
    /// The largest lag allowed.
    pub max: Lag,
    /// How long the lag must have been within `max`.
    pub lasting: Duration,
}

/// How far a member is behind, in the unit that its system counts in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lag {
    /// Bytes of a log.
    Bytes(u64),
    /// Entries of a log, or transactions.
    Entries(u64),
    /// Time, in microseconds: what was written within it is missing.
    Micros(u64),
}

/// The unit in which a system counts its lag.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LagUnit {
    /// Bytes of a log.
    Bytes,
    /// Log entries or transactions.
    Entries,
    /// Time, in microseconds.
    Time,
}

const SIZES: [(&str, u32); 4] = [("GiB", 30), ("MiB", 20), ("KiB", 10), ("B", 0)];

impl LagUnit {
    /// A lag of this many units; time is counted in microseconds.
    pub fn of(self, count: u64) -> Lag {
        match self {
            Self::Bytes => Lag::Bytes(count),
            Self::Entries => Lag::Entries(count),
            Self::Time => Lag::Micros(count),
        }
    }

    /// How a bound in this unit is written, for messages.
    pub fn example(self) -> &'static str {
        match self {
            Self::Bytes => "bytes: write it like 16MiB",
            Self::Entries => "log entries or transactions: write a number, like 1000",
            Self::Time => "time: write it like 10s",
        }
    }
}

impl Lag {
    /// The unit that this lag is counted in.
    pub fn unit(self) -> LagUnit {
        match self {
            Self::Bytes(_) => LagUnit::Bytes,
            Self::Entries(_) => LagUnit::Entries,
            Self::Micros(_) => LagUnit::Time,
        }
    }

    /// The bare number: bytes, entries, or seconds.
    pub fn number(self) -> f64 {
        match self {
            Self::Bytes(count) | Self::Entries(count) => count as f64,
            Self::Micros(count) => count as f64 / 1e6,
        }
    }

    /// Whether this lag is larger than `max`. Lags in different units cannot be compared: `false`.
    pub fn exceeds(self, max: Self) -> bool {
        match (self, max) {
            (Self::Bytes(lag), Self::Bytes(max))
            | (Self::Entries(lag), Self::Entries(max))
            | (Self::Micros(lag), Self::Micros(max)) => lag > max,
            _ => false,
        }
    }
}

impl std::str::FromStr for Lag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(count) = text.parse() {
            return Ok(Self::Entries(count));
        }

        let size = SIZES
            .iter()
            .find_map(|(unit, shift)| Some((text.strip_suffix(unit)?.trim_end(), shift)));
        if let Some((number, shift)) = size {
            let bytes = number
                .parse::<u64>()
                .ok()
                .and_then(|number| number.checked_mul(1 << shift));
            return bytes
                .map(Self::Bytes)
                .ok_or_else(|| format!("`{text}` is not a size; write it like 16MiB"));
        }

        let span = parse_span(text).map_err(|_| {
            format!("`{text}` is neither a size (16MiB), nor a number of entries, nor a time (10s)")
        })?;
        Ok(Self::Micros(
            u64::try_from(span.as_micros()).unwrap_or(u64::MAX),
        ))
    }
}

impl std::fmt::Display for Lag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Bytes(count) => match SIZES.iter().find(|(_, shift)| *count >= 10 << shift) {
                Some((unit, shift)) => write!(f, "{} {unit}", count >> shift),
                None => write!(f, "{count} B"),
            },
            Self::Entries(count) => write!(f, "{count} entries"),
            Self::Micros(count) => f.write_str(&show_span(Duration::from_micros(*count))),
        }
    }
}

impl<'de> serde::Deserialize<'de> for Lag {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::{Error, Visitor};
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Lag;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a size such as 16MiB, a number of entries, or a time such as 10s")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Lag, E> {
                text.parse().map_err(E::custom)
            }
            fn visit_u64<E: Error>(self, count: u64) -> Result<Lag, E> {
                Ok(Lag::Entries(count))
            }
        }

        deserializer.deserialize_any(Text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_parsed_and_shown_in_each_unit() {
        let read = |text: &str| text.parse::<Lag>();
        assert_eq!(read("16MiB"), Ok(Lag::Bytes(16 << 20)));
        assert_eq!(read("100 B"), Ok(Lag::Bytes(100)));
        assert_eq!(read("1000"), Ok(Lag::Entries(1000)));
        assert_eq!(read("1m30s"), Ok(Lag::Micros(90_000_000)));
        for odd in ["", "16MB", "-1MiB", "99999999999999999999MiB", "much"] {
            assert!(read(odd).is_err(), "{odd}");
        }

        assert_eq!(Lag::Bytes(288 << 20).to_string(), "288 MiB");
        assert_eq!(Lag::Bytes(2 << 20).to_string(), "2048 KiB");
        assert_eq!(Lag::Bytes(7).to_string(), "7 B");
        assert_eq!(Lag::Micros(1_500_000).to_string(), "1s500ms");
    }
}
