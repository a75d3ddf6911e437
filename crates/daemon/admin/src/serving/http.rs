//! The routes of `listen.serving`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::ListenerExt as _;
use axum::{Json, Router};
use pointsman_config::Listen;
use pointsman_report::serving::{self, Question};
use serde_json::json;
use tokio::sync::Semaphore;

use super::listing::Listings;
use super::{Feed, Unanswered, ask, changes, newest};
use crate::limit::{self, Limits};
use crate::problem::problem;
use crate::until_replaced::UntilReplaced;

const QUESTIONS: &str = "/v1/serving/";
/// Streams leave most connections to the health checkers.
const STREAMS_MAX: usize = Listen::POLLERS_MAX / 4;
const LIMITS: Limits = Limits {
    header_wait: Duration::from_secs(2),
    header_bytes_max: Some(8 * 1024),
    age_max: Duration::from_secs(3600),
    ..Limits::of(Listen::POLLERS_MAX)
};

#[derive(Clone)]
struct Shared {
    feed: Feed,
    listings: Listings,
    streams: Arc<Semaphore>,
}

pub(super) async fn serve(listener: UntilReplaced, feed: Feed) {
    // A poller that kept its connection could send a request just as the connection times out, and
    // count a failure.
    let headers = async |response: Response| {
        (
            [
                (header::CACHE_CONTROL, "no-store"),
                (header::CONNECTION, "close"),
            ],
            response,
        )
    };

    let router = Router::new()
        .route("/v1/serving", get(list))
        .route("/v1/serving/{*question}", get(question).options(question))
        .route("/v1/changes", get(stream))
        .fallback(async || usage(StatusCode::NOT_FOUND))
        .layer(map_response(headers))
        .with_state(Shared {
            feed,
            listings: Listings::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        });
    let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
    limit::serve(listener, LIMITS, move |_| router.clone()).await;
}

fn usage(status: StatusCode) -> Response {
    problem(status, &format!("ask for {QUESTIONS}{}", Question::SYNTAX))
}

async fn question(State(shared): State<Shared>, uri: Uri) -> Response {
    let text = uri
        .path_and_query()
        .and_then(|it| it.as_str().strip_prefix(QUESTIONS))
        .unwrap_or_default();
    let snapshot = newest(&shared.feed);
    let standing = match ask(snapshot.as_deref(), text, "serving") {
        Ok(standing) => standing,
        Err(Unanswered::Invalid) => return usage(StatusCode::BAD_REQUEST),
        Err(Unanswered::Missing(missing)) => {
            return problem(StatusCode::NOT_FOUND, &missing.to_string());
        }
    };

    let mut body = json!(standing);
    if let Some(snapshot) = snapshot {
        body["table"] = json!(snapshot.generation());
        body["shared_state"] = json!(snapshot.shared_state());
    }

    let serves = standing.state == serving::State::Serving;
    (
        if serves {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        },
        Json(body),
    )
        .into_response()
}

async fn list(State(shared): State<Shared>) -> Response {
    match newest(&shared.feed) {
        Some(it) => (
            [(header::CONTENT_TYPE, "application/json")],
            shared.listings.of(it).whole(),
        )
            .into_response(),
        None => problem(
            StatusCode::SERVICE_UNAVAILABLE,
            "this site is starting: ask another site, or try again",
        ),
    }
}

async fn stream(
    State(Shared {
        feed,
        listings,
        streams,
    }): State<Shared>,
    headers: HeaderMap,
) -> Response {
    let Ok(permit) = streams.try_acquire_owned() else {
        let detail =
            format!("{STREAMS_MAX} streams are open: ask another site, or poll /v1/serving");
        return problem(StatusCode::TOO_MANY_REQUESTS, &detail);
    };

    let resumes = headers
        .get("last-event-id")
        .and_then(|id| id.to_str().ok())
        .map(str::to_owned);

    // Without the second header, an nginx in front of the listener holds events back.
    let headers = [
        ("content-type", "text/event-stream"),
        ("x-accel-buffering", "no"),
    ];
    (headers, changes::body(feed, listings, resumes, permit)).into_response()
}
