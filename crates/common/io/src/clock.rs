//! The only place that reads clocks. All other code is given a [`Now`], or waits for a
//! [`Deadline`].

use std::future::Future;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use pointsman_base::{Mono, Now, Timestamp, rounded_span};

/// Zero point of this process's monotonic readings. There is one for all, so that readings taken by
/// different parts of the program can be compared.
static ORIGIN: LazyLock<Instant> = LazyLock::new(read_monotonic);

/// The clocks of this machine. All instances give the same readings.
#[derive(Clone, Copy, Default, Debug)]
pub struct Clock;

impl Clock {
    /// Both clocks, read together.
    pub fn now(self) -> Now {
        Now {
            mono: self.mono(),
            wall: read_wall(),
        }
    }

    /// The monotonic clock alone. It stands still while the machine sleeps.
    pub fn mono(self) -> Mono {
        // The origin is set at its first use, so it must be read before the clock; otherwise it
        // could lie after the reading.
        let origin = *ORIGIN;
        Mono(read_monotonic().saturating_duration_since(origin))
    }

    /// Whole seconds since 1970-01-01 UTC, as cookies and rates count them; wraps in 2106.
    pub fn seconds(self) -> u32 {
        read_wall().as_second() as u32
    }

    /// The deadline that lies `span` from now.
    pub fn deadline(self, span: Duration) -> Deadline {
        let now = self.mono();
        Deadline { at: now + span }
    }
}

#[allow(clippy::disallowed_methods, reason = "this is the one place")]
fn read_monotonic() -> Instant {
    Instant::now()
}

#[allow(clippy::disallowed_methods, reason = "this is the one place")]
fn read_wall() -> Timestamp {
    Timestamp::now()
}

/// A moment at which waiting ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Deadline {
    at: Mono,
}

/// The deadline passed before the work was done.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the time is up")]
pub struct Late;

impl Deadline {
    /// The moment itself.
    pub fn at(self) -> Mono {
        self.at
    }

    /// Time left; zero if the deadline has passed.
    pub fn left(self) -> Duration {
        self.at.since(Clock.mono())
    }

    /// Whether the deadline has passed.
    pub fn over(self) -> bool {
        self.left().is_zero()
    }

    /// This deadline, or `span` from now if that is sooner.
    pub fn within(self, span: Duration) -> Deadline {
        self.min(Clock.deadline(span))
    }

    /// A deadline that lies `span` before this one.
    pub fn less(self, span: Duration) -> Deadline {
        Deadline { at: self.at - span }
    }

    /// A deadline that lies `span` after this one.
    pub fn plus(self, span: Duration) -> Deadline {
        Deadline { at: self.at + span }
    }

    /// Waits for `work`, but not past the deadline.
    ///
    /// # Errors
    /// The deadline passed first; `work` was dropped unfinished.
    pub async fn bound<T>(self, work: impl Future<Output = T>) -> Result<T, Late> {
        // `timeout` polls the work before the clock. A loop over work that is always ready, such as
        // reading from a target that never stops sending, would never time out without this check.
        if self.over() {
            return Err(Late);
        }
        tokio::time::timeout(self.left(), work)
            .await
            .map_err(|_| Late)
    }

    /// Waits for `span`, but not past the deadline.
    ///
    /// # Errors
    /// The deadline passed first.
    pub async fn sleep(self, span: Duration) -> Result<(), Late> {
        self.bound(tokio::time::sleep(span)).await
    }
}

/// A duration for people: whole milliseconds, or microseconds below one millisecond.
pub fn show(span: Duration) -> String {
    rounded_span(if span < Duration::from_millis(1) {
        Duration::from_micros(u64::try_from(span.as_micros()).unwrap_or(u64::MAX))
    } else {
        Duration::from_millis(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_that_is_always_ready_does_not_outlive_its_deadline() {
        let deadline = Clock.deadline(Duration::from_millis(20));
        while deadline.bound(std::future::ready(())).await.is_ok() {}
        assert!(deadline.over());
    }

    #[test]
    fn readings_of_two_clocks_agree_and_grow() {
        let first = Clock.now();
        let second = Clock.mono();
        assert!(second >= first.mono);
        assert!(second.since(first.mono) < Duration::from_secs(5));
    }

    #[tokio::test]
    async fn a_deadline_cuts_off() {
        let deadline = Clock.deadline(Duration::from_millis(20));
        assert_eq!(
            deadline.bound(std::future::pending::<()>()).await,
            Err(Late)
        );
        assert!(deadline.over());
        assert!(deadline.within(Duration::from_secs(9)) == deadline);
        let far = Clock.deadline(Duration::from_secs(60));
        assert!(far.within(Duration::from_secs(1)) < far);
        assert_eq!(far.bound(async { 7 }).await, Ok(7));
        assert!(far.less(Duration::from_secs(59)).left() <= Duration::from_secs(1));
    }
}
