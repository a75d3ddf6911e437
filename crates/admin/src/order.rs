//! Passes an order to the control loop and turns the result into an HTTP response.

use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use pointsman_control::Handle;
use pointsman_decide::OrderRequest;
use pointsman_workflow::Identity;
use serde::{Deserialize, Serialize};

use super::problem::problem;

/// How long to wait until an order is written to the store. If the store hangs, the operator's command must
/// not.
const ORDER_WAIT: Duration = Duration::from_secs(30);

/// The user at the other end of a connection to the control socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub(super) uid: Option<u32>,
}

impl Peer {
    /// The owner for the journal: the name that the client has given, and the user that the kernel reports.
    pub(super) fn identify(self, claimed: &str) -> String {
        let name = claimed.to_owned();
        match self.uid {
            Some(uid) => Identity::Local { name, uid }.to_string(),
            None => name,
        }
    }
}

/// Result of an order or an upgrade.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OrderAnswer {
    /// Description of the result for the operator.
    pub said: String,
}

/// Gives an order, and waits until it is written.
pub(super) async fn carry_out(handle: &Handle, order: impl Into<OrderRequest>) -> Response {
    match tokio::time::timeout(ORDER_WAIT, handle.order(order)).await {
        Ok(Ok(Ok(said))) => Json(OrderAnswer { said }).into_response(),
        Ok(Ok(Err(why))) => problem(StatusCode::CONFLICT, &why),
        Ok(Err(gone)) => problem(StatusCode::SERVICE_UNAVAILABLE, &gone.to_string()),
        Err(_) => problem(
            StatusCode::GATEWAY_TIMEOUT,
            "the order was accepted but is not stored yet, because the store hangs; `pointsman status` shows whether it is in force",
        ),
    }
}
