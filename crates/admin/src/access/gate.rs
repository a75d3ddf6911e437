//! The check in front of every route of a TCP listener.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use metrics::counter;
use pointsman_base::{legible, shortened};
use pointsman_config::Action;
use pointsman_control::Handle;
use pointsman_io::Clock;
use pointsman_log::warn;
use rustls::pki_types::CertificateDer;

use super::caller::Caller;
use super::denied::{Denied, Reason};
use super::login;
use super::throttle::Throttle;
use crate::inbound::{bearer, body};
use crate::tls::ApiTls;

/// Largest body of a request with a credential, in bytes.
const BODY_BYTES_MAX: usize = 64 * 1024;

/// What a route needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Permission {
    /// Nothing, on every listener.
    Public,
    /// A token that belongs to the route, and that its handler checks.
    OwnToken,
    /// Any valid credential.
    Login,
    /// A role with this action.
    Action(Action),
    /// The actions of the order in the body. The handler must take it as [`Authorised`](crate::order::Authorised).
    OfOrder,
}

impl Permission {
    /// Whether `listen.http` has the route.
    pub(crate) fn is_on_http(self) -> bool {
        match self {
            Self::Public | Self::OwnToken => true,
            Self::Action(action) => action == Action::Read,
            Self::Login | Self::OfOrder => false,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Public => "none",
            Self::OwnToken => "own_token",
            Self::Login => "login",
            Self::Action(action) => action.as_str(),
            Self::OfOrder => "by_order",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Listener {
    Http,
    Api,
}

/// What is known about the client of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) address: IpAddr,
    /// Not verified yet. Empty if the client has sent none.
    pub(crate) certificates: Arc<[CertificateDer<'static>]>,
}

/// The state of one listener's checks.
pub(crate) struct Gate {
    pub(crate) listener: Listener,
    handle: Handle,
    tls: Option<Arc<ApiTls>>,
    throttle: Mutex<Throttle>,
}

/// Passes a request to its handler if it has the permission.
pub(crate) async fn check(
    State((gate, permission)): State<(Arc<Gate>, Permission)>,
    Extension(connection): Extension<Connection>,
    request: Request,
    next: Next,
) -> Response {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let mut caller = None;
    let mut response = match gate.admit(permission, &connection, request, &mut caller).await {
        Ok(request) => next.run(request).await,
        Err(response) => *response,
    };
    if let Some(denied) = response.extensions_mut().remove::<Denied>() {
        counter!("pointsman_api_denied_total", "why" => denied.reason.label()).increment(1);
        // This is how the console learns that it must show its sign-in form.
        let is_visit = denied.reason == Reason::NoCredential && uri.path().starts_with("/v1/page/");
        if !is_visit {
            gate.log(&denied, &format!("{method} {}", uri.path()), connection.address, caller.as_ref());
        }
    }
    if gate.listener == Listener::Api {
        protect(response.headers_mut());
    }
    response
}

impl Gate {
    pub(crate) fn new(listener: Listener, handle: Handle, tls: Option<Arc<ApiTls>>) -> Self {
        for reason in Reason::ALL {
            counter!("pointsman_api_denied_total", "why" => reason.label()).increment(0);
        }
        Self { listener, handle, tls, throttle: Mutex::default() }
    }

    /// Returns the request with its [`Caller`] and [`Listener`]. `known` gets the caller even if the request is denied.
    async fn admit(
        &self,
        permission: Permission,
        connection: &Connection,
        request: Request,
        known: &mut Option<Caller>,
    ) -> Result<Request, Box<Response>> {
        let deny = |denied: Denied| Box::new(denied.into_response());
        let action = match permission {
            Permission::Public | Permission::OwnToken => return Ok(request),
            Permission::Action(Action::Read)
                if self.listener == Listener::Http && !self.handle.config().api.http_requires_login =>
            {
                return Ok(request);
            }
            Permission::Action(action) => Some(action),
            Permission::Login | Permission::OfOrder => None,
        };
        let (mut head, mut content) = request.into_parts();
        let mut caller = self.log_in(&head.headers, connection).await.map_err(deny)?;
        *known = Some(caller.clone());
        if !head.method.is_safe() {
            if is_cross_site(&head.headers) {
                return Err(deny(
                    Reason::CrossSite.because("a page of another origin has sent this request"),
                ));
            }
            let read = body(Request::new(content), BODY_BYTES_MAX).await;
            content = Body::from(read.map_err(|refused| Box::new(refused.into_response()))?);
            // The credential may have been revoked while the body arrived.
            caller = self.log_in(&head.headers, connection).await.map_err(deny)?;
        }
        action.map_or(Ok(()), |action| caller.has(action)).map_err(deny)?;
        head.extensions.insert(caller);
        head.extensions.insert(self.listener);
        Ok(Request::from_parts(head, content))
    }

    /// A token takes precedence over a certificate, which a browser may send without being asked to.
    async fn log_in(&self, headers: &HeaderMap, connection: &Connection) -> Result<Caller, Denied> {
        let (config, now) = (self.handle.config(), Clock.now());
        let found = match (bearer(headers), &self.tls) {
            (Some(token), _) => login::by_token(&config.api, token, now.wall),
            (None, Some(tls)) if !connection.certificates.is_empty() => {
                let ca = tls.client_ca().await;
                login::by_certificate(&config.api, ca.as_ref(), &connection.certificates, now.wall)
            }
            (None, _) => {
                return Err(Reason::NoCredential.because(
                    "no credential: send a token as `Authorization: Bearer TOKEN`, or a client certificate",
                ));
            }
        };
        found.map(|holder| Caller::Remote(Arc::new(holder))).map_err(|denied| {
            match self.throttle().note_failure(connection.address, now.mono) {
                true => Reason::Throttled
                    .because(format!("too many failed logins from this address; {}", denied.detail)),
                false => denied,
            }
        })
    }

    fn log(&self, denied: &Denied, request: &str, client: IpAddr, caller: Option<&Caller>) {
        let why = denied.reason.label();
        let Some(unlogged) = self.throttle().take_line(caller.is_some(), Clock.mono()) else { return };
        let owner = caller.and_then(|caller| caller.owner(None).ok());
        // Both can contain the client's text.
        let (request, detail) = (shortened(request), shortened(&denied.detail));
        let (request, detail) = (legible(&request), legible(&detail));
        warn!(
            event = "api.denied", why, %client, owner = owner.as_deref(), unlogged,
            "{request} from {client} is denied: {detail}"
        );
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Browsers send a client certificate with the requests of any page. Other clients send neither header.
fn is_cross_site(headers: &HeaderMap) -> bool {
    let own = headers.get(header::HOST).map(|host| [b"https://".as_slice(), host.as_bytes()].concat());
    headers.get_all(header::ORIGIN).iter().any(|origin| own.as_deref() != Some(origin.as_bytes()))
        || headers.get_all("sec-fetch-site").iter().any(|site| site != "same-origin" && site != "none")
}

/// Forbids framing, and keeps responses out of caches and other sites' pages.
fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
        ("x-frame-options", "DENY"),
        ("x-content-type-options", "nosniff"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}
