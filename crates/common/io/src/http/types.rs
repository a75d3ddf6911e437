//! Requests, answers and limits that the full HTTP client and the head-only client share.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::header::HeaderMap;
use hyper::{Method, StatusCode, Version};
use pointsman_config::{HostPort, HttpVersion, ProxyVersion};
use reqwest::Url;

use crate::{Close, Failure, Trust, TrustFiles};

/// Size limit of a response header in bytes; hyper enforces it as well.
pub(super) const HEADER_BYTES_MAX: usize = 16 * 1024;

pub(super) const LINES_MAX: usize = 100;

/// How long to wait for the peer's reason after an exchange has failed.
pub(super) const CLOSE_REASON_WAIT: Duration = Duration::from_millis(100);

/// The `User-Agent` that targets see.
pub const AGENT: &str = concat!("pointsman/", env!("CARGO_PKG_VERSION"));

/// The `Accept-Encoding` sent to targets: bodies must not be compressed. Without this header a
/// server may choose any encoding (RFC 9110 §12.5.3), and some then compress.
pub(crate) const ENCODING: &str = "identity";

/// An HTTP request, and how to send it.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// HTTP versions to offer.
    pub version: HttpVersion,
    /// Method of the request.
    pub method: Method,
    /// URL of the request, `http` or `https`.
    pub url: &'a Url,
    /// Further headers. A `host` among them replaces the URL's.
    pub headers: HeaderMap,
    /// Body of the request.
    pub body: Bytes,
    /// Address to connect to instead of the URL's host. SNI and `Host` keep the URL's name.
    pub connect: Option<&'a HostPort>,
    /// For `https`: trusted CA certificates, and a client certificate if there is one.
    pub trust: &'a TrustFiles,
    /// A TLS configuration to use in place of those files.
    pub own_trust: Option<Arc<Trust>>,
    /// Accepts any certificate, unless `own_trust` is set.
    pub skips_verification: bool,
    /// The PROXY header to send first.
    pub proxy_protocol: Option<ProxyVersion>,
    /// Bytes of the answer's body to read. Any further ones are left unread.
    pub body_bytes_max: usize,
    /// Receives the body of a successful answer as it arrives, without a limit. `body_bytes_max`
    /// must not be 0.
    pub sink: Option<tokio::sync::mpsc::Sender<Bytes>>,
    /// How to close the connection.
    pub close: Close,
}

impl<'a> Request<'a> {
    /// A request over HTTP/1.1 without a body, whose answer's body is not read.
    pub fn new(method: Method, url: &'a Url, trust: &'a TrustFiles) -> Self {
        Self {
            version: HttpVersion::V1_1,
            method,
            url,
            headers: HeaderMap::new(),
            body: Bytes::new(),
            connect: None,
            trust,
            own_trust: None,
            skips_verification: false,
            proxy_protocol: None,
            body_bytes_max: 0,
            sink: None,
            close: Close::Abruptly,
        }
    }
}

/// An answer, with as much of its body as was asked for.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Status code.
    pub status: StatusCode,
    /// Headers of the answer.
    pub headers: HeaderMap,
    /// The body, or its beginning if it exceeds the limit.
    pub body: Bytes,
    /// The body was longer than the limit.
    pub cut: bool,
}

/// An answer with its trailers and HTTP version.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// The answer itself.
    pub answer: Answer,
    /// Headers after the body; `None` if the body was not read to its end.
    pub trailers: Option<HeaderMap>,
    /// HTTP version of the answer.
    pub version: Version,
}

pub(super) fn too_long(peer: &HostPort) -> Failure {
    Failure::malformed(format!(
        "{peer} answers with a header of more than {HEADER_BYTES_MAX} bytes or {LINES_MAX} lines"
    ))
}

/// Path and query, as the request line has them.
pub(super) fn target(url: &Url) -> Cow<'_, str> {
    match url.query() {
        Some(query) => Cow::Owned(format!("{}?{query}", url.path())),
        None => Cow::Borrowed(url.path()),
    }
}

/// Value of the `Host` header.
pub(crate) fn host(url: &Url) -> Cow<'_, str> {
    let host = url.host_str().unwrap_or_default();
    match url.port() {
        Some(port) => Cow::Owned(format!("{host}:{port}")),
        None => Cow::Borrowed(host),
    }
}

/// Value of the `Connection` header.
pub(super) fn persistence(holds: bool) -> &'static str {
    if holds { "keep-alive" } else { "close" }
}
