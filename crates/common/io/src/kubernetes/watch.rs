//! Lists objects in pages, and follows their changes
//! (<https://kubernetes.io/docs/reference/using-api/api-concepts/#efficient-detection-of-changes>).
//!
//! Objects are passed on as JSON text, so that one which cannot be parsed does not hide the others.

use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use pointsman_config::Kubernetes;
use reqwest::Url;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

use super::{ApiError, BODY_BYTES_MAX, Call, call};
use crate::kube_access::throttle::Lane;
use crate::{Clock, Contact, Failure, Net};

const PAGE_OBJECTS: usize = 500;
const PAGE_TIME_MAX: Duration = Duration::from_secs(30);
/// The server is asked to end a watch after this time. That is its only sign of life while nothing
/// changes.
const WATCH_TIME: Duration = Duration::from_secs(30);
/// A server that has not ended a watch this much later is silent.
const WATCH_GRACE: Duration = Duration::from_secs(10);

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    resource_version: String,
    r#continue: String,
}

#[derive(Deserialize)]
struct Page<'a> {
    metadata: Metadata,
    #[serde(borrow)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
struct Event<'a> {
    r#type: EventKind,
    #[serde(borrow)]
    object: &'a RawValue,
}

#[derive(Deserialize, PartialEq, Eq)]
#[serde(rename_all = "UPPERCASE")]
enum EventKind {
    Added,
    Modified,
    Deleted,
    Bookmark,
    Error,
}

/// An object, or the status in an error event.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Head {
    metadata: Metadata,
    code: u16,
    message: String,
    details: serde_json::Value,
}

fn with_query(path: &str, pairs: &[(&str, &str)]) -> String {
    let url = Url::parse_with_params("http://host/", pairs).expect("the URL is a constant");
    format!("{path}?{}", url.query().unwrap_or_default())
}

fn invalid(path: &str) -> ApiError {
    Failure::malformed(format!(
        "the response for {path} is not that of a Kubernetes API"
    ))
    .into()
}

/// Passes all objects at a path to `each`. Returns the version to [`watch`] from.
///
/// # Errors
/// See [`ApiError`]. The objects that were passed on are then incomplete.
pub async fn list(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    each: &mut (dyn FnMut(&str) + Send),
) -> Result<String, ApiError> {
    let mut limit = PAGE_OBJECTS;
    let mut next = String::new();
    loop {
        let query = with_query(path, &[("limit", &limit.to_string()), ("continue", &next)]);
        let body = match call(
            net,
            cluster,
            Call::get(&query),
            &mut Contact::new(PAGE_TIME_MAX),
        )
        .await
        {
            Err(why) if why.is(StatusCode::PAYLOAD_TOO_LARGE) && limit > 1 => {
                limit = limit.div_ceil(4);
                continue;
            }
            result => result?,
        };

        let page: Page<'_> = serde_json::from_slice(&body).map_err(|_| invalid(path))?;
        if page.metadata.resource_version.is_empty() {
            return Err(invalid(path));
        }

        page.items
            .iter()
            .flatten()
            .for_each(|item| each(item.get()));
        if page.metadata.r#continue.is_empty() {
            return Ok(page.metadata.resource_version);
        }

        next = page.metadata.r#continue;
    }
}

/// Passes each object that has changed after `version` to `each`, with whether it was deleted,
/// until the server ends the watch. The next call continues from the new `version`.
///
/// # Errors
/// See [`ApiError`]. Status 410 means that the version is too old, and the objects must be listed
/// again.
pub async fn watch(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    version: &mut String,
    each: &mut (dyn FnMut(&str, bool) + Send),
) -> Result<(), ApiError> {
    let seconds = WATCH_TIME.as_secs().to_string();
    let query = with_query(
        path,
        &[
            ("watch", "1"),
            ("allowWatchBookmarks", "true"),
            ("timeoutSeconds", &seconds),
            ("resourceVersion", version),
        ],
    );
    let (sink, mut chunks) = mpsc::channel::<Bytes>(4);
    let request = Call {
        method: Method::GET,
        path: &query,
        body: None,
        sink: Some(sink),
    };

    // A slow credential plugin must not use up the watch's time.
    let api = net
        .kubernetes
        .of(cluster)
        .api(cluster, Clock.deadline(PAGE_TIME_MAX))
        .await?;
    let delay = |seconds| {
        net.kubernetes_throttle
            .delay(Lane::of(&api.server, &Method::GET, path), seconds);
    };
    let mut contact = Contact::new(WATCH_TIME + WATCH_GRACE);
    let read = async {
        let mut line = Vec::new();
        while let Some(chunk) = chunks.recv().await {
            for part in chunk.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if line.len() > BODY_BYTES_MAX {
                    return Err(invalid(path));
                }
                if line.ends_with(b"\n") {
                    pass_on(&std::mem::take(&mut line), version, each, &delay)
                        .ok_or_else(|| invalid(path))??;
                }
            }
        }

        Ok(())
    };

    tokio::try_join!(call(net, cluster, request, &mut contact), read).map(drop)
}

/// `None` if the line is not an event. `delay` is given the seconds that an error with status 429
/// asks for.
fn pass_on(
    line: &[u8],
    version: &mut String,
    each: &mut (dyn FnMut(&str, bool) + Send),
    delay: &dyn Fn(Option<u64>),
) -> Option<Result<(), ApiError>> {
    let event: Event<'_> = serde_json::from_slice(line).ok()?;
    let head: Head = serde_json::from_str(event.object.get()).ok()?;
    match event.r#type {
        EventKind::Error => {
            if head.code == StatusCode::TOO_MANY_REQUESTS {
                delay(head.details["retryAfterSeconds"].as_u64());
            }
            return Some(Err(ApiError::Refused {
                status: head.code,
                description: head.message,
            }));
        }
        EventKind::Bookmark => {}
        kind => each(event.object.get(), kind == EventKind::Deleted),
    }

    // Without a version the next watch would begin at the present, and miss deletions.
    *version = Some(head.metadata.resource_version).filter(|version| !version.is_empty())?;
    Some(Ok(()))
}
