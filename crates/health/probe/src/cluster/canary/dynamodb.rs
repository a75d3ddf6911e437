//! DynamoDB: a PutItem, then a GetItem with a consistent read, of one item.
//!
//! Each site has an item of its own for each region, because a global table with strong consistency
//! refuses simultaneous writes of one item from two regions. Requests are signed for the region of
//! the endpoint.
//!
//! DynamoDB does not report whether it has a quorum. In a single region, or in a global table with
//! strong consistency (MRSC), the consistent read succeeds only if the region is part of a
//! majority; eventually consistent reads succeed elsewhere, too, and are not used. In a global
//! table with eventual consistency each region writes alone, and the canary shows only that this
//! region can. `DescribeTable` is answered by the control plane and is misleading during outages.

use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::DynamodbOptions;
use pointsman_io::http::{Answer, Request, authority, exchange};
use pointsman_io::sigv4::{Signed, Signer};
use pointsman_io::{Clock, Contact, Failure, Net, TrustFiles, read_secret};
use reqwest::Url;
use serde::Deserialize;
use serde_json::json;

use super::result::{check_freshness, outcome};

/// The answer is one small item.
const BODY_BYTES_MAX: usize = 64 * 1024;
const JSON: &str = "application/x-amz-json-1.0";
/// The attribute with the time of writing.
const AT: &str = "written_at_ms";

/// Writes the item and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    options: &DynamodbOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, options, url, contact).await;
    outcome(contact, done)
}

async fn write_and_read(
    net: &Net,
    options: &DynamodbOptions,
    url: &Url,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let now = Clock.now().wall.as_millisecond();
    let region = options.region(url.host_str().unwrap_or_default());
    let item = format!("pointsman/{}/{region}", options.site);
    let key = json!({ &options.key: { "S": item } });
    let mut item = key.clone();
    item[AT] = json!({ "N": now.to_string() });
    let put = json!({ "TableName": options.table, "Item": item });
    let place = authority(url).map_or_else(|| url.to_string(), |place| place.to_string());
    let written = call(net, options, url, contact, "PutItem", &put.to_string()).await?;
    if written.status != StatusCode::OK {
        return judge_error(&place, &written, "the write");
    }

    let get = json!({ "TableName": options.table, "Key": key, "ConsistentRead": true });
    let read = call(net, options, url, contact, "GetItem", &get.to_string()).await?;
    if read.status != StatusCode::OK {
        return judge_error(&place, &read, "the consistent read");
    }

    let read: Result<Got, _> = serde_json::from_slice(&read.body);
    let at = read.ok().and_then(|got| got.item?.at.n.parse().ok());
    Ok(check_freshness(&place, now, at, contact.budget() / 2))
}

async fn call(
    net: &Net,
    options: &DynamodbOptions,
    url: &Url,
    contact: &mut Contact,
    operation: &str,
    body: &str,
) -> Result<Answer, Failure> {
    let secret = read_secret(&options.secret, contact.deadline()).await?;
    let key_id = read_secret(&options.key_id, contact.deadline()).await?;
    let token = match &options.session_token {
        Some(place) => Some(read_secret(place, contact.deadline()).await?),
        None => None,
    };
    let date = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ").to_string();
    let target = format!("DynamoDB_20120810.{operation}");
    let host = match (url.host_str(), url.port()) {
        (Some(host), Some(port)) => format!("{host}:{port}"),
        (host, _) => host.unwrap_or_default().to_owned(),
    };
    let region = options.region(url.host_str().unwrap_or_default());
    let mut headers = vec![
        ("content-type", JSON),
        ("host", &*host),
        ("x-amz-date", &*date),
    ];
    if let Some(token) = &token {
        headers.push(("x-amz-security-token", token.reveal_line()));
    }

    headers.push(("x-amz-target", &*target));
    let signer = Signer {
        key_id: key_id.reveal_line(),
        secret: &secret,
        region,
        service: "dynamodb",
    };
    let authorization = signer.authorization(&Signed {
        method: "POST",
        path: "/",
        query: "",
        headers: &headers,
        body: body.as_bytes(),
        date: &date,
    });
    let mut map = HeaderMap::new();
    map.insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
    headers.push(("authorization", &*authorization));
    for (name, value) in headers
        .iter()
        .filter(|(name, _)| *name != "host" && *name != "content-type")
    {
        let mut value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
            Failure::unmeasured("a credential cannot be sent in a header".to_owned())
        })?;
        value.set_sensitive(true);
        let name = HeaderName::from_bytes(name.as_bytes()).expect("these are names of headers");
        map.insert(name, value);
    }

    let trust = TrustFiles {
        ca: options.access.ca.clone(),
        identity: options.access.identity.clone(),
    };
    let request = Request {
        headers: map,
        body: body.to_owned().into(),
        body_bytes_max: BODY_BYTES_MAX,
        ..Request::new(Method::POST, url, &trust)
    };
    exchange(contact, net, request).await
}

/// An error: `{"__type":"com.amazonaws.dynamodb.v20120810#ThrottlingException","message":"…"}`
#[derive(Deserialize, Debug, Default)]
#[serde(default)]
struct ApiError {
    #[serde(rename = "__type")]
    kind: String,
    #[serde(alias = "Message")]
    message: String,
}

fn judge_error(place: &str, answer: &Answer, what: &str) -> Result<CanaryFacts, Failure> {
    let error: ApiError = serde_json::from_slice(&answer.body).unwrap_or_default();
    let kind = error.kind.rsplit('#').next().unwrap_or_default();
    let status = answer.status.as_u16();
    let description = format!(
        "{place} refuses {what} with {status} {kind}: {}",
        error.message
    );
    match kind {
        // DynamoDB limits our requests, or another site wrote at the same moment.
        "ProvisionedThroughputExceededException"
        | "ThrottlingException"
        | "RequestLimitExceeded"
        | "LimitExceededException"
        | "ReplicatedWriteConflictException"
        | "TransactionConflictException" => Err(Failure::denied(description)),
        "AccessDeniedException"
        | "UnrecognizedClientException"
        | "IncompleteSignatureException"
        | "InvalidSignatureException"
        | "ExpiredTokenException"
        | "MissingAuthenticationTokenException"
        | "MissingAuthenticationToken"
        | "KMSAccessDeniedException" => Err(Failure::denied(description)),
        _ if matches!(status, 401 | 403 | 429) => Err(Failure::denied(description)),
        _ if answer.status.is_server_error() => Ok(CanaryFacts::Failed(description)),
        _ => Err(Failure::malformed(description)),
    }
}

#[derive(Deserialize, Debug)]
struct Got {
    #[serde(rename = "Item")]
    item: Option<Item>,
}

#[derive(Deserialize, Debug)]
struct Item {
    #[serde(rename = "written_at_ms")]
    at: Number,
}

#[derive(Deserialize, Debug)]
struct Number {
    #[serde(rename = "N")]
    n: String,
}

#[cfg(test)]
mod tests {
    use pointsman_io::FailureClass;

    use super::*;

    fn refused(status: u16, kind: &str) -> Result<CanaryFacts, FailureClass> {
        let body =
            format!(r#"{{"__type":"com.amazonaws.dynamodb.v20120810#{kind}","message":"m"}}"#);
        let answer = Answer {
            status: StatusCode::from_u16(status).unwrap(),
            headers: HeaderMap::new(),
            body: body.into(),
            cut: false,
        };
        judge_error("ddb", &answer, "the write").map_err(|failure| failure.class)
    }

    /// According to AWS's documentation of errors ("Error handling with DynamoDB").
    #[test]
    fn only_the_servers_own_trouble_is_a_failure() {
        for (status, kind) in [(500, "InternalServerError"), (503, "ServiceUnavailable")] {
            let description = format!("ddb refuses the write with {status} {kind}: m");
            assert_eq!(refused(status, kind), Ok(CanaryFacts::Failed(description)));
        }

        for kind in [
            "ProvisionedThroughputExceededException",
            "ThrottlingException",
            "RequestLimitExceeded",
            "ReplicatedWriteConflictException",
            "AccessDeniedException",
            "UnrecognizedClientException",
            "ExpiredTokenException",
        ] {
            assert_eq!(refused(400, kind), Err(FailureClass::Denied), "{kind}");
        }

        assert_eq!(
            refused(400, "ResourceNotFoundException"),
            Err(FailureClass::Malformed)
        );
        assert_eq!(
            refused(400, "ValidationException"),
            Err(FailureClass::Malformed)
        );
    }
}
