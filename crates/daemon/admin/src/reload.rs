//! Handlers for reloads.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use pointsman_base::legible;
use pointsman_config::Action;
use pointsman_control::{ReloadRefused, ReloadRequest, Reloaded, Reloader, TRIAL_MAX};
use pointsman_decide::RequestReach;
use pointsman_workflow::By;
use serde::{Deserialize, Serialize};

use super::access::{Caller, Denied};
use super::problem::{problem, refused_reload};

#[derive(Deserialize)]
pub(super) struct Parameters {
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
    fn request(self, caller: &Caller) -> Result<ReloadRequest, Denied> {
        if !self.accept.is_empty() {
            caller.may(Action::OverrideGuards, &RequestReach::EVERYTHING)?;
        }
        Ok(ReloadRequest {
            zone: self.zone,
            accepted: self.accept.split(',').map(str::to_owned).collect(),
            confirm_within: self
                .seconds
                .map(|seconds| Duration::from_secs(seconds).min(TRIAL_MAX)),
            by: By {
                who: legible(&caller.owner(self.owner.as_deref())?).into(),
                why: self.reason.unwrap_or_default(),
            },
        })
    }
}

type Daemon = State<Arc<Reloader>>;

pub(super) async fn configuration(State(reloader): Daemon) -> Response {
    respond(async move { reloader.copy_served().await }).await
}

pub(super) async fn reload(
    State(reloader): Daemon,
    Extension(caller): Extension<Caller>,
    Query(asked): Query<Parameters>,
) -> Result<Response, Denied> {
    let request = asked.request(&caller)?;
    Ok(respond(async move { reloader.reload(request).await }).await)
}

pub(super) async fn preview(
    State(reloader): Daemon,
    Extension(caller): Extension<Caller>,
    Query(asked): Query<Parameters>,
) -> Result<Response, Denied> {
    let request = asked.request(&caller)?;
    Ok(respond(async move { reloader.preview(request).await }).await)
}

pub(super) async fn trial(
    reloader: Daemon,
    caller: Extension<Caller>,
    asked: Query<Parameters>,
) -> Response {
    match asked.seconds {
        Some(seconds) if (1..=TRIAL_MAX.as_secs()).contains(&seconds) => {
            reload(reloader, caller, asked).await.into_response()
        }
        _ => problem(
            StatusCode::BAD_REQUEST,
            &format!("`seconds` must be between 1 and {}", TRIAL_MAX.as_secs()),
        ),
    }
}

pub(super) async fn confirm(
    State(reloader): Daemon,
    Extension(caller): Extension<Caller>,
    Query(asked): Query<Parameters>,
) -> Result<Response, Denied> {
    let request = asked.request(&caller)?;
    let confirmed = async move { reloader.confirm(request.by).await };
    Ok(respond(async {
        confirmed.await.map(|message| Reloaded {
            message,
            review: Default::default(),
        })
    })
    .await)
}

pub(super) async fn roll_back(
    State(reloader): Daemon,
    Extension(caller): Extension<Caller>,
    Query(asked): Query<Parameters>,
) -> Result<Response, Denied> {
    let request = asked.request(&caller)?;
    Ok(respond(async move { reloader.roll_back(request.by).await }).await)
}

/// Runs the work in a task of its own, so that a client that disconnects cannot leave it half done.
async fn respond<T: Serialize + Send + 'static>(
    work: impl Future<Output = Result<T, ReloadRefused>> + Send + 'static,
) -> Response {
    match tokio::spawn(work).await {
        Ok(Ok(answer)) => Json(answer).into_response(),
        Ok(Err(why)) => refused_reload(&why),
        Err(why) => problem(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string()),
    }
}
