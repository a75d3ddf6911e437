//! HTTP for `pointsman agent run`: receives calls from daemons, authenticated by a token.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::future::BoxFuture;
use pointsman_agent::{HostOrder, PoolerOrder, RemoteCall, Worker};
use pointsman_base::SecretRef;
use pointsman_workflow::Op;
use rustls::ServerConfig;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use super::inbound::{Refused, authorize, body};
use super::limit::{self, Limits};
use super::secured::Secured;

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
        .route("/v1/host", post(host))
        .route("/v1/pooler", post(pooler))
        .route("/v1/ready", post(ready))
        .with_state(Shared { worker, token });
    let limits = Limits {
        age_max: AGE_MAX,
        ..Limits::of(CONNECTIONS_MAX)
    };
    match tls {
        None => Box::pin(limit::serve(listener, limits, move |_| router.clone())),
        Some(tls) => {
            let secured = Secured::new(
                listener,
                HANDSHAKE_MAX,
                Box::new(move || Box::pin(std::future::ready(Arc::clone(&tls)))),
            );
            Box::pin(limit::serve(secured, limits, move |_| router.clone()))
        }
    }
}

async fn call(State(shared): State<Shared>, request: Request<Body>) -> Response {
    match read::<RemoteCall>(&shared, request).await {
        Ok(order) => Json(shared.worker.take(order).await).into_response(),
        Err(refused) => refused.into_response(),
    }
}

async fn host(State(shared): State<Shared>, request: Request<Body>) -> Response {
    match read::<HostOrder>(&shared, request).await {
        Ok(order) => Json(shared.worker.take_host_order(order).await).into_response(),
        Err(refused) => refused.into_response(),
    }
}

async fn pooler(State(shared): State<Shared>, request: Request<Body>) -> Response {
    match read::<PoolerOrder>(&shared, request).await {
        Ok(order) => Json(shared.worker.take_pooler_order(order).await).into_response(),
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
