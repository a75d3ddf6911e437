//! Times as operators write and read them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use pointsman_base::{Timestamp, parse_span, show_span};

/// A time in the past.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum When {
    /// This time.
    At(Timestamp),
    /// This long before now.
    Ago(Duration),
}

impl When {
    /// The time that is meant.
    pub fn resolve(self, now: Timestamp) -> Timestamp {
        match self {
            Self::At(at) => at,
            Self::Ago(span) => now.checked_sub(span).unwrap_or(Timestamp::MIN),
        }
    }
}

impl FromStr for When {
    type Err = String;

    /// A time needs its offset, because the operator and the daemon may be in different time zones.
    fn from_str(text: &str) -> Result<Self, String> {
        text.parse().map(Self::At).or_else(|_| parse_span(text).map(Self::Ago)).map_err(|_| {
            format!(
                "`{text}` is not a time; write how long ago, such as 90s, 2h or 7d, or a time with \
                 its offset, such as 2026-03-01T14:05:00Z or 2026-03-01T15:05+01:00"
            )
        })
    }
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(at) => at.fmt(f),
            Self::Ago(span) => f.write_str(&show_span(*span)),
        }
    }
}

/// A time with milliseconds, so that it can be passed to `explain --at` to see what an entry
/// changed.
pub fn precise(at: Timestamp) -> String {
    format!("{at:.3}")
}
