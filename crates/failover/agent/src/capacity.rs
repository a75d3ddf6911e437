//! Requests capacity in a region, through an HTTP hook.
//!
//! ```text
//!  POST ──► 2xx: the capacity is there
//!       ──► 202: in progress ──► GET, every second or as `Retry-After` says, until 200
//! ```
//! The hook is asked for a level of capacity, not for an increase, so asking twice does no harm.

use std::time::Duration;

use pointsman_io::web::{Answer, Request, place, send};
use pointsman_io::{Deadline, Net};
use pointsman_workflow::{Act, Call, CapacityHook, CapacityOp, Outcome, RetryAdvice};
use reqwest::header::{HeaderMap, LOCATION};
use reqwest::{Method, Url};
use serde_json::json;

use super::web::{headers, post_json, retry_after, unexpected, url};
use super::{CallResult, applied, not_applied, unknown};

/// Time between two status requests if the hook does not send `Retry-After`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time between two status requests, whatever `Retry-After` says.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// Time limit of one status request.
const CHECK_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) async fn perform(
    net: &Net,
    call: &Call,
    op: &CapacityOp,
    hook: &CapacityHook,
    deadline: Deadline,
) -> Outcome {
    let performed = match call.act {
        Act::Apply => apply(net, call, op, hook, deadline).await,
        Act::Observe => observe(net, call, op, hook, deadline).await,
    };
    performed.unwrap_or_else(|outcome| outcome)
}

async fn apply(
    net: &Net,
    call: &Call,
    op: &CapacityOp,
    hook: &CapacityHook,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let url = url(&hook.url, "the capacity hook")?;
    let headers = headers(call, &hook.headers, deadline).await?;
    let mut body = json!({
        "region": op.region,
        "percent": op.percent,
        "capacity": hook.capacity,
        "extra": hook.extra,
    });
    if let Some(need) = op.need {
        body["expected_load"] = need.load.into();
        body["shortfall"] = need.shortfall.into();
    }

    let answer = post_json(net, url.clone(), headers.clone(), &body, deadline).await?;
    match answer.status.as_u16() {
        202 => {
            wait(
                net,
                op,
                &status_url(&url, &answer),
                headers,
                retry_after(&answer),
                deadline,
            )
            .await
        }
        200..300 => Ok(there(op, &answer)),
        _ => Err(unexpected(&answer, call.attempt)),
    }
}

/// URL to ask for the progress: the hook's `Location`, if that has the same origin, else the hook
/// itself.
fn status_url(url: &Url, answer: &Answer) -> Url {
    let message = answer
        .headers
        .get(LOCATION)
        .and_then(|to| to.to_str().ok())
        .and_then(|to| url.join(to).ok());
    message
        .filter(|message| message.origin() == url.origin())
        .unwrap_or_else(|| url.clone())
}

async fn wait(
    net: &Net,
    op: &CapacityOp,
    url: &Url,
    headers: HeaderMap,
    mut pause: Option<Duration>,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let mut last = "it answers 202".to_owned();
    loop {
        let pause_now = pause.take().unwrap_or(POLL_INTERVAL).min(POLL_INTERVAL_MAX);
        if deadline.sleep(pause_now).await.is_err() {
            return Err(unknown(format!(
                "the hook accepted the request but did not finish in time ({last})"
            )));
        }

        let request = Request {
            method: Method::GET,
            url: url.clone(),
            headers: headers.clone(),
            body: None,
        };
        match send(net, request, deadline.within(CHECK_TIME_MAX)).await {
            Ok(answer) => match answer.status.as_u16() {
                200 => return Ok(there(op, &answer)),
                202 | 408 | 425 | 429 | 500.. => {
                    pause = retry_after(&answer);
                    last = format!("it answers {}", answer.status.as_u16());
                }
                status => {
                    let place = place(&answer.url);
                    return Err(unknown(format!(
                        "{place} took the request, and now answers {status}"
                    )));
                }
            },
            Err(none) => last = none.to_string(),
        }
    }
}

async fn observe(
    net: &Net,
    call: &Call,
    op: &CapacityOp,
    hook: &CapacityHook,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let url = url(&hook.url, "the capacity hook")
        .map_err(|_| unknown("the capacity hook is not a URL"))?;
    let headers =
        headers(call, &hook.headers, deadline)
            .await
            .map_err(|outcome| match outcome {
                Outcome::NotApplied { reason, .. } => unknown(reason),
                other => other,
            })?;
    let request = Request {
        method: Method::GET,
        url: url.clone(),
        headers: headers.clone(),
        body: None,
    };
    let answer = send(net, request, deadline)
        .await
        .map_err(|none| unknown(none.to_string()))?;
    let description = format!("{} answers {}", place(&answer.url), answer.status.as_u16());
    match answer.status.as_u16() {
        200 => Ok(there(op, &answer)),
        202 => {
            wait(
                net,
                op,
                &status_url(&url, &answer),
                headers,
                retry_after(&answer),
                deadline,
            )
            .await
        }
        404 => Ok(not_applied(
            format!("{description}: it knows of no such request"),
            RetryAdvice::Backoff,
        )),
        _ => Err(unknown(description)),
    }
}

fn there(op: &CapacityOp, answer: &Answer) -> Outcome {
    let place = place(&answer.url);
    let status = answer.status.as_u16();
    applied(format!(
        "{} is at {} % of its capacity ({place} answers {status})",
        op.region, op.percent
    ))
}
