//! A simulated database primary and its standby. Each node has a role, and accepts writes only as
//! the writer. The pair is only used by the demo; with `--real`, and in the tests, the `database`
//! agent drives real PostgreSQL.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::put;
use axum::{Json, Router};
use serde_json::{Value, json};

/// Both nodes behind one port: `/REGION/role`.
#[derive(Debug)]
pub struct Pair {
    address: SocketAddr,
    nodes: Arc<Mutex<Nodes>>,
}

/// State of the pair.
#[derive(Debug)]
struct Nodes {
    /// Regions whose nodes accept writes. There are never two at once if fencing works.
    writers: BTreeSet<String>,
    /// How often a node became the writer.
    promotions: u64,
}

type Shared = State<Arc<Mutex<Nodes>>>;

impl Pair {
    /// Starts both nodes. The one in the region `writer` accepts writes.
    ///
    /// # Errors
    /// No port is free.
    pub async fn start(writer: &str) -> std::io::Result<Self> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let first = Nodes {
            writers: BTreeSet::from([writer.to_owned()]),
            promotions: 0,
        };
        let nodes = Arc::new(Mutex::new(first));
        let router = Router::new()
            .route("/{region}/role", put(role))
            .with_state(Arc::clone(&nodes));
        tokio::spawn(async move {
            // Runs until the demo ends.
            let _ = axum::serve(listener, router).await;
        });
        Ok(Self { address, nodes })
    }

    /// Address of both nodes.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Writes as the client to a region's node, and returns whether the write was accepted.
    pub fn write(&self, region: &str) -> bool {
        lock(&self.nodes).writers.contains(region)
    }

    /// How often a node was promoted.
    pub fn promotions(&self) -> u64 {
        lock(&self.nodes).promotions
    }
}

fn lock(nodes: &Mutex<Nodes>) -> MutexGuard<'_, Nodes> {
    nodes.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sets the role of a node. Setting the same role twice changes nothing.
async fn role(
    State(nodes): Shared,
    Path(region): Path<String>,
    Json(body): Json<Value>,
) -> (StatusCode, Json<Value>) {
    let mut nodes = lock(&nodes);
    match body["role"].as_str() {
        Some("writer") => {
            let promoted = nodes.writers.insert(region.clone());
            nodes.promotions += u64::from(promoted);
        }
        Some("reader") => {
            nodes.writers.remove(&region);
        }
        _ => {
            return (
                StatusCode::BAD_REQUEST,
                Json(json!({ "error": "a role is writer or reader" })),
            );
        }
    }

    (
        StatusCode::OK,
        Json(json!({ "region": region, "role": body["role"] })),
    )
}
