//! Stops the control loop: on request, after a fault, or for a handover.

use pointsman_io::Clock;
use pointsman_log::{error, info, warn};
use pointsman_store_protocol::frame::FrameKind;

use super::{Control, LOG_TARGET, STOP_WAIT};
use crate::restore::ALIVE;

/// For how long a site leaves the shared store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Absence {
    /// This process or its successor reconnects in a moment.
    Brief,
    /// The daemon ends, so another site should become the leader at once.
    Lasting,
}

impl Control {
    pub(super) async fn handle_stop_request(&mut self) {
        if !self.is_stopping() {
            self.systemd.stopping();
            info!(
                target: LOG_TARGET,
                event = "daemon.stopping",
                calls = self.calls.len(),
                "pointsman stops"
            );
        }

        // Dropping the handover kills the successor. It also closes the reply channel, from which
        // the client learns that the upgrade has failed.
        self.handover = None;
        self.begin_to_stop();
        self.stop_probes().await;
    }

    /// Starts no new work, and stores what the next process resumes from. The loop continues until
    /// [`Self::has_finished_stopping`].
    pub(super) fn begin_to_stop(&mut self) {
        self.stop_at.get_or_insert(Clock.mono() + STOP_WAIT);
        self.daemon.stop();
        self.daemon.store_log_positions(true, Clock.now());
        self.daemon.store_local(ALIVE, &Clock.now().wall);
        self.daemon.store_anycast_state();
    }

    pub(super) async fn stop_probes(&mut self) {
        if let Some(probes) = self.probes.take() {
            probes.stop().await;
        }
    }

    /// Checks continue during a handover, because this process still answers queries.
    pub(super) fn is_probing(&self) -> bool {
        !self.is_stopping() || self.handover.is_some()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_at.is_some()
    }

    /// Also true during `dns.shutdown_delay`, when the daemon has announced its stop but still
    /// works.
    pub(super) fn is_stopping_or_about_to(&self) -> bool {
        self.is_stopping() || self.beacon.is_stopping()
    }

    /// Whether a stopping daemon has ended its calls and writes, or has run out of time.
    pub(super) fn has_finished_stopping(&self) -> bool {
        let Some(stop_at) = self.stop_at else {
            return false;
        };

        // A handover begins only when the successor can resume all calls that are left.
        let must_wait_for_calls = !self.calls.is_empty() && self.handover.is_none();
        let is_settled = !must_wait_for_calls && self.daemon.is_settled();
        is_settled || Clock.mono() >= stop_at
    }

    /// Stops the daemon because of a fault that only a new process can repair. The service manager
    /// starts one, which serves from the state that this one leaves.
    pub(super) fn stop_after_fault(&mut self, why: &str) {
        error!(
            target: LOG_TARGET,
            event = "daemon.broken",
            "{why}; exiting so that the service manager restarts the daemon"
        );
        self.beacon.report_stopping();
        self.stop_at.get_or_insert(Clock.mono() + STOP_WAIT);
        self.daemon.stop();
    }

    pub(super) async fn leave_shared_store(&mut self, absence: Absence) {
        if let Some(shared) = self.shared.take() {
            shared.end(absence == Absence::Lasting).await;
        }
    }

    /// Aborts the remaining calls, and closes the DNS server and the stores.
    pub(super) async fn shut_down(mut self) {
        if !self.calls.is_empty() {
            warn!(
                target: LOG_TARGET, calls = self.calls.len(),
                "calls are still under way; their outcome is checked at the next start"
            );
        }

        self.calls.abort();
        self.socket_tests = None;
        self.leave_shared_store(Absence::Lasting).await;
        self.end_recording(FrameKind::Stop);

        // Dropping the server and the store joins their threads, which would block the runtime.
        let server = self.server.take();
        let store = self.store.take();
        let _ = tokio::task::spawn_blocking(move || {
            drop(server);
            drop(store);
        })
        .await;

        info!(target: LOG_TARGET, event = "daemon.stopped", "pointsman has stopped");
    }
}
