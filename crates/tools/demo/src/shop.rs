//! The simulated web server of one region. It answers health checks whatever happens to the store
//! behind it, and accepts capacity calls. The demo shows just that: a region can answer, and still
//! be unable to commit a write.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::State;
use axum::http::HeaderMap;
use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::{Value, json};

/// A web server on a free port of the loopback address.
#[derive(Debug)]
pub struct Shop {
    address: SocketAddr,
    scaled: Arc<Mutex<BTreeSet<String>>>,
}

impl Shop {
    /// Starts the web server.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start() -> std::io::Result<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let scaled = Arc::<Mutex<BTreeSet<String>>>::default();
        let router = Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/capacity", post(capacity))
            .with_state(Arc::clone(&scaled));
        tokio::spawn(async move {
            // Runs until the demo ends.
            let _ = axum::serve(listener, router).await;
        });
        Ok(Self { address, scaled })
    }

    /// Address of the server.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// How often capacity was added: once per idempotency key.
    pub fn times_scaled(&self) -> usize {
        self.scaled
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }
}

/// Adds capacity once per idempotency key, however often it is called.
async fn capacity(
    State(scaled): State<Arc<Mutex<BTreeSet<String>>>>,
    headers: HeaderMap,
) -> Json<Value> {
    let key = headers
        .get("idempotency-key")
        .and_then(|key| key.to_str().ok())
        .unwrap_or_default();
    let first = scaled
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .insert(key.to_owned());
    Json(json!({ "scaled": first }))
}
