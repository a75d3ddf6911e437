//! Finds out from a certificate why it is rejected, where the TLS library's error is misleading.

use std::sync::Arc;

use pointsman_base::{legible, shortened};
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use x509_parser::extensions::ParsedExtension;
use x509_parser::oid_registry::{
    OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_NIST_EC_P521,
    OID_PKIX_ACCESS_DESCRIPTOR_CA_ISSUERS, OID_SIG_ED448,
};
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;

use crate::name_constraints::parse;

/// The smallest RSA key whose signatures the TLS library verifies. It rounds up to whole bytes.
const RSA_BITS_MIN: usize = 2048;

#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateFault {
    #[error("{0} is not supported: reissue it with P-256, P-384, or RSA of at least 2048 bits")]
    UnsupportedKey(String),
    #[error(
        "the server does not send the intermediate certificate of its issuer \"{0}\": configure the \
         full chain there. If that issuer is a private root CA, name its file in `ca`"
    )]
    MissingIntermediate(String),
    #[error(
        "it comes from \"{0}\", a CA that is not trusted here. If that is an intermediate CA, \
         configure the full chain on the server; otherwise name its file in `ca`"
    )]
    LoneCertificate(String),
}

impl From<CertificateFault> for Error {
    fn from(fault: CertificateFault) -> Self {
        CertificateError::Other(OtherError(Arc::new(fault))).into()
    }
}

/// Fails if no signature of a certificate's key could be verified.
pub(crate) fn check_key(leaf: &CertificateDer<'_>) -> Result<(), CertificateFault> {
    match parse(leaf).ok().as_ref().and_then(unsupported_key) {
        Some(key) => Err(CertificateFault::UnsupportedKey(key)),
        None => Ok(()),
    }
}

fn unsupported_key(leaf: &X509Certificate<'_>) -> Option<String> {
    let key = leaf.public_key();
    if key.algorithm.algorithm == OID_SIG_ED448 {
        return Some("its Ed448 key".to_owned());
    }

    if key.algorithm.algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY {
        let curve = key.algorithm.parameters.as_ref()?.as_oid().ok()?;
        return if curve == OID_EC_P256 || curve == OID_NIST_EC_P384 {
            None
        } else if curve == OID_NIST_EC_P521 {
            Some("its P-521 key".to_owned())
        } else {
            Some(format!("its key on the curve {curve}"))
        };
    }

    let PublicKey::RSA(rsa) = key.parsed().ok()? else {
        return None;
    };
    let bits = 8 * rsa.modulus.iter().skip_while(|byte| **byte == 0).count();
    (bits < RSA_BITS_MIN).then(|| format!("its RSA key of {bits} bits"))
}

/// A server that leaves out its intermediate certificate looks like one with an unknown CA.
/// Browsers fetch the missing certificate, so operators rarely suspect the server.
pub(crate) fn explain_issuer(
    error: Error,
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> Error {
    if error != CertificateError::UnknownIssuer.into() || !intermediates.is_empty() {
        return error;
    }
    let Ok(leaf) = parse(leaf) else {
        return error;
    };
    if leaf.issuer().as_raw() == leaf.subject().as_raw() {
        return error;
    }

    let issuer = legible(&shortened(&leaf.issuer().to_string())).to_string();
    if links_to_issuer(&leaf) {
        CertificateFault::MissingIntermediate(issuer).into()
    } else {
        CertificateFault::LoneCertificate(issuer).into()
    }
}

/// Whether a certificate says where that of its issuer can be fetched, as those of public CAs do.
fn links_to_issuer(leaf: &X509Certificate<'_>) -> bool {
    leaf.extensions().iter().any(|extension| {
        let ParsedExtension::AuthorityInfoAccess(access) = extension.parsed_extension() else {
            return false;
        };
        let mut links = access.accessdescs.iter();
        links.any(|link| link.access_method == OID_PKIX_ACCESS_DESCRIPTOR_CA_ISSUERS)
    })
}
