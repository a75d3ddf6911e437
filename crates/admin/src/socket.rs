//! The control socket: everything that can be read over HTTP, and orders.
//!
//! A user who can open the socket may give orders; its mode and its directory decide that. The uid of the
//! client is recorded together with the owner that the order names.

use std::io;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use pointsman_control::{Handle, Reloader, UPGRADE_WAIT_DEFAULT};
use pointsman_decide as decide;
use pointsman_decide::OrderRequest;
use serde::Deserialize;
use tokio::net::{UnixListener, UnixStream};

use super::api::routes;
use super::limit::{self, Limits};
use super::metrics::Metrics;
use super::order::{OrderAnswer, Peer, carry_out};
use super::problem::{Problem, problem, within};
use super::reload;

/// Most concurrent connections on the control socket.
const CONNECTIONS_MAX: usize = 64;
/// Mode of the socket: only the daemon's user and group may open it.
const MODE: u32 = 0o660;
/// How long to wait for a readiness test. It continues after that.
const TEST_WAIT: Duration = Duration::from_secs(30);

/// Opens the socket, and replaces one that is left over from a process that was killed.
///
/// # Errors
/// Another daemon listens there, or the path cannot be used.
fn open(path: &Path) -> io::Result<UnixListener> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    if let Ok(there) = std::fs::symlink_metadata(path) {
        if !there.file_type().is_socket() {
            let why = "the file exists and is not a socket: name another path as `listen: control:`";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, why));
        }
        // A socket that nobody listens on was left behind by a process that was killed.
        if std::os::unix::net::UnixStream::connect(path).is_ok() {
            let why = format!("another daemon listens on {}", path.display());
            return Err(io::Error::new(io::ErrorKind::AddrInUse, why));
        }
        std::fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(MODE))?;
    Ok(listener)
}

/// Replaces the socket of a running daemon in one step, so that every client reaches one of the two daemons.
fn replace(path: &Path) -> io::Result<UnixListener> {
    let temporary = path.with_extension("next");
    let _ = std::fs::remove_file(&temporary);
    let listener = open(&temporary)?;
    std::fs::rename(&temporary, path)?;
    Ok(listener)
}

/// Opens the control socket and serves it in a task of its own. `succeeds`: this process takes over from
/// another daemon, and replaces its socket.
///
/// # Errors
/// The message names the path, and what is wrong with it.
pub fn serve(
    path: &Path,
    succeeds: bool,
    handle: Handle,
    reloader: Arc<Reloader>,
    metrics: Metrics,
) -> Result<(), String> {
    let listener = if succeeds { replace(path) } else { open(path) };
    let listener = listener.map_err(|why| format!("control socket {}: {why}", path.display()))?;
    let orders = Router::new()
        .route("/v1/orders", post(order))
        .route("/v1/upgrade", post(upgrade).get(upgrade_obstacle))
        .route("/v1/readiness", post(test_readiness))
        .route("/v1/zone", get(zone))
        .route("/v1/updates", get(updates))
        .with_state(handle.clone())
        .merge(reload::routes(Arc::clone(&reloader)))
        .layer(Extension(reloader));
    let router = routes(handle, metrics).merge(orders);
    let for_peer = move |stream: &UnixStream| {
        let peer = Peer { uid: stream.peer_cred().ok().map(|user| user.uid()) };
        router.clone().layer(Extension(peer))
    };
    tokio::spawn(limit::serve(listener, Limits::of(CONNECTIONS_MAX), for_peer));
    Ok(())
}

#[derive(Deserialize)]
struct AskedZone {
    name: String,
}

/// All records of a zone. The HTTP port does not offer them, because the configuration restricts who may fetch a zone.
async fn zone(
    State(handle): State<Handle>,
    Query(AskedZone { name }): Query<AskedZone>,
) -> Result<impl IntoResponse, Problem> {
    let table = within(handle.query(|daemon, _| daemon.table().cloned())).await?.ok_or(Problem::Stuck)?;
    let text = tokio::task::spawn_blocking(move || decide::zone_text(&table, &name)).await;
    text.map_err(|_| Problem::Stuck)?.map(Json).map_err(Problem::NotFound)
}

/// The stored updates of all zones, as keys and values of the state. `check` compares them with other files.
async fn updates(State(handle): State<Handle>) -> Result<impl IntoResponse, Problem> {
    let updates = within(handle.query(|daemon, _| daemon.stored_updates().clone())).await?;
    tokio::task::spawn_blocking(move || Json(decide::write_updates(&updates)))
        .await
        .map_err(|_| Problem::Stuck)
}

/// The workflow to test, or all if there is none.
#[derive(Deserialize)]
struct Test {
    workflow: Option<String>,
}

/// Tests readiness now, and answers whether the test has ended in time. A test logs in to databases, so the HTTP port,
/// which has no authentication, does not offer it.
async fn test_readiness(
    State(handle): State<Handle>,
    Query(test): Query<Test>,
) -> Result<Json<bool>, Problem> {
    match tokio::time::timeout(TEST_WAIT, handle.test_readiness(test.workflow)).await {
        Ok(tested) => tested.map(|()| Json(true)).map_err(|_| Problem::Gone),
        Err(_) => Ok(Json(false)),
    }
}

async fn order(
    State(handle): State<Handle>,
    Extension(peer): Extension<Peer>,
    Json(mut request): Json<OrderRequest>,
) -> Response {
    request.order.owner = peer.identify(&request.order.owner);
    carry_out(&handle, request).await
}

#[derive(Deserialize)]
struct Upgrade {
    /// How long to wait for running stages, in seconds.
    wait: Option<u64>,
}

async fn upgrade_obstacle(State(handle): State<Handle>) -> Result<impl IntoResponse, Problem> {
    within(handle.upgrade_obstacle()).await.map(Json)
}

async fn upgrade(Extension(reloader): Extension<Arc<Reloader>>, Query(asked): Query<Upgrade>) -> Response {
    match reloader.upgrade(asked.wait.map_or(UPGRADE_WAIT_DEFAULT, Duration::from_secs)).await {
        Ok(Ok(said)) => Json(OrderAnswer { said }).into_response(),
        Ok(Err(why)) => problem(StatusCode::CONFLICT, &why),
        Err(gone) => problem(StatusCode::SERVICE_UNAVAILABLE, &gone.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_stale_socket_is_replaced() {
        let directory = std::env::temp_dir().join(format!("pointsman-control-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let (file, socket) = (directory.join("pointsman.yaml"), directory.join("control.sock"));
        std::fs::write(&file, "version: 1").unwrap();
        let refused = open(&file).unwrap_err().to_string();
        let kept = std::fs::read_to_string(&file);
        let first = open(&socket).unwrap();
        let taken = open(&socket).unwrap_err().to_string();
        drop(first);
        let again = open(&socket);
        std::fs::remove_dir_all(&directory).unwrap();
        assert!(refused.contains("name another path"), "{refused}");
        assert_eq!(kept.unwrap(), "version: 1");
        assert!(taken.contains("another daemon listens"), "{taken}");
        assert!(again.is_ok(), "left behind by a process that was killed");
    }
}
