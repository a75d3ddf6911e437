//! Publishes the advice for BGP speakers, so that it can be read while the control loop is busy.

use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use pointsman_decide::anycast::{Advice, AdviceCause, Announcement, ProcessState};
use pointsman_log::{info, warn};
use pointsman_serve::query_own_socket;
use tokio::sync::watch;

/// Pause between two tests of the DNS sockets. With the time that a test takes to fail, it is under
/// a second.
const TEST_EVERY: Duration = Duration::from_millis(250);
/// A site that receives this many messages during a failed test is busy, and not broken. A flood
/// can drop the test's queries, and a withdrawal would pass that flood on to the next site, until
/// no site is left.
const BUSY_FROM: u64 = 100;

/// The control loop's last advice, and the facts that overrule it. All clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Beacon {
    decided: watch::Sender<Announcement>,
    process: watch::Sender<ProcessState>,
}

/// The DNS sockets are tested until this is dropped.
#[derive(Debug)]
pub(super) struct SocketTests(#[expect(dead_code, reason = "it is held, not used")] Sender<()>);

impl Beacon {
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

    pub(super) fn publish(&self, new: &Announcement) {
        if *self.decided.borrow() == *new
            || self.decided.send_replace(new.clone()).cause == new.cause
        {
            return;
        }

        let state = new.state.as_str();
        if new.state == Advice::Announce
            || matches!(new.cause, AdviceCause::Settling | AdviceCause::Stopping)
        {
            info!(event = "site.anycast", state, "anycast: {new}");
        } else {
            warn!(event = "site.anycast", state, "anycast: {new}");
        }
    }

    /// Tests the sockets on a thread of its own, so that a busy runtime cannot make a test fail.
    /// `received`: the number of UDP messages so far.
    pub(super) fn test_sockets(
        &self,
        addresses: Vec<SocketAddr>,
        received: impl Fn() -> u64 + Send + 'static,
    ) -> SocketTests {
        let (held, holder) = channel();
        let process = self.process.clone();
        let runtime = tokio::runtime::Handle::current();
        let test = move || {
            while holder.recv_timeout(TEST_EVERY) == Err(RecvTimeoutError::Timeout) {
                // While the worker that polled the runtime's sockets is busy with the control loop,
                // no other worker polls them until something wakes it. An empty task does.
                runtime.spawn(async {});
                let failure = addresses.iter().find_map(|address| {
                    let before = received();
                    let why = query_own_socket(*address).err()?;
                    if received() - before >= BUSY_FROM {
                        return None;
                    }
                    Some(format!("UDP {address}: {why}"))
                });
                process.send_if_modified(|process| {
                    std::mem::replace(&mut process.socket_failure, failure)
                        != process.socket_failure
                });
            }
        };

        if let Err(why) = thread::Builder::new()
            .name("self-query".to_owned())
            .spawn(test)
        {
            warn!(%why, "the DNS sockets are not tested, because no thread can be started");
        }

        SocketTests(held)
    }
}
