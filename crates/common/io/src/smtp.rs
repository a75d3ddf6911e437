//! Opens a connection to a mail server. lettre would verify certificates by rules of its own, so it
//! gets the connection after TLS has begun.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use lettre::transport::smtp::client::AsyncTokioStream;
use pointsman_config::{HostPort, MailTls};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::wire::Wire;
use crate::{Contact, Failure, Net, TrustFiles, stream};

/// How much a server may send before STARTTLS.
const CLEAR_BYTES_MAX: usize = 64 * 1024;

/// Returns a connection that begins with the server's greeting. `own_name` is for EHLO.
///
/// # Errors
/// The server cannot be reached, refuses STARTTLS, or is not trusted.
pub async fn connect(
    contact: &mut Contact,
    net: &Net,
    server: &HostPort,
    (tls, trust): (MailTls, &TrustFiles),
    own_name: &str,
) -> Result<Box<dyn AsyncTokioStream>, Failure> {
    let at_once = (tls == MailTls::Always).then_some(trust);
    let mut wire = Wire::open(contact, net, server, at_once, CLEAR_BYTES_MAX).await?;
    if tls != MailTls::Starttls {
        return Ok(Box::new(Connection {
            greeting: b"",
            stream: wire.into_stream(),
        }));
    }

    for command in ["", &format!("EHLO {own_name}\r\n"), "STARTTLS\r\n"] {
        wire.send(contact, command.as_bytes()).await?;
        let mut reply = wire.line(contact).await?;
        while reply.as_bytes().get(3) == Some(&b'-') {
            reply = wire.line(contact).await?;
        }

        if !reply.starts_with('2') {
            return Err(Failure::malformed(format!(
                "{server} does not allow STARTTLS: {:.200}",
                reply.escape_debug().to_string()
            )));
        }
    }

    // The server does not greet again.
    Ok(Box::new(Connection {
        greeting: b"220 ready\r\n",
        stream: wire.secure(contact, net, trust).await?.into_stream(),
    }))
}

struct Connection {
    greeting: &'static [u8],
    stream: stream::Wire,
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connection")
    }
}

impl AsyncTokioStream for Connection {
    fn peer_addr(&self) -> io::Result<std::net::SocketAddr> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.greeting.is_empty() {
            Pin::new(&mut self.stream).poll_read(cx, into)
        } else {
            Pin::new(&mut self.greeting).poll_read(cx, into)
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
