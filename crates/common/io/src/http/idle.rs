//! Reads the rest of an answer, so that its connection becomes idle and can be held.

use std::future::Future;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_LENGTH, HeaderMap, HeaderName, TRANSFER_ENCODING};
use hyper::{Method, StatusCode, Version};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;

use super::types::Exchange;
use crate::Ending;
use crate::held::closed;

/// Limits on the part of a body that is read only to make the connection idle.
const REST_BYTES_MAX: usize = 64 * 1024;
const REST_WAIT_MAX: Duration = Duration::from_secs(1);

/// How the end of a body is marked (RFC 9112 §6.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Framing {
    Length(usize),
    Chunked,
}

impl Framing {
    /// The framing of an HTTP/1 answer; `None` unless the server keeps the connection open after
    /// it.
    pub(super) fn of(method: &Method, exchange: &Exchange) -> Option<Self> {
        let headers = &exchange.answer.headers;
        let status = exchange.answer.status;
        let persists =
            exchange.version == Version::HTTP_11 || has_token(headers, &CONNECTION, "keep-alive");
        if !persists || has_token(headers, &CONNECTION, "close") || status.is_informational() {
            return None;
        }

        if method == Method::HEAD
            || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
        {
            return Some(Self::Length(0));
        }

        if headers.contains_key(TRANSFER_ENCODING) {
            return has_token(headers, &TRANSFER_ENCODING, "chunked").then_some(Self::Chunked);
        }

        headers
            .get(CONTENT_LENGTH)?
            .to_str()
            .ok()?
            .parse()
            .ok()
            .map(Self::Length)
    }

    /// Whether these bytes are a whole body; `None` if they are malformed, or the body is too long.
    fn is_complete(self, body: &[u8]) -> Option<bool> {
        let mut rest = match self {
            Self::Length(length) => {
                return (length <= REST_BYTES_MAX).then_some(body.len() >= length);
            }
            Self::Chunked if body.len() > REST_BYTES_MAX => return None,
            Self::Chunked => body,
        };

        while let httparse::Status::Complete((start, size)) =
            httparse::parse_chunk_size(rest).ok()?
        {
            if size == 0 {
                // An empty line follows the last chunk and any trailers.
                return Some(rest.ends_with(b"\r\n\r\n"));
            }
            let end = usize::try_from(size).ok()?.checked_add(start + 2)?;
            let Some(after) = rest.get(end..) else { break };
            rest = after;
        }

        Some(false)
    }
}

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    let values = headers
        .get_all(name)
        .iter()
        .filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split(','))
        .any(|found| found.trim().eq_ignore_ascii_case(token))
}

/// Holds a connection of the head-only client. `body`: the bytes that arrived together with the
/// head.
pub(super) async fn hold_stream(
    mut stream: impl AsyncRead + Unpin,
    framing: Framing,
    mut body: Vec<u8>,
) -> Ending {
    let rest = async {
        while !framing.is_complete(&body)? {
            body.reserve(4096);
            stream
                .read_buf(&mut body)
                .await
                .ok()
                .filter(|read| *read > 0)?;
        }
        Some(())
    };

    if timeout(REST_WAIT_MAX, rest).await != Ok(Some(())) {
        return Ending::Unfinished;
    }

    drop(body);
    closed(stream).await
}

/// Holds a connection of hyper, which answers pings and ends it after a GOAWAY. The connection
/// stays open as long as `sender` exists.
pub(super) async fn hold_connection<S>(
    connection: impl Future,
    sender: S,
    mut body: Incoming,
) -> Ending {
    let rest = async {
        let mut bytes = 0;
        while let Some(frame) = body.frame().await {
            bytes += frame.ok()?.data_ref().map_or(0, hyper::body::Bytes::len);
            if bytes > REST_BYTES_MAX {
                return None;
            }
        }
        Some(())
    };

    let unfinished = async { timeout(REST_WAIT_MAX, rest).await != Ok(Some(())) };
    let ending = tokio::select! {
        biased;
        true = unfinished => Ending::Unfinished,
        _ = connection => Ending::Closed,
    };
    drop(sender);
    ending
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::Answer;

    #[test]
    fn only_a_server_that_agrees_keeps_its_connection() {
        let of = |method: Method, version, headers: &[(&'static str, &'static str)]| {
            let headers = headers
                .iter()
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
            let answer = Answer {
                status: StatusCode::OK,
                headers: headers.collect(),
                body: "".into(),
                cut: false,
            };
            Framing::of(
                &method,
                &Exchange {
                    answer,
                    trailers: None,
                    version,
                },
            )
        };

        let length = ("content-length", "2");
        let old = Version::HTTP_10;
        let new = Version::HTTP_11;
        assert_eq!(of(Method::GET, new, &[length]), Some(Framing::Length(2)));
        assert_eq!(of(Method::HEAD, new, &[length]), Some(Framing::Length(0)));
        assert_eq!(
            of(
                Method::GET,
                new,
                &[("transfer-encoding", "Chunked"), length]
            ),
            Some(Framing::Chunked)
        );
        assert_eq!(
            of(Method::GET, old, &[length, ("connection", "Keep-Alive")]),
            Some(Framing::Length(2))
        );
        assert_eq!(of(Method::GET, old, &[length]), None);
        assert_eq!(
            of(Method::GET, new, &[length, ("connection", "te, close")]),
            None
        );
        assert_eq!(
            of(Method::GET, new, &[]),
            None,
            "the body ends with the connection"
        );
    }

    #[test]
    fn a_body_is_complete_only_with_its_last_byte() {
        let chunked: &[u8] = b"7\r\n0\r\n\r\nab\r\n1;x=y\r\nc\r\n0\r\nserver-timing: a\r\n\r\n";
        for (framing, body) in [(Framing::Chunked, chunked), (Framing::Length(3), b"abc")] {
            for end in 0..=body.len() {
                assert_eq!(
                    framing.is_complete(&body[..end]),
                    Some(end == body.len()),
                    "{framing:?} {end}"
                );
            }
        }

        assert_eq!(Framing::Chunked.is_complete(b"ffffffffffffffff\r\n"), None);
        assert_eq!(Framing::Chunked.is_complete(b"<html>"), None);
        assert_eq!(Framing::Length(REST_BYTES_MAX + 1).is_complete(b""), None);
    }
}
