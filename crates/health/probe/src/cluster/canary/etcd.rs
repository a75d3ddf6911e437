//! A canary in etcd: a put, then a linearizable read of the value. It detects what the reads of the
//! `etcd` check cannot: a member that is out of space (`NOSPACE`) and accepts no writes.

use std::time::Duration;

use hyper::StatusCode;
use pointsman_base::{base64, from_base64};
use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::EtcdCanary;
use pointsman_io::{Clock, Contact, Failure, Net};
use reqwest::Url;
use serde::Deserialize;
use serde_json::json;

use super::result::{check_freshness, outcome};
use crate::cluster::etcd::gateway::{api, complaint, gateway_error};
use crate::cluster::etcd::user;

/// Writes the value and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    canary: &EtcdCanary,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, canary, url, contact).await;
    outcome(contact, done)
}

#[derive(Deserialize)]
struct Range {
    #[serde(default)]
    kvs: Vec<Pair>,
}

#[derive(Deserialize)]
struct Pair {
    value: String,
}

async fn write_and_read(
    net: &Net,
    canary: &EtcdCanary,
    url: &Url,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let api = api(net, &canary.options, url);
    let now = Clock.now().wall.as_millisecond();
    let key = base64(&canary.key);
    let put = json!({ "key": key, "value": base64(now.to_string()) }).to_string();
    let range = json!({ "key": key, "limit": 1 }).to_string();
    let mut read = None;
    for (path, body, what) in [
        ("/v3/kv/put", put, "the write"),
        ("/v3/kv/range", range, "the read"),
    ] {
        let answer = user::post(
            &api,
            canary.options.user.as_ref(),
            &[],
            contact,
            path,
            &body,
        )
        .await?;
        if answer.status != StatusCode::OK {
            return match gateway_error(&answer) {
                Some(error) if error.is_no_quorum() || error.is_out_of_space() => {
                    Ok(CanaryFacts::Failed(format!(
                        "{} refuses {what}: {}",
                        api.place(),
                        error.message
                    )))
                }
                _ => Err(complaint(&api, &answer)),
            };
        }

        let range: Range = api.parse(&answer)?;
        read = range
            .kvs
            .first()
            .and_then(|pair| plain(&pair.value)?.parse().ok());
    }

    Ok(check_freshness(
        &api.place(),
        now,
        read,
        contact.budget() / 2,
    ))
}

fn plain(base64: &str) -> Option<String> {
    String::from_utf8(from_base64(base64)?).ok()
}
