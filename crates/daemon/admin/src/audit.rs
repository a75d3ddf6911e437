//! Logs who has asked for a change, and what came of it.
//!
//! The route table puts [`record`] around every handler that changes something. It describes an
//! order from its JSON, so a new kind of order is logged without a change here, and so is one that
//! is malformed.

use std::net::IpAddr;

use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse as _, Response};
use pointsman_base::legible;
use pointsman_control::Handle;
use pointsman_decide::OrderKind;
use pointsman_log::{info, warn};
use pointsman_workflow::Identity;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::problem::{Problem, in_documented_form};

/// Who sends a request, and from where.
pub(crate) struct Actor {
    owner: String,
    person: String,
    credential: String,
    site: String,
    client: String,
}

/// What is requested. All texts are safe to log.
pub(crate) struct Change {
    action: String,
    what: String,
    reason: String,
}

impl Change {
    pub(crate) fn new(action: &str, what: &Value, reason: &str) -> Self {
        Self {
            action: legible(action).into(),
            what: legible(&what.to_string()).into(),
            reason: legible(reason).into(),
        }
    }

    pub(crate) fn of_order(order: &Value) -> Self {
        // Unknown fields are dropped, because they could push the real ones out of the shortened
        // text.
        let what = &OrderKind::deserialize(&order["what"])
            .map_or_else(|_| order["what"].clone(), |what| json!(what));
        let tag = what
            .as_object()
            .and_then(|kinds| kinds.keys().next())
            .map(String::as_str);
        let action = [&what["steer"]["word"], &what["override"]["kind"], what]
            .into_iter()
            .find_map(Value::as_str)
            .or(tag);
        Self::new(
            action.unwrap_or("unknown"),
            what,
            order["reason"].as_str().unwrap_or_default(),
        )
    }
}

impl Actor {
    /// `client`: `None` on the control socket.
    pub(crate) fn new(handle: &Handle, owner: &str, client: Option<IpAddr>) -> Self {
        let owner = legible(owner).into_owned();
        let (person, credential) = Self::person_and_credential(&owner);
        Self {
            owner,
            person,
            credential,
            site: handle.config().site.name.clone(),
            client: client.map_or_else(|| "local".to_owned(), |address| address.to_string()),
        }
    }

    pub(crate) fn person_and_credential(owner: &str) -> (String, String) {
        match Identity::parse(owner) {
            Identity::Person { name, credential } | Identity::Program { name, credential } => {
                (name, credential)
            }
            Identity::Unlinked { credential, .. } => (credential.clone(), credential),
            Identity::Local { name, uid } => (name, format!("uid {uid}")),
            Identity::Named(name) => (name.clone(), name),
        }
    }

    /// `method`: `token`, `certificate`, or the issuer.
    pub(crate) fn signed_in(&self, method: &str) {
        let Self {
            owner,
            person,
            credential,
            site,
            client,
        } = self;
        info!(
            event = "audit.sign_in",
            person, credential, site, client, method, "{owner} has signed in"
        );
    }

    pub(crate) fn signed_out(&self) {
        let Self {
            owner,
            person,
            credential,
            site,
            client,
        } = self;
        info!(
            event = "audit.sign_out",
            person, credential, site, client, "{owner} has signed out"
        );
    }

    /// Logs a request before it is carried out, so that a crash cannot hide it, and then its
    /// result. A client that disconnects prevents neither.
    pub(crate) async fn record(
        self,
        change: Change,
        work: impl Future<Output = Response> + Send + 'static,
    ) -> Response {
        let Self {
            owner,
            person,
            credential,
            site,
            client,
        } = self;
        let Change {
            action,
            what,
            reason,
        } = change;
        info!(
            event = "audit.request",
            person, credential, site, client, action, what, reason, "{owner} requests `{action}`"
        );
        let task = tokio::spawn(async move {
            let (head, content) = in_documented_form(work.await).await.into_parts();
            let content = to_bytes(content, usize::MAX).await.unwrap_or_default();
            let answer: Value = serde_json::from_slice(&content).unwrap_or_default();
            let text = answer["said"]
                .as_str()
                .or(answer["detail"].as_str())
                .unwrap_or("done");
            let result = legible(text).into_owned();
            let status = head.status.as_u16();
            let kind = answer["kind"].as_str();
            if head.status.is_success() {
                info!(
                    event = "audit.accepted",
                    person,
                    credential,
                    site,
                    client,
                    action,
                    what,
                    kind,
                    result,
                    "`{action}` by {owner} is accepted"
                );
            } else {
                warn!(
                    event = "audit.refused",
                    person,
                    credential,
                    site,
                    client,
                    action,
                    what,
                    kind,
                    result,
                    status,
                    "`{action}` by {owner} is refused, or its outcome is unknown"
                );
            }

            Response::from_parts(head, Body::from(content))
        });
        task.await
            .unwrap_or_else(|why| Problem::Broken(why.to_string()).into_response())
    }
}
