//! A watch that etcd ends when the member has lost its leader.
//!
//! etcd looks for a missing leader once per election timeout, and ends such watches the third time
//! in a row: 2 to 3 s after the loss by default. That also holds for a watch that was denied its
//! key, so no login is needed.

use std::time::Duration;

use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_config::Access;
use pointsman_io::http::{Request, exchange};
use pointsman_io::{Contact, Net, TrustFiles};
use reqwest::Url;

use super::gateway::{BODY_BYTES_MAX, NO_LEADER, REQUIRE_LEADER};
use crate::holding::StreamEnd;

/// A watch is renewed after this long, because a firewall may have dropped the silent connection.
const LIFETIME: Duration = Duration::from_secs(300);
/// A watch that ends sooner was not accepted.
const LIFETIME_MIN: Duration = Duration::from_secs(1);
/// The key is "health" in base64. The filters suppress all events.
const BODY: &str = r#"{"create_request":{"key":"aGVhbHRo","filters":["NOPUT","NODELETE"]}}"#;

pub(in crate::cluster) async fn until_leader_lost(
    net: Net,
    access: Access,
    base: Url,
) -> StreamEnd {
    let Ok(url) = base.join("/v3/watch") else {
        return StreamEnd::Refused;
    };

    let trust = TrustFiles {
        ca: access.ca,
        identity: access.identity,
    };
    let request = Request {
        headers: HeaderMap::from_iter([(REQUIRE_LEADER, HeaderValue::from_static("true"))]),
        body: BODY.into(),
        body_bytes_max: BODY_BYTES_MAX,
        ..Request::new(Method::POST, &url, &trust)
    };
    let mut contact = Contact::new(LIFETIME);
    let Ok(answer) = exchange(&mut contact, &net, request).await else {
        return StreamEnd::Broken;
    };

    match answer.status {
        StatusCode::OK if contact.took() < LIFETIME_MIN => StreamEnd::Refused,
        StatusCode::OK if String::from_utf8_lossy(&answer.body).contains(NO_LEADER) => {
            StreamEnd::LeaderLost
        }
        // 200: a member that stops gracefully also ends its watches. 503: the member has no leader
        // right now.
        StatusCode::OK | StatusCode::SERVICE_UNAVAILABLE => StreamEnd::Broken,
        _ => StreamEnd::Refused,
    }
}
