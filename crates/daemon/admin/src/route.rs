//! One entry of the route table.

use axum::handler::Handler;
use axum::routing::{self, MethodRouter};
use pointsman_config::schema::{Shape, shape_of};
use serde::de::DeserializeOwned;

use super::access::Permission;
use super::shared::Shared;

pub(crate) struct Route {
    /// In lower case, as OpenAPI has it.
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) permission: Permission,
    pub(crate) summary: &'static str,
    /// Describes the parameters in the query.
    pub(crate) query: Option<fn() -> Shape>,
    pub(crate) takes: Option<Content>,
    pub(crate) returns: Content,
    /// Whether each request is logged with its result.
    pub(crate) is_audited: bool,
    pub(crate) handler: MethodRouter<Shared>,
}

/// The body of a request or a response.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content {
    /// Text of this media type.
    Text(&'static str),
    /// JSON whose fields the OpenAPI document does not describe.
    Json,
    /// JSON with the schema of this name.
    Schema(&'static str),
}

pub(crate) fn get<T: 'static>(
    path: &'static str,
    permission: Permission,
    handler: impl Handler<T, Shared>,
    summary: &'static str,
) -> Route {
    Route::new("get", path, permission, routing::get(handler), summary)
}

pub(crate) fn post<T: 'static>(
    path: &'static str,
    permission: Permission,
    handler: impl Handler<T, Shared>,
    summary: &'static str,
) -> Route {
    let is_audited = matches!(permission, Permission::Action(_) | Permission::OfOrder);
    Route {
        is_audited,
        ..Route::new("post", path, permission, routing::post(handler), summary)
    }
}

impl Route {
    fn new(
        method: &'static str,
        path: &'static str,
        permission: Permission,
        handler: MethodRouter<Shared>,
        summary: &'static str,
    ) -> Self {
        Self {
            method,
            path,
            permission,
            summary,
            query: None,
            takes: None,
            returns: Content::Json,
            is_audited: false,
            handler,
        }
    }

    /// Names the struct that the query is read into.
    pub(crate) fn query<T: DeserializeOwned>(self) -> Self {
        Self {
            query: Some(|| shape_of::<T>(|_, _| None)),
            ..self
        }
    }

    /// For a POST that changes nothing, or that logs itself.
    pub(crate) fn unaudited(self) -> Self {
        Self {
            is_audited: false,
            ..self
        }
    }

    pub(crate) fn takes(self, content: Content) -> Self {
        Self {
            takes: Some(content),
            ..self
        }
    }

    pub(crate) fn returns(self, content: Content) -> Self {
        Self {
            returns: content,
            ..self
        }
    }
}
