//! Why a request is denied, and the response.

use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::caller::Whoami;
use crate::problem::problem;

/// A denied request. Its response carries it as an extension, from which the gate logs and counts
/// it.
#[derive(Clone, Debug)]
pub(crate) struct Denied {
    pub(super) reason: Reason,
    pub(super) detail: String,
    /// Whose login has failed, if that is known.
    pub(super) holder: Option<Arc<Whoami>>,
}

impl Denied {
    pub(super) fn of(self, holder: impl Into<Arc<Whoami>>) -> Self {
        Self {
            holder: Some(holder.into()),
            ..self
        }
    }

    /// For a route that checks a token of its own.
    pub(crate) fn wrong_token(detail: &str) -> Self {
        Reason::WrongCredential.because(detail)
    }

    /// Puts an explanation before the message.
    pub(crate) fn after(self, explanation: &str) -> Self {
        Self {
            detail: format!("{explanation}: {}", self.detail),
            ..self
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reason {
    NoCredential,
    WrongCredential,
    Expired,
    /// A failed login from an address that has had too many.
    Throttled,
    Forbidden,
    CrossSite,
    Revoked,
    ProviderUnavailable,
}

impl Reason {
    pub(super) const ALL: [Self; 8] = [
        Self::Revoked,
        Self::ProviderUnavailable,
        Self::NoCredential,
        Self::WrongCredential,
        Self::Expired,
        Self::Throttled,
        Self::Forbidden,
        Self::CrossSite,
    ];

    pub(super) fn because(self, detail: impl Into<String>) -> Denied {
        Denied {
            reason: self,
            detail: detail.into(),
            holder: None,
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::NoCredential => "no_credential",
            Self::WrongCredential => "wrong_credential",
            Self::Expired => "expired",
            Self::Throttled => "throttled",
            Self::Forbidden => "forbidden",
            Self::CrossSite => "cross_site",
            Self::Revoked => "revoked",
            Self::ProviderUnavailable => "provider_unavailable",
        }
    }
}

impl IntoResponse for Denied {
    fn into_response(self) -> Response {
        let (status, headers): (_, &[_]) = match self.reason {
            // RFC 6750 §3.
            Reason::NoCredential | Reason::WrongCredential | Reason::Expired | Reason::Revoked => {
                (StatusCode::UNAUTHORIZED, &[("www-authenticate", "Bearer")])
            }
            // Each further guess then costs a new connection.
            Reason::Throttled => (
                StatusCode::TOO_MANY_REQUESTS,
                &[("retry-after", "60"), ("connection", "close")],
            ),
            Reason::Forbidden | Reason::CrossSite => (StatusCode::FORBIDDEN, &[]),
            Reason::ProviderUnavailable => (StatusCode::BAD_GATEWAY, &[]),
        };

        let mut response = problem(status, &self.detail);
        for (name, value) in headers {
            response.headers_mut().insert(
                header::HeaderName::from_static(name),
                HeaderValue::from_static(value),
            );
        }

        response.extensions_mut().insert(self);
        response
    }
}
