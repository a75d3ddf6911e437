//! HTTP for `pointsman agent run`: receives calls from daemons, authenticated by a token.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::serve::Listener;
use axum::{Json, Router};
use futures_util::future::BoxFuture;
use pointsman_agent::{Order, Worker};
use pointsman_base::SecretRef;
use pointsman_workflow::Op;
use rustls::ServerConfig;
use serde::de::DeserializeOwned;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::inbound::{Refused, authorize, body};
use super::limit::{self, Limits};

const CONNECTIONS_MAX: usize = 64;
/// Largest call, in bytes.
const CALL_BYTES_MAX: usize = 1 << 20;
/// How long a client may take for its part of a TLS handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The maximum age of a connection, which is the longest that a call can take.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Clone)]
struct Shared {
    worker: Arc<Worker>,
    token: SecretRef,
}

/// Serves an agent for as long as the process runs; over TLS if there is a certificate.
pub fn serve_agent(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    worker: Arc<Worker>,
    token: SecretRef,
) -> BoxFuture<'static, ()> {
    let router = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/v1/calls", post(call))
        .route("/v1/ready", post(ready))
        .with_state(Shared { worker, token });
    let limits = Limits { age_max: AGE_MAX, ..Limits::of(CONNECTIONS_MAX) };
    match tls {
        None => Box::pin(limit::serve(listener, limits, move |_| router.clone())),
        Some(tls) => Box::pin(limit::serve(Secured::new(listener, tls), limits, move |_| router.clone())),
    }
}

async fn call(State(shared): State<Shared>, request: Request<Body>) -> Response {
    match read::<Order>(&shared, request).await {
        Ok(order) => Json(shared.worker.take(order).await).into_response(),
        Err(refused) => refused.into_response(),
    }
}

async fn ready(State(shared): State<Shared>, request: Request<Body>) -> Response {
    match read::<Op>(&shared, request).await {
        Ok(op) => Json(shared.worker.ready(&op).await).into_response(),
        Err(refused) => refused.into_response(),
    }
}

async fn read<T: DeserializeOwned>(shared: &Shared, request: Request<Body>) -> Result<T, Refused> {
    authorize(request.headers(), Some(&shared.token)).await?;
    let body = body(request, CALL_BYTES_MAX).await?;
    serde_json::from_slice(&body).map_err(|why| {
        let message = format!("{why}. The daemon may be of a later version than this agent");
        Refused::new(StatusCode::BAD_REQUEST, "rubbish", message)
    })
}

/// Connections whose TLS handshake is done. A slow handshake delays no other client.
struct Secured {
    address: std::net::SocketAddr,
    streams: mpsc::Receiver<(TlsStream<TcpStream>, std::net::SocketAddr)>,
}

impl Secured {
    fn new(mut listener: TcpListener, tls: Arc<ServerConfig>) -> Self {
        let (send, streams) = mpsc::channel(1);
        let address = listener.local_addr().unwrap_or(std::net::SocketAddr::from(([0, 0, 0, 0], 0)));
        tokio::spawn(async move {
            let acceptor = TlsAcceptor::from(tls);
            while !send.is_closed() {
                let (stream, from) = Listener::accept(&mut listener).await;
                let (handshake, send) = (acceptor.accept(stream), send.clone());
                tokio::spawn(async move {
                    if let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_MAX, handshake).await {
                        let _ = send.send((stream, from)).await;
                    }
                });
            }
        });
        Self { address, streams }
    }
}

impl Listener for Secured {
    type Io = TlsStream<TcpStream>;
    type Addr = std::net::SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        match self.streams.recv().await {
            Some(stream) => stream,
            // Unreachable: the accepting task runs until this listener is dropped.
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        Ok(self.address)
    }
}
