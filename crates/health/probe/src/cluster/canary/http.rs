//! A canary over HTTP: PUT of a timestamp, then a GET that must return it.
//!
//! There is one fixed key, so that values do not pile up. Several sites may share it: the value
//! read may be that of another site, as long as it is no older than the one just written, apart
//! from differences between clocks.

use std::time::Duration;

use hyper::{Method, StatusCode};
use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::{CanaryMethod, CanaryOptions};
use pointsman_io::http::Answer;
use pointsman_io::{Clock, Contact, Failure, Net};
use reqwest::Url;

use super::result::{check_freshness, outcome};
use crate::cluster::api::{Api, excerpt};

/// The answer is the value that was sent, perhaps with some JSON around it.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// By how much the clocks of sites may differ.
const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(60);
const MARK: &str = "pointsman-";

/// Writes the value and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    options: &CanaryOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, options, url, contact).await;
    outcome(contact, done)
}

async fn write_and_read(
    net: &Net,
    options: &CanaryOptions,
    url: &Url,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let api = Api {
        net,
        access: &options.access,
        base: url,
        system: "the store",
        body_bytes_max: BODY_BYTES_MAX,
    };
    let now = Clock.now().wall.as_millisecond();
    let value = format!("{MARK}{now}");
    let body = options.body.replace("{value}", &value);
    let method = match options.method {
        CanaryMethod::Put => Method::PUT,
        CanaryMethod::Post => Method::POST,
    };
    let written = api.send(contact, method, url, body).await?;
    if !written.status.is_success() {
        return judge_error(&api, &written, "the write");
    }

    let mut from = url.clone();
    if let Some(query) = &options.read_query {
        from.set_query(Some(query));
    }

    let read = api.send(contact, Method::GET, &from, String::new()).await?;
    if read.status != StatusCode::OK {
        return judge_error(&api, &read, "the read");
    }

    Ok(compare(
        &api.place(),
        now,
        &String::from_utf8_lossy(&read.body),
    ))
}

/// Judges a status that is no success. A server error is a definite answer: the store could not do
/// it.
fn judge_error(api: &Api<'_>, answer: &Answer, what: &str) -> Result<CanaryFacts, Failure> {
    if answer.status.is_server_error() {
        Ok(CanaryFacts::Failed(format!(
            "{} refuses {what} with {}: {}",
            api.place(),
            answer.status.as_u16(),
            excerpt(answer)
        )))
    } else {
        Err(api.complaint(answer, &excerpt(answer)))
    }
}

fn compare(place: &str, written: i64, read: &str) -> CanaryFacts {
    let digits = read.split(MARK).nth(1).map(|rest| {
        rest.split(|c: char| !c.is_ascii_digit())
            .next()
            .unwrap_or_default()
            .parse::<i64>()
    });
    check_freshness(
        place,
        written,
        digits.and_then(Result::ok),
        CLOCKS_DIFFER_MAX,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_back_must_be_as_new_as_what_was_written() {
        let failed = |read: &str| match compare("kv", 1_700_000_100_000, read) {
            CanaryFacts::Failed(why) => why,
            other => format!("{other:?}"),
        };
        assert_eq!(failed("pointsman-1700000100000"), "Passed");
        assert_eq!(failed(r#"{"value":"pointsman-1700000100001"}"#), "Passed");

        // From another site, whose clock is behind.
        assert_eq!(failed("pointsman-1700000041000"), "Passed");
        assert_eq!(
            failed("pointsman-1700000000000"),
            "kv confirms a write, but a read returns a value that is 100s older"
        );
        for nothing in ["", "[]", "pointsman-", "pointsman-x", "1700000100000"] {
            assert_eq!(
                failed(nothing),
                "kv confirms a write, but a read does not return it",
                "{nothing}"
            );
        }
    }
}
