//! Name constraints (RFC 5280 §4.2.1.10), for the forms of certificates that WebPKI does not
//! accept.

use std::net::IpAddr;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, OtherError};
use x509_parser::prelude::{FromDer as _, GeneralName, GeneralSubtree, X509Certificate};

/// Checks the server's name against every CA that may be in the chain. CAs are found by name, so a
/// server can add constraints with further certificates, but cannot hide any.
pub(crate) fn verify(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
    name: &ServerName<'_>,
) -> Result<(), CertificateError> {
    let mut unvisited = intermediates
        .iter()
        .map(|it| parse(it))
        .collect::<Result<Vec<_>, _>>()?;
    unvisited.extend(trusted.iter().filter_map(|it| parse(it).ok()));
    let mut signed = vec![parse(leaf)?];
    while let Some(next) = signed.pop() {
        for ca in unvisited.extract_if(.., |it| it.subject().as_raw() == next.issuer().as_raw()) {
            if let Some(constraints) = ca
                .name_constraints()
                .map_err(|_| CertificateError::BadEncoding)?
                && (is_in_any(constraints.value.permitted_subtrees.as_deref(), name) == Some(false)
                    || is_in_any(constraints.value.excluded_subtrees.as_deref(), name)
                        == Some(true))
            {
                return Err(CertificateError::Other(OtherError(Arc::new(
                    webpki::Error::NameConstraintViolation,
                ))));
            }
            signed.push(ca);
        }
    }

    Ok(())
}

/// `None` if no subtree is of the name's kind.
fn is_in_any(subtrees: Option<&[GeneralSubtree<'_>]>, name: &ServerName<'_>) -> Option<bool> {
    let each = subtrees?
        .iter()
        .filter_map(|subtree| match (&subtree.base, name) {
            (GeneralName::DNSName(domain), ServerName::DnsName(name)) => {
                Some(is_in_domain(name.as_ref(), domain))
            }
            (GeneralName::IPAddress(network), ServerName::IpAddress(address)) => {
                Some(match (*address).into() {
                    IpAddr::V4(it) => is_in_network(&it.octets(), network),
                    IpAddr::V6(it) => is_in_network(&it.octets(), network),
                })
            }
            _ => None,
        });
    each.max()
}

fn is_in_domain(name: &str, domain: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let domain = domain.to_ascii_lowercase();
    let is_whole_label =
        |rest: &str| rest.is_empty() || rest.ends_with('.') || domain.starts_with('.');
    domain.is_empty() || name.strip_suffix(&domain).is_some_and(is_whole_label)
}

/// `network`: an address, followed by its mask.
fn is_in_network(address: &[u8], network: &[u8]) -> bool {
    let (base, mask) = network.split_at(network.len() / 2);
    base.len() == address.len()
        && address
            .iter()
            .zip(base)
            .zip(mask)
            .all(|((own, base), mask)| (own ^ base) & mask == 0)
}

/// Parses a certificate.
pub(super) fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    X509Certificate::from_der(certificate)
        .map(|(_, read)| read)
        .map_err(|_| CertificateError::BadEncoding)
}
