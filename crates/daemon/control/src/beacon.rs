//! Publishes the advice for BGP speakers, so that it can be read while the control loop is busy.

use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use pointsman_decide::anycast::{Advice, AdviceCause, Announcement, ProcessState};
use pointsman_log::{info, warn};
use pointsman_serve::query_own_socket;
use tokio::sync::watch;

/// Pause between two tests of the DNS sockets. The pause and a failing test together take less than
/// a second.
const TEST_EVERY: Duration = Duration::from_millis(250);
/// A site that receives this many messages during a failed test is busy, and not broken. A flood
/// can drop the test's queries, and a withdrawal would pass that flood on to the next site, until
/// no site is left.
const BUSY_MESSAGES_MIN: u64 = 100;

/// The control loop's last advice, and the state of the process, which can overrule that advice.
/// All clones share both.
#[derive(Clone, Debug, Default)]
pub(super) struct Beacon {
    decided: watch::Sender<Announcement>,
    process: watch::Sender<ProcessState>,
}

/// The DNS sockets are tested until this is dropped.
#[derive(Debug)]
pub(super) struct SocketTests(#[expect(dead_code, reason = "it is held, not used")] Sender<()>);

impl Beacon {
    /// The current advice. A process that is stopping, or whose DNS sockets fail, is withdrawn
    /// whatever the control loop has decided.
    pub(super) fn announcement(&self) -> Announcement {
        let withdrawal = self.process.borrow().withdrawal();
        withdrawal.unwrap_or_else(|| self.decided.borrow().clone())
    }

    pub(super) fn process(&self) -> watch::Receiver<ProcessState> {
        self.process.subscribe()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.process.borrow().is_stopping
    }

    pub(super) fn report_stopping(&self) {
        self.process
            .send_modify(|process| process.is_stopping = true);
    }

    /// Publishes the control loop's advice, and logs it if its cause has changed.
    pub(super) fn publish(&self, new: &Announcement) {
        if *self.decided.borrow() == *new {
            return;
        }

        let previous = self.decided.send_replace(new.clone());
        if previous.cause == new.cause {
            return;
        }

        let state = new.state.as_str();
        let is_routine = new.state == Advice::Announce
            || matches!(new.cause, AdviceCause::Settling | AdviceCause::Stopping);
        if is_routine {
            info!(event = "site.anycast", state, "anycast: {new}");
        } else {
            warn!(event = "site.anycast", state, "anycast: {new}");
        }
    }

    /// Tests the sockets on a thread of its own, so that a busy runtime cannot make a test fail.
    /// `received` returns the number of UDP messages received so far.
    pub(super) fn test_sockets(
        &self,
        addresses: Vec<SocketAddr>,
        received: impl Fn() -> u64 + Send + 'static,
    ) -> SocketTests {
        // Nothing is sent on this channel. The thread ends when the sender is dropped.
        let (stop_on_drop, stopped) = channel();
        let process = self.process.clone();
        let runtime = tokio::runtime::Handle::current();

        let test_until_stopped = move || {
            while stopped.recv_timeout(TEST_EVERY) == Err(RecvTimeoutError::Timeout) {
                // While the worker that polled the runtime's sockets is busy with the control loop,
                // no other worker polls them until something wakes it. An empty task wakes one.
                runtime.spawn(async {});

                let failure = first_socket_failure(&addresses, &received);
                process.send_if_modified(|process| {
                    let has_changed = process.socket_failure != failure;
                    process.socket_failure = failure;
                    has_changed
                });
            }
        };

        let builder = thread::Builder::new().name("self-query".to_owned());
        if let Err(why) = builder.spawn(test_until_stopped) {
            warn!(%why, "the DNS sockets are not tested, because no thread can be started");
        }

        SocketTests(stop_on_drop)
    }
}

/// Queries each socket, and describes the first that does not answer although the site is not busy.
fn first_socket_failure(addresses: &[SocketAddr], received: &impl Fn() -> u64) -> Option<String> {
    for address in addresses {
        let received_before = received();
        let Err(why) = query_own_socket(*address) else {
            continue;
        };

        let is_busy = received() - received_before >= BUSY_MESSAGES_MIN;
        if !is_busy {
            return Some(format!("UDP {address}: {why}"));
        }
    }

    None
}
