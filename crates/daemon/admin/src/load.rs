//! The load of a region: reporters post it, and `region drain --wait` reads it.

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use metrics::counter;
use pointsman_io::Clock;
use pointsman_probe::{Inbox, InboxRefusal, LoadReport};
use serde_json::json;

use super::inbound::{Refused, authorize, body};
use super::problem::{Problem, within};
use super::shared::Shared;

/// Largest report, in bytes.
const REPORT_BYTES_MAX: usize = 1024;

/// `GET /v1/load/REGION`.
pub(super) async fn show(
    State(shared): State<Shared>,
    Path(region): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let view = shared.handle.query(move |daemon, running| {
        let id = daemon.setup().config.regions.id(&region);
        let id = id.ok_or_else(|| format!("there is no region `{region}`"))?;
        let missing = || format!("region `{region}` has no `load` in the configuration");
        daemon
            .situation()
            .load_view(daemon.drains(), id, running.now.mono)
            .ok_or_else(missing)
    });
    within(view).await?.map(Json).map_err(Problem::NotFound)
}

/// `POST /v1/load/REGION`.
pub(super) async fn push(
    State(shared): State<Shared>,
    Path(region): Path<String>,
    request: Request<Body>,
) -> Response {
    let inbox = shared.handle.inbox();
    match receive(inbox, &region, request).await {
        Ok(()) => Json(json!({"said": format!("{region}: the load was accepted")})).into_response(),
        Err(refused) => {
            counter!("pointsman_push_refused_total", "to" => "load", "why" => refused.label)
                .increment(1);
            inbox.load_refused(&region, &refused.message, Clock.mono());
            refused.into_response()
        }
    }
}

async fn receive(inbox: &Inbox, region: &str, request: Request<Body>) -> Result<(), Refused> {
    let token = inbox.token_of_load(region);
    authorize(request.headers(), token.as_ref()).await?;
    let token = token.ok_or(InboxRefusal::Unexpected)?;
    let body = body(request, REPORT_BYTES_MAX).await?;
    let report = LoadReport::read(&body)
        .map_err(|why| Refused::new(StatusCode::BAD_REQUEST, "rubbish", why))?;
    Ok(inbox.report_load(region, &token, report, Clock.mono())?)
}
