//! Starts the DNS server, and reports on its state.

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

use super::{Control, LOG_TARGET};
use crate::handle::Running;

/// How much longer than `dns.open_after` a site waits for a shared state that it is loading.
const CATCH_UP_MAX: Duration = Duration::from_secs(45);

/// What the first answers are based on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OpeningBasis {
    /// Every check has been probed.
    FirstRound,
    /// The recent state of the previous process.
    StoredState,
    /// The checks that have answered when `dns.open_after` is over.
    IncompleteRound,
}

impl Control {
    /// Starts serving DNS after the first round of checks or after `open_after`, or at once if the
    /// stored state is recent.
    pub(super) fn open_dns_if_due(&mut self) {
        if self.server.is_some()
            || self.is_stopping()
            || self.daemon.setup().config.mode == Mode::Observe
        {
            return;
        }

        let basis = self.opening_basis();
        let is_ready = basis != OpeningBasis::IncompleteRound && self.has_data_for_answers();
        let is_due = is_ready || Clock.mono() >= self.opening_deadline();
        if is_due && let Some(sockets) = self.sockets.take() {
            self.open_dns(sockets, basis);
        }
    }

    fn opening_basis(&self) -> OpeningBasis {
        if self.daemon.health_tracker().first_round_over() {
            OpeningBasis::FirstRound
        } else if self.has_recent_state {
            OpeningBasis::StoredState
        } else {
            OpeningBasis::IncompleteRound
        }
    }

    /// Whether everything apart from health is loaded: the orders that were given at other sites,
    /// the addresses of alias targets, the Kubernetes objects and the dynamic updates. All of these
    /// must apply from the first answer on.
    fn has_data_for_answers(&self) -> bool {
        self.daemon.storage().has_joined()
            && self.daemon.aliases().has_looked_up_aliases()
            && self.daemon.has_looked_up_objects()
            && self.daemon.amendment().is_none()
    }

    /// When DNS is served even if results or data are still missing.
    fn opening_deadline(&self) -> Mono {
        if self.daemon.is_catching_up() {
            self.open_at + CATCH_UP_MAX
        } else {
            self.open_at
        }
    }

    fn open_dns(&mut self, sockets: Sockets, basis: OpeningBasis) {
        let addresses = sockets.udp_addresses();
        let limits = self.daemon.setup().config.dns.clone();
        let opened_at = Clock.now();
        let table = Arc::clone(&self.table);
        let server = match DnsServer::start(sockets, table, &limits, Some(self.updates.clone())) {
            Ok(server) => server,
            Err(why) => return self.stop_after_fault(&format!("DNS cannot be served: {why}")),
        };

        let socket_tests = self
            .beacon
            .test_sockets(addresses.clone(), server.udp_received());
        self.socket_tests = Some(socket_tests);
        self.server = Some(server);
        self.daemon.serves(true);
        self.feed.publish(&self.daemon);

        // Wake at once, because the next turn writes the first frame of the recorded answers.
        self.daemon.record_answers(opened_at);
        self.wake_at = Some(opened_at.mono);

        self.log_opening(&addresses, basis);
        let _ = self.serving.send(true);
        self.systemd.ready();
        self.show_status();
    }

    fn log_opening(&self, addresses: &[SocketAddr], basis: OpeningBasis) {
        if matches!(self.daemon.storage().knowledge(), Some(Knowledge::Older(_))) {
            warn!(
                target: LOG_TARGET,
                "the shared store cannot be used: DNS is served from this site's copy"
            );
        }

        let occasion = match basis {
            OpeningBasis::FirstRound => "after the first round of checks",
            OpeningBasis::StoredState => "from the state of the previous process",
            OpeningBasis::IncompleteRound => "although the first round of checks is not over",
        };
        let generation = self.table.load().generation();
        info!(
            target: LOG_TARGET,
            event = "daemon.serving",
            ?addresses,
            table = generation.0,
            "DNS is served {occasion}"
        );

        if basis == OpeningBasis::IncompleteRound {
            warn!(
                target: LOG_TARGET,
                "some checks have not answered yet; `pointsman status` shows which"
            );
        }
    }

    /// Sets the line that `systemctl status` shows.
    pub(super) fn show_status(&mut self) {
        let config = &self.daemon.setup().config;
        let mut line = match config.mode {
            Mode::Observe => "observing: no DNS is served".to_owned(),
            _ if self.server.is_none() => return,
            _ => format!("serving {} addresses", config.listen.dns.len()),
        };

        let reported = self.daemon.reported();
        if reported.refused_reloads().next().is_some() {
            line +=
                "; files were refused, so a saved configuration is running: see `pointsman status`";
        }
        for fault in reported.listener_faults() {
            if fault.is_down {
                line += &format!("; `{}` serves no clients", fault.listener);
            }
        }

        if line != self.shown_status {
            self.systemd.status(&line);
            self.shown_status = line;
        }
    }

    /// Logs when the site starts to answer without the shared state, and when it has that state.
    pub(super) fn log_shared_state_gap(&mut self) {
        let gap = self.daemon.storage().knowledge().and_then(Knowledge::gap);
        if gap == self.logged_gap.as_ref() {
            return;
        }

        match gap {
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
    pub(super) fn start_notifier_if_due(&mut self) {
        if self.notifier.is_some() || self.server.is_none() || self.is_stopping() {
            return;
        }

        let listen = &self.daemon.setup().config.listen;
        let local_addresses = listen.dns.iter().map(SocketAddr::ip).collect();
        let zones = Arc::clone(self.table.load().zones());
        self.notifier = Some(Notifier::start(zones, local_addresses));
    }

    /// The TLS certificate that clients are shown, or will be once DNS is served.
    pub(super) fn certificate(&self) -> Option<&Arc<Certificate>> {
        let of_sockets = self.sockets.as_ref().and_then(Sockets::certificate);
        self.server
            .as_ref()
            .and_then(DnsServer::certificate)
            .or(of_sockets)
    }

    /// The runtime facts that a query sees in addition to the daemon's state.
    pub(super) fn running(&self) -> Running {
        let server = self.server.as_ref();
        Running {
            counts: server.map_or(self.counts, DnsServer::counts),
            answers: server.map(DnsServer::answers).cloned().unwrap_or_default(),
            notified: self.notifier.as_ref().map_or([0; 3], Notifier::counts),
            certificate_ends: self
                .certificate()
                .and_then(|certificate| certificate.ends()),
            serving: server.is_some(),
            journal: self.store.as_ref().map(EmbeddedStore::reader),
            is_leaving: self.is_stopping_or_about_to() || self.upgrade.is_some(),
            now: Clock.now(),
        }
    }

    /// Keeps the rates of answers current, also while nobody asks for them.
    pub(super) fn collect_answers_if_due(&self, now: Mono) {
        if let Some(server) = &self.server
            && server.answers().is_due(now)
        {
            let meter = server.answers().clone();
            tokio::task::spawn_blocking(move || meter.read(|_, _| ()));
        }
    }
}
