//! The daemon's side: hands a call to an agent.

use pointsman_base::SecretRef;
use pointsman_config::Reached;
use pointsman_io::web::{Answer, NoAnswer, Request, send_trusting};
use pointsman_io::{Deadline, Net, read_secret};
use pointsman_workflow::{
    Act, Call, Outcome, PlannedAgent, ReadinessFinding, RemoteOp, RetryAdvice,
};
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};

use super::wire::{RemoteCall, serialize_op};
use crate::web::{unexpected, url};
use crate::{CallResult, not_applied, unknown};
use pointsman_attempt::{HostAnswer, HostFailure, HostOrder};

/// Where an agent takes calls.
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    pub url: &'a str,
    pub token: &'a SecretRef,
    pub ca: Option<&'a std::path::Path>,
}

pub(crate) async fn perform(
    net: &Net,
    call: &Call,
    op: &RemoteOp,
    place: Place<'_>,
    deadline: Deadline,
) -> Outcome {
    let order = serde_json::json!(RemoteCall::of(call, &op.op));
    match ask(net, &op.agent, place, "v1/calls", &order, deadline).await {
        Ok(answer) if answer.status.is_success() => match serde_json::from_str(&answer.body) {
            Ok(outcome) => outcome,
            Err(why) => unknown(format!(
                "agent `{}` sent an invalid response: {why}",
                op.agent
            )),
        },
        Ok(answer) => settled(unexpected(&answer, call.attempt), call.act),
        Err(outcome) => settled(outcome, call.act),
    }
}

/// A check that did not reach the agent says nothing about the original call.
fn settled(outcome: Outcome, act: Act) -> Outcome {
    match (outcome, act) {
        (
            Outcome::NotApplied { reason, .. } | Outcome::Unreachable { reason, .. },
            Act::Observe,
        ) => unknown(reason),
        (outcome, _) => outcome,
    }
}

/// The problems that the agent finds with an operation.
pub(crate) async fn ready(
    net: &Net,
    op: &RemoteOp,
    place: Place<'_>,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    let order =
        serialize_op(&op.op, serde_json::value::Serializer).expect("an operation is valid JSON");
    let stops = |why: &str| {
        vec![ReadinessFinding::stops(format!(
            "agent `{}`: {why}",
            op.agent
        ))]
    };
    match ask(net, &op.agent, place, "v1/ready", &order, deadline).await {
        Ok(answer) if answer.status.is_success() => {
            match serde_json::from_str::<Vec<ReadinessFinding>>(&answer.body) {
                Ok(found) => found,
                Err(why) => stops(&format!("its answer cannot be understood: {why}")),
            }
        }
        // A custom agent need not implement this endpoint.
        Ok(answer) if answer.status.as_u16() == 404 => Vec::new(),
        Ok(answer) => stops(unexpected(&answer, 1).kind_and_text().1),
        Err(Outcome::Unreachable { reason, .. } | Outcome::Unknown { reason, .. }) => {
            vec![ReadinessFinding::stops(reason)]
        }
        Err(outcome) => stops(outcome.kind_and_text().1),
    }
}

/// Sends a request about its server to the agent on a database's host.
pub(crate) async fn ask_host(
    net: &Net,
    agent: &PlannedAgent,
    order: &HostOrder,
    deadline: Deadline,
) -> Result<HostAnswer, HostFailure> {
    let failure = |why: &str, may_take_effect| HostFailure {
        why: why.to_owned(),
        may_take_effect,
    };
    let Reached::Http { url, token, ca } = &agent.reached else {
        return Err(failure("its agent takes calls only over Kafka", false));
    };

    let place = Place {
        url,
        token,
        ca: ca.as_deref(),
    };
    match ask(
        net,
        &agent.name,
        place,
        "v1/host",
        &serde_json::json!(order),
        deadline,
    )
    .await
    {
        Ok(answer) if answer.status.is_success() => match serde_json::from_str(&answer.body) {
            Ok(HostAnswer::Failed(failure)) => Err(failure),
            Ok(answer) => Ok(answer),
            Err(why) => Err(failure(
                &format!("agent `{}` sent an invalid response: {why}", agent.name),
                true,
            )),
        },
        // Earlier releases and custom agents do not have this endpoint.
        Ok(answer) => Err(failure(
            unexpected(&answer, 1).kind_and_text().1,
            !answer.status.is_client_error(),
        )),
        Err(outcome) => Err(failure(
            outcome.kind_and_text().1,
            matches!(outcome, Outcome::Unknown { .. }),
        )),
    }
}

pub(crate) async fn ask(
    net: &Net,
    agent: &str,
    place: Place<'_>,
    path: &str,
    body: &serde_json::Value,
    deadline: Deadline,
) -> CallResult<Answer> {
    let mut url = url(place.url, "the agent's `url`")?;
    let base = url.path().trim_end_matches('/').to_owned();
    url.set_path(&format!("{base}/{path}"));
    let token = read_secret(place.token, deadline).await;
    let token = token.map_err(|failure| not_applied(failure.description, RetryAdvice::Backoff))?;
    let mut shown = HeaderValue::from_bytes(format!("Bearer {}", token.reveal_line()).as_bytes())
        .map_err(|_| {
        not_applied(
            format!("the secret in {} cannot be sent in a header", place.token),
            RetryAdvice::Never,
        )
    })?;
    shown.set_sensitive(true);
    let json = HeaderValue::from_static("application/json");
    let headers = HeaderMap::from_iter([(AUTHORIZATION, shown), (CONTENT_TYPE, json)]);
    let request = Request {
        method: Method::POST,
        url,
        headers,
        body: Some(body.to_string()),
    };
    send_trusting(net, request, place.ca, deadline)
        .await
        .map_err(|none| match none {
            NoAnswer::NotSent(failure) => Outcome::Unreachable {
                reason: format!("agent `{agent}`: {}", failure.description),
                shut: None,
            },
            NoAnswer::Lost(failure) => unknown(format!("agent `{agent}`: {}", failure.description)),
        })
}
