//! Opens a TLS session and judges the certificate.

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_check::Finding;
use pointsman_config::{HostPort, TlsCheck, TlsVersion};
use pointsman_io::failure;
use pointsman_io::{
    Clock, Close, Contact, Failure, Late, Net, Phases, TrustFiles, explain_tls_failure, not_after,
    show,
};
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ProtocolVersion};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::finding::finding;

/// How long a peer may take to examine our client certificate, in addition to the round trip.
const REFUSAL_WAIT: Duration = Duration::from_millis(100);

pub(super) async fn probe(net: &Net, check: &TlsCheck, contact: &mut Contact) -> Finding {
    judge(net, check, contact).await.unwrap_or_else(finding)
}

async fn judge(net: &Net, check: &TlsCheck, contact: &mut Contact) -> Result<Finding, Failure> {
    let name = server_name(&check.server_name)?;
    let files = TrustFiles {
        ca: check.ca.clone(),
        identity: check.identity.clone(),
    };
    let trust = net.trust(&files, contact.deadline()).await?;
    let stream = contact
        .connect(net, &check.address, Close::Abruptly)
        .await?;
    let secured = contact
        .secure(&trust, name.clone(), &check.address, stream)
        .await;
    let mut stream = match secured {
        Ok(stream) => stream,
        Err(failure) => {
            let name = &check.server_name;
            return Err(explain_tls_failure(contact, net, &check.address, name, failure).await);
        }
    };
    if check.identity.is_some() {
        await_certificate_refusal(&mut stream, &check.address, contact).await?;
    }

    let (_, session) = stream.get_ref();

    // We offer only TLS 1.2 and 1.3.
    let is_newest = session.protocol_version() == Some(ProtocolVersion::TLSv1_3);
    if check.min_version == TlsVersion::V1_3 && !is_newest {
        return Ok(Finding::Fail(
            "speaks TLS 1.2 at best, wanted TLS 1.3".to_owned(),
        ));
    }

    let chain = session.peer_certificates().unwrap_or_default();
    let end = chain.first().and_then(|leaf| not_after(leaf));
    let Some(end) = end else {
        return Err(Failure::malformed(format!(
            "{} shows a certificate whose expiry date cannot be read",
            check.address
        )));
    };

    let now = Clock.now().wall;
    let left = Duration::try_from(end.duration_since(now)).unwrap_or_default();
    if left < check.min_validity {
        let wanted = coarse(check.min_validity);
        contact.depends_on_date = true;
        return Ok(Finding::Fail(format!(
            "certificate expires in {}, wanted {wanted}",
            coarse(left)
        )));
    }

    // The intermediate certificates may expire before the leaf does.
    let then = now
        .saturating_add(check.min_validity)
        .unwrap_or(Timestamp::MAX);
    if let Err(CertificateError::Expired | CertificateError::ExpiredContext { .. }) =
        trust.valid_at(chain, &name, then)
    {
        let wanted = coarse(check.min_validity);
        contact.depends_on_date = true;
        return Ok(Finding::Fail(format!(
            "a CA certificate in its chain expires within {wanted}"
        )));
    }

    let took = show(contact.took());
    let version = if is_newest { "TLS 1.3" } else { "TLS 1.2" };
    Ok(Finding::Pass(format!(
        "certificate valid for {} ({version} established in {took})",
        coarse(left)
    )))
}

/// Parses the name that the certificate must be valid for.
pub(super) fn server_name(text: &str) -> Result<ServerName<'static>, Failure> {
    ServerName::try_from(text.to_owned())
        .map_err(|_| Failure::unmeasured(format!("`{text}` is not a name that TLS can verify")))
}

/// Waits to see whether the peer refuses our client certificate. In TLS 1.3 our side completes the
/// handshake before the peer has examined the certificate (RFC 8446 §4.4.2.4), so a refusal arrives
/// one round trip later. If the peer accepts it, nothing needs to arrive at all.
pub(super) async fn await_certificate_refusal(
    stream: &mut TlsStream<TcpStream>,
    peer: &HostPort,
    contact: &Contact,
) -> Result<(), Failure> {
    let Phases {
        connected, secured, ..
    } = contact.phases;
    let round_trip = secured
        .unwrap_or_default()
        .saturating_sub(connected.unwrap_or_default());
    let deadline = contact.deadline().within(round_trip + REFUSAL_WAIT);
    match deadline.bound(stream.read(&mut [0; 1])).await {
        Ok(Err(error)) => Err(failure::of_talk(&error, format!("{peer} (TLS)"), false)),
        // The peer closed the connection without an alert, or sent data: neither concerns our
        // certificate.
        Ok(Ok(_)) | Err(Late) => Ok(()),
    }
}

/// Formats a remaining validity in days, or in a smaller unit below two days.
fn coarse(span: Duration) -> String {
    let seconds = span.as_secs();
    match seconds {
        172_800.. => format!("{}d", seconds / 86_400),
        7_200.. => format!("{}h", seconds / 3_600),
        120.. => format!("{}m", seconds / 60),
        _ => format!("{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_coarse() {
        let spans = [0, 119, 120, 7_199, 7_200, 172_799, 172_800, 604_800];
        let description = spans.map(|seconds| coarse(Duration::from_secs(seconds)));
        assert_eq!(
            description,
            ["0s", "119s", "2m", "119m", "2h", "47h", "2d", "7d"]
        );
    }
}
