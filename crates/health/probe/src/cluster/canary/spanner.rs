//! Spanner: a commit of one row, then a strong read of it, over its REST API.
//!
//! Spanner does not report whether it has a quorum. A commit goes through a majority of the row's
//! voting replicas, and a strong read through the leader: both succeed only if the endpoint reaches
//! them. Stale reads succeed elsewhere, too, and are not used. `SELECT 1` shows only that the front
//! end is alive.
//!
//! A session runs one transaction at a time, so each endpoint and database has as many sessions as
//! members are probed there at once. They are reused in each round and deleted when the daemon
//! stops. (Spanner drops sessions that were not used for an hour.)

use std::time::Duration;

use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_base::Secret;
use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::{SpannerCanary, SpannerIdentity};
use pointsman_io::http::Answer;
use pointsman_io::{Clock, Contact, Failure, Net, TokenPlace, TrustFiles, google, read_secret};
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};

use super::result::{check_freshness, outcome};
use crate::cluster::api::{Api, excerpt};

/// The answer is one row and its metadata.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// Permission to read and write data, and nothing else.
const SCOPE: &str = "https://www.googleapis.com/auth/spanner.data";
/// Time limit for deleting a session when the daemon stops.
const CLEANUP_MAX: Duration = Duration::from_secs(2);

/// Writes the row and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    canary: &SpannerCanary,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, canary, url, contact).await;
    outcome(contact, done)
}

async fn write_and_read(
    net: &Net,
    canary: &SpannerCanary,
    url: &Url,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let spanner = Spanner {
        net,
        canary,
        api: api(net, canary, url),
    };
    let session = &mut net
        .tokens()
        .idle_place(&format!("spanner {} {}", spanner.api.base, canary.database));
    let now = Clock.now().wall.as_millisecond();
    let table = &canary.row.table;
    let site = &canary.row.site;
    let commit = json!({
        "singleUseTransaction": { "readWrite": {} },
        "mutations": [{ "insertOrUpdate": {
            "table": table,
            "columns": ["site", "written_at_ms"],
            // 64-bit numbers are strings in this API.
            "values": [[site, now.to_string()]],
        }}],
    });
    let read = json!({
        "transaction": { "singleUse": { "readOnly": { "strong": true } } },
        "table": table,
        "columns": ["written_at_ms"],
        "keySet": { "keys": [[site]] },
        "limit": "1",
    });
    let place = spanner.api.place();
    if let Err(call_error) = spanner.ask(contact, session, "commit", &commit).await {
        return call_error.judge(&place, "the commit");
    }

    let rows = match spanner.ask(contact, session, "read", &read).await {
        Ok(answer) => spanner.api.parse::<Rows>(&answer)?.rows,
        Err(call_error) => return call_error.judge(&place, "the strong read"),
    };
    let at = rows
        .first()
        .and_then(|row| row.first()?.as_str()?.parse().ok());
    Ok(check_freshness(&place, now, at, contact.budget() / 2))
}

#[derive(Deserialize)]
struct Rows {
    #[serde(default)]
    rows: Vec<Vec<Value>>,
}

fn api<'a>(net: &'a Net, canary: &'a SpannerCanary, base: &'a Url) -> Api<'a> {
    Api {
        net,
        access: &canary.access,
        base,
        system: "Spanner",
        body_bytes_max: BODY_BYTES_MAX,
    }
}

struct Spanner<'a> {
    net: &'a Net,
    canary: &'a SpannerCanary,
    api: Api<'a>,
}

impl Spanner<'_> {
    /// Calls a method of the session. If Spanner has dropped the session, opens a new one and tries
    /// again once.
    async fn ask(
        &self,
        contact: &mut Contact,
        (key, place): &mut (String, TokenPlace),
        method: &str,
        body: &Value,
    ) -> Result<Answer, CallError> {
        let nothing = Secret::new("");
        let mut first = true;
        loop {
            let session = match place.token(&nothing)? {
                Some(session) => session,
                None => {
                    let session = self.open(contact, key).await?;
                    place.keep(session.clone(), None);
                    session
                }
            };

            let path = format!("/v1/{}:{method}", session.reveal());
            match self.post(contact, &path, body).await {
                Err(CallError::Api(error)) if first && error.is_lost_session() => {
                    place.refused(&session, &error.message);
                    first = false;
                }
                done => return done,
            }
        }
    }

    /// Opens a session, and registers its deletion for when the daemon stops.
    async fn open(&self, contact: &mut Contact, key: &str) -> Result<Secret, CallError> {
        #[derive(Deserialize)]
        struct Session {
            name: String,
        }

        let path = format!("/v1/{}/sessions", self.canary.database);
        let body = json!({ "session": { "labels": { "by": "pointsman" } } });
        let answer = self.post(contact, &path, &body).await?;
        let Session { name } = self.api.parse(&answer)?;

        // The name becomes part of a path. Projects of an organisation may have names like
        // `example.com:shop`.
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:".contains(c);
        if !name.starts_with(&format!("{}/sessions/", self.canary.database))
            || !name.chars().all(plain)
        {
            return Err(self.api.invalid_response(&answer).into());
        }

        let net = self.net.without_cleanups();
        let canary = self.canary.clone();
        let base = self.api.base.clone();
        let session = name.clone();
        self.net.cleanups().keep(key, async move {
            let spanner = Spanner {
                net: &net,
                canary: &canary,
                api: api(&net, &canary, &base),
            };
            let contact = &mut Contact::new(CLEANUP_MAX);

            // If this fails, Spanner drops the session within an hour.
            let _ = spanner
                .send(
                    contact,
                    Method::DELETE,
                    &format!("/v1/{session}"),
                    String::new(),
                )
                .await;
        });
        Ok(Secret::new(name))
    }

    async fn post(
        &self,
        contact: &mut Contact,
        path: &str,
        body: &Value,
    ) -> Result<Answer, CallError> {
        self.send(contact, Method::POST, path, body.to_string())
            .await
    }

    async fn send(
        &self,
        contact: &mut Contact,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Answer, CallError> {
        let token = self.token(contact).await?;
        let shown = match &token {
            None => None,
            Some((_, _, token)) => {
                let mut value = HeaderValue::from_bytes(
                    format!("Bearer {}", token.reveal_line()).as_bytes(),
                )
                .map_err(|_| Failure::malformed("a token that cannot be sent in a header"))?;
                value.set_sensitive(true);
                Some((AUTHORIZATION, value))
            }
        };

        let url = self.api.at(path)?;
        let answer = self.api.send_as(contact, method, &url, body, shown).await?;
        if answer.status == StatusCode::OK {
            return Ok(answer);
        }

        if let (StatusCode::UNAUTHORIZED, Some((key, shown, token))) = (answer.status, &token) {
            let mut place = self.net.tokens().place(key, contact.deadline()).await?;
            // Sets the credential that the token was requested with; the result does not matter.
            let _ = place.token(shown);
            place.refused(token, &excerpt(&answer));
        }

        Err(CallError::Api(ApiError::of(&answer)))
    }

    /// The access token, with the key of its place and the credential it was requested with; `None`
    /// if no authentication is configured.
    async fn token(
        &self,
        contact: &mut Contact,
    ) -> Result<Option<(String, Secret, Secret)>, Failure> {
        let (key, shown) = match &self.canary.identity {
            SpannerIdentity::Nobody => return Ok(None),
            SpannerIdentity::Account(place) => (
                format!("google {place}"),
                read_secret(place, contact.deadline()).await?,
            ),
            SpannerIdentity::Machine(server) => (format!("google {server}"), Secret::new("")),
        };

        let mut place = self.net.tokens().place(&key, contact.deadline()).await?;
        if let Some(token) = place.token(&shown)? {
            return Ok(Some((key, shown, token)));
        }

        // The token server is contacted separately, within the same time limit: if it does not
        // answer, that says nothing about Spanner.
        let own = &mut Contact::new(contact.deadline().left());
        let asked = match &self.canary.identity {
            SpannerIdentity::Machine(server) => google::by_machine(self.net, own, server).await,
            _ => {
                let access = &self.canary.access;
                let trust = TrustFiles {
                    ca: access.ca.clone(),
                    identity: access.identity.clone(),
                };
                google::by_key(self.net, own, &shown, SCOPE, &trust).await
            }
        };

        match asked {
            Ok(given) => {
                place.keep(given.token.clone(), Some(given.good_for));
                Ok(Some((key, shown, given.token)))
            }
            Err(failure) if failure.class == pointsman_io::FailureClass::Denied => {
                place.denied(&failure.description);
                Err(failure)
            }
            Err(failure) => Err(Failure::unmeasured(format!(
                "no token for Spanner: {failure}"
            ))),
        }
    }
}

/// Why a method call gave no result.
enum CallError {
    /// The request failed.
    Failure(Failure),
    /// Spanner answered with an error.
    Api(ApiError),
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl CallError {
    fn judge(self, place: &str, what: &str) -> Result<CanaryFacts, Failure> {
        match self {
            Self::Failure(failure) => Err(failure),
            Self::Api(error) => error.judge(place, what),
        }
    }
}

/// An error (google/rpc/status.proto, as JSON): `{"error":{"code":…,"message":…,"status":…}}`.
#[derive(Deserialize, Debug, Default)]
#[serde(default)]
struct ApiError {
    #[serde(skip)]
    http: u16,
    status: String,
    message: String,
}

impl ApiError {
    fn of(answer: &Answer) -> Self {
        #[derive(Deserialize)]
        struct Wrapped {
            error: ApiError,
        }

        let http = answer.status.as_u16();
        match serde_json::from_slice::<Wrapped>(&answer.body) {
            Ok(Wrapped { error }) => Self { http, ..error },
            Err(_) => Self {
                http,
                status: String::new(),
                message: excerpt(answer),
            },
        }
    }

    /// Whether Spanner has dropped the session ("Session not found"). A missing table has the same
    /// status.
    fn is_lost_session(&self) -> bool {
        let message = self.message.to_ascii_lowercase();
        let gone = message.contains("session not found") || message.contains("unknown session");
        // The gateway of Google's emulator cannot encode the details of that error, and answers 500
        // instead.
        (self.http == 404 && gone) || message.contains("failed to marshal error message")
    }

    fn judge(self, place: &str, what: &str) -> Result<CanaryFacts, Failure> {
        let Self {
            http,
            status,
            message,
        } = self;
        let description = format!("{place} refuses {what} with {http} {status}: {message}");
        match status.as_str() {
            // Our credentials are refused, our requests are limited, or another transaction
            // conflicted.
            "UNAUTHENTICATED" | "PERMISSION_DENIED" | "RESOURCE_EXHAUSTED" | "ABORTED" => {
                Err(Failure::denied(description))
            }
            // Spanner could not carry out the request (google/rpc/code.proto).
            "UNAVAILABLE" | "DEADLINE_EXCEEDED" | "INTERNAL" | "UNKNOWN" | "DATA_LOSS" => {
                Ok(CanaryFacts::Failed(description))
            }
            _ if matches!(http, 401 | 403 | 429) => Err(Failure::denied(description)),
            _ if http >= 500 => Ok(CanaryFacts::Failed(description)),
            _ => Err(Failure::malformed(description)),
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_io::FailureClass;

    use super::*;

    /// According to google/rpc/code.proto and Spanner's documentation of errors.
    #[test]
    fn only_spanners_own_trouble_is_a_failure() {
        let refused = |http: u16, body: String| {
            let answer = Answer {
                status: StatusCode::from_u16(http).unwrap(),
                headers: hyper::header::HeaderMap::new(),
                body: body.into(),
                cut: false,
            };
            ApiError::of(&answer)
                .judge("s", "the commit")
                .map_err(|failure| failure.class)
        };

        let reported = |http: u16, status: &str| {
            refused(
                http,
                format!(r#"{{"error":{{"code":{http},"message":"m","status":"{status}"}}}}"#),
            )
        };
        for (http, status) in [
            (503, "UNAVAILABLE"),
            (504, "DEADLINE_EXCEEDED"),
            (500, "INTERNAL"),
        ] {
            let description = format!("s refuses the commit with {http} {status}: m");
            assert_eq!(reported(http, status), Ok(CanaryFacts::Failed(description)));
        }

        for (http, status) in [
            (401, "UNAUTHENTICATED"),
            (403, "PERMISSION_DENIED"),
            (429, "RESOURCE_EXHAUSTED"),
            (409, "ABORTED"),
        ] {
            assert_eq!(
                reported(http, status),
                Err(FailureClass::Denied),
                "{status}"
            );
        }

        for (http, status) in [
            (400, "INVALID_ARGUMENT"),
            (404, "NOT_FOUND"),
            (400, "FAILED_PRECONDITION"),
        ] {
            assert_eq!(
                reported(http, status),
                Err(FailureClass::Malformed),
                "{status}"
            );
        }

        assert!(matches!(
            refused(502, "<html>".to_owned()),
            Ok(CanaryFacts::Failed(_))
        ));
        assert_eq!(refused(403, "<html>".to_owned()), Err(FailureClass::Denied));
    }

    #[test]
    fn distinguishes_a_lost_session_from_a_missing_table() {
        let error = |message: &str| ApiError {
            http: 404,
            status: "NOT_FOUND".to_owned(),
            message: message.to_owned(),
        };
        assert!(
            error("Session not found: projects/p/instances/i/databases/d/sessions/s")
                .is_lost_session()
        );
        let emulated = r#"{"code": 13, "message": "failed to marshal error message"}"#.to_owned();
        assert!(
            ApiError {
                http: 500,
                status: String::new(),
                message: emulated
            }
            .is_lost_session()
        );
        assert!(!error("Table not found: pointsman_canary").is_lost_session());
    }
}
