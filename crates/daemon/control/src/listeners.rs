//! Reports listeners whose address is missing, or whose certificate cannot be read.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_config::{Carries, Config, Mode};
use pointsman_decide::view::ListenerFault;
use pointsman_io::Certificate;
use pointsman_log::{error, info};
use pointsman_serve::is_missing_address;

use super::handle::{ControlMessage, Handle};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The addresses and certificates that a daemon has started with.
#[derive(Clone, Debug)]
pub struct Listeners {
    addresses: Vec<SocketAddr>,
    certificates: [(&'static str, Option<Arc<Certificate>>); 2],
}

impl Listeners {
    /// `dns` and `api`: the certificates of `tls` and `api.tls`.
    pub fn new(
        config: &Config,
        dns: Option<Arc<Certificate>>,
        api: Option<Arc<Certificate>>,
    ) -> Self {
        let listen = &config.listen;
        let mut addresses: Vec<_> = listen.http.into_iter().chain(listen.api).collect();
        if config.mode != Mode::Observe {
            addresses.extend(
                plain(config)
                    .chain(encrypted(config))
                    .chain(listen.serving)
                    .chain(listen.agent_check),
            );
        }

        addresses.sort();
        addresses.dedup();
        Self {
            addresses,
            certificates: [("tls", dns), ("api.tls", api)],
        }
    }

    /// Whether the site should serve DNS, and has no listener that does.
    pub fn serve_no_dns(config: &Config, faults: &[ListenerFault]) -> bool {
        let is_down = |name: &str| faults.iter().any(|it| it.is_down && it.listener == name);
        let is_missing = |address: SocketAddr| is_down(&address.to_string());
        !faults.is_empty()
            && plain(config).all(is_missing)
            && (is_down("tls") || encrypted(config).all(is_missing))
    }

    /// The faults of addresses.
    pub fn missing_addresses(&self) -> impl Iterator<Item = ListenerFault> {
        self.addresses
            .iter()
            .filter(|it| is_missing_address(**it))
            .map(|address| ListenerFault {
                listener: address.to_string(),
                is_down: true,
                why: "no interface has this address; add it, or correct `listen` and restart"
                    .to_owned(),
            })
    }

    /// The faults of certificates.
    pub fn unusable_certificates(&self) -> impl Iterator<Item = ListenerFault> {
        self.certificates.iter().filter_map(|(key, certificate)| {
            let certificate = certificate.as_ref()?;
            Some(ListenerFault {
                listener: (*key).to_owned(),
                is_down: certificate.ends().is_none(),
                why: certificate.fault()?,
            })
        })
    }

    /// Tells the daemon the current faults, and returns them; `None` if it has stopped.
    pub async fn report(&self, handle: &Handle) -> Option<Vec<ListenerFault>> {
        let faults: Vec<_> = self
            .missing_addresses()
            .chain(self.unusable_certificates())
            .collect();
        handle
            .messages
            .send(ControlMessage::ListenerFaults(faults.clone()))
            .await
            .ok()?;
        Some(faults)
    }

    /// Reports and logs the faults until the daemon stops.
    pub async fn watch(self, handle: Handle) {
        let mut logged = Vec::new();
        while let Some(mut down) = self.report(&handle).await {
            down.retain(|it| it.is_down);
            for ListenerFault { listener, why, .. } in
                down.iter().filter(|it| !logged.contains(*it))
            {
                error!(
                    event = "listener.down",
                    listener, "`{listener}` serves no clients: {why}"
                );
            }

            for ListenerFault { listener, .. } in logged {
                if down.iter().all(|it| it.listener != listener) {
                    info!(
                        event = "listener.up",
                        listener, "`{listener}` serves clients"
                    );
                }
            }

            logged = down;
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

fn plain(config: &Config) -> impl Iterator<Item = SocketAddr> {
    let proxied = config
        .listen
        .proxy
        .iter()
        .filter(|it| it.carries == Carries::Dns)
        .map(|it| it.address);
    config.listen.dns.iter().copied().chain(proxied)
}

fn encrypted(config: &Config) -> impl Iterator<Item = SocketAddr> {
    let proxied = config
        .listen
        .proxy
        .iter()
        .filter(|it| it.carries != Carries::Dns)
        .map(|it| it.address);
    [
        &config.listen.tls,
        &config.listen.https,
        &config.listen.quic,
    ]
    .into_iter()
    .flatten()
    .copied()
    .chain(proxied)
}
