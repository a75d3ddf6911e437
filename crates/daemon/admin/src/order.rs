//! Authorises an order, passes it to the control loop, and turns the result into an HTTP response.

use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, FromRequest, Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use pointsman_config::Action;
use pointsman_control::Handle;
use pointsman_decide::{
    Accepted, AcceptedKind, Goal, IdempotencyKey, Order, OrderKind, OrderRequest, Refused,
    RefusedKind, RequestReach,
};
use pointsman_io::Clock;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::access::Caller;
use super::problem::{Problem, problem, refusal, within};
use super::shared::Shared;

/// How long to wait until an order is written to the store. If the store hangs, the operator's
/// command must not.
const ORDER_WAIT: Duration = Duration::from_secs(30);

/// Result of an order or an upgrade.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OrderAnswer {
    /// Description of the result for the operator.
    #[serde(rename = "said")]
    pub message: String,
    /// Where the order is stored; `None` for an upgrade, and from an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<AcceptedKind>,
    /// The order was given before with the same idempotency key. Nothing was done, and `said` is
    /// the first answer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
}

/// The order in a request's body, with the caller as its owner. The caller may give it.
pub(super) struct Authorised(pub(super) OrderRequest);

impl FromRequest<Shared> for Authorised {
    type Rejection = Response;

    async fn from_request(request: Request, shared: &Shared) -> Result<Self, Response> {
        let caller = request.extensions().get::<Caller>().cloned();
        let caller = caller
            .ok_or_else(|| Problem::Broken("the caller is unknown".to_owned()).into_response())?;
        let key = request.headers().get("idempotency-key").cloned();
        let mut request = match caller {
            Caller::Local { .. } => {
                Json::from_request(request, &())
                    .await
                    .map_err(IntoResponse::into_response)?
                    .0
            }
            Caller::Remote(_) => read_with_optional_owner(request).await?,
        };

        if let Some(key) = key {
            add_key(&mut request, &key).map_err(IntoResponse::into_response)?;
        }

        request.order.owner = caller
            .owner(Some(&request.order.owner))
            .map_err(IntoResponse::into_response)?;
        if let Caller::Remote(_) = caller {
            match authorise(&shared.handle, &caller, &request.order.what).await {
                Err(denied) if matches!(request.order.what, OrderKind::SteerEvacuation { .. }) => {
                    authorise_parts(&shared.handle, &caller, &mut request)
                        .await
                        .map_err(|_| denied)?;
                }
                Err(_) if request.order.what.is_about_evacuation() => {
                    authorise_parts(&shared.handle, &caller, &mut request).await?;
                }
                result => result?,
            }
            authorise_shortening(&shared.handle, &caller, &request).await?;
        }

        Ok(Self(request))
    }
}

async fn read_with_optional_owner(request: Request) -> Result<OrderRequest, Response> {
    let read = Json::<Map<String, Value>>::from_request(request, &()).await;
    let Json(mut fields) = read.map_err(|why| problem(why.status(), &why.body_text()))?;
    fields.entry("owner").or_insert_with(|| "".into());
    OrderRequest::deserialize(&Value::from(fields)).map_err(|why| {
        problem(
            StatusCode::UNPROCESSABLE_ENTITY,
            &format!("the order is not valid: {why}"),
        )
    })
}

fn add_key(request: &mut OrderRequest, header: &HeaderValue) -> Result<(), Problem> {
    // Clients that treat the header as a structured field (RFC 9651) put quotes around it.
    let key = String::from_utf8_lossy(header.as_bytes())
        .trim_matches('"')
        .parse::<IdempotencyKey>();
    let key = key.map_err(Problem::Bad)?;
    if *request.idempotency_key.get_or_insert_with(|| key.clone()) == key {
        Ok(())
    } else {
        Err(Problem::Bad(
            "`Idempotency-Key` differs from `idempotency_key` in the body".to_owned(),
        ))
    }
}

async fn authorise(handle: &Handle, caller: &Caller, what: &OrderKind) -> Result<(), Response> {
    let actions = what
        .actions()
        .ok_or_else(|| Caller::internal_order().into_response())?;
    let allows = |reach: &RequestReach| {
        actions
            .iter()
            .try_for_each(|action| caller.may(*action, reach))
    };

    // This site need not be able to plan an order that it only hands to the leader.
    if allows(&RequestReach::EVERYTHING).is_ok() {
        return Ok(());
    }

    actions
        .iter()
        .try_for_each(|action| caller.has(*action))
        .map_err(IntoResponse::into_response)?;
    let what = what.clone();
    let reach =
        within(handle.query(move |daemon, running| daemon.planner().reach_of(&what, running.now)))
            .await;
    let reach = reach
        .map_err(IntoResponse::into_response)?
        .map_err(|why| refusal(StatusCode::CONFLICT, &Refused::conflict(why)))?;
    allows(&reach).map_err(IntoResponse::into_response)
}

/// Who may give each order of an evacuation may also begin and steer it.
async fn authorise_parts(
    handle: &Handle,
    caller: &Caller,
    request: &mut OrderRequest,
) -> Result<(), Response> {
    let main = match request.order.what {
        OrderKind::Evacuate {
            goal: Goal::DrainFor(_),
            ..
        } => Action::Drain,
        OrderKind::Evacuate {
            goal: Goal::Return, ..
        } => Action::Release,
        _ => Action::Run,
    };

    caller.has(main).map_err(IntoResponse::into_response)?;
    let order = request.order.clone();
    let parts = within(handle.query(move |daemon, running| {
        daemon
            .evacuations()
            .parts_of(daemon.planner(), &order, running.now)
    }))
    .await;
    let (parts, digest) = parts
        .map_err(IntoResponse::into_response)?
        .map_err(|why| refusal(StatusCode::CONFLICT, &why))?;
    for what in parts {
        authorise(handle, caller, &what).await?;
        authorise_shortening(
            handle,
            caller,
            &Order {
                what,
                ..request.order.clone()
            }
            .into(),
        )
        .await?;
    }

    if let OrderKind::Evacuate { authorised, .. } = &mut request.order.what {
        *authorised = Some(digest);
    }

    Ok(())
}

/// An override replaces an earlier one of its kind. If it ends sooner, the caller also needs
/// `release`.
async fn authorise_shortening(
    handle: &Handle,
    caller: &Caller,
    request: &OrderRequest,
) -> Result<(), Response> {
    let (release, subject) = match request.order.what.clone() {
        OrderKind::Override { region, .. } => (
            OrderKind::Release {
                region: region.clone(),
            },
            region,
        ),
        OrderKind::DrainPart { target, .. } => {
            let subject = target.to_string();
            (OrderKind::ReleasePart { target }, subject)
        }
        _ => return Ok(()),
    };

    if caller
        .may(Action::Release, &RequestReach::EVERYTHING)
        .is_ok()
    {
        return Ok(());
    }

    let query =
        handle.query(move |daemon, running| daemon.planner().reach_of(&release, running.now));
    let reach = within(query).await.map_err(IntoResponse::into_response)?;
    let reach = reach.unwrap_or(RequestReach::EVERYTHING);
    let Err(denied) = caller.may(Action::Release, &reach) else {
        return Ok(());
    };

    let request = request.clone();
    let query = handle
        .query(move |daemon, running| daemon.shortened_override(&request, running.now).cloned());
    match within(query).await.map_err(IntoResponse::into_response)? {
        Some(current) => {
            let need = format!(
                "the order would shorten the override of {subject} ({current}), which needs \
                 `release`"
            );
            Err(denied.after(&need).into_response())
        }
        None => Ok(()),
    }
}

pub(super) async fn give(
    State(handle): State<Handle>,
    Extension(caller): Extension<Caller>,
    Authorised(request): Authorised,
) -> Response {
    // Scripts of earlier releases use only the control socket.
    if matches!(caller, Caller::Remote(_)) && request.order.what.lacks_question() {
        let why = "an approval or a decline must name its question: add `--question ID`, as \
                   `pointsman status` prints it";
        return refusal(StatusCode::CONFLICT, &RefusedKind::Invalid.because(why));
    }
    carry_out(&handle, request).await
}

/// Gives an order, and waits until it is written.
pub(super) async fn carry_out(handle: &Handle, order: impl Into<OrderRequest>) -> Response {
    let request = OrderRequest {
        received: Some(Clock.now().wall),
        ..order.into()
    };
    match tokio::time::timeout(ORDER_WAIT, handle.order(request)).await {
        Ok(Ok(Ok(Accepted {
            kind,
            message,
            repeated,
        }))) => Json(OrderAnswer {
            message,
            kind: Some(kind),
            repeated,
        })
        .into_response(),
        Ok(Ok(Err(refused))) => refusal(StatusCode::CONFLICT, &refused),
        Ok(Err(gone)) => refusal(
            StatusCode::SERVICE_UNAVAILABLE,
            &Refused::outcome_unknown(&gone.to_string()),
        ),
        Err(_) => {
            let why = "the order was accepted but is not stored yet, because the store hangs; \
                       `pointsman status` shows whether it is in force";
            refusal(
                StatusCode::GATEWAY_TIMEOUT,
                &RefusedKind::OutcomeUnknown.because(why),
            )
        }
    }
}
