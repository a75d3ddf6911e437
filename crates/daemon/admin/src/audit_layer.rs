//! Passes each request that changes something through the audit log.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Extension, Query, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use pointsman_control::Handle;
use serde_json::json;
use tokio::sync::watch;

use crate::access::{Caller, Connection};
use crate::audit::{Actor, Change};
use crate::inbound::body;

pub(crate) async fn record(
    State(handle): State<Handle>,
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> axum::response::Result<Response> {
    let (mut head, content) = request.into_parts();

    // The server drops this future, and with it the sender, when the client disconnects.
    let (_connected, client) = watch::channel(());
    head.extensions.insert(Client(client));
    let content = body(Request::new(content), BODY_BYTES_MAX).await?;
    let (change, fields) = match head.uri.path().trim_start_matches("/v1/") {
        "orders" => {
            let order = serde_json::from_slice(&content).unwrap_or_default();
            (Change::of_order(&order), order)
        }
        route => {
            let query = json!(
                Query::<BTreeMap<String, String>>::try_from_uri(&head.uri)
                    .unwrap_or_default()
                    .0
            );
            (
                Change::new(route, &query, query["reason"].as_str().unwrap_or_default()),
                query,
            )
        }
    };

    let owner = caller
        .owner(fields["owner"].as_str())
        .or_else(|_| caller.owner(None))?;
    let actor = Actor::new(
        &handle,
        &owner,
        head.extensions.get::<Connection>().map(|it| it.address),
    );
    Ok(actor
        .record(
            change,
            next.run(Request::from_parts(head, Body::from(content))),
        )
        .await)
}

/// The client of an audited request. Its handler outlives the connection, so a handler that a
/// disconnect must cancel has to wait for that itself.
#[derive(Clone)]
pub(crate) struct Client(watch::Receiver<()>);

impl Client {
    pub(crate) async fn disconnected(mut self) {
        // Nothing is ever sent, so this ends when the sender is dropped.
        let _ = self.0.changed().await;
    }
}

/// The limit of the control socket. The gate has a lower one.
const BODY_BYTES_MAX: usize = 2 << 20;
