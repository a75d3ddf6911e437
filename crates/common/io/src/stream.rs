//! One stream type for connections in clear text and over TLS, for the database clients. It limits
//! the bytes that a server may send.

use std::fmt;

use pointsman_config::HostPort;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Contact, Failure, Meter, Metered, Trust, causes};
use crate::failure;

/// Any stream of bytes in both directions.
pub(super) trait Bytes: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Bytes for T {}

/// A connection, in clear text or over TLS.
pub(super) type Wire = Box<dyn Bytes>;

/// Puts a meter on a new connection. `bytes_max`: bytes that the server may send.
pub(super) fn metered(stream: TcpStream, bytes_max: u64) -> (Wire, Meter) {
    let (stream, meter) = Metered::new(stream, bytes_max);
    (Box::new(stream), meter)
}

/// Continues a connection over TLS, and verifies the server's name.
pub(super) async fn secured(
    contact: &mut Contact,
    trust: &Trust,
    peer: &HostPort,
    wire: Wire,
) -> Result<Wire, Failure> {
    let name = ServerName::try_from(peer.host.clone())
        .map_err(|_| Failure::unmeasured(format!("{peer} is not a name that TLS can verify")))?;
    let connecting = TlsConnector::from(trust.config()).connect(name, wire);
    let stream = contact
        .bound(connecting)
        .await?
        .map_err(|error| talk(&error, peer, false))?;
    contact.phases.secured = Some(contact.took());
    Ok(Box::new(stream))
}

/// The failure for an error on an open connection, including one of TLS.
pub(super) fn talk(error: &std::io::Error, peer: impl fmt::Display, heard: bool) -> Failure {
    match causes::find::<rustls::Error>(error) {
        Some(tls) => failure::of_tls(tls, peer),
        None => failure::of_talk(error, peer, heard),
    }
}
