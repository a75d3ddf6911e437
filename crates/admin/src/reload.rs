//! The control socket's routes for reloads.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use pointsman_base::legible;
use pointsman_control::{ReloadRefused, ReloadRequest, Reloaded, Reloader, TRIAL_MAX};
use pointsman_workflow::By;
use serde::{Deserialize, Serialize};

use super::order::Peer;
use super::problem::{problem, problem_in_files};

pub(super) fn routes(reloader: Arc<Reloader>) -> Router {
    Router::new()
        .route("/v1/configuration", get(configuration))
        .route("/v1/reload", post(reload))
        .route("/v1/reload/preview", post(preview))
        .route("/v1/reload/trial", post(trial))
        .route("/v1/reload/confirm", post(confirm))
        .route("/v1/reload/rollback", post(roll_back))
        .with_state(reloader)
}

#[derive(Deserialize)]
struct Parameters {
    /// `None`: everything.
    zone: Option<String>,
    /// Hashes that the reload guard has printed, separated by commas.
    #[serde(default)]
    accept: String,
    /// The time for the confirmation.
    seconds: Option<u64>,
    owner: Option<String>,
    reason: Option<String>,
}

impl Parameters {
    fn request(self, peer: Peer) -> ReloadRequest {
        ReloadRequest {
            zone: self.zone,
            accepted: self.accept.split(',').map(str::to_owned).collect(),
            confirm_within: self.seconds.map(|seconds| Duration::from_secs(seconds).min(TRIAL_MAX)),
            by: By {
                who: peer.identify(&legible(self.owner.as_deref().unwrap_or("unknown"))),
                why: self.reason.unwrap_or_default(),
            },
        }
    }
}

type Daemon = State<Arc<Reloader>>;

async fn configuration(State(reloader): Daemon) -> Response {
    respond(async move { reloader.copy_served().await }).await
}

async fn reload(
    State(reloader): Daemon,
    Extension(peer): Extension<Peer>,
    Query(asked): Query<Parameters>,
) -> Response {
    respond(async move { reloader.reload(asked.request(peer)).await }).await
}

async fn preview(
    State(reloader): Daemon,
    Extension(peer): Extension<Peer>,
    Query(asked): Query<Parameters>,
) -> Response {
    respond(async move { reloader.preview(asked.request(peer)).await }).await
}

async fn trial(reloader: Daemon, peer: Extension<Peer>, asked: Query<Parameters>) -> Response {
    match asked.seconds {
        Some(seconds) if (1..=TRIAL_MAX.as_secs()).contains(&seconds) => reload(reloader, peer, asked).await,
        _ => problem(
            StatusCode::BAD_REQUEST,
            &format!("`seconds` must be between 1 and {}", TRIAL_MAX.as_secs()),
        ),
    }
}

async fn confirm(
    State(reloader): Daemon,
    Extension(peer): Extension<Peer>,
    Query(asked): Query<Parameters>,
) -> Response {
    let confirmed = async move { reloader.confirm(asked.request(peer).by).await };
    respond(async { confirmed.await.map(|said| Reloaded { said, changes: None }) }).await
}

async fn roll_back(
    State(reloader): Daemon,
    Extension(peer): Extension<Peer>,
    Query(asked): Query<Parameters>,
) -> Response {
    respond(async move { reloader.roll_back(asked.request(peer).by).await }).await
}

/// Runs the work in a task of its own, so that a client that disconnects cannot leave it half done.
async fn respond<T: Serialize + Send + 'static>(
    work: impl Future<Output = Result<T, ReloadRefused>> + Send + 'static,
) -> Response {
    match tokio::spawn(work).await {
        Ok(Ok(answer)) => Json(answer).into_response(),
        Ok(Err(why)) => problem_in_files(StatusCode::CONFLICT, &why.message, &why.diagnostics),
        Err(why) => problem(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string()),
    }
}
