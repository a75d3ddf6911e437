//! Serves `listen.http` and `listen.api`.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Extension;
use pointsman_control::{Handle, Reloader};
use pointsman_io::Certificate;
use rustls::pki_types::CertificateDer;
use tokio::net::{TcpListener, TcpStream};

use super::access::{Connection, Gate, Listener};
use super::limit::{self, Limits};
use super::metrics::Metrics;
use super::routes;
use super::secured::Secured;
use super::serving::ServingPorts;
use super::shared::Shared;
use super::tls::ApiTls;
use super::until_replaced::UntilReplaced;

/// Most concurrent connections on each port.
const CONNECTIONS_MAX: usize = 256;
/// How long a client may take for its part of a TLS handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// The API listener may face the internet, so it waits less and takes less than the others.
const API_LIMITS: Limits = Limits {
    header_wait: Duration::from_secs(10),
    header_bytes_max: Some(32 * 1024),
    ..Limits::of(CONNECTIONS_MAX)
};

/// The TCP listeners for HTTP, and the certificate of those with TLS.
#[derive(Debug)]
pub struct Ports {
    /// `listen.http`.
    pub http: Option<std::net::TcpListener>,
    /// `listen.api`.
    pub api: Option<std::net::TcpListener>,
    /// The listeners for proxies and health checkers.
    pub serving: ServingPorts,
    /// `api.tls`.
    pub certificate: Option<Arc<Certificate>>,
}

impl Ports {
    /// Serves the listeners, which must be non-blocking, in tasks of their own.
    ///
    /// # Errors
    /// The message names the listener that cannot be served.
    pub fn serve(
        self,
        handle: Handle,
        reloader: Arc<Reloader>,
        metrics: Metrics,
    ) -> Result<(), String> {
        let serving = self.serving.serve(handle.feed());
        serving.map_err(|why| {
            format!("`listen.serving` and `listen.agent_check` cannot be served: {why}")
        })?;
        let tls = self
            .certificate
            .map(|certificate| ApiTls::start(handle.clone(), certificate));
        let http_has_tls = handle.config().api.http_has_tls;
        let shared = Shared {
            handle,
            reloader,
            metrics,
        };
        for (key, socket, listener, has_tls, limits) in [
            (
                "http",
                self.http,
                Listener::Http,
                http_has_tls,
                Limits::of(CONNECTIONS_MAX),
            ),
            ("api", self.api, Listener::Api, true, API_LIMITS),
        ] {
            let Some(socket) = socket else { continue };
            let fail = |why: &str| format!("`listen: {key}:` cannot be served: {why}");
            let socket = TcpListener::from_std(socket).map_err(|why| fail(&why.to_string()))?;
            let socket = UntilReplaced::new(socket, shared.handle.feed());
            let tls = has_tls
                .then(|| tls.clone().ok_or_else(|| fail("it has no certificate")))
                .transpose()?;
            let gate = Gate::new(listener, shared.handle.clone(), tls.clone());
            spawn(
                socket,
                limits,
                tls,
                routes::behind(&Arc::new(gate), shared.clone()),
            );
        }

        Ok(())
    }
}

fn spawn(socket: UntilReplaced, limits: Limits, tls: Option<Arc<ApiTls>>, router: axum::Router) {
    let for_client = move |stream: &TcpStream, certificates: &[CertificateDer<'static>]| {
        let address = stream
            .peer_addr()
            .map_or(Ipv4Addr::UNSPECIFIED.into(), |address| address.ip());
        router.clone().layer(Extension(Connection {
            address,
            certificates: certificates.into(),
        }))
    };

    let Some(tls) = tls else {
        tokio::spawn(limit::serve(socket, limits, move |stream| {
            for_client(stream, &[])
        }));
        return;
    };

    let secured = Secured::new(
        socket,
        HANDSHAKE_MAX,
        Box::new(move || {
            let tls = Arc::clone(&tls);
            Box::pin(async move { tls.server().await })
        }),
    );
    tokio::spawn(limit::serve(secured, limits, move |stream| {
        let (stream, session) = stream.get_ref();
        for_client(stream, session.peer_certificates().unwrap_or_default())
    }));
}
