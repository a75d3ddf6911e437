//! TLS configurations, one for each transport that runs over TLS.

use std::sync::Arc;
use std::time::Duration;

use pointsman_io::{Certificate, Clock};
use pointsman_query::Transport;
use rustls::ServerConfig;
use rustls::crypto::ring;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// How often the certificate's files are checked for changes.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Creates TLS configurations. Each handshake uses the certificate that is current at that moment.
#[derive(Clone, Debug)]
pub(super) struct Secure {
    certificate: Arc<Certificate>,
}

impl Secure {
    pub(super) fn new(certificate: Arc<Certificate>) -> Self {
        Self { certificate }
    }

    /// The TLS acceptor of a transport over TCP; `None` if the transport has no TLS, or if TLS is
    /// not available.
    pub(super) fn acceptor(&self, transport: Transport) -> Option<TlsAcceptor> {
        let config = match transport {
            Transport::Tls => self.config(b"dot"),
            Transport::Https => self.config(b"h2"),
            Transport::Udp | Transport::Tcp | Transport::Quic => return None,
        };
        config.map(|config| TlsAcceptor::from(Arc::new(config)))
    }

    /// The TLS configuration for a protocol, given by its ALPN name. A client that offers only
    /// other protocols is refused (RFC 9325 §3.7); one that offers none is accepted.
    pub(super) fn config(&self, protocol: &[u8]) -> Option<ServerConfig> {
        let builder =
            ServerConfig::builder_with_provider(Arc::new(pointsman_io::crypto_provider()))
                // TLS 1.2 and 1.3 (RFC 8310 §9, RFC 9325 §3.1.1).
                .with_safe_default_protocol_versions()
                .inspect_err(|error| pointsman_log::error!(%error, "cannot set up TLS"))
                .ok()?;
        let resolver = Arc::clone(&self.certificate);
        let mut config = builder.with_no_client_auth().with_cert_resolver(resolver);
        config.alpn_protocols = vec![protocol.to_vec()];

        // Tickets let clients resume sessions without server memory for each (RFC 7858 §3.4). Early
        // data is not accepted, because it can be replayed.
        if let Ok(ticketer) = ring::Ticketer::new() {
            config.ticketer = ticketer;
        }

        config.send_tls13_tickets = 1;
        Some(config)
    }
}

/// Checks the files of a certificate for changes until shutdown.
pub(super) async fn watch_certificate(certificate: Arc<Certificate>, stop: CancellationToken) {
    while stop
        .run_until_cancelled(sleep(CERTIFICATE_CHECK_INTERVAL))
        .await
        .is_some()
    {
        if stop
            .run_until_cancelled(renew(Arc::clone(&certificate)))
            .await
            .is_none()
        {
            break;
        }
    }
}

/// Loads the certificate again if its files have changed. If the new one is not valid, the old one
/// stays in use and the reason is logged.
pub async fn renew(certificate: Arc<Certificate>) {
    // On a thread of its own, because the files may be on a mount that hangs.
    match spawn_blocking(move || certificate.refresh(Clock.now().wall)).await {
        Ok(Ok(Some(until))) => {
            pointsman_log::info!(
                event = "certificate.renewed",
                %until,
                "a new certificate is in use, valid until {until}"
            );
        }
        Ok(Err(why)) => {
            pointsman_log::error!(
                event = "certificate.refused",
                "cannot load the new certificate, so the current one stays in use: {why}"
            );
        }
        Ok(Ok(None)) | Err(_) => {}
    }
}
