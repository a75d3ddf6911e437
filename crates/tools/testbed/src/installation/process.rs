//! Runs the product's asynchronous code inside a simulated process, without a runtime.
//!
//! A task cannot touch the installation while it is polled. It leaves its wishes in the process's
//! outbox, and waits for a [`Reply`].

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_sim::VirtualClock;

use super::network::{Node, Pipe};
use super::{Event, Installation};

/// The wall clock when the simulation begins.
const BEGIN: Timestamp = Timestamp::constant(1_800_000_000, 0);

/// The clocks of a host, as a process reads them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Drift {
    /// The true time at which the monotonic clock shows zero.
    pub origin: Mono,
    pub rate: f64,
    pub wall_offset: Duration,
}

impl Drift {
    pub fn read(self, now: Mono) -> Now {
        Now {
            mono: Mono(now.since(self.origin).mul_f64(self.rate)),
            wall: BEGIN + now.0 + self.wall_offset,
        }
    }

    /// The true time at which the monotonic clock has reached a reading.
    pub fn true_time(self, reading: Mono) -> Mono {
        self.origin + reading.0.div_f64(self.rate) + Duration::from_nanos(2)
    }
}

/// One process, which no later process of the same program shares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ProcessId {
    /// A site's host runs its daemon, and a database host its guard.
    pub node: Node,
    pub number: u64,
}

/// What the tasks of a process share.
pub(super) struct Shared {
    pub id: ProcessId,
    pub clock: VirtualClock,
    /// The connection to etcd that has answered last.
    pub kept: Cell<Option<Pipe>>,
    outbox: RefCell<Vec<Event>>,
}

impl Shared {
    /// Changes the installation after the current poll.
    pub fn post(&self, event: impl FnOnce(&mut Installation) + 'static) {
        self.outbox.borrow_mut().push(Box::new(event));
    }

    /// The same, but waits until the installation uses the [`Reply`].
    pub async fn ask<T: 'static>(
        &self,
        event: impl FnOnce(&mut Installation, Reply<T>) + 'static,
    ) -> T {
        let slot = Rc::new(Slot {
            value: Cell::new(None),
            waker: Cell::new(None),
        });
        let reply = Reply {
            process: self.id,
            slot: Rc::clone(&slot),
        };
        self.post(move |it| event(it, reply));

        std::future::poll_fn(|context| {
            slot.waker.set(Some(context.waker().clone()));
            slot.value.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

struct Slot<T> {
    value: Cell<Option<T>>,
    waker: Cell<Option<Waker>>,
}

/// The way to answer a task that waits.
pub(super) struct Reply<T> {
    process: ProcessId,
    slot: Rc<Slot<T>>,
}

impl<T: 'static> Reply<T> {
    /// Answers now, or as soon as the process runs again.
    pub fn give(self, it: &mut Installation, value: T) {
        it.in_process(self.process, move |_| {
            self.slot.value.set(Some(value));
            if let Some(waker) = self.slot.waker.take() {
                waker.wake();
            }
        });
    }

    /// Answers over a connection.
    pub fn send(self, it: &mut Installation, pipe: Pipe, value: T) {
        it.send(pipe, move |it| self.give(it, value));
    }
}

/// A task, which ends with a result of type `T`. Its owner knows it by a tag.
struct Task<Tag, T> {
    tag: Tag,
    future: Pin<Box<dyn Future<Output = T>>>,
}

/// The tasks and the clock of a process.
pub(super) struct Process<Tag, T> {
    pub shared: Rc<Shared>,
    pub drift: Drift,
    /// What has happened while the process was frozen.
    pub backlog: Vec<Event>,
    tasks: Vec<Task<Tag, T>>,
    /// The true time for which a timer is set.
    alarm: Option<Mono>,
}

impl<Tag, T> Process<Tag, T> {
    pub fn new(id: ProcessId, drift: Drift) -> Self {
        let clock = VirtualClock::new(drift.read(drift.origin));
        let shared = Shared {
            id,
            clock,
            kept: Cell::new(None),
            outbox: RefCell::default(),
        };
        Self {
            shared: Rc::new(shared),
            drift,
            backlog: Vec::new(),
            tasks: Vec::new(),
            alarm: None,
        }
    }

    pub fn id(&self) -> ProcessId {
        self.shared.id
    }

    pub fn spawn(&mut self, tag: Tag, future: impl Future<Output = T> + 'static) {
        self.tasks.push(Task {
            tag,
            future: Box::pin(future),
        });
    }

    pub fn tags(&self) -> impl Iterator<Item = &Tag> {
        self.tasks.iter().map(|task| &task.tag)
    }

    pub fn abort(&mut self, is_aborted: impl Fn(&Tag) -> bool) {
        self.tasks.retain(|task| !is_aborted(&task.tag));
    }

    /// Polls the tasks, and returns those that have ended.
    pub fn poll(&mut self, now: Mono) -> Vec<(Tag, T)> {
        self.shared.clock.set(self.drift.read(now));

        let mut ended = Vec::new();
        for mut task in std::mem::take(&mut self.tasks) {
            match task
                .future
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
            {
                Poll::Ready(result) => ended.push((task.tag, result)),
                Poll::Pending => self.tasks.push(task),
            }
        }
        ended
    }

    /// The events that the process leaves for the installation. They include a timer for its tasks
    /// and for `wake_at`, which is a reading of its own clock.
    pub fn take_events(&mut self, wake_at: Option<Mono>, now: Mono) -> Vec<Event> {
        let mut events = self.shared.outbox.take();

        let next = wake_at
            .into_iter()
            .chain(self.shared.clock.next_wake())
            .min();
        if let Some(next) = next.map(|reading| self.drift.true_time(reading))
            && self.alarm.is_none_or(|alarm| alarm <= now || next < alarm)
        {
            self.alarm = Some(next);
            let id = self.id();
            events.push(Box::new(move |it| {
                it.at(next, move |it| it.in_process(id, |_| {}));
            }));
        }
        events
    }

    /// Ends the process. Returns the events with which its kernel closes its connections.
    pub fn end(mut self) -> Vec<Event> {
        self.shared.outbox.take();
        self.tasks.clear();
        self.shared.outbox.take()
    }
}

impl Installation {
    pub(super) fn new_process_id(&mut self, node: Node) -> ProcessId {
        self.planned += 1;
        ProcessId {
            node,
            number: self.planned,
        }
    }

    /// Gives a process an input, and lets it work. A process that has ended gets nothing, and a
    /// frozen one gets it later.
    pub(super) fn in_process(&mut self, id: ProcessId, input: impl FnOnce(&mut Self) + 'static) {
        match id.node {
            Node::Site(site) => self.in_daemon(site, id, input),
            Node::Database(region) => self.in_guard(region, id, input),
            _ => {}
        }
    }

    pub(super) fn run_events(&mut self, events: Vec<Event>) {
        for event in events {
            event(self);
        }
    }
}
