//! Receives reports that targets send about themselves, and notifications from Alertmanager.
//!
//! The token is checked before any of the body is read, and compared in constant time. An unknown
//! name and a wrong token get the same answer.

use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes, HttpBody as _, to_bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use metrics::counter;
use pointsman_base::SecretRef;
use pointsman_io::{Clock, read_secret};
use pointsman_probe::{Inbox, InboxRefusal, Notification, PushReport};
use ring::hmac;
use serde_json::json;

use super::problem::problem;
use super::shared::Shared;

/// Largest report, in bytes.
const REPORT_BYTES_MAX: usize = 16 * 1024;
/// Largest notification, in bytes: a group may have thousands of alerts.
const NOTIFICATION_BYTES_MAX: usize = 4 << 20;
/// How long to wait for the body of a request.
const BODY_WAIT: Duration = Duration::from_secs(5);
/// How long to wait for the expected token to be read from its file.
const SECRET_WAIT: Duration = Duration::from_secs(2);

/// Why a request from another program is refused.
pub(super) struct Refused {
    pub status: StatusCode,
    /// The reason as a metric label.
    pub label: &'static str,
    pub message: String,
}

impl Refused {
    pub fn new(status: StatusCode, label: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            label,
            message: message.into(),
        }
    }
}

impl From<InboxRefusal> for Refused {
    fn from(refusal: InboxRefusal) -> Self {
        let status = match refusal {
            InboxRefusal::Unexpected => StatusCode::UNAUTHORIZED,
            InboxRefusal::Closed | InboxRefusal::Busy => StatusCode::SERVICE_UNAVAILABLE,
            InboxRefusal::TooSoon => StatusCode::TOO_MANY_REQUESTS,
            InboxRefusal::Replayed { .. } => StatusCode::CONFLICT,
        };
        Self::new(status, refusal.as_str(), refusal.to_string())
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let mut response = problem(self.status, &self.message);
        let headers = response.headers_mut();
        match self.status {
            // RFC 6750 §3.
            StatusCode::UNAUTHORIZED => {
                headers.insert(
                    header::WWW_AUTHENTICATE,
                    header::HeaderValue::from_static("Bearer"),
                );
            }
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                headers.insert(header::RETRY_AFTER, header::HeaderValue::from_static("1"));
            }
            _ => {}
        }

        response
    }
}

/// `POST /v1/push/NAME`: a target reports its own state.
pub(super) async fn push(
    State(shared): State<Shared>,
    Path(name): Path<String>,
    request: Request<Body>,
) -> Response {
    let inbox = shared.handle.inbox();
    match receive_report(inbox, &name, request).await {
        Ok(()) => Json(json!({"said": format!("{name}: the report was accepted")})).into_response(),
        Err(refused) => {
            counter!("pointsman_push_refused_total", "to" => "push", "why" => refused.label)
                .increment(1);
            inbox.refused(&name, &refused.message, Clock.mono());
            refused.into_response()
        }
    }
}

async fn receive_report(inbox: &Inbox, name: &str, request: Request<Body>) -> Result<(), Refused> {
    let place = inbox.token_of(name);
    authorize(request.headers(), place.as_ref()).await?;
    let place = place.ok_or(InboxRefusal::Unexpected)?;
    let body = body(request, REPORT_BYTES_MAX).await?;
    let message = PushReport::read(&body)
        .map_err(|why| Refused::new(StatusCode::BAD_REQUEST, "rubbish", why))?;
    Ok(inbox.report(name, &place, message, Clock.mono())?)
}

/// `POST /v1/alertmanager/NAME`: Alertmanager sends a notification.
pub(super) async fn alertmanager(
    State(shared): State<Shared>,
    Path(name): Path<String>,
    request: Request<Body>,
) -> Response {
    let inbox = shared.handle.inbox();
    let place = inbox.token_of_alertmanager(&name);
    let (refused, missed) = match authorize(request.headers(), place.as_ref()).await {
        Err(refused) => (refused, false),
        Ok(()) => match receive_notification(inbox, &name, place, request).await {
            Ok(()) => return Json(json!({"said": format!("{name}: accepted")})).into_response(),
            Err(refused) => (refused, true),
        },
    };

    counter!("pointsman_push_refused_total", "to" => "alertmanager", "why" => refused.label)
        .increment(1);
    inbox.not_notified(&name, &refused.message, missed, Clock.mono());
    refused.into_response()
}

async fn receive_notification(
    inbox: &Inbox,
    name: &str,
    place: Option<SecretRef>,
    request: Request<Body>,
) -> Result<(), Refused> {
    let place = place.ok_or(InboxRefusal::Unexpected)?;
    let body = body(request, NOTIFICATION_BYTES_MAX).await?;
    let notification = Notification::read(&body)
        .map_err(|why| Refused::new(StatusCode::BAD_REQUEST, "rubbish", why))?;
    Ok(inbox.notify(name, &place, notification, Clock.mono())?)
}

/// Checks the request's token against the one stored at `place`. `None` stands for an unknown name,
/// for which no token is right.
pub(super) async fn authorize(
    headers: &HeaderMap,
    place: Option<&SecretRef>,
) -> Result<(), Refused> {
    let denied = |message: &str| Err(Refused::new(StatusCode::UNAUTHORIZED, "denied", message));
    let Some(shown) = bearer(headers) else {
        return denied("no token: send it as `Authorization: Bearer TOKEN`");
    };

    let wrong = "unknown name or wrong token";
    let Some(place) = place else {
        return denied(wrong);
    };

    let kept = read_secret(place, Clock.deadline(SECRET_WAIT)).await;
    let kept = kept.map_err(|why| {
        pointsman_log::error!(
            event = "push.no_token",
            "requests are refused, because the token cannot be read: {why}"
        );
        Refused::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "no_token",
            "the daemon cannot read the token to compare with; its log says why",
        )
    })?;
    if is_same(shown.as_bytes(), kept.reveal_line().as_bytes()) {
        Ok(())
    } else {
        denied(wrong)
    }
}

/// The token of a request (RFC 6750 §2.1). The scheme is not case-sensitive (RFC 9110 §11.1).
pub(super) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then(|| token.trim())
        .filter(|token| !token.is_empty())
}

/// Compares two texts by their MACs under a random key, so that the time taken reveals neither
/// where they differ nor whether their lengths do.
fn is_same(one: &[u8], other: &[u8]) -> bool {
    let Ok(key) = hmac::Key::generate(hmac::HMAC_SHA256, &ring::rand::SystemRandom::new()) else {
        return false;
    };
    hmac::verify(&key, one, hmac::sign(&key, other).as_ref()).is_ok()
}

pub(super) async fn body(request: Request<Body>, bytes_max: usize) -> Result<Bytes, Refused> {
    let late = |_| {
        Refused::new(
            StatusCode::REQUEST_TIMEOUT,
            "late",
            "timed out reading the request body",
        )
    };

    let too_large = || {
        let message = format!("the body is cut off, or larger than {bytes_max} bytes");
        Refused::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    };

    // The announced length is refused before the client has sent that much.
    if request.body().size_hint().lower() > bytes_max as u64 {
        return Err(too_large());
    }

    let read = tokio::time::timeout(BODY_WAIT, to_bytes(request.into_body(), bytes_max)).await;
    read.map_err(late)?.map_err(|_| too_large())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_the_same_or_not() {
        assert!(is_same(b"hunter2", b"hunter2"));
        assert!(
            !is_same(b"hunter2", b"hunter3")
                && !is_same(b"hunter2", b"hunter")
                && !is_same(b"", b"x")
        );
    }

    #[test]
    fn a_token_follows_its_scheme() {
        let token = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::AUTHORIZATION, text.parse().unwrap());
            bearer(&headers).map(str::to_owned)
        };
        assert_eq!(token("Bearer abc"), Some("abc".to_owned()));
        assert_eq!(token("bearer  abc "), Some("abc".to_owned()));
        for none in ["Basic abc", "Bearer", "Bearer ", "abc"] {
            assert_eq!(token(none), None, "{none}");
        }
    }
}
