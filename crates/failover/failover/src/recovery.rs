//! How long a failover waits for a writer that is being restarted.

use std::fmt;
use std::time::Duration;

use pointsman_base::{Mono, show_span};

/// A shutdown that makes progress may take this many times as long as a usual restart.
const SLOW_SHUTDOWN_FACTOR: u32 = 10;
/// A shutdown no longer counts as making progress after this time without a report of it.
const PROGRESS_LASTS: Duration = Duration::from_secs(10);

/// A writer that is down, and that may be back soon without a failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriterRecovery<'a> {
    /// The name of the database.
    pub database: &'a str,
    /// What is happening to the writer.
    pub kind: RecoveryKind,
    /// Since when the writer is known to be down, or to be back.
    pub since: Mono,
    /// How long a restart of the database is expected to take at most.
    pub restart_time: Duration,
    /// For how long its guard has seen the writer make progress with its shutdown.
    pub shutdown_took: Duration,
}

/// What is happening to a writer that is down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryKind {
    /// Its guard reports that it is starting.
    Starting,
    /// Its guard reports that somebody has stopped it.
    Stopped,
    /// Its guard reports that it has just started. The checks have yet to notice that.
    Started,
    /// It has started read-only, and Pointsman is making it writable again.
    Reopening,
}

impl WriterRecovery<'_> {
    /// How long the writer may be down without being replaced.
    fn grace(&self) -> Duration {
        self.restart_time * 5 / 2 + self.excused_shutdown()
    }

    fn excused_shutdown(&self) -> Duration {
        self.shutdown_took
            .min(self.restart_time * SLOW_SHUTDOWN_FACTOR)
    }

    /// Whether the writer is down only because its shutdown has much to write. An operator has begun
    /// that shutdown, so nobody needs to be woken.
    pub fn is_progressing(&self, now: Mono) -> bool {
        !self.shutdown_took.is_zero()
            && self.kind != RecoveryKind::Started
            && now < self.since + self.excused_shutdown() + PROGRESS_LASTS
    }

    /// Whether a failover still waits for this writer. `overdue_for`: how long ago the trigger's
    /// hold-down has ended.
    ///
    /// A server that starts and stops again and again gets a new grace each time, so the delay of
    /// the failover has its own limit.
    pub(crate) fn is_awaited(&self, overdue_for: Duration, now: Mono) -> bool {
        now < self.awaited_until() && overdue_for < self.grace()
    }

    /// When the wait for this restart ends at the latest.
    pub(crate) fn awaited_until(&self) -> Mono {
        if self.kind == RecoveryKind::Started {
            self.since + self.restart_time
        } else {
            self.since + self.grace()
        }
    }
}

impl fmt::Display for WriterRecovery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let grace = show_span(Duration::from_secs(self.grace().as_secs()));

        write!(f, "the primary of `{}` ", self.database)?;
        match self.kind {
            RecoveryKind::Starting => write!(f, "is starting, and may be down for {grace}"),
            RecoveryKind::Stopped => write!(f, "was stopped, and may be down for {grace}"),
            RecoveryKind::Started => f.write_str("has just started"),
            RecoveryKind::Reopening => f.write_str("is being reopened after a restart"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grace_is_bounded_for_each_restart_and_for_the_whole_outage() {
        let seconds = Duration::from_secs;
        let recovery = WriterRecovery {
            database: "db",
            kind: RecoveryKind::Starting,
            since: Mono(seconds(100)),
            restart_time: seconds(10),
            shutdown_took: Duration::ZERO,
        };

        assert!(recovery.is_awaited(seconds(24), Mono(seconds(124))));
        assert!(!recovery.is_awaited(seconds(0), Mono(seconds(125))));
        assert!(!recovery.is_awaited(seconds(25), Mono(seconds(101))));

        let endless = WriterRecovery {
            shutdown_took: seconds(1000),
            ..recovery
        };
        assert!(endless.is_awaited(seconds(120), Mono(seconds(224))));
        assert!(!endless.is_awaited(seconds(120), Mono(seconds(225))));
        assert!(!endless.is_progressing(Mono(seconds(210))));
    }
}
