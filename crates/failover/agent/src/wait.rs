//! Waits for a time, in which a condition may have to stay true, or until a condition holds.
//! Changes nothing.

use std::time::Duration;

use hyper::Method;
use pointsman_base::show_span;
use pointsman_io::http::{Request, exchange};
use pointsman_io::web::place;
use pointsman_io::{Clock, Close, Contact, Deadline, Failure, Net, TrustFiles};
use pointsman_workflow::{Act, Call, Outcome, RetryAdvice, Until, WaitOp};

use super::web::url;
use super::{CallResult, applied, not_applied};

/// Time limit of one check.
const CHECK_TIME_MAX: Duration = Duration::from_secs(10);
/// The longest answer of Prometheus that is read.
const RESULT_BYTES_MAX: usize = 1 << 20;
/// The shortest time between two checks.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

pub(super) async fn perform(net: &Net, call: &Call, op: &WaitOp, deadline: Deadline) -> Outcome {
    let waited = match &op.until {
        Until::Elapsed(span) => elapsed(net, call, op, *span).await,
        until => poll_until(net, op, until, deadline).await,
    };
    waited.unwrap_or_else(|outcome| outcome)
}

/// The time counts from the stage's first call, so that a restart does not reset it.
async fn elapsed(net: &Net, call: &Call, op: &WaitOp, span: Duration) -> CallResult<Outcome> {
    let description = show_span(span);
    let passed = call
        .began
        .map(|began| Clock.now().wall.duration_since(began));
    let passed = passed
        .and_then(|passed| Duration::try_from(passed).ok())
        .unwrap_or_default();
    let left = span.saturating_sub(passed);
    if call.act == Act::Observe && !left.is_zero() {
        let left = show_span(Duration::from_secs(left.as_secs()));
        return Err(not_applied(
            format!("{left} of {description} are left"),
            RetryAdvice::Backoff,
        ));
    }

    if left > call.timeout {
        let most = show_span(call.timeout);
        let why = format!(
            "an attempt ends after {most}, and never waits for {description}: raise \
             attempt_timeout"
        );
        return Err(not_applied(why, RetryAdvice::Never));
    }

    let Some(holds) = &op.holds else {
        tokio::time::sleep(left).await;
        return Ok(applied(format!("waited for {description}")));
    };

    let last = poll_while(net, op, holds, Clock.deadline(left)).await?;
    Ok(applied(format!("waited for {description}; {last}")))
}

/// Checks that a condition holds until `end`, and beyond that until failed checks are either
/// confirmed or cleared. Returns the result of the last check.
async fn poll_while(net: &Net, op: &WaitOp, holds: &Until, end: Deadline) -> CallResult<String> {
    let allowed = op.consecutive.max(1);
    let mut failed = 0;
    loop {
        // The last check begins before the end, and has the time that it needs.
        let last = match check_once(net, holds, Clock.deadline(CHECK_TIME_MAX)).await? {
            Ok(description) => {
                failed = 0;
                description
            }
            Err(description) => {
                failed += 1;
                if failed >= allowed {
                    let why = format!(
                        "the condition stopped holding: {description} ({failed} times in a row)"
                    );
                    return Err(not_applied(why, RetryAdvice::Never));
                }
                description
            }
        };

        let pause = op.interval.max(INTERVAL_MIN);
        if end.sleep(pause).await.is_err() {
            if failed == 0 {
                return Ok(last);
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// Checks until the condition has held often enough in a row.
async fn poll_until(
    net: &Net,
    op: &WaitOp,
    until: &Until,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let needed = op.consecutive.max(1);
    let mut in_a_row = 0;
    let mut last = String::new();
    loop {
        last = match check_once(net, until, deadline.within(CHECK_TIME_MAX)).await? {
            Ok(description) => {
                in_a_row += 1;
                if in_a_row >= needed {
                    return Ok(applied(description));
                }
                format!("{description}, {in_a_row} of {needed} times in a row")
            }
            // A check that the end of the attempt has cut short says less than the one before it.
            Err(_) if deadline.over() && !last.is_empty() => last,
            Err(description) => {
                in_a_row = 0;
                description
            }
        };
        if deadline.sleep(op.interval.max(INTERVAL_MIN)).await.is_err() {
            return Err(not_applied(
                format!("the condition does not hold yet: {last}"),
                RetryAdvice::Backoff,
            ));
        }
    }
}

/// One check: `Ok` with a description if the condition holds, else `Err` with what was found.
async fn check_once(
    net: &Net,
    until: &Until,
    deadline: Deadline,
) -> CallResult<Result<String, String>> {
    let mut contact = Contact::new(deadline.left());
    match until {
        Until::Elapsed(_) => Ok(Ok(String::new())),
        Until::Tcp { address } => match contact.connect(net, address, Close::Abruptly).await {
            Ok(_) => Ok(Ok(format!("{address} accepts connections"))),
            Err(Failure { description, .. }) => Ok(Err(description)),
        },
        Until::Http { url: text, status } => {
            let url = url(text, "`url`")?;
            let trust = TrustFiles::default();
            match exchange(&mut contact, net, Request::new(Method::GET, &url, &trust)).await {
                Ok(answer) => {
                    let code = answer.status.as_u16();
                    let description = format!("{} answers {code}", place(&url));
                    let passes = status
                        .iter()
                        .any(|(first, last)| (*first..=*last).contains(&code));
                    Ok(if passes {
                        Ok(description)
                    } else {
                        Err(description)
                    })
                }
                Err(Failure { description, .. }) => Ok(Err(description)),
            }
        }
        Until::Prometheus { url: text, query } => {
            let mut url = url(text, "`url`")?;
            let path = format!("{}/api/v1/query", url.path().trim_end_matches('/'));
            url.set_path(&path);
            url.query_pairs_mut().append_pair("query", query);
            let trust = TrustFiles::default();
            let request = Request {
                body_bytes_max: RESULT_BYTES_MAX,
                ..Request::new(Method::GET, &url, &trust)
            };
            match exchange(&mut contact, net, request).await {
                Ok(answer) => Ok(result(&answer.body, query)),
                Err(Failure { description, .. }) => Ok(Err(description)),
            }
        }
    }
}

/// Whether a query has a result, from Prometheus's answer.
fn result(answer: &[u8], query: &str) -> Result<String, String> {
    let answer: serde_json::Value = serde_json::from_slice(answer)
        .map_err(|_| "the server does not answer like Prometheus".to_owned())?;
    if let Some(error) = answer["error"].as_str() {
        return Err(format!("Prometheus refuses `{query}`: {error}"));
    }

    match answer["data"]["result"].as_array() {
        Some(series) if series.is_empty() => Err(format!("`{query}` has no result")),
        Some(_) => Ok(format!("`{query}` has a result")),
        None => Err("the server does not answer like Prometheus".to_owned()),
    }
}
