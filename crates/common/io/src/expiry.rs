//! Reads when a certificate expires that a person may have to renew.
//!
//! A certificate that is valid for a year or more is always watched. A shorter one is usually
//! renewed by a program, often only days before its end, so an early warning would never stop. It
//! is watched only once that renewal is overdue.

use std::path::Path;

use pointsman_base::Timestamp;
use pointsman_config::HostPort;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::certificate::X509Certificate;

use crate::name_constraints::parse;
use crate::tls::certificates;
use crate::{Clock, Close, Contact, Failure, Net, TrustFiles, Verification};

const YEAR_IN_SECONDS: i64 = 365 * 24 * 3600;
/// A renewal is overdue in the last of this many parts of a lifetime. Programs commonly renew when
/// a third is left.
const LIFETIME_PARTS: i64 = 20;

/// The earliest expiry of the chain in a PEM file; `None` if it is unreadable or not watched. This
/// function may block.
pub fn watched_file_ends(path: &Path) -> Option<Timestamp> {
    chain_ends(&certificates(path).ok()?, Clock.now().wall)
}

/// When a file of CA certificates stops vouching for the chain in the file `issued`, or for
/// anything if it has not issued that chain; `None` if it is unreadable or not watched. This
/// function may block.
pub fn watched_ca_ends(ca: &Path, issued: Option<&Path>) -> Option<Timestamp> {
    let issued = issued.and_then(|path| certificates(path).ok());
    let trusted = certificates(ca).ok()?;
    ca_ends(&trusted, &issued.unwrap_or_default(), Clock.now().wall)
}

/// The earliest expiry of a server's chain; `None` if it is not watched. The chain is not verified,
/// because it may have expired already. `login` matters only if it has a client certificate.
///
/// # Errors
/// The server does not complete a TLS handshake.
pub async fn watched_server_ends(
    contact: &mut Contact,
    net: &Net,
    server: &HostPort,
    login: &TrustFiles,
) -> Result<Option<Timestamp>, Failure> {
    let trust = net
        .trust_as(login, Verification::Nothing, contact.deadline())
        .await?;
    let Ok(name) = ServerName::try_from(server.host.clone()) else {
        return Ok(None);
    };

    let stream = contact.connect(net, server, Close::Gracefully).await?;
    let stream = contact.secure(&trust, name, server, stream).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    Ok(chain_ends(chain, Clock.now().wall))
}

/// The program that renews a short-lived certificate also replaces the rest of its chain.
pub(crate) fn chain_ends(chain: &[CertificateDer<'_>], now: Timestamp) -> Option<Timestamp> {
    let chain = parse_all(chain);
    watched_ends(chain.first()?, now)?;
    chain.iter().filter_map(|it| watched_ends(it, now)).min()
}

/// The file can also have CAs that were replaced, or that have nothing to do with Pointsman. Their
/// expiry is harmless.
fn ca_ends(
    trusted: &[CertificateDer<'_>],
    issued: &[CertificateDer<'_>],
    now: Timestamp,
) -> Option<Timestamp> {
    let trusted = parse_all(trusted);
    let issued = parse_all(issued);
    let end_of = |it: &&X509Certificate<'_>| it.validity().not_after.timestamp();

    // A root is its own issuer, so the length limits the walk.
    let mut path = Vec::new();
    let mut below = issued.last();
    while let Some(certificate) = below
        && path.len() < trusted.len()
    {
        let issuer = certificate.issuer().as_raw();
        let issuers = trusted.iter().filter(|it| it.subject().as_raw() == issuer);
        below = issuers.max_by_key(end_of);
        path.extend(below);
    }

    if path.is_empty() {
        path.extend(trusted.iter().max_by_key(end_of));
    }
    path.iter().filter_map(|it| watched_ends(it, now)).min()
}

fn parse_all<'a>(certificates: &'a [CertificateDer<'_>]) -> Vec<X509Certificate<'a>> {
    certificates
        .iter()
        .filter_map(|it| parse(it).ok())
        .collect()
}

fn watched_ends(certificate: &X509Certificate<'_>, now: Timestamp) -> Option<Timestamp> {
    let begins = certificate.validity().not_before.timestamp();
    let ends = certificate.validity().not_after.timestamp();

    let lifetime = ends - begins;
    let is_overdue = ends - now.as_second() < lifetime / LIFETIME_PARTS;
    if lifetime < YEAR_IN_SECONDS && !is_overdue {
        return None;
    }
    Timestamp::from_second(ends).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate from the beginning of 2030 until April of a year.
    fn issued(name: &str, by: &str, until: i32) -> CertificateDer<'static> {
        let named = |name: &str| {
            let mut subject = CertificateParams::default();
            subject.distinguished_name.push(DnType::CommonName, name);
            subject.not_before = date_time_ymd(2030, 1, 1);
            subject.not_after = date_time_ymd(until, 4, 1);
            subject
        };

        let issuer = Issuer::new(named(by), KeyPair::generate().unwrap());
        let signed = named(name).signed_by(&KeyPair::generate().unwrap(), &issuer);
        signed.unwrap().der().clone()
    }

    fn day(date: &str) -> Timestamp {
        format!("{date}T00:00:00Z").parse().unwrap()
    }

    #[test]
    fn a_short_lived_certificate_counts_only_when_its_renewal_is_overdue() {
        let chain = [issued("site", "ca", 2030), issued("ca", "root", 2032)];
        assert_eq!(chain_ends(&chain, day("2030-03-25")), None);
        assert_eq!(
            chain_ends(&chain, day("2030-03-29")),
            Some(day("2030-04-01"))
        );
    }

    #[test]
    fn a_long_lived_chain_ends_with_its_first_expiry() {
        let chain = [issued("site", "ca", 2033), issued("ca", "root", 2032)];
        assert_eq!(
            chain_ends(&chain, day("2030-01-02")),
            Some(day("2032-04-01"))
        );
    }

    #[test]
    fn only_the_cas_that_a_certificate_depends_on_count() {
        let now = day("2030-01-02");
        let trusted = [
            issued("other", "other", 2031),
            issued("ca", "root", 2032),
            issued("ca", "root", 2036),
            issued("root", "root", 2035),
        ];

        let own = [issued("site", "ca", 2033)];
        assert_eq!(ca_ends(&trusted, &own, now), Some(day("2035-04-01")));
        assert_eq!(ca_ends(&trusted, &[], now), Some(day("2036-04-01")));
    }
}
