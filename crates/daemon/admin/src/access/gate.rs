//! The check in front of every route of a TCP listener.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use metrics::counter;
use pointsman_base::{legible, shortened, stable_hash};
use pointsman_config::Action;
use pointsman_control::Handle;
use pointsman_io::{Clock, Net};
use pointsman_log::warn;
use rustls::pki_types::CertificateDer;

use super::caller::{Caller, Whoami};
use super::denied::{Denied, Reason};
use super::sessions::{Sessions, lock};
use super::throttle::Throttle;
use super::{login, origin};
use crate::audit::Actor;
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
    /// The actions of the order in the body. The handler must take it as
    /// [`Authorised`](crate::order::Authorised).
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
    /// Behind the gate, that of the client for which a trusted proxy connects.
    pub(crate) address: IpAddr,
    /// Not verified yet. Empty if the client has sent none.
    pub(crate) certificates: Arc<[CertificateDer<'static>]>,
}

/// Marks the request of a browser that can sign out.
#[derive(Clone, Copy)]
pub(crate) struct HasSession;

/// The state of one listener's checks.
pub(crate) struct Gate {
    pub(crate) listener: Listener,
    pub(super) handle: Handle,
    pub(super) sessions: Sessions,
    pub(super) cookie_name: String,
    net: Net,
    tls: Option<Arc<ApiTls>>,
    throttle: Mutex<Throttle>,
}

/// Passes a request to its handler if it has the permission.
pub(crate) async fn check(
    State((gate, permission)): State<(Arc<Gate>, Permission)>,
    Extension(mut connection): Extension<Connection>,
    mut request: Request,
    next: Next,
) -> Response {
    let method = request.method().clone();
    let uri = request.uri().clone();
    let is_cross_site = gate.locate(&mut connection, request.headers()) && !method.is_safe();
    request.extensions_mut().insert(connection.clone());
    request.extensions_mut().insert(Arc::clone(&gate));
    let mut caller = None;
    let mut response = match gate
        .admit(permission, &connection, request, is_cross_site, &mut caller)
        .await
    {
        Ok(request) => next.run(request).await,
        Err(response) => *response,
    };

    if let Some(denied) = response.extensions_mut().remove::<Denied>() {
        counter!("pointsman_api_denied_total", "why" => denied.reason.label()).increment(1);

        // This is how the console learns that it must show its sign-in form.
        let is_visit = denied.reason == Reason::NoCredential && uri.path().starts_with("/v1/page/");
        if !is_visit {
            gate.log(
                &denied,
                &format!("{method} {}", uri.path()),
                connection.address,
                caller.as_ref(),
            );
        }
    }

    if gate.listener == Listener::Api {
        protect(response.headers_mut());
    }

    response
}

impl Gate {
    /// The way to the identity provider.
    pub(super) fn net(&self) -> Net {
        self.net
            .through(self.handle.config().outbound_proxy.as_ref())
    }

    pub(crate) fn new(listener: Listener, handle: Handle, tls: Option<Arc<ApiTls>>) -> Self {
        for reason in Reason::ALL {
            counter!("pointsman_api_denied_total", "why" => reason.label()).increment(0);
        }

        // Browsers share cookies between ports, and sites can share a name. `__Host-` keeps sibling
        // domains from setting it.
        let prefix = if tls.is_some() { "__Host-" } else { "" };
        let place = stable_hash(format!("{listener:?} {}", handle.config().site.name).as_bytes());
        let cookie_name = format!("{prefix}pointsman-{:08x}", place as u32);
        Self {
            listener,
            handle,
            sessions: Sessions::default(),
            cookie_name,
            net: Net::new(),
            tls,
            throttle: Mutex::default(),
        }
    }

    /// Replaces a trusted proxy's address by the client's. Returns whether a page of another origin
    /// has sent the request.
    fn locate(&self, connection: &mut Connection, headers: &HeaderMap) -> bool {
        let proxies = &self.handle.config().api.trusted_proxies;
        let is_proxied = origin::is_trusted(connection.address, proxies);
        connection.address = origin::client(connection.address, headers, proxies);
        origin::is_cross_site(headers, self.tls.is_some(), is_proxied)
    }

    pub(super) fn cookie<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let mut pairs = headers
            .get_all(header::COOKIE)
            .iter()
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        pairs.find_map(|pair| {
            str::from_utf8(pair)
                .ok()?
                .trim()
                .strip_prefix(&self.cookie_name)?
                .strip_prefix('=')
        })
    }

    pub(super) fn actor(&self, holder: &Whoami, connection: &Connection) -> Actor {
        Actor::new(&self.handle, &holder.owner, Some(connection.address))
    }

    pub(super) fn unless_revoked(&self, holder: Whoami) -> Result<Arc<Whoami>, Denied> {
        match self.handle.revocations().barring(&holder.keys) {
            Some(revocation) => Err(Reason::Revoked.because(revocation.to_string()).of(holder)),
            None => Ok(Arc::new(holder)),
        }
    }

    /// Returns the request with its [`Caller`] and [`Listener`]. `known` gets the caller even if
    /// the request is denied.
    async fn admit(
        &self,
        permission: Permission,
        connection: &Connection,
        request: Request,
        is_cross_site: bool,
        known: &mut Option<Caller>,
    ) -> Result<Request, Box<Response>> {
        let deny = |denied: Denied| Box::new(denied.into_response());
        let foreign =
            || deny(Reason::CrossSite.because("a page of another origin has sent this request"));
        let action = match permission {
            Permission::Public if is_cross_site => return Err(foreign()),
            Permission::Public | Permission::OwnToken => return Ok(request),
            Permission::Action(Action::Read)
                if self.listener == Listener::Http
                    && !self.handle.config().api.http_requires_login =>
            {
                return Ok(request);
            }
            Permission::Action(action) => Some(action),
            Permission::Login | Permission::OfOrder => None,
        };

        let (mut head, mut content) = request.into_parts();
        if let Some(session) = self
            .cookie(&head.headers)
            .and_then(|cookie| self.sessions.find(cookie))
        {
            session
                .recheck(
                    &self.net(),
                    &self.handle.config().api,
                    !head.method.is_safe(),
                )
                .await;
            head.extensions.insert(HasSession);
        }

        let mut caller = self.log_in(&head.headers, connection).await.map_err(deny)?;
        *known = Some(caller.clone());
        if !head.method.is_safe() {
            if is_cross_site {
                return Err(foreign());
            }
            let read = body(Request::new(content), BODY_BYTES_MAX).await;
            content = Body::from(read.map_err(|refused| Box::new(refused.into_response()))?);
            // The credential may have been revoked while the body arrived.
            caller = self.log_in(&head.headers, connection).await.map_err(deny)?;
        }

        // A browser's sign-in with a token logs itself.
        if let Caller::Remote(holder) = &caller
            && (bearer(&head.headers).is_some() || head.extensions.get::<HasSession>().is_none())
            && head.uri.path() != "/v1/sign-in"
            && self
                .throttle()
                .is_first_use(&holder.credential, connection.address, Clock.mono())
        {
            self.actor(holder, connection)
                .signed_in(if bearer(&head.headers).is_some() {
                    "token"
                } else {
                    "certificate"
                });
        }

        action
            .map_or(Ok(()), |action| caller.has(action))
            .map_err(deny)?;
        head.extensions.insert(caller);
        head.extensions.insert(self.listener);
        Ok(Request::from_parts(head, content))
    }

    /// A token takes precedence over a cookie, and both over a certificate, which a browser may
    /// send without being asked to.
    async fn log_in(&self, headers: &HeaderMap, connection: &Connection) -> Result<Caller, Denied> {
        let config = self.handle.config();
        let now = Clock.now();
        if let Some(cookie) = self.cookie(headers)
            && bearer(headers).is_none()
            && let Some(session) = self.sessions.find(cookie)
        {
            let current = session
                .current(&config.api, &self.handle.revocations())
                .and_then(|it| self.unless_revoked(it));
            return current.map(Caller::Remote).map_err(|denied| {
                self.sessions.end(cookie);
                denied.of(Arc::clone(&session.holder))
            });
        }

        let found = match (bearer(headers), &self.tls) {
            (Some(token), _) => login::by_token(&config.api, token, now.wall),
            (None, Some(tls)) if !connection.certificates.is_empty() => {
                let ca = tls.client_ca().await;
                login::by_certificate(&config.api, ca.as_ref(), &connection.certificates, now.wall)
            }
            (None, _) if self.cookie(headers).is_some() => {
                return Err(Reason::NoCredential
                    .because("the sign-in has ended, or the daemon has restarted"));
            }
            (None, _) => {
                return Err(Reason::NoCredential.because(
                    "no credential: send a token as `Authorization: Bearer TOKEN`, or a client \
                     certificate",
                ));
            }
        };

        found
            .and_then(|holder| self.unless_revoked(holder))
            .map(Caller::Remote)
            .map_err(|denied| {
                if self.throttle().note_failure(connection.address, now.mono) {
                    Denied {
                        reason: Reason::Throttled,
                        detail: format!(
                            "too many failed logins from this address; {}",
                            denied.detail
                        ),
                        ..denied
                    }
                } else {
                    denied
                }
            })
    }

    fn log(&self, denied: &Denied, request: &str, client: IpAddr, caller: Option<&Caller>) {
        let why = denied.reason.label();
        let Some(unlogged) = self.throttle().take_line(caller.is_some(), Clock.mono()) else {
            return;
        };

        let owner = caller
            .and_then(|caller| caller.owner(None).ok())
            .or_else(|| Some(denied.holder.as_ref()?.owner.clone()));
        let (person, credential) = owner.as_deref().map(Actor::person_and_credential).unzip();
        let site = &self.handle.config().site.name;

        // Both can contain the client's text.
        let request = shortened(request);
        let detail = shortened(&denied.detail);
        let request = legible(&request);
        let detail = legible(&detail);
        warn!(
            event = "api.denied",
            why,
            %client,
            owner = owner.as_deref(),
            person,
            credential,
            site,
            unlogged,
            "{request} from {client} is denied: {detail}"
        );
    }

    fn throttle(&self) -> MutexGuard<'_, Throttle> {
        lock(&self.throttle)
    }
}

/// Forbids framing, and keeps responses out of caches and other sites' pages.
fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        (
            "content-security-policy",
            "default-src 'none'; frame-ancestors 'none'",
        ),
        ("x-frame-options", "DENY"),
        ("x-content-type-options", "nosniff"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
}
