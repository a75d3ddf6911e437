//! A clock on which the product's asynchronous code runs without a runtime.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use pointsman_base::{Mono, Now, Timer};

/// A clock that moves only when it is set.
#[derive(Debug)]
pub struct VirtualClock {
    now: Cell<Now>,
    /// The sleeps that are being waited for, by their end and their number.
    sleeps: RefCell<BTreeMap<(Mono, u64), Waker>>,
    last_sleep: Cell<u64>,
}

impl VirtualClock {
    /// A clock that shows this time.
    pub fn new(now: Now) -> Self {
        Self {
            now: Cell::new(now),
            sleeps: RefCell::default(),
            last_sleep: Cell::new(0),
        }
    }

    /// When the first sleep ends.
    pub fn next_wake(&self) -> Option<Mono> {
        self.sleeps
            .borrow()
            .first_key_value()
            .map(|((end, _), _)| *end)
    }

    /// Sets the time, and wakes the sleeps that have ended.
    pub fn set(&self, now: Now) {
        self.now.set(now);
        let mut sleeps = self.sleeps.borrow_mut();
        while let Some(ended) = sleeps
            .first_entry()
            .filter(|first| first.key().0 <= now.mono)
        {
            ended.remove().wake();
        }
    }

    /// Polls a future to its end, and skips the time for which it sleeps. `None` if it waits for
    /// something else than this clock.
    pub fn run<F: Future>(&self, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        loop {
            if let Poll::Ready(output) = future
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
            {
                return Some(output);
            }
            let now = self.now.get();
            self.set(now.after(self.next_wake()?.since(now.mono)));
        }
    }
}

impl<'a> Timer for &'a VirtualClock {
    type Sleep = VirtualSleep<'a>;

    fn now(self) -> Now {
        self.now.get()
    }

    fn sleep(self, span: Duration) -> VirtualSleep<'a> {
        self.last_sleep.set(self.last_sleep.get() + 1);
        VirtualSleep {
            clock: self,
            end: self.mono() + span,
            number: self.last_sleep.get(),
        }
    }
}

/// A wait on a [`VirtualClock`].
#[derive(Debug)]
pub struct VirtualSleep<'a> {
    clock: &'a VirtualClock,
    end: Mono,
    number: u64,
}

impl Future for VirtualSleep<'_> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.clock.mono() >= self.end {
            return Poll::Ready(());
        }
        self.clock
            .sleeps
            .borrow_mut()
            .insert((self.end, self.number), context.waker().clone());
        Poll::Pending
    }
}

impl Drop for VirtualSleep<'_> {
    fn drop(&mut self) {
        self.clock
            .sleeps
            .borrow_mut()
            .remove(&(self.end, self.number));
    }
}
