//! HTTP for workflow stages, whose requests have side effects.
//!
//! Callers need to know whether a request without a response may have arrived. Nothing is sent
//! until the connection is ready; after that the request may have arrived, whatever happened to the
//! response. So there is one connection per request, no automatic retry, and no redirect to another
//! host. A proxy is used only if the [`Net`] has one.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use pointsman_base::Secret;
use pointsman_config::HostPort;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue};
use reqwest::redirect::{Attempt, Policy};
use reqwest::{Client, Method, StatusCode, Url};

use super::wire::Wire;
use super::{Clock, Contact, Deadline, Failure, Net, Resolver, TrustFiles, causes, http, proxy};
use crate::failure;

/// Bytes of an answer's body that are kept.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// Most redirects followed, all on the same host.
const REDIRECTS_MAX: usize = 3;
/// How long to wait for the body once the status has come: the body only adds details.
const BODY_TIME_MAX: Duration = Duration::from_secs(5);

/// A request to send.
#[derive(Clone, Debug)]
pub struct Request {
    /// Method of the request.
    pub method: Method,
    /// URL of the request.
    pub url: Url,
    /// Further headers.
    pub headers: HeaderMap,
    /// Body of the request; `None` to send none.
    pub body: Option<String>,
}

/// An answer, with the beginning of its body.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Status code.
    pub status: StatusCode,
    /// Headers of the answer.
    pub headers: HeaderMap,
    /// The body as text, cut at a limit.
    pub body: String,
    /// URL that answered, after redirects.
    pub url: Url,
    /// The secrets in the request's headers, which a server may repeat in the body.
    pub secrets: Vec<Secret>,
}

/// Why there is no answer, and whether the request may have arrived.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoAnswer {
    /// Nothing of the request was sent.
    #[error("{0}")]
    NotSent(Failure),
    /// The request was sent and may have arrived.
    #[error("{0}")]
    Lost(Failure),
}

/// Sends a request.
///
/// # Errors
/// There is no answer by the deadline; the error says whether the request may have arrived.
pub async fn send(net: &Net, request: Request, deadline: Deadline) -> Result<Answer, NoAnswer> {
    send_trusting(net, request, None, deadline).await
}

/// Like [`send`], trusting the CA certificates in the file `ca` instead of those of the system.
///
/// # Errors
/// As for [`send`].
pub async fn send_trusting(
    net: &Net,
    request: Request,
    ca: Option<&Path>,
    deadline: Deadline,
) -> Result<Answer, NoAnswer> {
    let place = place(&request.url);
    let proxy = net.proxy_for(&request.url);

    // A direct request must not depend on the proxy's password.
    let through = if proxy.is_some() {
        net.proxy.as_ref()
    } else {
        None
    };
    let net = &net.through(through);
    let secrets = request
        .headers
        .values()
        .filter(|value| value.is_sensitive());
    let secrets = secrets
        .map(|value| Secret::new(String::from_utf8_lossy(value.as_bytes())))
        .collect();
    let client = client(net, &request.method, &request.url, ca, deadline)
        .await
        .map_err(NoAnswer::NotSent)?;
    let mut building = client
        .request(request.method, request.url)
        .headers(request.headers);
    if let Some(body) = request.body {
        building = building.body(body);
    }

    // The client's own timeout distinguishes a slow connection from a slow answer.
    let sent = building.timeout(deadline.left()).send().await;
    let mut response = sent.map_err(|error| match no_answer(&error, &place) {
        NoAnswer::NotSent(failure) => NoAnswer::NotSent(proxy::mention(proxy, failure)),
        NoAnswer::Lost(failure) => NoAnswer::Lost(proxy::mention(proxy, failure)),
    })?;
    if proxy.is_some() && response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
        return Err(NoAnswer::NotSent(proxy::mention(
            proxy,
            Failure::denied(proxy::LOGIN_REFUSED),
        )));
    }

    let deadline = deadline.within(BODY_TIME_MAX);
    let mut body = Vec::new();
    while body.len() < BODY_BYTES_MAX {
        match deadline.bound(response.chunk()).await {
            Ok(Ok(Some(chunk))) => {
                let room = BODY_BYTES_MAX - body.len();
                body.extend_from_slice(&chunk[..chunk.len().min(room)]);
            }
            // The status is known, so a missing rest of the body changes nothing.
            _ => break,
        }
    }

    Ok(Answer {
        status: response.status(),
        headers: std::mem::take(response.headers_mut()),
        body: String::from_utf8_lossy(&body).into_owned(),
        url: response.url().clone(),
        secrets,
    })
}

/// Connects as a request would, and sends none. Through a proxy, an `http://` URL tests only the
/// proxy.
///
/// # Errors
/// The connection, the tunnel or TLS fails. The description omits the URL's path, which may hold a
/// secret.
pub async fn reach(net: &Net, url: &Url, deadline: Deadline) -> Result<(), Failure> {
    let host = url
        .host_str()
        .unwrap_or_default()
        .trim_matches(['[', ']'])
        .to_owned();
    let to = HostPort {
        host,
        port: url.port_or_known_default().unwrap_or(80),
    };
    let contact = &mut Contact::new(deadline.left());
    let trust = TrustFiles::default();
    let trust = (url.scheme() == "https").then_some(&trust);
    let Some(proxy) = net.proxy_for(url) else {
        return Wire::open(contact, net, &to, trust, 0).await.map(drop);
    };

    let reached = async {
        let mut wire = Wire::open(contact, net, &proxy.address, None, BODY_BYTES_MAX).await?;
        let Some(trust) = trust else { return Ok(()) };
        proxy::tunnel(contact, &mut wire, proxy, &to).await?;
        wire.leading_to(&to)
            .secure(contact, net, trust)
            .await
            .map(drop)
    };

    reached
        .await
        .map_err(|failure| proxy::mention(Some(proxy), failure))
}

/// A client for one request.
///
/// # Errors
/// The CA certificates cannot be read.
pub async fn client(
    net: &Net,
    method: &Method,
    url: &Url,
    ca: Option<&Path>,
    deadline: Deadline,
) -> Result<Client, Failure> {
    // Redirects stay on the same host, and with the same scheme.
    let trust = match url.scheme() {
        "https" if ca.is_some() => Some(net.trust(&TrustFiles::ca(ca), deadline).await?),
        "https" => net.trust(&TrustFiles::default(), deadline).await.ok(),
        _ => None,
    };
    let tls = match trust {
        Some(trust) => (*trust.config()).clone(),
        // On a machine without CA certificates `https://` fails with an unknown issuer.
        None => bare_tls()?,
    };
    let safe = method.is_safe();
    let plain = [(ACCEPT_ENCODING, HeaderValue::from_static(http::ENCODING))];
    let proxy = proxy::for_client(net, deadline).await?;
    proxy
        .into_iter()
        .fold(Client::builder().no_proxy(), reqwest::ClientBuilder::proxy)
        .user_agent(http::AGENT)
        .default_headers(HeaderMap::from_iter(plain))
        .tls_backend_preconfigured(tls)
        .http1_only()
        .pool_max_idle_per_host(0)
        .retry(reqwest::retry::never())
        .redirect(Policy::custom(move |attempt| follow(attempt, safe)))
        .referer(false)
        .dns_resolver(Names(net.resolver().clone()))
        // Half of the time at most, so that a connect timeout cannot be mistaken for that of the
        // whole request.
        .connect_timeout(deadline.left() / 2)
        .build()
        .map_err(|error| {
            Failure::unmeasured(format!(
                "cannot make an HTTP client: {}",
                causes::innermost(&error)
            ))
        })
}

fn bare_tls() -> Result<rustls::ClientConfig, Failure> {
    let provider = std::sync::Arc::new(crate::crypto_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|why| Failure::unmeasured(format!("cannot prepare TLS: {why}")))?;
    Ok(builder
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth())
}

/// Follows a redirect only on the same host, and only if the method is kept: after 301, 302 and 303
/// a POST would become a GET, whose answer says nothing about the POST (RFC 9110 §15.4).
fn follow(attempt: Attempt<'_>, safe: bool) -> reqwest::redirect::Action {
    let origin = |url: &Url| {
        (
            url.scheme().to_owned(),
            url.host_str().map(str::to_owned),
            url.port_or_known_default(),
        )
    };

    let same = attempt
        .previous()
        .first()
        .is_some_and(|first| origin(first) == origin(attempt.url()));
    let kept = safe || matches!(attempt.status().as_u16(), 307 | 308);
    if same && kept && attempt.previous().len() <= REDIRECTS_MAX {
        attempt.follow()
    } else {
        attempt.stop()
    }
}

fn no_answer(error: &reqwest::Error, place: &str) -> NoAnswer {
    if error.is_builder() {
        let why = causes::innermost(error);
        return NoAnswer::NotSent(Failure::unmeasured(format!(
            "cannot make a request for {place}: {why}"
        )));
    }

    if error.is_connect() {
        return NoAnswer::NotSent(connect_failure(error, place));
    }

    if error.is_timeout() {
        return NoAnswer::Lost(Failure::silent(format!(
            "{place} accepted the request but did not answer in time"
        )));
    }

    let failed = failure::of_talk(error, place, false);
    NoAnswer::Lost(Failure {
        description: format!("the request was sent, and then: {}", failed.description),
        ..failed
    })
}

fn connect_failure(error: &reqwest::Error, place: &str) -> Failure {
    if let Some(failure) = causes::find::<Failure>(error) {
        return failure.clone();
    }
    if error.is_timeout() {
        return Failure::silent(format!("no connection to {place} in time"));
    }
    if let Some(tls) = causes::find::<rustls::Error>(error) {
        return failure::of_tls(tls, place);
    }

    match causes::find::<std::io::Error>(error) {
        Some(io) => failure::of_connect(io, place),
        None => Failure::unmeasured(format!(
            "cannot connect to {place}: {}",
            causes::innermost(error)
        )),
    }
}

/// Scheme, host and port of a URL, for messages. Path and query are left out, since they may hold
/// secrets.
pub fn place(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    match url.port() {
        Some(port) => format!("{}://{host}:{port}", url.scheme()),
        None => format!("{}://{host}", url.scheme()),
    }
}

/// The daemon's own name resolution, in the form that reqwest's client needs.
struct Names(Resolver);

impl Resolve for Names {
    fn resolve(&self, name: Name) -> Resolving {
        // Only a formality: the client's connect timeout ends the lookup sooner.
        const LONG: Duration = Duration::from_secs(600);
        let resolver = self.0.clone();
        Box::pin(async move {
            let found = resolver
                .resolve(name.as_str(), 0, Clock.deadline(LONG))
                .await?;
            Ok(Box::new(found.into_iter()) as Box<dyn Iterator<Item = SocketAddr> + Send> as Addrs)
        })
    }
}
