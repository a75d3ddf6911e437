//! Reads when a certificate that people renew by hand expires.
//!
//! Such a certificate is valid for a year or more. A shorter one is renewed by a program, often
//! only days before its end, so an early warning would never stop.

use std::path::Path;

use pointsman_base::Timestamp;
use pointsman_config::HostPort;
use rustls::pki_types::ServerName;

use crate::name_constraints::parse;
use crate::tls::certificates;
use crate::{Close, Contact, Net, TrustFiles, Verification};

const YEAR_IN_SECONDS: i64 = 365 * 24 * 3600;

/// The expiry of the first certificate in a PEM file; `None` if it is short-lived or unreadable.
/// This function may block.
pub fn long_lived_file_ends(path: &Path) -> Option<Timestamp> {
    long_lived_ends(certificates(path).ok()?.first()?)
}

/// The expiry of a server's certificate; `None` if it is short-lived, or the server does not
/// answer. The certificate is not verified, because it may have expired already.
pub async fn long_lived_server_ends(
    contact: &mut Contact,
    net: &Net,
    server: &HostPort,
) -> Option<Timestamp> {
    let files = TrustFiles::default();
    let trust = net
        .trust_as(&files, Verification::Nothing, contact.deadline())
        .await
        .ok()?;
    let name = ServerName::try_from(server.host.clone()).ok()?;

    let stream = contact.connect(net, server, Close::Gracefully).await.ok()?;
    let stream = contact.secure(&trust, name, server, stream).await.ok()?;
    long_lived_ends(stream.get_ref().1.peer_certificates()?.first()?)
}

fn long_lived_ends(certificate: &[u8]) -> Option<Timestamp> {
    let parsed = parse(certificate).ok()?;
    let begins = parsed.validity().not_before.timestamp();
    let ends = parsed.validity().not_after.timestamp();
    if ends - begins < YEAR_IN_SECONDS {
        return None;
    }
    Timestamp::from_second(ends).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn only_a_certificate_for_a_year_or_more_counts() {
        let ends = |year| {
            let mut subject = CertificateParams::default();
            subject.not_before = date_time_ymd(2030, 1, 1);
            subject.not_after = date_time_ymd(year, 4, 1);
            let certificate = subject.self_signed(&KeyPair::generate().unwrap()).unwrap();
            long_lived_ends(certificate.der())
        };

        assert_eq!(ends(2030), None);
        assert_eq!(ends(2031), "2031-04-01T00:00:00Z".parse().ok());
    }
}
