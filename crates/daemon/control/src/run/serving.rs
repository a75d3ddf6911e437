//! Starts and stops the DNS server, and shuts the daemon down.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Mode;
use pointsman_decide::Knowledge;
use pointsman_dns_notify::Notifier;
use pointsman_io::{Certificate, Clock};
use pointsman_log::{error, info, warn};
use pointsman_serve::{DnsServer, Sockets};
use pointsman_store::EmbeddedStore;
use pointsman_store_protocol::frame::FrameKind;

use super::{Control, LOG_TARGET, STOP_WAIT};
use crate::handle::Running;
use crate::restore::ALIVE;

/// How much longer than `dns.open_after` a site waits for a shared state that it is loading.
const CATCH_UP_MAX: Duration = Duration::from_secs(45);

impl Control {
    /// Starts serving DNS after the first round of checks or after `open_after`, or at once if the
    /// stored state is recent.
    pub(super) fn open_if_due(&mut self) {
        if self.server.is_some()
            || self.is_stopping()
            || self.daemon.setup().config.mode == Mode::Observe
        {
            return;
        }

        let first_round = self.daemon.health_tracker().first_round_over();
        let patience = if self.daemon.is_catching_up() {
            CATCH_UP_MAX
        } else {
            Duration::ZERO
        };
        let late = Clock.mono() >= self.open_at + patience;

        // Orders that were given elsewhere meanwhile must count from the first answer on. Alias
        // targets need their addresses, and zones need their dynamic updates.
        let has_updates = self.daemon.amendment().is_none();
        let is_prepared = self.daemon.storage().has_joined()
            && self.daemon.aliases().has_asked_for_aliases()
            && self.daemon.has_asked_for_objects()
            && has_updates;
        if !(late || ((first_round || self.fresh) && is_prepared)) {
            return;
        }
        let Some(sockets) = self.sockets.take() else {
            return;
        };

        let addresses = sockets.udp_addresses();
        let limits = self.daemon.setup().config.dns.clone();
        let opened = Clock.now();
        match DnsServer::start(
            sockets,
            Arc::clone(&self.table),
            &limits,
            Some(self.updates.clone()),
        ) {
            Ok(server) => {
                self.socket_tests = Some(
                    self.beacon
                        .test_sockets(addresses.clone(), server.udp_received()),
                );
                self.server = Some(server);
            }
            Err(why) => return self.give_up(&format!("DNS cannot be served: {why}")),
        }

        self.daemon.serves(true);
        self.feed.publish(&self.daemon);
        self.daemon.record_answers(opened);

        // The next turn writes that frame.
        self.wake = Some(opened.mono);
        if matches!(self.daemon.storage().knowledge(), Some(Knowledge::Older(_))) {
            warn!(
                target: LOG_TARGET,
                "the shared store cannot be used: DNS is served from this site's copy"
            );
        }

        let basis = match (first_round, self.fresh) {
            (true, _) => "after the first round of checks",
            (_, true) => "from the state of the previous process",
            _ => "although the first round of checks is not over",
        };
        let generation = self.table.load().generation();
        info!(
            target: LOG_TARGET,
            event = "daemon.serving",
            ?addresses,
            table = generation.0,
            "DNS is served {basis}"
        );
        if !first_round && !self.fresh {
            warn!(
                target: LOG_TARGET,
                "some checks have not answered yet; `pointsman status` shows which"
            );
        }

        let _ = self.serving.send(true);
        self.systemd.ready();
        self.show_status();
    }

    /// Sets the line that `systemctl status` shows.
    pub(super) fn show_status(&mut self) {
        let config = &self.daemon.setup().config;
        let reported = self.daemon.reported();
        let mut line = match config.mode {
            Mode::Observe => "observing: no DNS is served".to_owned(),
            _ if self.server.is_none() => return,
            _ => format!("serving {} addresses", config.listen.dns.len()),
        };
        if reported.refused_reloads().next().is_some() {
            line +=
                "; files were refused, so a saved configuration is running: see `pointsman status`";
        }

        let down = reported.listener_faults().iter().filter(|it| it.is_down);
        line.extend(down.map(|it| format!("; `{}` serves no clients", it.listener)));
        if line != self.shown_status {
            self.systemd.status(&line);
            self.shown_status = line;
        }
    }

    /// Logs when the site begins and ceases to answer without the shared state.
    pub(super) fn log_gap(&mut self) {
        let gap = self.daemon.storage().knowledge().and_then(Knowledge::gap);
        match gap {
            _ if gap == self.logged_gap.as_ref() => return,
            Some(gap) => error!(
                target: LOG_TARGET, event = "site.state_missing",
                "some names get SERVFAIL, because this site has no shared state: {gap}; see \
                 `pointsman status`"
            ),
            None => {
                info!(
                    target: LOG_TARGET,
                    event = "site.state_loaded",
                    "this site has a state to answer from"
                );
            }
        }

        self.logged_gap = gap.cloned();
    }

    /// Starts to notify secondary servers once DNS is served, because they ask for the zone at
    /// once.
    pub(super) fn notify_if_due(&mut self) {
        if self.notifier.is_none() && self.server.is_some() && !self.is_stopping() {
            let listen = &self.daemon.setup().config.listen;
            let local = listen.dns.iter().map(SocketAddr::ip).collect();
            self.notifier = Some(Notifier::start(
                Arc::clone(self.table.load().zones()),
                local,
            ));
        }
    }

    /// The TLS certificate that clients are shown, or will be once DNS is served.
    pub(super) fn certificate(&self) -> Option<&Arc<Certificate>> {
        let waiting = self.sockets.as_ref().and_then(Sockets::certificate);
        self.server
            .as_ref()
            .and_then(DnsServer::certificate)
            .or(waiting)
    }

    pub(super) fn running(&self) -> Running {
        let counts = self.server.as_ref().map_or(self.counts, DnsServer::counts);
        let answers = self
            .server
            .as_ref()
            .map(DnsServer::answers)
            .cloned()
            .unwrap_or_default();
        let notified = self.notifier.as_ref().map_or([0; 3], Notifier::counts);
        let certificate_ends = self
            .certificate()
            .and_then(|certificate| certificate.ends());
        let serving = self.server.is_some();
        let journal = self.store.as_ref().map(EmbeddedStore::reader);
        let is_leaving = self.is_stopping() || self.beacon.is_stopping() || self.upgrade.is_some();
        Running {
            now: Clock.now(),
            serving,
            is_leaving,
            counts,
            answers,
            notified,
            certificate_ends,
            journal,
        }
    }

    /// Keeps the rates of answers current, also while nobody asks for them.
    pub(super) fn collect_answers_if_due(&self, now: Mono) {
        if let Some(meter) = self
            .server
            .as_ref()
            .map(DnsServer::answers)
            .filter(|meter| meter.is_due(now))
        {
            let meter = meter.clone();
            tokio::task::spawn_blocking(move || meter.read(|_, _| ()));
        }
    }

    pub(super) fn begin_to_stop(&mut self) {
        self.stop_at.get_or_insert(Clock.mono() + STOP_WAIT);
        self.daemon.stop();
        self.daemon.keep_writers(true, Clock.now());
        self.daemon.keep(ALIVE, &Clock.now().wall);
        self.daemon.keep_announcement();
    }

    pub(super) async fn stop_probes(&mut self) {
        if let Some(probes) = self.probes.take() {
            probes.stop().await;
        }
    }

    /// Checks continue during a handover, because this process still answers queries.
    pub(super) fn is_probing(&self) -> bool {
        !self.is_stopping() || self.successor.is_some()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_at.is_some()
    }

    /// Stops the daemon because of a fault that only a new process can repair. The service manager
    /// starts one, which serves from the state that this one leaves.
    pub(super) fn give_up(&mut self, why: &str) {
        error!(
            target: LOG_TARGET,
            event = "daemon.broken",
            "{why}; exiting so that the service manager restarts the daemon"
        );
        self.beacon.report_stopping();
        self.stop_at.get_or_insert(Clock.mono() + STOP_WAIT);
        self.daemon.stop();
    }

    pub(super) async fn end(mut self) {
        if !self.calls.is_empty() {
            warn!(
                target: LOG_TARGET, calls = self.calls.len(),
                "calls are still under way; their outcome is checked at the next start"
            );
        }

        self.calls.abort();
        self.socket_tests = None;
        self.leave(true).await;
        self.end_recording(FrameKind::Stop);

        // Dropping these joins their threads, which would block this one.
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
