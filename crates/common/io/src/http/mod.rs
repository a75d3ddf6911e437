//! HTTP/1.1 and HTTP/2 for probes, with one connection per request: a probe must open a fresh
//! connection to the address that it was given, and time every phase.

mod head;
mod idle;
mod proxy_header;
pub(crate) mod types;

pub(crate) use types::ENCODING;
pub use types::{AGENT, Answer, Exchange, Request};

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};

use http_body_util::{BodyExt, Full};
use hyper::Version;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ACCEPT_ENCODING, CONNECTION, HOST, HeaderValue, USER_AGENT};
use hyper::rt::Executor;
use hyper_util::rt::TokioIo;
use pointsman_config::{HostPort, HttpVersion};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;

use self::idle::Framing;
use self::types::{CLOSE_REASON_WAIT, HEADER_BYTES_MAX, host, persistence, target, too_long};
use super::held::{Offer, Parting};
use super::{Contact, Failure, Late, Meter, Metered, Net, causes};
pub use crate::authority::authority;
use crate::{Verification, explain_tls_failure, failure};

/// Bytes of a body that a peer may send over HTTP/2 before they are read.
const WINDOW_BYTES: u32 = 64 * 1024 - 1;

/// ALPN names of HTTP/2 and HTTP/1.1 (RFC 7301 §6).
const H2: &[u8] = b"h2";
const H1: &[u8] = b"http/1.1";

/// Sends a request over a connection of its own, and reads the answer.
///
/// # Errors
/// No valid answer within the contact's budget.
pub async fn exchange(
    contact: &mut Contact,
    net: &Net,
    request: Request<'_>,
) -> Result<Answer, Failure> {
    whole_exchange(contact, net, request)
        .await
        .map(|exchange| exchange.answer)
}

/// Like [`exchange`], and also returns the trailers and the HTTP version.
///
/// # Errors
/// As for [`exchange`].
pub async fn whole_exchange(
    contact: &mut Contact,
    net: &Net,
    request: Request<'_>,
) -> Result<Exchange, Failure> {
    let authority = authority(request.url).ok_or_else(|| unusable(&request))?;
    let to = request.connect.unwrap_or(&authority);
    let offer = net.offer();
    let mut stream = contact.connect(net, to, request.close).await?;
    if let Some(version) = request.proxy_protocol {
        proxy_header::send(contact, &mut stream, to, version).await?;
    }

    if request.url.scheme() != "https" {
        return match request.version {
            HttpVersion::V2 => Box::pin(over_h2(contact, stream, to, &request, offer)).await,
            HttpVersion::Auto | HttpVersion::V1_1 => {
                over_h1(contact, stream, to, &request, offer).await
            }
        };
    }

    let trust = match &request.own_trust {
        Some(trust) => Arc::clone(trust),
        None if request.skips_verification => {
            net.trust_as(request.trust, Verification::Nothing, contact.deadline())
                .await?
        }
        None => net.trust(request.trust, contact.deadline()).await?,
    };
    let name = ServerName::try_from(authority.host.clone()).map_err(|_| unusable(&request))?;
    let offered: &[&[u8]] = match request.version {
        HttpVersion::Auto => &[H2, H1],
        HttpVersion::V1_1 => &[],
        HttpVersion::V2 => &[H2],
    };

    // Boxed, like the futures below, so that thousands of checks over plain TCP do not reserve
    // memory for TLS.
    let stream = match Box::pin(contact.secure_for(&trust, name, to, stream, offered)).await {
        Ok(stream) => stream,
        Err(failure) if request.proxy_protocol.is_some() => return Err(failure),
        Err(failure) => {
            let explained = explain_tls_failure(contact, net, to, &authority.host, failure);
            return Err(Box::pin(explained).await);
        }
    };
    let agreed = stream.get_ref().1.alpn_protocol() == Some(H2);
    match request.version {
        HttpVersion::V2 if !agreed => Err(Failure::malformed(format!(
            "{to} does not offer HTTP/2 (ALPN)"
        ))),
        _ if agreed => Box::pin(over_h2(contact, stream, to, &request, offer)).await,
        _ => Box::pin(over_h1(contact, stream, to, &request, offer)).await,
    }
}

async fn over_h1<S>(
    contact: &mut Contact,
    stream: S,
    to: &HostPort,
    request: &Request<'_>,
    offer: Option<Offer>,
) -> Result<Exchange, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut stream = Parting::new(stream, offer.is_some());
    if !head::is_all(request) {
        return Box::pin(whole_over_h1(contact, stream, to, request, offer)).await;
    }

    let message = head::message(request, offer.is_some());
    let (exchange, body) = head::exchange(contact, &mut stream, to, &message).await?;
    if let Some(offer) = offer
        && let Some(framing) = Framing::of(&request.method, &exchange)
    {
        offer.hold(contact.peer, idle::hold_stream(stream, framing, body));
    }

    Ok(exchange)
}

async fn whole_over_h1<S>(
    contact: &mut Contact,
    stream: S,
    to: &HostPort,
    request: &Request<'_>,
    offer: Option<Offer>,
) -> Result<Exchange, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let message = message(request, Version::HTTP_11, offer.is_some())?;

    // The bytes kept of an answer are limited in `read`; the bytes received are limited by the
    // deadline only.
    let (stream, meter) = Metered::new(stream, u64::MAX);
    let stream = TokioIo::new(stream.closing(request.close));
    let peer = contact.peer;
    let talk = async {
        let (mut sender, connection) = hyper::client::conn::http1::Builder::new()
            .max_buf_size(HEADER_BYTES_MAX)
            .handshake(stream)
            .await?;
        let (exchange, open) = converse(sender.send_request(message), connection, request).await?;
        if let Some((offer, (connection, body))) = offer.zip(open)
            && Framing::of(&request.method, &exchange).is_some()
        {
            offer.hold(peer, idle::hold_connection(connection, sender, body));
        }

        Ok(exchange)
    };

    // Pinned, so that only a pointer is moved.
    let talked = contact.deadline().bound(pin!(talk)).await;
    conclude(contact, talked, &meter, to, "HTTP")
}

async fn over_h2<S>(
    contact: &mut Contact,
    stream: S,
    to: &HostPort,
    request: &Request<'_>,
    offer: Option<Offer>,
) -> Result<Exchange, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let message = message(request, Version::HTTP_2, offer.is_some())?;
    let (stream, meter) = Metered::new(Parting::new(stream, offer.is_some()), u64::MAX);
    let stream = TokioIo::new(stream.closing(request.close));
    let peer = contact.peer;
    let executor = ScopedExecutor::default();
    let talk = async {
        let (mut sender, connection) = hyper::client::conn::http2::Builder::new(executor.clone())
            .max_header_list_size(HEADER_BYTES_MAX as u32)
            // Bytes of a body that the peer may send before any of it is read.
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream)
            .await?;
        let (exchange, open) = converse(sender.send_request(message), connection, request).await?;
        if let Some((offer, (connection, body))) = offer.zip(open) {
            offer.hold(
                peer,
                idle::hold_connection(connection, (sender, executor.clone()), body),
            );
        }

        Ok(exchange)
    };

    let talked = contact.deadline().bound(pin!(talk)).await;
    conclude(contact, talked, &meter, to, "HTTP/2")
}

/// A connection that is still open, and the unread part of its answer.
type Open<C> = (Pin<Box<C>>, Incoming);

/// Reads an answer while it runs the connection that moves the bytes. The connection may end first;
/// the answer that it brought can still be read. If the exchange fails, the connection's error is
/// preferred, because it holds the cause, such as a TLS alert that came before the request was
/// written.
async fn converse<C: Future<Output = Result<(), hyper::Error>>>(
    answer: impl Future<Output = Result<hyper::Response<Incoming>, hyper::Error>>,
    connection: C,
    request: &Request<'_>,
) -> Result<(Exchange, Option<Open<C>>), hyper::Error> {
    let mut exchange = pin!(async { read(answer.await?, request).await });
    let mut connection = Box::pin(connection);
    let mut ended: Option<Result<(), hyper::Error>> = None;
    let answer = loop {
        tokio::select! {
            biased;
            answer = &mut exchange => break answer,
            end = &mut connection, if ended.is_none() => ended = Some(end),
        }
    };

    if answer.is_err() && ended.is_none() {
        ended = tokio::time::timeout(CLOSE_REASON_WAIT, &mut connection)
            .await
            .ok();
    }

    match (answer, ended) {
        (Ok((exchange, body)), ended) => {
            Ok((exchange, ended.is_none().then_some((connection, body))))
        }
        (Err(_), Some(Err(deeper))) => Err(deeper),
        (Err(error), _) => Err(error),
    }
}

fn conclude(
    contact: &mut Contact,
    talked: Result<Result<Exchange, hyper::Error>, Late>,
    meter: &Meter,
    to: &HostPort,
    what: &str,
) -> Result<Exchange, Failure> {
    if let Some(moment) = meter.first_at() {
        contact.heard_at(moment);
    }
    match talked {
        Err(_) => Err(contact.silence()),
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) => Err(failure_of(&error, to, meter.heard(), what)),
    }
}

/// Runs the background tasks of an HTTP/2 connection, and aborts them when the last clone is
/// dropped, so that no connection stays open by accident.
#[derive(Clone, Default)]
struct ScopedExecutor(Arc<Mutex<JoinSet<()>>>);

impl<F> Executor<F> for ScopedExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, work: F) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .spawn(work);
    }
}

fn failure_of(error: &hyper::Error, peer: &HostPort, heard: bool, what: &str) -> Failure {
    if error.is_parse_too_large() {
        return too_long(peer);
    }

    if error.is_parse() {
        return Failure::malformed(format!(
            "{peer} does not speak {what}: {}",
            causes::innermost(error)
        ));
    }

    // An error in HTTP/2 itself. I/O errors below it are classified as for any other connection.
    if let Some(h2) = causes::find::<h2::Error>(error) {
        return match h2.get_io() {
            Some(io) => failure::of_talk(io, peer, heard),
            None => Failure::malformed(format!(
                "{peer} aborts the connection, or does not speak {what}: {h2}"
            )),
        };
    }

    // TLS errors are checked first: a rejected certificate also ends in a closed connection, like
    // many other failures.
    if let Some(tls) = causes::find::<rustls::Error>(error) {
        return failure::of_tls(tls, peer);
    }

    let closed = error.is_incomplete_message() || error.is_closed() || error.is_canceled();
    if !closed {
        failure::of_talk(error, peer, heard)
    } else if heard {
        Failure::malformed(format!("{peer} broke off in the middle of its answer"))
    } else {
        Failure::refused(format!("{peer} closed the connection without an answer"))
    }
}

fn unusable(request: &Request<'_>) -> Failure {
    Failure::unmeasured(format!("{} is not a URL to connect to", request.url))
}

/// The request in hyper's form.
fn message(
    request: &Request<'_>,
    version: Version,
    holds: bool,
) -> Result<hyper::Request<Full<Bytes>>, Failure> {
    let target = target(request.url);
    let host = host(request.url);
    let uri = |text: &str| text.parse().map_err(|_| unusable(request));
    let mut message = hyper::Request::new(Full::new(request.body.clone()));
    *message.method_mut() = request.method.clone();
    let mut headers = request.headers.clone();
    headers
        .entry(USER_AGENT)
        .or_insert(HeaderValue::from_static(AGENT));
    headers
        .entry(ACCEPT_ENCODING)
        .or_insert(HeaderValue::from_static(ENCODING));
    if version == Version::HTTP_2 {
        // HTTP/2 has the host in `:authority`, and no `Connection` header (RFC 9113 §8.2.2,
        // §8.3.1).
        let named = headers.remove(HOST);
        let authority = named
            .as_ref()
            .and_then(|host| host.to_str().ok())
            .unwrap_or(&host);
        *message.uri_mut() = uri(&format!("{}://{authority}{target}", request.url.scheme()))?;
        *message.version_mut() = Version::HTTP_2;
    } else {
        *message.uri_mut() = uri(&target)?;
        if let Ok(host) = HeaderValue::from_bytes(host.as_bytes()) {
            headers.entry(HOST).or_insert(host);
        }
        headers.insert(CONNECTION, HeaderValue::from_static(persistence(holds)));
    }

    *message.headers_mut() = headers;
    Ok(message)
}

/// Reads as much of an answer as the request wants. Also returns the rest of the body.
async fn read(
    answer: hyper::Response<Incoming>,
    request: &Request<'_>,
) -> Result<(Exchange, Incoming), hyper::Error> {
    let (head, mut body) = answer.into_parts();
    let bytes_max = request.body_bytes_max;
    let sink = if head.status.is_success() {
        request.sink.as_ref()
    } else {
        None
    };
    let mut read = Vec::new();
    let mut cut = false;
    let mut trailers = None;
    while bytes_max > 0 && !cut {
        let Some(frame) = body.frame().await else {
            break;
        };
        match (frame?.into_data(), sink) {
            // Boxed, so that probes do not reserve memory for it.
            (Ok(data), Some(sink)) => cut = Box::pin(sink.send(data)).await.is_err(),
            (Ok(data), None) => {
                let room = bytes_max - read.len();
                cut = data.len() > room;
                read.extend_from_slice(&data[..data.len().min(room)]);
            }
            (Err(frame), _) => trailers = frame.into_trailers().ok(),
        }
    }

    let status = head.status;
    let headers = head.headers;
    let version = head.version;
    Ok((
        Exchange {
            answer: Answer {
                status,
                headers,
                body: read.into(),
                cut,
            },
            trailers,
            version,
        },
        body,
    ))
}
