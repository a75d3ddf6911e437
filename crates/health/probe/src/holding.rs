//! Holds the last probe's connection to a server, and reports a hint when the server closes it.
//!
//! A process that dies closes its connections at once. A hint only brings the next probe forward:
//! every probe opens a new connection, and only probes count for a verdict. [`Habits`] makes the
//! decisions.

use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use metrics::{counter, gauge};
use pointsman_base::Mono;
use pointsman_check::Hint;
use pointsman_io::{Clock, ConnectionHolder, Ending, Held, Net};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use super::ProbeReport;
use super::habits::{Closure, Habits};
use super::lock::lock;

/// Connections to one address and port. Many names can lead to one server.
const PER_PEER_MAX: usize = 8;
/// Some servers close a connection right after an answer that did not say so. That is no hint, and
/// needs no test.
const TEST_AFTER: Duration = Duration::from_millis(50);

/// The result of a probe.
pub(super) trait Outcome: Send + 'static {
    /// Whether the server has answered as a healthy one does.
    fn passed(&self) -> bool;
}

/// Why a stream of a cluster's member has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StreamEnd {
    /// The member ended it because it has lost its leader.
    LeaderLost,
    /// The connection broke or was due for renewal, or the member is stopping.
    Broken,
    /// The member does not offer the stream to us.
    Refused,
}

/// What all servers of a configuration share: the limit on connections, and the channel for hints.
#[derive(Debug)]
pub(super) struct Pool {
    connections_max: usize,
    open: Mutex<(usize, HashMap<SocketAddr, usize>)>,
    reports: mpsc::Sender<ProbeReport>,
}

impl Pool {
    pub(super) fn new(connections_max: usize, reports: mpsc::Sender<ProbeReport>) -> Arc<Self> {
        Arc::new(Self {
            connections_max,
            open: Mutex::default(),
            reports,
        })
    }

    fn is_full(&self) -> bool {
        lock(&self.open).0 >= self.connections_max
    }

    /// Runs a task that keeps one connection open; `None` if a limit is reached.
    fn open(
        self: &Arc<Self>,
        peer: SocketAddr,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<Connection> {
        let (total, peers) = &mut *lock(&self.open);
        if *total >= self.connections_max
            || peers.get(&peer).is_some_and(|open| *open >= PER_PEER_MAX)
        {
            return None;
        }

        *total += 1;
        *peers.entry(peer).or_default() += 1;
        gauge!("pointsman_held_connections").increment(1.0);
        let task = tokio::spawn(task).abort_handle();
        Some(Connection {
            pool: Arc::clone(self),
            peer,
            since: Clock.mono(),
            task,
        })
    }

    fn hint(&self, hints: Vec<Hint>) {
        // If the queue is full, the regular probes still notice the failure.
        let _ = self.reports.try_send(ProbeReport::Hints(hints));
    }
}

/// An open connection. Dropping it closes the connection.
#[derive(Debug)]
struct Connection {
    pool: Arc<Pool>,
    peer: SocketAddr,
    since: Mono,
    task: AbortHandle,
}

impl Connection {
    /// Whether the calling task is the one that keeps this connection. An aborted task may still be
    /// running.
    fn is_of_this_task(&self) -> bool {
        tokio::task::try_id() == Some(self.task.id())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
        let (total, peers) = &mut *lock(&self.pool.open);
        *total -= 1;
        match peers.get_mut(&self.peer) {
            Some(open) if *open > 1 => *open -= 1,
            _ => drop(peers.remove(&self.peer)),
        }
        gauge!("pointsman_held_connections").decrement(1.0);
    }
}

/// One server, with at most one held connection however many checks probe it.
#[derive(Debug)]
pub(super) struct Server {
    pool: Arc<Pool>,
    /// A hint for each target that is probed at this server.
    targets: Vec<Hint>,
    /// The shortest timeout of these targets, none of which a held connection may cause to fail.
    timeout: Duration,
    state: Mutex<State>,
}

#[derive(Default, Debug)]
struct State {
    habits: Habits,
    /// The target whose probe has left the held connection. Only its next probe replaces that
    /// connection.
    owner: Option<Hint>,
    /// A probe of the owner is in flight.
    is_probed: bool,
    /// How long a probe may take before the held connection is suspected of delaying it.
    patience: Duration,
    held: Option<Connection>,
    stream: Option<Connection>,
}

impl State {
    /// Closes all connections. An open stream would delay a graceful shutdown of the server.
    fn release(&mut self) {
        self.held = None;
        self.stream = None;
    }
}

/// Ends a probe's turn when dropped, even if the probe panics.
struct Turn<'a>(&'a Server);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).is_probed = false;
    }
}

impl Server {
    pub(super) fn new(
        pool: &Arc<Pool>,
        targets: Vec<Hint>,
        timeout: Duration,
        habits: Habits,
    ) -> Arc<Self> {
        let state = Mutex::new(State {
            habits,
            ..State::default()
        });
        Arc::new(Self {
            pool: Arc::clone(pool),
            targets,
            timeout,
            state,
        })
    }

    /// Closes the connections, and returns what is known of the server.
    pub(super) fn retire(&self) -> Habits {
        let mut state = lock(&self.state);
        state.release();
        state.habits.clone()
    }

    /// Runs a probe of a target, and holds its connection if that is harmless. `probe` is called a
    /// second time to test whether the server has room.
    pub(super) async fn probe<T: Outcome, F: Future<Output = T> + Send + 'static>(
        self: &Arc<Self>,
        target: Hint,
        net: Net,
        probe: impl Fn(Net) -> F,
    ) -> T {
        let turn = self.begin(target);
        let holder = ConnectionHolder::default();
        let holds = turn.is_some() && self.may_hold();
        let started = Clock.mono();
        let mut probing = pin!(probe(if holds {
            net.holding(&holder)
        } else {
            net.clone()
        }));
        let Some((_turn, patience)) = turn else {
            return probing.await;
        };

        let prompt = match patience {
            Some(patience) => timeout(patience, &mut probing).await.ok(),
            None => Some((&mut probing).await),
        };
        let was_delayed = prompt.is_none() && lock(&self.state).held.take().is_some();
        let outcome = match prompt {
            Some(outcome) => outcome,
            None => probing.await,
        };
        let passed = outcome.passed();
        let took = Clock.mono().since(started);

        let mut state = lock(&self.state);
        if let Some(held) = state.held.take()
            && passed
        {
            state
                .habits
                .passed_while_holding(Clock.mono().since(held.since));
        }

        if was_delayed && passed {
            state.habits.back_off();
        }

        if state.habits.probed(passed) && self.targets.len() > 1 {
            self.pool.hint(
                self.targets
                    .iter()
                    .copied()
                    .filter(|other| *other != target)
                    .collect(),
            );
        }

        // A probe that the held connection delays must still have time to finish after the release.
        state.patience = took * 2 + self.timeout / 8;
        let offered = holder.take();
        if holds && passed && offered.is_none() {
            state.habits.declined();
        }

        let held = if passed && !was_delayed && took < self.timeout / 4 {
            offered
        } else {
            None
        };
        state.owner = held.is_some().then_some(target);
        state.held = held.and_then(|held| {
            // Boxed, so that a held connection does not reserve the memory of a probe.
            let test = (!state.habits.has_room()).then(|| (state.patience, Box::pin(probe(net))));
            self.pool
                .open(held.peer, hold(Arc::downgrade(self), held, test))
        });
        if state.held.is_none() {
            state.release();
        }

        outcome
    }

    /// Starts the turn of a target, unless the connection is another one's or a probe is in flight.
    /// Also returns the patience, if a connection is held.
    fn begin(&self, target: Hint) -> Option<(Turn<'_>, Option<Duration>)> {
        let mut state = lock(&self.state);
        if state.is_probed || (state.held.is_some() && state.owner != Some(target)) {
            return None;
        }
        state.is_probed = true;
        Some((Turn(self), state.held.as_ref().map(|_| state.patience)))
    }

    fn may_hold(&self) -> bool {
        let state = lock(&self.state);
        state.habits.may_hold() && (state.held.is_some() || !self.pool.is_full())
    }

    /// Keeps a stream open for as long as connections are held. `hint` is reported if the member
    /// loses its leader.
    pub(super) fn keep_stream(
        self: &Arc<Self>,
        hint: Hint,
        stream: impl Future<Output = StreamEnd> + Send + 'static,
    ) {
        let mut state = lock(&self.state);
        let Some(peer) = state.held.as_ref().map(|held| held.peer) else {
            return;
        };
        if state.stream.is_some() || !state.habits.begin_stream() {
            return;
        }

        let server = Arc::downgrade(self);
        state.stream = self.pool.open(peer, async move {
            let end = stream.await;
            let Some(server) = server.upgrade() else {
                return;
            };

            let mut state = lock(&server.state);
            if state
                .stream
                .take_if(|stream| stream.is_of_this_task())
                .is_none()
            {
                return;
            }

            match end {
                StreamEnd::LeaderLost => server.report(state.habits.hint(), hint),
                StreamEnd::Refused => state.habits.stream_refused(),
                StreamEnd::Broken => {}
            }
        });
    }

    fn report(&self, closure: Closure, hint: Hint) {
        counter!("pointsman_held_connections_closed_total", "outcome" => closure.as_str())
            .increment(1);
        if closure == Closure::Hint {
            self.pool.hint(vec![hint]);
        }
    }
}

/// Keeps a connection until it ends. `test`: a probe that must first pass in parallel with it, and
/// its time limit.
async fn hold(
    server: Weak<Server>,
    held: Held,
    test: Option<(Duration, impl Future<Output: Outcome>)>,
) {
    let is_tested = test.is_some();
    let is_harmful = async {
        let Some((patience, probe)) = test else {
            return false;
        };

        sleep(TEST_AFTER).await;
        let has_room = if_held(&server, |_, state| state.habits.begin_test()) == Some(true)
            && timeout(patience, probe)
                .await
                .is_ok_and(|outcome| outcome.passed());
        if has_room {
            if_held(&server, |_, state| state.habits.found_room());
        }

        !has_room
    };

    let is_closed = tokio::select! {
        biased;
        ending = held.ended => ending == Ending::Closed,
        true = is_harmful => false,
    };
    if_held(&server, |server, state| {
        let age = state
            .held
            .as_ref()
            .map_or(Duration::ZERO, |held| Clock.mono().since(held.since));
        state.release();

        // A probe in flight fails if the server has died, or leaves a connection that will close.
        let is_news = !(state.is_probed || is_tested && age < TEST_AFTER);
        match state.owner {
            _ if !is_closed => state.habits.back_off(),
            Some(owner) if is_news => server.report(state.habits.closed(age), owner),
            _ => {}
        }
    });
}

/// Calls `then` if the calling task still keeps the server's connection.
fn if_held<T>(server: &Weak<Server>, then: impl FnOnce(&Server, &mut State) -> T) -> Option<T> {
    let server = server.upgrade()?;
    let mut state = lock(&server.state);
    state
        .held
        .as_ref()
        .is_some_and(Connection::is_of_this_task)
        .then(|| then(&server, &mut state))
}
