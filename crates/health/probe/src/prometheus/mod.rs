//! Queries a Prometheus server for the value of an expression and compares it with a bound.
//!
//! `POST /api/v1/query` (Prometheus, "HTTP API", instant queries). The server is not the target: if
//! it cannot answer, the check is unknown, never failed. An empty result is not necessarily a
//! failure either: a target that was removed, a renamed rule and a typo look the same, so the
//! operator configures what it means.

mod freshness;
pub(super) mod load;
mod selectors;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_base::show_span;
use pointsman_check::Finding;
use pointsman_config::{Access, Beyond, NoData, PrometheusCheck, SeriesRule};
use pointsman_io::http::{Answer, Request, exchange};
use pointsman_io::{Clock, Contact, Net, TrustFiles};
use reqwest::Url;
use serde::Deserialize;

use self::freshness::outdated;
use super::cluster::credential_header;

/// Bytes of an answer that are read.
const BODY_BYTES_MAX: usize = 1024 * 1024;
/// Characters of an error or a warning that are shown.
const EXCERPT_CHARS_MAX: usize = 160;
/// Labels of a series that are shown.
const LABELS_MAX: usize = 6;

/// Prometheus evaluates a query when it is asked, so an older answer comes from somewhere else,
/// such as a cache.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(60);

pub(super) async fn probe(net: &Net, check: &PrometheusCheck, contact: &mut Contact) -> Finding {
    examine(net, check, contact)
        .await
        .unwrap_or_else(Finding::Unknown)
}

/// Judges the value; an error means that there is none to judge.
async fn examine(
    net: &Net,
    check: &PrometheusCheck,
    contact: &mut Contact,
) -> Result<Finding, String> {
    let server = Server {
        url: &check.url,
        access: &check.access,
    };
    let found = read(
        &ask(net, server, &check.query, contact).await?,
        check.stale_after,
        now(),
    )?;
    let question = check
        .stale_after
        .and_then(|bound| outdated(&check.query, &found.labels(), bound));
    let Some(question) = question else {
        return judge(check, found);
    };

    // If this second query is refused, that says nothing about the target and does not invalidate
    // the first answer.
    let old = read(
        &ask(net, server, &question, contact).await?,
        check.stale_after,
        now(),
    );
    judge(
        check,
        found.without(old, check.stale_after.unwrap_or_default())?,
    )
}

fn now() -> f64 {
    Clock.now().wall.as_millisecond() as f64 / 1000.0
}

/// A Prometheus server, and how to log in to it.
#[derive(Clone, Copy)]
struct Server<'a> {
    url: &'a Url,
    access: &'a Access,
}

async fn ask(
    net: &Net,
    server: Server<'_>,
    query: &str,
    contact: &mut Contact,
) -> Result<Answer, String> {
    let mut url = server.url.clone();
    let path = format!("{}/api/v1/query", url.path().trim_end_matches('/'));
    url.set_path(&path);
    let mut headers = HeaderMap::new();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("application/x-www-form-urlencoded"),
    );
    if let Some(credential) = &server.access.credential {
        let (name, value) = credential_header(credential, contact)
            .await
            .map_err(|failure| failure.description)?;
        debug_assert_eq!(name, AUTHORIZATION);
        headers.insert(name, value);
    }

    let trust = TrustFiles {
        ca: server.access.ca.clone(),
        identity: server.access.identity.clone(),
    };
    let body = format!("query={}", form_encoded(query));
    let request = Request {
        headers,
        body: body.into(),
        body_bytes_max: BODY_BYTES_MAX,
        ..Request::new(Method::POST, &url, &trust)
    };
    contact.note("request", || format!("POST {url} for {query}"));
    let answer = exchange(contact, net, request)
        .await
        .map_err(|failure| failure.description)?;
    contact.note("answer", || {
        let beginning = pointsman_config::shown(&answer.body);
        format!(
            "status {}, {} bytes: {beginning}",
            answer.status,
            answer.body.len()
        )
    });
    Ok(answer)
}

/// Encodes a value for `application/x-www-form-urlencoded` (WHATWG URL §5.2).
pub(super) fn form_encoded(text: &str) -> String {
    pointsman_base::percent_encoded(text, b"*")
}

#[derive(Deserialize)]
struct Body {
    status: String,
    data: Option<Data>,
    error: Option<String>,
    #[serde(default)]
    warnings: Vec<String>,
    /// VictoriaMetrics reports missing data in this way.
    #[serde(default, rename = "isPartial")]
    is_partial: bool,
}

#[derive(Deserialize)]
struct Data {
    #[serde(rename = "resultType")]
    kind: String,
    result: serde_json::Value,
}

#[derive(Deserialize)]
struct Series {
    metric: BTreeMap<String, String>,
    /// Absent for a native histogram, which has no single value.
    value: Option<(f64, String)>,
}

/// The result of a query.
struct Found {
    series: Vec<Series>,
    /// Further remarks for people, each starting with a semicolon.
    note: String,
    /// Why some data may be missing.
    partial: Option<String>,
}

impl Found {
    /// Names of the labels that its series have.
    fn labels(&self) -> BTreeSet<&str> {
        let names = self.series.iter().flat_map(|series| series.metric.keys());
        names
            .map(String::as_str)
            .filter(|name| *name != "__name__")
            .collect()
    }

    /// Removes series that rest on old samples alone; an error means that no others are left.
    fn without(mut self, old: Result<Self, String>, bound: Duration) -> Result<Self, String> {
        let old = match old {
            Ok(old) => old.series,
            Err(why) => {
                self.note += &format!("; cannot query the age of its samples: {why}");
                return Ok(self);
            }
        };

        let before = self.series.len();
        let speaks_of = |old: &Series, series: &Series| {
            old.metric
                .iter()
                .all(|(name, value)| series.metric.get(name) == Some(value))
        };
        self.series
            .retain(|series| !old.iter().any(|old| speaks_of(old, series)));
        let left = self.series.len();
        let bound = show_span(bound);
        if left == 0 && !old.is_empty() {
            return Err(format!(
                "no sample is newer than {bound} (`stale_after`): its target is gone, or is \
                 scraped less often"
            ));
        }

        if left < before {
            self.note += &format!(
                "; {} of {before} series have no sample newer than {bound}",
                before - left
            );
        }

        Ok(self)
    }
}

/// Reads an answer; the error says what is wrong with it.
fn read(answer: &Answer, stale_after: Option<Duration>, now: f64) -> Result<Found, String> {
    let status = answer.status.as_u16();
    let body = serde_json::from_slice::<Body>(&answer.body).map_err(|_| {
        match (answer.cut, answer.status) {
            (true, _) => {
                format!("more than {BODY_BYTES_MAX} bytes of series: aggregate in the query")
            }
            (_, StatusCode::OK) => "the answer is not Prometheus's".to_owned(),
            (_, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                format!("status {status}: Prometheus refuses the credential, or requires one")
            }
            _ => format!("status {status}, which is not Prometheus's answer"),
        }
    })?;
    if body.status != "success" {
        let why = excerpt(&body.error.unwrap_or_default());
        return Err(format!(
            "Prometheus refuses the query (status {status}): {why}"
        ));
    }

    let Data { kind, result } = body.data.ok_or("the answer has no data")?;
    let series = match kind.as_str() {
        "vector" => serde_json::from_value::<Vec<Series>>(result),
        "scalar" => serde_json::from_value(result).map(|value| {
            vec![Series {
                metric: BTreeMap::default(),
                value: Some(value),
            }]
        }),
        "matrix" => return Err("the query gives ranges, not values".to_owned()),
        _ => return Err("the query gives a text, not a value".to_owned()),
    };

    let series = series.map_err(|_| "the answer is not Prometheus's")?;
    let bound = stale_after.unwrap_or(ANSWER_AGE_MAX);
    if let Some(age) = series
        .iter()
        .filter_map(|series| Some(now - series.value.as_ref()?.0))
        .reduce(f64::max)
        && age > bound.as_secs_f64()
    {
        let age = show_span(Duration::from_secs(age as u64));
        return Err(format!(
            "the answer is {age} old, wanted {} at most",
            show_span(bound)
        ));
    }

    let note = body.warnings.first().map_or(String::new(), |description| {
        format!("; warning: {}", excerpt(description))
    });

    // Warnings about the query itself have this prefix. The others come from a store that has
    // failed.
    let of_store = body
        .warnings
        .iter()
        .find(|description| !description.starts_with("PromQL "));
    let partial = of_store
        .map(|description| excerpt(description))
        .or(body.is_partial.then(|| "a store is missing".to_owned()));
    Ok(Found {
        series,
        note,
        partial,
    })
}

/// Compares the values with the bound; an error means that a value is unreadable or that the result
/// is unknown.
fn judge(check: &PrometheusCheck, Found { series, note, .. }: Found) -> Result<Finding, String> {
    let mut values = Vec::new();
    for one in &series {
        let Some((_, text)) = &one.value else {
            continue;
        };

        let value = text
            .parse::<f64>()
            .map_err(|_| format!("`{}` is not a value", excerpt(text)))?;

        // NaN, as from a division by zero, is not a value.
        if !value.is_nan() {
            values.push((value, one));
        }
    }

    let finding = |failed: bool, description: String| {
        if failed {
            Finding::Fail(description + &note)
        } else {
            Finding::Pass(description + &note)
        }
    };

    let order = |a: f64, b: f64| match check.beyond {
        Beyond::Above(_) => a > b,
        Beyond::Below(_) => a < b,
    };
    let worst = values
        .iter()
        .copied()
        .reduce(|a, b| if order(b.0, a.0) { b } else { a });
    let Some((worst, at)) = worst else {
        let description = "the query has no result".to_owned();
        return match check.no_data {
            NoData::Unknown => Err(description + &note),
            NoData::Pass => Ok(finding(false, description)),
            NoData::Fail => Ok(finding(true, description)),
        };
    };

    let (bound, beyond_word, within_word) = match check.beyond {
        Beyond::Above(bound) => (bound, "above", "not above"),
        Beyond::Below(bound) => (bound, "below", "not below"),
    };
    let beyond = values
        .iter()
        .filter(|(value, _)| order(*value, bound))
        .count();
    let failed = match check.series {
        SeriesRule::Any => beyond > 0,
        SeriesRule::All => beyond == values.len(),
    };
    let relation = if order(worst, bound) {
        beyond_word
    } else {
        within_word
    };
    let of = match values.len() {
        1 => String::new(),
        count => format!(
            " ({beyond} of {count} series are {beyond_word}; the worst: {})",
            labels(at)
        ),
    };

    Ok(finding(
        failed,
        format!("{worst} is {relation} {bound}{of}"),
    ))
}

fn labels(series: &Series) -> String {
    let labels = series
        .metric
        .iter()
        .filter(|(name, _)| *name != "__name__")
        .take(LABELS_MAX);
    let labels: Vec<_> = labels
        .map(|(name, value)| format!("{name}={}", excerpt(value)))
        .collect();
    format!("{{{}}}", labels.join(", "))
}

fn excerpt(text: &str) -> String {
    text.chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .take(EXCERPT_CHARS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(beyond: Beyond, series: SeriesRule, no_data: NoData) -> PrometheusCheck {
        PrometheusCheck {
            url: "http://127.0.0.1:9090/".parse().unwrap(),
            query: "up".to_owned(),
            beyond,
            series,
            no_data,
            stale_after: None,
            access: Access::default(),
        }
    }

    fn answer(status: u16, body: &str) -> Answer {
        Answer {
            status: StatusCode::from_u16(status).unwrap(),
            headers: HeaderMap::new(),
            body: body.to_owned().into(),
            cut: false,
        }
    }

    fn messages(
        beyond: Beyond,
        series: SeriesRule,
        no_data: NoData,
        status: u16,
        body: &str,
    ) -> String {
        let check = check(beyond, series, no_data);
        let found = read(&answer(status, body), check.stale_after, 1000.0);
        let finding = found
            .and_then(|found| judge(&check, found))
            .unwrap_or_else(Finding::Unknown);
        format!("{}: {}", finding.as_str(), finding.describe())
    }

    fn vector(values: &[&str]) -> String {
        let series = values.iter().enumerate().map(|(n, value)| {
            format!(r#"{{"metric":{{"__name__":"x","i":"{n}"}},"value":[999.5,"{value}"]}}"#)
        });
        let series: Vec<_> = series.collect();
        format!(
            r#"{{"status":"success","data":{{"resultType":"vector","result":[{}]}}}}"#,
            series.join(",")
        )
    }

    const ABOVE: Beyond = Beyond::Above(0.5);

    #[test]
    fn one_series_or_all_of_them() {
        let any = |values: &[&str]| {
            messages(
                ABOVE,
                SeriesRule::Any,
                NoData::Unknown,
                200,
                &vector(values),
            )
        };

        assert_eq!(any(&["0.25"]), "pass: 0.25 is not above 0.5");
        assert_eq!(any(&["0.5"]), "pass: 0.5 is not above 0.5");
        assert_eq!(any(&["0.75"]), "fail: 0.75 is above 0.5");
        assert_eq!(any(&["+Inf"]), "fail: inf is above 0.5");
        assert_eq!(
            any(&["0.1", "0.9", "0.6"]),
            "fail: 0.9 is above 0.5 (2 of 3 series are above; the worst: {i=1})"
        );
        let all = |values: &[&str]| {
            messages(
                ABOVE,
                SeriesRule::All,
                NoData::Unknown,
                200,
                &vector(values),
            )
        };

        assert!(
            all(&["0.1", "0.9"]).starts_with("pass: 0.9 is above 0.5 (1 of 2 series"),
            "{}",
            all(&["0.1"])
        );
        assert!(all(&["0.6", "0.9"]).starts_with("fail: "));
        let below = |value| {
            messages(
                Beyond::Below(3.0),
                SeriesRule::Any,
                NoData::Unknown,
                200,
                &vector(&[value]),
            )
        };

        assert_eq!(
            (below("2"), below("3")),
            ("fail: 2 is below 3".into(), "pass: 3 is not below 3".into())
        );
    }

    #[test]
    fn no_data_means_what_the_operator_says() {
        let none = |no_data| messages(ABOVE, SeriesRule::Any, no_data, 200, &vector(&[]));
        assert_eq!(none(NoData::Unknown), "unknown: the query has no result");
        assert_eq!(none(NoData::Pass), "pass: the query has no result");
        assert_eq!(none(NoData::Fail), "fail: the query has no result");
        let nan = messages(
            ABOVE,
            SeriesRule::Any,
            NoData::Unknown,
            200,
            &vector(&["NaN"]),
        );
        assert_eq!(nan, "unknown: the query has no result");
    }

    #[test]
    fn whatever_is_wrong_with_prometheus_is_no_failure_of_the_target() {
        let ask = |status, body: &str| messages(ABOVE, SeriesRule::Any, NoData::Fail, status, body);
        for (status, body, description) in [
            (401, "Unauthorized", "refuses the credential"),
            (502, "<html>", "status 502"),
            (200, "<html>", "not Prometheus's"),
            (
                400,
                r#"{"status":"error","errorType":"bad_data","error":"parse error: no"}"#,
                "parse error: no",
            ),
            (
                503,
                r#"{"status":"error","errorType":"timeout","error":"query timed out"}"#,
                "timed out",
            ),
            (
                200,
                r#"{"status":"success","data":{"resultType":"string","result":[1,"x"]}}"#,
                "a text",
            ),
            (
                200,
                r#"{"status":"success","data":{"resultType":"matrix","result":[]}}"#,
                "ranges",
            ),
            (200, r#"{"status":"success"}"#, "no data"),
            (
                200,
                r#"{"status":"success","data":{"resultType":"scalar","result":[900,"9"]}}"#,
                "100s old|1m40s old",
            ),
        ] {
            let messages = ask(status, body);
            assert!(messages.starts_with("unknown: "), "{body}: {messages}");
            assert!(
                description
                    .split('|')
                    .any(|description| messages.contains(description)),
                "{body}: {messages}"
            );
        }

        let warned = r#"{"status":"success","warnings":["a store is gone"],"data":{"resultType":"scalar","result":[1000,"9"]}}"#;
        assert_eq!(
            ask(200, warned),
            "fail: 9 is above 0.5; warning: a store is gone"
        );
    }

    #[test]
    fn series_that_have_ended_do_not_count() {
        let any = check(ABOVE, SeriesRule::Any, NoData::Fail);
        let read = |body: &str| read(&answer(200, body), any.stale_after, 1000.0);
        let messages = |values: &[&str], old: Result<Found, String>| {
            let found = read(&vector(values))
                .unwrap()
                .without(old, Duration::from_secs(10));
            let finding = found
                .and_then(|found| judge(&any, found))
                .unwrap_or_else(Finding::Unknown);
            format!("{}: {}", finding.as_str(), finding.describe())
        };

        let old = |metrics: &str| {
            read(&format!(
                r#"{{"status":"success","data":{{"resultType":"vector","result":[{metrics}]}}}}"#
            ))
        };
        let second = r#"{"metric":{"i":"1"},"value":[1000,"1"]}"#;
        let all = r#"{"metric":{},"value":[1000,"1"]}"#;
        assert_eq!(
            messages(&["0.1", "0.9"], old("")),
            "fail: 0.9 is above 0.5 (1 of 2 series are above; the worst: {i=1})"
        );
        assert_eq!(
            messages(&["0.1", "0.9"], old(second)),
            "pass: 0.1 is not above 0.5; 1 of 2 series have no sample newer than 10s"
        );
        let none = "unknown: no sample is newer than 10s (`stale_after`)";
        assert!(messages(&["0.1", "0.9"], old(all)).starts_with(none));

        // Without labels the series cannot be told apart: the one that the query leaves out may
        // have ended.
        assert!(messages(&[], old(all)).starts_with(none));
        assert_eq!(messages(&[], old("")), "fail: the query has no result");
        let refused = messages(&["0.9"], Err("no such function".to_owned()));
        assert_eq!(
            refused,
            "fail: 0.9 is above 0.5; cannot query the age of its samples: no such function"
        );
    }

    #[test]
    fn a_query_is_sent_as_a_form() {
        assert_eq!(
            form_encoded("up{job=\"é\"} > 1"),
            "up%7Bjob%3D%22%C3%A9%22%7D%20%3E%201"
        );
    }
}
