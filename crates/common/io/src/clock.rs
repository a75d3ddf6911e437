//! The only place that reads clocks. All other code is given a [`Now`], or waits for a
//! [`Deadline`].

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use pointsman_base::{Mono, Now, TimeLimit, Timer, Timestamp};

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
        TimeLimit::after(self, span)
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

impl Timer for Clock {
    type Sleep = tokio::time::Sleep;

    fn now(self) -> Now {
        Clock::now(self)
    }

    fn mono(self) -> Mono {
        Clock::mono(self)
    }

    fn sleep(self, span: Duration) -> Self::Sleep {
        tokio::time::sleep(span)
    }
}

/// A moment on this machine's clock at which waiting ends.
pub type Deadline = TimeLimit<Clock>;

#[cfg(test)]
mod tests {
    use pointsman_base::Late;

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
