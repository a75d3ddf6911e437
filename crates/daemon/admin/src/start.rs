//! `POST /v1/workflows/NAME/run`: other programs start a workflow, with a token.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Extension, Path, State};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use metrics::counter;
use pointsman_control::DaemonStopped;
use pointsman_decide::{EvenIf, Order, OrderKind, WEBHOOK};
use serde::Deserialize;
use serde_json::json;

use super::access::{Connection, Denied};
use super::audit::{Actor, Change};
use super::inbound::{Refused, authorize, body};
use super::order::carry_out;
use super::shared::Shared;

/// Largest request, in bytes.
const BYTES_MAX: usize = 16 * 1024;

/// What to start, and why.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Start {
    from: String,
    to: Option<String>,
    reason: String,
    #[serde(default)]
    parameters: BTreeMap<String, serde_json::Value>,
}

pub(super) async fn run(
    State(shared): State<Shared>,
    Path(workflow): Path<String>,
    request: Request<Body>,
) -> Response {
    let client = request
        .extensions()
        .get::<Connection>()
        .map(|connection| connection.address);
    let actor = Actor::new(&shared.handle, WEBHOOK, client);
    let refused = match read(&shared, &workflow, request).await {
        Ok(order) => {
            let change = Change::of_order(&json!(order));
            return actor
                .record(
                    change,
                    async move { carry_out(&shared.handle, order).await },
                )
                .await;
        }
        Err(refused) => refused,
    };

    counter!("pointsman_push_refused_total", "to" => "workflow", "why" => refused.label)
        .increment(1);
    if refused.status == StatusCode::UNAUTHORIZED {
        // Anybody can send this, so the gate logs it, at a limited rate.
        return (Extension(Denied::wrong_token(&refused.message)), refused).into_response();
    }

    let change = Change::new("run", &json!({"run": {"workflow": workflow}}), "");
    actor
        .record(change, async move { refused.into_response() })
        .await
}

async fn read(shared: &Shared, name: &str, request: Request<Body>) -> Result<Order, Refused> {
    let setup = shared
        .handle
        .query(|daemon, _| std::sync::Arc::clone(daemon.setup()))
        .await;
    let setup = setup.map_err(|DaemonStopped| {
        Refused::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "closed",
            "the daemon is stopping",
        )
    })?;
    authorize(request.headers(), setup.token_to_start(name).as_ref()).await?;
    let body = body(request, BYTES_MAX).await?;
    let Start {
        from,
        to,
        reason,
        parameters,
    } = serde_json::from_slice(&body).map_err(|why| {
        let message = format!(
            "{why}. Expected JSON like {{\"from\": \"REGION\", \"reason\": \"…\"}}, optionally \
             with `to` and `parameters`"
        );
        Refused::new(StatusCode::BAD_REQUEST, "rubbish", message)
    })?;
    let text = |value: serde_json::Value| match value {
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    };
    let parameters = parameters
        .into_iter()
        .map(|(name, value)| (name, text(value)))
        .collect();
    let invalid = |why| Refused::new(StatusCode::CONFLICT, "rubbish", why);
    setup.admit(name, &parameters).map_err(invalid)?;

    let changes = setup
        .parameter_changes(name, &parameters)
        .map_err(invalid)?;
    if let Some(why) = setup.token_refusal(name, &changes) {
        return Err(Refused::new(StatusCode::FORBIDDEN, "denied", why));
    }

    let workflow = name.to_owned();
    let even_if = EvenIf::default();
    let what = OrderKind::Run {
        workflow,
        activate: to,
        deactivate: from,
        parameters,
        even_if,
    };
    Ok(Order {
        owner: WEBHOOK.to_owned(),
        reason,
        what,
    })
}
