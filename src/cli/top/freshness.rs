//! Decides whether the data on the screen is current.

use std::time::Duration;

use pointsman_base::Now;

/// Data of this age has missed two refreshes.
const STALE_AFTER: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Freshness<'a> {
    /// The daemon has never answered.
    NoData {
        why: &'a str,
    },
    Current,
    Stale {
        age: Duration,
        why: &'a str,
    },
}

impl<'a> Freshness<'a> {
    /// `received`: when the data arrived. `error`: why the newest request failed.
    pub(super) fn of(received: Option<Now>, error: Option<&'a str>, now: Now) -> Self {
        let why = error.unwrap_or("waiting for the daemon to answer");
        let Some(received) = received else {
            return Self::NoData { why };
        };

        // The monotonic clock stands still while a laptop sleeps, and the wall clock can be set
        // back.
        let by_wall =
            Duration::try_from(now.wall.duration_since(received.wall)).unwrap_or_default();
        match now.mono.since(received.mono).max(by_wall) {
            age if error.is_some() || age >= STALE_AFTER => Self::Stale { age, why },
            _ => Self::Current,
        }
    }
}
