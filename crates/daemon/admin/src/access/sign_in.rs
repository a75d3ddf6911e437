//! The routes with which a browser signs in and out.
//!
//! The provider sends the browser back to the console's own address, and the page posts the code
//! from there. So the daemon never redirects, and need not know its public address.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, Request};
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse as _, Response};
use pointsman_base::show_span;
use pointsman_config::{Action, ApiProof, Config, Oidc};
use pointsman_log::warn;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::caller::{Caller, Whoami};
use super::denied::{Denied, Reason};
use super::gate::{Connection, Gate, Listener};
use super::login::{self, hash, random_secret};
use super::provider::{self, Attempt, Failure};
use super::sessions::Basis;
use crate::inbound::{bearer, body};
use crate::problem::Problem;

const BODY_BYTES_MAX: usize = 16 * 1024;
/// Strangers can start a sign-in. This limits the load that they put on the provider, and the
/// connections that wait for it.
static UNDER_WAY: Semaphore = Semaphore::const_new(32);

type Outcome = axum::response::Result<Response>;

fn offered<'a>(gate: &Gate, config: &'a Config) -> Result<&'a Oidc, Problem> {
    let oidc = if gate.listener == Listener::Api {
        config.api.oidc.as_ref()
    } else {
        None
    };
    oidc.ok_or_else(|| {
        Problem::NotFound(
            "single sign-on needs `api.oidc`, and the address of `listen.api`".to_owned(),
        )
    })
}

pub(crate) async fn methods(Extension(gate): Extension<Arc<Gate>>) -> Json<Value> {
    Json(
        json!({"provider": offered(&gate, &gate.handle.config()).ok().and_then(|oidc| oidc.issuer.host_str())}),
    )
}

/// Needs the token itself, so that a cookie cannot prolong its own session.
pub(crate) async fn with_token(
    Extension(gate): Extension<Arc<Gate>>,
    Extension(connection): Extension<Connection>,
    caller: Option<Extension<Caller>>,
    headers: HeaderMap,
) -> Outcome {
    let (Some(token), Some(Extension(Caller::Remote(holder)))) = (bearer(&headers), caller) else {
        return Err(Problem::Bad(
            "send a token as `Authorization: Bearer TOKEN`, to a listener that needs one"
                .to_owned(),
        )
        .into());
    };
    Ok(begin(
        &gate,
        &connection,
        &headers,
        holder,
        Basis::Token(ApiProof::Token(hash(token))),
        "token",
    )?)
}

#[derive(Deserialize)]
struct Start {
    /// The address of the console. The provider accepts only those that are registered with it.
    page: String,
}

pub(crate) async fn start(Extension(gate): Extension<Arc<Gate>>, request: Request) -> Outcome {
    let config = gate.handle.config();
    let oidc = offered(&gate, &config)?;
    let Start { page } = read(request).await?;
    let attempt = Attempt {
        secret: random_secret().map_err(Problem::Broken)?,
        page,
    };
    let url = limited(provider::authorization_url(&gate.net(), oidc, &attempt)).await?;
    Ok(Json(json!({"url": url.as_str(), "secret": attempt.secret})).into_response())
}

#[derive(Deserialize)]
struct Finish {
    page: String,
    secret: String,
    state: String,
    code: String,
}

pub(crate) async fn finish(
    Extension(gate): Extension<Arc<Gate>>,
    Extension(connection): Extension<Connection>,
    headers: HeaderMap,
    request: Request,
) -> Outcome {
    let config = gate.handle.config();
    let oidc = offered(&gate, &config)?;
    let Finish {
        page,
        secret,
        state,
        code,
    } = read(request).await?;
    let attempt = Attempt { secret, page };
    if state != attempt.state() {
        return Err(Reason::CrossSite
            .because("this sign-in was not started in this tab: start it again")
            .into());
    }

    let user = limited(provider::redeem(&gate.net(), oidc, &attempt, &code)).await?;
    let holder = gate.unless_revoked(login::by_user(&config.api, oidc, &user)?)?;
    Caller::Remote(Arc::clone(&holder))
        .has(Action::Read)
        .map_err(|denied| denied.of(Arc::clone(&holder)))?;
    if !user.can_be_refreshed() {
        warn!(
            event = "api.no_refresh_token",
            "the sign-in of {} cannot be checked again, because the provider has issued no refresh \
             token. If the user is disabled there, the sign-in stays valid for up to {}. Add \
             `offline_access` to `api.oidc.scopes`, and allow refresh tokens for the client at the \
             provider",
            holder.owner,
            show_span(config.api.sign_in_for)
        );
    }

    Ok(begin(
        &gate,
        &connection,
        &headers,
        holder,
        Basis::of_user(oidc, user),
        oidc.issuer.as_str(),
    )?)
}

pub(crate) async fn sign_out(
    Extension(gate): Extension<Arc<Gate>>,
    Extension(connection): Extension<Connection>,
    headers: HeaderMap,
) -> Response {
    if let Some(session) = gate
        .cookie(&headers)
        .and_then(|cookie| gate.sessions.end(cookie))
    {
        gate.actor(&session.holder, &connection).signed_out();
    }
    with_cookie(&gate, &headers, "", 0)
}

async fn read<T: DeserializeOwned>(request: Request) -> axum::response::Result<T> {
    Ok(Json::from_bytes(&body(request, BODY_BYTES_MAX).await?)?.0)
}

async fn limited<T>(step: impl Future<Output = Result<T, Failure>>) -> Result<T, Denied> {
    let unavailable = |why: &str| {
        Reason::ProviderUnavailable.because(format!(
            "the provider cannot be used, but tokens and certificates still work: {why}"
        ))
    };
    let _turn = UNDER_WAY
        .try_acquire()
        .map_err(|_| unavailable("too many sign-ins wait for it"))?;
    step.await.map_err(|failure| match failure {
        Failure::Refused(why) => Reason::WrongCredential.because(why),
        Failure::Unavailable(why) => unavailable(&why),
    })
}

fn begin(
    gate: &Gate,
    connection: &Connection,
    headers: &HeaderMap,
    holder: Arc<Whoami>,
    basis: Basis,
    method: &str,
) -> Result<Response, Problem> {
    let cookie = random_secret().map_err(Problem::Broken)?;
    if let Some(earlier) = gate.cookie(headers) {
        gate.sessions.end(earlier);
    }

    gate.actor(&holder, connection).signed_in(method);
    gate.sessions
        .begin(&cookie, holder, basis, &gate.handle.revocations());
    Ok(with_cookie(
        gate,
        headers,
        &cookie,
        gate.handle.config().api.sign_in_for.as_secs(),
    ))
}

fn with_cookie(gate: &Gate, request: &HeaderMap, value: &str, seconds: u64) -> Response {
    // The gate accepts such an origin only on a listener without TLS.
    let is_plain = request
        .get(header::ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"http:"));
    let secure = if is_plain { "" } else { "; Secure" };
    let cookie = format!(
        "{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}",
        gate.cookie_name
    );
    ([(header::SET_COOKIE, cookie)], Json(json!({}))).into_response()
}
