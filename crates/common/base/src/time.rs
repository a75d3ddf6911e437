//! Clock readings as values, and the parsing and formatting of durations.
//!
//! Code that decides never reads a clock: its callers pass a [`Now`], a reading of both clocks
//! taken together. Durations are measured on the monotonic clock; the wall clock is for people and
//! for the journal.

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

pub use jiff::Timestamp;
use jiff::fmt::friendly::{Designator, Spacing, SpanParser, SpanPrinter};
use serde::{Deserialize, Serialize};

/// A reading of the monotonic clock, as time since some fixed moment of this process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Mono(pub Duration);

impl Mono {
    /// The time since `earlier`; zero if `earlier` is in the future.
    pub fn since(self, earlier: Mono) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Mono {
    type Output = Mono;
    fn add(self, span: Duration) -> Mono {
        Mono(self.0.saturating_add(span))
    }
}

impl Sub<Duration> for Mono {
    type Output = Mono;
    fn sub(self, span: Duration) -> Mono {
        Mono(self.0.saturating_sub(span))
    }
}

/// The current time, as it is passed to code that decides.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    /// The monotonic clock, for measuring durations.
    pub mono: Mono,
    /// The wall clock, for people and for what outlives the process.
    pub wall: Timestamp,
}

impl Now {
    /// This time with both clocks advanced by `span`.
    pub fn after(self, span: Duration) -> Now {
        Now {
            mono: self.mono + span,
            wall: self.wall.saturating_add(span).unwrap_or(Timestamp::MAX),
        }
    }
}

/// The end of a time-limited order. It is stored as wall-clock time, which survives a restart.
/// While the process runs, the monotonic clock measures it: a wall clock that is set forward by a
/// day must not end early what was meant to last two hours.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(from = "Timestamp", into = "Timestamp")]
pub struct Expiry {
    /// The end by the wall clock.
    pub at: Timestamp,
    ends: Option<Mono>,
}

impl Expiry {
    /// Whether the order has expired.
    pub fn is_over(&mut self, now: Now) -> bool {
        let left = || Duration::try_from(self.at.duration_since(now.wall)).unwrap_or_default();
        let ends = self.ends.unwrap_or_else(|| now.mono + left());
        self.ends = Some(ends);
        now.mono >= ends
    }
}

impl From<Timestamp> for Expiry {
    fn from(at: Timestamp) -> Self {
        Self { at, ends: None }
    }
}

impl From<Expiry> for Timestamp {
    fn from(expiry: Expiry) -> Self {
        expiry.at
    }
}

impl PartialEq for Expiry {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at
    }
}

impl Eq for Expiry {}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.at.strftime("%Y-%m-%dT%H:%M:%SZ").fmt(f)
    }
}

/// Reads a duration as people write it: `30s`, `1m30s`, `250ms`, `1h 30m`, `14d`, `1d 12h`. A day
/// has 24 hours.
///
/// # Errors
/// A message for the user. A number without a unit is an error.
pub fn parse_span(text: &str) -> Result<Duration, String> {
    static PARSER: SpanParser = SpanParser::new();
    let text = text.trim();
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!(
            "`{text}` has no unit; write {text}s, {text}m or {text}ms"
        ));
    }

    let none = || format!("`{text}` is not a duration; write it like 30s, 1m30s or 250ms");
    let (days, rest) = match text.split_once('d') {
        Some((days, rest)) if days.bytes().all(|byte| byte.is_ascii_digit()) => {
            let days: u64 = days.parse().map_err(|_| none())?;
            (
                Duration::from_secs(days.checked_mul(24 * 3600).ok_or_else(none)?),
                rest.trim_start(),
            )
        }
        _ => (Duration::ZERO, text),
    };

    if rest.is_empty() && !text.is_empty() {
        return Ok(days);
    }

    let rest = PARSER.parse_unsigned_duration(rest).map_err(|_| none())?;
    days.checked_add(rest).ok_or_else(none)
}

/// Formats a duration in the syntax of [`parse_span`]: `1m30s`, `250ms`, `0s`. Use it for settings,
/// limits and anything else that a user may type. For measured or computed times, use
/// [`rounded_span`].
pub fn show_span(span: Duration) -> String {
    static PRINTER: SpanPrinter = SpanPrinter::new()
        .designator(Designator::Compact)
        .spacing(Spacing::None);
    let rounded = match span.as_millis() {
        0..1000 => Duration::from_micros(span.as_micros() as u64),
        millis => Duration::from_millis(millis as u64),
    };
    PRINTER.unsigned_duration_to_string(&rounded)
}

/// A unit of [`rounded_span`]: its symbol, and its length in microseconds.
type Unit = (&'static str, u128);

const MICROSECOND: Unit = ("µs", 1);
const MILLISECOND: Unit = ("ms", 1000);
const SECOND: Unit = ("s", 1000 * MILLISECOND.1);
const MINUTE: Unit = ("min", 60 * SECOND.1);
const HOUR: Unit = ("h", 60 * MINUTE.1);
const DAY: Unit = ("d", 24 * HOUR.1);
const TENTH_OF_SECOND: u128 = SECOND.1 / 10;

/// Formats a measured or computed duration for people: `250 ms`, `14.6 s`, `3 min`, `2 h 5 min`.
pub fn rounded_span(span: Duration) -> String {
    format_rounded(span, |micros, precision| {
        (micros + precision / 2) / precision
    })
}

/// Like [`rounded_span`], but rounds up, so that an upper bound stays true.
pub fn rounded_up_span(span: Duration) -> String {
    format_rounded(span, u128::div_ceil)
}

/// Whether a word is one of the units that [`rounded_span`] writes, apart from punctuation after
/// it.
pub fn is_span_unit(word: &str) -> bool {
    let word = word.trim_end_matches(|char: char| char.is_ascii_punctuation());
    [MICROSECOND, MILLISECOND, SECOND, MINUTE, HOUR, DAY]
        .iter()
        .any(|(symbol, _)| *symbol == word)
}

fn format_rounded(span: Duration, divide: fn(u128, u128) -> u128) -> String {
    let precision = match span.as_micros() {
        micros if micros < MILLISECOND.1 => MICROSECOND.1,
        micros if micros < SECOND.1 => MILLISECOND.1,
        micros if micros < MINUTE.1 => TENTH_OF_SECOND,
        micros if micros < HOUR.1 => SECOND.1,
        micros if micros < DAY.1 => MINUTE.1,
        _ => HOUR.1,
    };

    // The units are chosen after rounding, which can carry: 59.96 s is 1 min.
    let micros = divide(span.as_micros(), precision) * precision;
    let two_units = |(symbol, length): Unit, (minor_symbol, minor_length): Unit| match micros
        % length
        / minor_length
    {
        0 => format!("{} {symbol}", micros / length),
        minor => format!("{} {symbol} {minor} {minor_symbol}", micros / length),
    };

    match micros {
        _ if micros >= DAY.1 => two_units(DAY, HOUR),
        _ if micros >= HOUR.1 => two_units(HOUR, MINUTE),
        _ if micros >= MINUTE.1 => two_units(MINUTE, SECOND),
        _ if micros.is_multiple_of(SECOND.1) => format!("{} s", micros / SECOND.1),
        _ if micros > SECOND.1 => format!(
            "{}.{} s",
            micros / SECOND.1,
            micros % SECOND.1 / TENTH_OF_SECOND
        ),
        _ if micros >= MILLISECOND.1 => format!("{} ms", micros / MILLISECOND.1),
        _ => format!("{micros} µs"),
    }
}

/// A measured duration for people: whole milliseconds, or microseconds below one millisecond.
pub fn show_measured(span: Duration) -> String {
    rounded_span(if span < Duration::from_millis(1) {
        Duration::from_micros(u64::try_from(span.as_micros()).unwrap_or(u64::MAX))
    } else {
        Duration::from_millis(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_need_units() {
        assert_eq!(parse_span("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_span("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(parse_span("14d"), Ok(Duration::from_secs(14 * 24 * 3600)));
        assert_eq!(parse_span("1d 12h"), Ok(Duration::from_secs(36 * 3600)));
        assert!(
            parse_span("d").is_err() && parse_span("1d2").is_err() && parse_span("1d2d").is_err()
        );
        assert!(
            parse_span("99999999999999999999d").is_err()
                && parse_span("999999999999999999d").is_err()
        );
        assert!(parse_span("30").unwrap_err().contains("30s"));
        assert!(parse_span("soon").is_err());
        assert!(parse_span("-3s").is_err());
        assert!(parse_span("").is_err());
    }

    #[test]
    fn measured_spans_are_rounded() {
        for (micros, nearest, up) in [
            (0, "0 s", "0 s"),
            (420, "420 µs", "420 µs"),
            (250_400, "250 ms", "251 ms"),
            (999_600, "1 s", "1 s"),
            (5_000_000, "5 s", "5 s"),
            (14_540_000, "14.5 s", "14.6 s"),
            (14_550_000, "14.6 s", "14.6 s"),
            (59_960_000, "1 min", "1 min"),
            (180_200_000, "3 min", "3 min 1 s"),
            (3_599_700_000, "1 h", "1 h"),
            (7_510_000_000, "2 h 5 min", "2 h 6 min"),
            (90_061_000_000, "1 d 1 h", "1 d 2 h"),
        ] {
            let span = Duration::from_micros(micros);
            assert_eq!([rounded_span(span), rounded_up_span(span)], [nearest, up]);
            assert!(
                nearest.split(' ').skip(1).step_by(2).all(is_span_unit),
                "{nearest}"
            );
        }
        assert!(rounded_up_span(Duration::MAX).contains(" d"));
    }

    #[test]
    fn settings_are_shown_exactly() {
        assert_eq!(show_span(Duration::from_secs(90)), "1m30s");
        assert_eq!(show_span(Duration::from_millis(250)), "250ms");
        assert_eq!(show_span(Duration::from_millis(2500)), "2s500ms");
        assert_eq!(show_span(Duration::ZERO), "0s");
    }
}
