//! Deadlines for asynchronous code, on whichever clock the caller supplies.

use std::cmp::Ordering;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use crate::time::{Mono, Now};

/// A clock that can also wake a task: the machine's clock, or that of a simulation.
pub trait Timer: Copy {
    /// The future of [`Timer::sleep`].
    type Sleep: Future<Output = ()>;

    /// Both clocks, read together.
    fn now(self) -> Now;

    /// The monotonic clock alone.
    fn mono(self) -> Mono {
        self.now().mono
    }

    /// Waits for at least `span`.
    fn sleep(self, span: Duration) -> Self::Sleep;
}

/// A moment at which waiting ends.
#[derive(Clone, Copy)]
pub struct TimeLimit<T> {
    timer: T,
    at: Mono,
}

/// The deadline passed before the work was done.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the time is up")]
pub struct Late;

impl<T: Timer> TimeLimit<T> {
    /// The deadline that lies `span` from now.
    pub fn after(timer: T, span: Duration) -> Self {
        Self {
            timer,
            at: timer.mono() + span,
        }
    }

    /// The moment itself.
    pub fn at(self) -> Mono {
        self.at
    }

    /// Time left; zero if the deadline has passed.
    pub fn left(self) -> Duration {
        self.at.since(self.timer.mono())
    }

    /// Whether the deadline has passed.
    pub fn over(self) -> bool {
        self.left().is_zero()
    }

    /// This deadline, or `span` from now if that is sooner.
    pub fn within(self, span: Duration) -> Self {
        self.min(Self::after(self.timer, span))
    }

    /// A deadline that lies `span` before this one.
    pub fn less(self, span: Duration) -> Self {
        Self {
            at: self.at - span,
            ..self
        }
    }

    /// A deadline that lies `span` after this one.
    pub fn plus(self, span: Duration) -> Self {
        Self {
            at: self.at + span,
            ..self
        }
    }

    /// Waits for `work`, but not past the deadline.
    ///
    /// # Errors
    /// The deadline passed first; `work` was dropped unfinished.
    pub async fn bound<R>(self, work: impl Future<Output = R>) -> Result<R, Late> {
        // The work is polled before the clock. A loop over work that is always ready, such as
        // reading from a target that never stops sending, would never time out without this check.
        if self.over() {
            return Err(Late);
        }

        let mut work = pin!(work);
        let mut alarm = pin!(self.timer.sleep(self.left()));
        poll_fn(move |context| {
            if let Poll::Ready(result) = work.as_mut().poll(context) {
                return Poll::Ready(Ok(result));
            }

            // Work that uses up its task's share of the runtime also keeps the alarm from ringing,
            // so the clock is read too.
            if alarm.as_mut().poll(context).is_ready() || self.over() {
                return Poll::Ready(Err(Late));
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for `span`, but not past the deadline.
    ///
    /// # Errors
    /// The deadline passed first.
    pub async fn sleep(self, span: Duration) -> Result<(), Late> {
        self.bound(self.timer.sleep(span)).await
    }
}

impl<T> PartialEq for TimeLimit<T> {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at
    }
}

impl<T> Eq for TimeLimit<T> {}

impl<T> PartialOrd for TimeLimit<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for TimeLimit<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.at.cmp(&other.at)
    }
}

impl<T> fmt::Debug for TimeLimit<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TimeLimit").field(&self.at).finish()
    }
}
