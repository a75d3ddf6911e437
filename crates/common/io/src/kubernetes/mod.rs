//! A minimal client for the Kubernetes API: it reads, lists and watches objects, and patches their
//! fields.

mod watch;

pub use crate::kube_access::api::Api;
pub use watch::{list, watch};

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Method, StatusCode};
use pointsman_base::SecretRef;
use pointsman_config::Kubernetes;
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::mpsc;

use super::http::{Request, exchange};
use super::{Close, Contact, Deadline, Failure, Net, TrustFiles};
use crate::kube_access::config;
use crate::kube_access::throttle::Lane;

/// How long a request waits for a server that answers 429. After that it fails, so that the delay
/// is reported.
const THROTTLED_MAX: Duration = Duration::from_secs(5);
/// Largest answer that is read: a list of some thousand objects.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Timeout of one request, so that a request that hangs leaves time for others.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);
/// The field manager that the API server records for each field that we change.
const MANAGER: &str = "pointsman";

/// Why a request to the API failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ApiError {
    /// The API server does not respond, or the credentials cannot be loaded.
    #[error("{0}")]
    Unreachable(#[from] Failure),
    /// The API server refused the request.
    #[error("{description}")]
    Refused {
        /// The status code of the answer.
        status: u16,
        /// The reason, for people.
        description: String,
    },
}

impl ApiError {
    /// Whether the API server refused the request with this status code.
    pub fn is(&self, code: StatusCode) -> bool {
        matches!(self, Self::Refused { status, .. } if *status == code.as_u16())
    }
}

/// The body of an error response.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Status {
    message: String,
}

/// A request to the API.
#[derive(Clone)]
struct Call<'a> {
    method: Method,
    path: &'a str,
    body: Option<&'a Value>,
    /// See [`Request::sink`].
    sink: Option<mpsc::Sender<Bytes>>,
}

impl<'a> Call<'a> {
    fn get(path: &'a str) -> Self {
        Self {
            method: Method::GET,
            path,
            body: None,
            sink: None,
        }
    }

    fn with_body(method: Method, path: &'a str, body: &'a Value) -> Self {
        Self {
            method,
            path,
            body: Some(body),
            sink: None,
        }
    }
}

impl Api {
    /// Loads credentials from a context of a kubeconfig file (`None`: the current context), or
    /// without a file from the service account of this pod.
    ///
    /// # Errors
    /// The kubeconfig, or a file that it names, cannot be read.
    pub async fn open(
        kubeconfig: Option<&SecretRef>,
        context: Option<&str>,
        deadline: Deadline,
    ) -> Result<Self, Failure> {
        config::load(kubeconfig, context, &mut None, deadline).await
    }

    /// Reads an object or a list.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub async fn get(&self, net: &Net, path: &str, deadline: Deadline) -> Result<Value, ApiError> {
        self.parse(
            &self
                .send(net, Call::get(path), &mut contact(deadline))
                .await?,
        )
    }

    /// Patches fields of an object (RFC 7396). With `try_only` the request is a dry run.
    ///
    /// # Errors
    /// See [`ApiError`]. Status 409 means that the object's `resourceVersion` differs from the one
    /// in `change`.
    pub async fn merge(
        &self,
        net: &Net,
        path: &str,
        change: &Value,
        try_only: bool,
        deadline: Deadline,
    ) -> Result<Value, ApiError> {
        let dry = if try_only { "&dryRun=All" } else { "" };
        let path = format!("{path}?fieldManager={MANAGER}{dry}");
        self.parse(
            &self
                .send(
                    net,
                    Call::with_body(Method::PATCH, &path, change),
                    &mut contact(deadline),
                )
                .await?,
        )
    }

    fn parse(&self, body: &[u8]) -> Result<Value, ApiError> {
        let host = self.server.host_str().unwrap_or_default();
        let invalid =
            |_| Failure::malformed(format!("{host} does not answer like Kubernetes")).into();
        serde_json::from_slice(body).map_err(invalid)
    }

    /// Sends a request no sooner than the server has asked for, and again if it answers 429.
    async fn send(
        &self,
        net: &Net,
        call: Call<'_>,
        contact: &mut Contact,
    ) -> Result<Bytes, ApiError> {
        let lane = Lane::of(&self.server, &call.method, call.path);
        let patience = contact.deadline().within(THROTTLED_MAX);
        let mut refusal = None;
        loop {
            if let Some(delay) = net.kubernetes_throttle.left(&lane) {
                if delay >= patience.left() {
                    return Err(refusal.unwrap_or_else(|| ApiError::Refused {
                        status: StatusCode::TOO_MANY_REQUESTS.as_u16(),
                        description:
                            "the API server has answered 429, and its Retry-After has not passed"
                                .to_owned(),
                    }));
                }
                tokio::time::sleep(delay).await;
            }
            match Box::pin(self.send_once(net, call.clone(), contact)).await {
                Err(why) if why.is(StatusCode::TOO_MANY_REQUESTS) => refusal = Some(why),
                result => return result,
            }
        }
    }

    async fn send_once(
        &self,
        net: &Net,
        call: Call<'_>,
        contact: &mut Contact,
    ) -> Result<Bytes, ApiError> {
        let Call {
            method,
            path,
            body: change,
            sink,
        } = call;
        let base = self.server.as_str().trim_end_matches('/');
        let url = Url::parse(&format!("{base}{path}"))
            .map_err(|_| Failure::unmeasured(format!("{base}{path} is not a valid URL")))?;
        let mut headers = self.headers.clone();
        headers.insert(ACCEPT, HeaderValue::from_static("application/json"));
        if change.is_some() {
            let kind = if method == Method::PATCH {
                "application/merge-patch+json"
            } else {
                "application/json"
            };
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        }

        let files = TrustFiles::default();
        let request = Request {
            headers,
            connect: self.connect.as_ref(),
            body: change.map(ToString::to_string).unwrap_or_default().into(),
            body_bytes_max: BODY_BYTES_MAX,
            sink,
            own_trust: Some(Arc::clone(&self.trust)),
            close: Close::Gracefully,
            ..Request::new(method.clone(), &url, &files)
        };
        let answer = exchange(contact, net, request).await?;
        let host = url.host_str().unwrap_or_default();
        if answer.status == StatusCode::TOO_MANY_REQUESTS {
            let seconds = answer
                .headers
                .get(RETRY_AFTER)
                .and_then(|it| it.to_str().ok()?.trim().parse().ok());
            net.kubernetes_throttle
                .delay(Lane::of(&self.server, &method, path), seconds);
        }

        if answer.cut {
            let description = format!(
                "the answer of {host} is larger than {} MiB",
                BODY_BYTES_MAX >> 20
            );
            return Err(ApiError::Refused {
                status: StatusCode::PAYLOAD_TOO_LARGE.as_u16(),
                description,
            });
        }

        if answer.status.is_success() {
            return Ok(answer.body);
        }

        let reported: Status = serde_json::from_slice(&answer.body).unwrap_or_default();
        let status = answer.status.as_u16();
        let description = match reported.message.as_str() {
            "" => format!("{host} answers {status}"),
            message => message.to_owned(),
        };
        Err(ApiError::Refused {
            status,
            description,
        })
    }
}

fn contact(deadline: Deadline) -> Contact {
    Contact::new(deadline.left().min(REQUEST_TIME_MAX))
}

/// Reads an object or a list from a cluster.
///
/// # Errors
/// See [`ApiError`].
pub async fn read(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    contact: &mut Contact,
) -> Result<Value, ApiError> {
    let (api, body) = call_with_access(net, cluster, Call::get(path), contact).await?;
    api.parse(&body)
}

/// Patches fields of an object in a cluster (RFC 7396).
///
/// # Errors
/// As for [`Api::merge`].
pub async fn patch(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    change: &Value,
) -> Result<(), ApiError> {
    let path = format!("{path}?fieldManager={MANAGER}");
    let request = Call::with_body(Method::PATCH, &path, change);
    call(net, cluster, request, &mut Contact::new(REQUEST_TIME_MAX))
        .await
        .map(drop)
}

/// Like [`patch`], within a deadline. With `try_only` the request is a dry run.
///
/// # Errors
/// See [`ApiError`].
pub async fn merge(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    change: &Value,
    try_only: bool,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let dry = if try_only { "&dryRun=All" } else { "" };
    let path = format!("{path}?fieldManager={MANAGER}{dry}");
    call(
        net,
        cluster,
        Call::with_body(Method::PATCH, &path, change),
        &mut contact(deadline),
    )
    .await
    .map(drop)
}

/// Creates an object in a cluster.
///
/// # Errors
/// See [`ApiError`].
pub async fn create(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    object: &Value,
) -> Result<(), ApiError> {
    let request = Call::with_body(Method::POST, path, object);
    call(net, cluster, request, &mut Contact::new(REQUEST_TIME_MAX))
        .await
        .map(drop)
}

async fn call(
    net: &Net,
    cluster: &Kubernetes,
    request: Call<'_>,
    contact: &mut Contact,
) -> Result<Bytes, ApiError> {
    Ok(Box::pin(call_with_access(net, cluster, request, contact))
        .await?
        .1)
}

/// Sends a request with the cached credentials, and returns them with the body.
async fn call_with_access(
    net: &Net,
    cluster: &Kubernetes,
    request: Call<'_>,
    contact: &mut Contact,
) -> Result<(Arc<Api>, Bytes), ApiError> {
    let access = net.kubernetes.of(cluster);
    let mut may_repeat = true;
    loop {
        let api = access.api(cluster, contact.deadline()).await?;
        match api.send(net, request.clone(), contact).await {
            // The token was revoked, or had no known expiry.
            Err(why) if why.is(StatusCode::UNAUTHORIZED) && may_repeat && access.refused(&api) => {
                may_repeat = false;
            }
            result => return Ok((api, result?)),
        }
    }
}
