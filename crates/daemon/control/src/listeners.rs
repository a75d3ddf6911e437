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
    dns_certificate: Option<Arc<Certificate>>,
    api_certificate: Option<Arc<Certificate>>,
}

impl Listeners {
    /// `dns` is the certificate that the key `tls` configures, and `api` is that of `api.tls`.
    pub fn new(
        config: &Config,
        dns: Option<Arc<Certificate>>,
        api: Option<Arc<Certificate>>,
    ) -> Self {
        let listen = &config.listen;
        let mut addresses: Vec<_> = listen.http.into_iter().chain(listen.api).collect();
        if config.mode != Mode::Observe {
            addresses.extend(plain_dns_addresses(config));
            addresses.extend(encrypted_dns_addresses(config));
            addresses.extend(listen.serving);
            addresses.extend(listen.agent_check);
        }

        addresses.sort();
        addresses.dedup();
        Self {
            addresses,
            dns_certificate: dns,
            api_certificate: api,
        }
    }

    /// Whether the site should serve DNS, but all of its DNS listeners are down.
    pub fn is_dns_down(config: &Config, faults: &[ListenerFault]) -> bool {
        if faults.is_empty() {
            return false;
        }

        let is_down = |name: &str| {
            faults
                .iter()
                .any(|fault| fault.is_down && fault.listener == name)
        };
        let is_missing = |address: SocketAddr| is_down(&address.to_string());

        // Without the certificate of `tls`, no encrypted listener can serve clients.
        plain_dns_addresses(config).all(is_missing)
            && (is_down("tls") || encrypted_dns_addresses(config).all(is_missing))
    }

    /// The certificate that the API shows.
    pub fn api_certificate(&self) -> Option<&Certificate> {
        self.api_certificate.as_deref()
    }

    /// A fault for each address that no interface has.
    pub fn missing_addresses(&self) -> impl Iterator<Item = ListenerFault> {
        self.addresses
            .iter()
            .filter(|address| is_missing_address(**address))
            .map(|address| ListenerFault {
                listener: address.to_string(),
                is_down: true,
                why: "no interface has this address; add it, or correct `listen` and restart"
                    .to_owned(),
            })
    }

    /// A fault for each certificate that cannot be read. The listener is down only if it has no
    /// earlier certificate either.
    pub fn unusable_certificates(&self) -> impl Iterator<Item = ListenerFault> {
        let certificates = [
            ("tls", &self.dns_certificate),
            ("api.tls", &self.api_certificate),
        ];
        certificates.into_iter().filter_map(|(key, certificate)| {
            let certificate = certificate.as_ref()?;
            Some(ListenerFault {
                listener: key.to_owned(),
                is_down: certificate.ends().is_none(),
                why: certificate.fault()?,
            })
        })
    }

    /// Reports the current faults to the daemon, and returns them; `None` if the daemon has
    /// stopped.
    pub async fn report(&self, handle: &Handle) -> Option<Vec<ListenerFault>> {
        let faults: Vec<_> = self
            .missing_addresses()
            .chain(self.unusable_certificates())
            .collect();

        let message = ControlMessage::ListenerFaults(faults.clone());
        handle.send(message).await.ok()?;
        Some(faults)
    }

    /// Reports and logs the faults until the daemon stops.
    pub async fn watch(self, handle: Handle) {
        let mut down_before = Vec::new();
        while let Some(mut faults) = self.report(&handle).await {
            faults.retain(|fault| fault.is_down);
            log_changes(&down_before, &faults);
            down_before = faults;

            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

/// Logs the listeners that are newly down or down for a new reason, and those that have recovered.
fn log_changes(down_before: &[ListenerFault], down_now: &[ListenerFault]) {
    for fault in down_now {
        if !down_before.contains(fault) {
            let ListenerFault { listener, why, .. } = fault;
            error!(
                event = "listener.down",
                listener, "`{listener}` serves no clients: {why}"
            );
        }
    }

    for ListenerFault { listener, .. } in down_before {
        let is_still_down = down_now.iter().any(|fault| fault.listener == *listener);
        if !is_still_down {
            info!(
                event = "listener.up",
                listener, "`{listener}` serves clients"
            );
        }
    }
}

/// The addresses for unencrypted DNS, including those behind a proxy.
fn plain_dns_addresses(config: &Config) -> impl Iterator<Item = SocketAddr> {
    let listen = &config.listen;
    let proxied = listen
        .proxy
        .iter()
        .filter(|proxy| proxy.carries == Carries::Dns)
        .map(|proxy| proxy.address);
    listen.dns.iter().copied().chain(proxied)
}

/// The addresses for DNS over TLS, HTTPS and QUIC, including those behind a proxy.
fn encrypted_dns_addresses(config: &Config) -> impl Iterator<Item = SocketAddr> {
    let listen = &config.listen;
    let direct = listen.tls.iter().chain(&listen.https).chain(&listen.quic);
    let proxied = listen
        .proxy
        .iter()
        .filter(|proxy| proxy.carries != Carries::Dns)
        .map(|proxy| proxy.address);
    direct.copied().chain(proxied)
}
