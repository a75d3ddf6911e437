//! Error responses, and the time limit for requests to the control loop.

use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use pointsman_control::{DaemonStopped, ReloadRefused};
use pointsman_decide::Refused;
use serde_json::{Value, json};
use tokio::time::timeout;

/// How long to wait for the control loop, which normally answers much faster. After that it counts
/// as stuck.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// Why a request could not be answered.
pub(super) enum Problem {
    /// The daemon is stopping.
    Gone,
    /// The daemon's control loop does not answer.
    Stuck,
    /// Too many requests read the journal.
    Busy,
    /// There is nothing with that name.
    NotFound(String),
    /// The request is invalid.
    Bad(String),
    /// Something that is needed to answer does not work.
    Broken(String),
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, detail) = match self {
            Self::Gone => (
                StatusCode::SERVICE_UNAVAILABLE,
                "the daemon is stopping".to_owned(),
            ),
            Self::Stuck => (
                StatusCode::SERVICE_UNAVAILABLE,
                "the daemon's control loop does not respond".to_owned(),
            ),
            Self::Busy => (
                StatusCode::SERVICE_UNAVAILABLE,
                "other requests are reading the journal: try again".to_owned(),
            ),
            Self::NotFound(detail) => (StatusCode::NOT_FOUND, detail),
            Self::Bad(detail) => (StatusCode::BAD_REQUEST, detail),
            Self::Broken(detail) => (StatusCode::INTERNAL_SERVER_ERROR, detail),
        };
        problem(status, &detail)
    }
}

/// An error response (RFC 9457).
pub(super) fn problem(status: StatusCode, detail: &str) -> Response {
    problem_with(status, detail, json!({}))
}

/// The response to a reload that was refused, with the locations of the causes.
pub(super) fn refused_reload(
    ReloadRefused {
        message,
        diagnostics,
        review,
        ..
    }: &ReloadRefused,
) -> Response {
    let mut extensions = json!(review);
    if !diagnostics.is_empty() {
        extensions["diagnostics"] = json!(diagnostics.located());
    }
    problem_with(StatusCode::CONFLICT, message, extensions)
}

/// The response to an order that was refused.
pub(super) fn refusal(status: StatusCode, refused: &Refused) -> Response {
    problem_with(status, &refused.message, json!({"kind": refused.kind}))
}

/// The response to a path or a method that this listener does not have.
pub(super) fn unknown_route(status: StatusCode) -> Response {
    problem_with(
        status,
        "this listener has no such route; `/v1/openapi.json` lists those of `listen.api`",
        json!({"kind": "unknown_route"}),
    )
}

/// Turns an error that a library has written as plain text into an error response.
pub(super) async fn in_documented_form(response: Response) -> Response {
    let status = response.status();
    let is_json = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().ends_with(b"json"));

    // `/readyz` answers 503 in plain text, which is a result.
    if is_json || status.as_u16() < 400 || status == StatusCode::SERVICE_UNAVAILABLE {
        return response;
    }

    let (mut head, body) = response.into_parts();
    let text = axum::body::to_bytes(body, usize::MAX)
        .await
        .unwrap_or_default();
    let (own, body) = problem(status, &String::from_utf8_lossy(&text)).into_parts();
    head.headers.remove(header::CONTENT_LENGTH);
    head.headers.extend(own.headers);
    Response::from_parts(head, body)
}

fn problem_with(status: StatusCode, detail: &str, mut body: Value) -> Response {
    body["title"] = json!(status.canonical_reason().unwrap_or("error"));
    body["status"] = json!(status.as_u16());
    body["detail"] = json!(detail);
    (
        status,
        [(header::CONTENT_TYPE, "application/problem+json")],
        body.to_string(),
    )
        .into_response()
}

pub(super) async fn within<T>(
    asked: impl Future<Output = Result<T, DaemonStopped>>,
) -> Result<T, Problem> {
    match timeout(ANSWER_WAIT, asked).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(DaemonStopped)) => Err(Problem::Gone),
        Err(_) => Err(Problem::Stuck),
    }
}
