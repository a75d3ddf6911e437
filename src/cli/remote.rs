//! Sends a request to the API, at the first of several addresses that works.
//!
//! A request that changes something is sent at most once: the next address is tried only if nothing
//! was sent.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http_body_util::{BodyExt as _, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use pointsman_io::{Clock, Net, TrustFiles};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::args::{Remote, Server, TOKEN_VARIABLE};
use super::exit::Exit;

/// How long to wait for a connection, including its TLS handshake.
const CONNECT_WAIT: Duration = Duration::from_secs(5);

/// The position of the address that has answered last. A command's later requests start there, so
/// that they see the same site and do not wait for a dead one again.
static PREFERRED: AtomicUsize = AtomicUsize::new(0);

pub(super) type Outgoing = Request<Full<Bytes>>;

/// Refuses several addresses for a request that acts only on the site that gets it.
pub(super) fn ensure_one_site(remote: &Remote) -> Result<(), Exit> {
    match remote.servers.len() {
        0 | 1 => Ok(()),
        _ => Err(Exit::No(
            "this command acts on one site only: give `--server` a single address".to_owned(),
        )),
    }
}

/// Returns status and body of the answer. `wait`: how long to wait for it once the request is sent.
pub(super) async fn send(
    remote: &Remote,
    request: &Outgoing,
    wait: Duration,
) -> Result<(StatusCode, Vec<u8>), Exit> {
    let connector = connector(remote).await?;
    let mut request = request.clone();
    if let Some(token) = authorization(remote)? {
        request.headers_mut().insert(AUTHORIZATION, token);
    }

    let is_read = request.method().is_safe();
    let mut failures = Vec::new();
    let in_turn = remote
        .servers
        .iter()
        .enumerate()
        .cycle()
        .skip(PREFERRED.load(Ordering::Relaxed));
    for (position, server) in in_turn.take(remote.servers.len()) {
        let connected = timeout(
            CONNECT_WAIT,
            connect(&connector, server, remote.server_name.as_deref()),
        )
        .await;
        let stream = match connected.unwrap_or_else(|_| Err("no connection in time".to_owned())) {
            Ok(stream) => stream,
            Err(why) => {
                failures.push(format!("  {server}: {why}"));
                continue;
            }
        };

        request
            .headers_mut()
            .extend(HeaderValue::try_from(server.to_string()).map(|host| (HOST, host)));
        let exchanged = timeout(wait, exchange(stream, request.clone())).await;
        match exchanged.unwrap_or_else(|_| Err("no answer in time".to_owned())) {
            Ok((StatusCode::SERVICE_UNAVAILABLE, _)) if is_read && remote.servers.len() > 1 => {
                failures.push(format!(
                    "  {server}: the daemon is stopping, or does not respond"
                ));
            }
            Ok(answer) => {
                PREFERRED.store(position, Ordering::Relaxed);
                return Ok(answer);
            }
            Err(why) if is_read => failures.push(format!("  {server}: {why}")),
            Err(why) => return Err(Exit::outcome_unknown(server, &why)),
        }
    }

    Err(Exit::Missing(format!(
        "the API cannot be reached:\n{}",
        failures.join("\n")
    )))
}

async fn connector(remote: &Remote) -> Result<TlsConnector, Exit> {
    let identity = match (remote.client_certificate.clone(), remote.client_key.clone()) {
        (None, Some(_)) => {
            return Err(Exit::No(
                "`--client-key` needs `--client-certificate`".to_owned(),
            ));
        }
        (None, None) => None,
        (Some(certificate), key) => Some((certificate.clone(), key.unwrap_or(certificate))),
    };

    let files = TrustFiles {
        ca: remote.server_ca.clone(),
        identity,
    };
    let trust = Net::new().trust(&files, Clock.deadline(CONNECT_WAIT)).await;
    Ok(trust
        .map_err(|why| Exit::Missing(why.to_string()))?
        .config()
        .into())
}

fn authorization(remote: &Remote) -> Result<Option<HeaderValue>, Exit> {
    let (token, place) = match (&remote.token_file, std::env::var(TOKEN_VARIABLE)) {
        (Some(path), _) => {
            let place = path.display().to_string();
            let read = std::fs::read_to_string(path);
            (
                read.map_err(|why| {
                    Exit::Missing(format!("cannot read the token in {place}: {why}"))
                })?,
                place,
            )
        }
        (None, Ok(token)) => (token, TOKEN_VARIABLE.to_owned()),
        (None, Err(_)) if remote.client_certificate.is_some() => return Ok(None),
        (None, Err(_)) => {
            return Err(Exit::Missing(format!(
                "`--server` needs a credential: `--token-file`, {TOKEN_VARIABLE} or \
                 `--client-certificate`"
            )));
        }
    };

    let header = HeaderValue::from_bytes(format!("Bearer {}", token.trim()).as_bytes());
    header
        .map(Some)
        .map_err(|_| Exit::Missing(format!("{place} must contain only the token")))
}

async fn connect(
    connector: &TlsConnector,
    Server(address): &Server,
    name: Option<&str>,
) -> Result<TlsStream<TcpStream>, String> {
    let name = name.unwrap_or(&address.host);
    let name = ServerName::try_from(name.to_owned())
        .map_err(|_| format!("`{name}` is not a server name"))?;
    let stream = TcpStream::connect((address.host.as_str(), address.port))
        .await
        .map_err(|why| why.to_string())?;
    let connected = connector.connect(name, stream).await;
    connected.map_err(|why| format!("TLS failed: {why}; check `--server-ca` and `--server-name`"))
}

/// Sends one request on a new connection, and returns status and body of the answer.
pub(super) async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Outgoing,
) -> Result<(StatusCode, Vec<u8>), String> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|why| why.to_string())?;
    tokio::spawn(connection);
    let response = sender
        .send_request(request)
        .await
        .map_err(|why| why.to_string())?;
    let status = response.status();
    let answer = response
        .into_body()
        .collect()
        .await
        .map_err(|why| why.to_string())?;
    Ok((status, answer.to_bytes().to_vec()))
}
