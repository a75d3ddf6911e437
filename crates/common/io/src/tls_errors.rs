//! Describes TLS errors for operators, with hints. The library's own messages are identifiers from
//! its source.

use std::fmt;

use pointsman_base::Timestamp;
use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error as TlsError, PeerIncompatible};

use super::causes;

/// Describes a TLS error.
pub(super) fn describe(error: &TlsError) -> String {
    match error {
        TlsError::InvalidCertificate(why) => of_certificate(why),
        TlsError::AlertReceived(rustls::AlertDescription::HandshakeFailure) => {
            "it aborts the handshake: it requires a client certificate (`cert` and `key`), or has \
             only unsupported ciphers or keys (P-521, Ed448)"
                .to_owned()
        }
        TlsError::AlertReceived(rustls::AlertDescription::UnrecognisedName) => {
            "it has no certificate for the name that it was asked for (SNI)".to_owned()
        }
        TlsError::AlertReceived(alert) => {
            format!("it aborts the connection ({})", split_identifier(alert))
        }
        TlsError::PeerIncompatible(why) => format!(
            "it does not support what we need for TLS ({})",
            split_identifier(why)
        ),
        TlsError::PeerMisbehaved(why) => {
            format!("it breaks the rules of TLS ({})", split_identifier(why))
        }
        TlsError::InappropriateMessage { .. } | TlsError::InappropriateHandshakeMessage { .. } => {
            "it breaks the rules of TLS (a message out of turn)".to_owned()
        }
        TlsError::NoCertificatesPresented => "it shows no certificate".to_owned(),
        TlsError::DecryptError => "what it sends cannot be decrypted".to_owned(),
        TlsError::InconsistentKeys(_) => "key and certificate do not belong together".to_owned(),
        TlsError::General(description) => description.clone(),
        TlsError::Other(why) => causes::innermost(why),
        other => split_identifier(other),
    }
}

/// Whether TLS failed because the peer supports nothing newer than TLS 1.1.
pub(super) fn is_version_error(error: &TlsError) -> bool {
    use PeerIncompatible::{ServerDoesNotSupportTls12Or13, ServerTlsVersionIsDisabledByOurConfig};
    matches!(
        error,
        TlsError::AlertReceived(rustls::AlertDescription::ProtocolVersion)
            | TlsError::PeerIncompatible(
                ServerDoesNotSupportTls12Or13 | ServerTlsVersionIsDisabledByOurConfig
            )
    )
}

/// Describes what is wrong with a certificate.
fn of_certificate(why: &CertificateError) -> String {
    use CertificateError as Why;
    match why {
        Why::UnknownIssuer => {
            "it comes from a CA that is not trusted here (`ca` names the file of one that is)"
                .to_owned()
        }
        // Happens after a CA was created again under its old name.
        Why::BadSignature => {
            "it comes from a CA of the same name and another key (`ca` names the file of the right \
             one)"
                .to_owned()
        }
        Why::ExpiredContext { not_after, .. } => {
            format!("it expired at {}: renew it", shown(*not_after))
        }
        Why::Expired => "it expired: renew it".to_owned(),
        Why::NotValidYetContext { not_before, .. } => {
            format!(
                "it is not valid before {}; is the clock right, here and there?",
                shown(*not_before)
            )
        }
        Why::NotValidForNameContext {
            expected,
            presented,
        } => {
            let name = expected.to_str();
            match presented.split_last() {
                None => format!(
                    "it is not valid for name \"{name}\", nor for any other: reissue it with its \
                     names"
                ),
                Some((last, [])) => {
                    format!(
                        "it is not valid for name \"{name}\", but for {last}: ask for it by that \
                         name"
                    )
                }
                Some((last, others)) => format!(
                    "it is not valid for name \"{name}\", but for {} and {last}: ask for it by one \
                     of these",
                    others.join(", ")
                ),
            }
        }
        Why::InvalidPurpose | Why::InvalidPurposeContext { .. } => {
            "it is not for servers: reissue it with `extendedKeyUsage = serverAuth`, or without \
             that line"
                .to_owned()
        }
        Why::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "its CA has signed it with an unsupported key or hash (P-521 or SHA-1, for example): \
             have it signed with RSA, P-256 or P-384, and SHA-256"
                .to_owned()
        }
        Why::UnsupportedSignatureAlgorithmContext { .. } => {
            "its signature algorithm is not supported (SHA-1, for example): reissue it with \
             SHA-256"
                .to_owned()
        }
        Why::BadEncoding => "it is not well formed".to_owned(),
        Why::Other(other) => match causes::find::<webpki::Error>(other) {
            Some(why) => format!(
                "it does not meet the requirements of TLS ({})",
                split_identifier(why)
            ),
            None => causes::innermost(other),
        },
        other => split_identifier(other),
    }
}

fn shown(moment: UnixTime) -> String {
    let moment = i64::try_from(moment.as_secs())
        .ok()
        .and_then(|seconds| Timestamp::from_second(seconds).ok());
    moment.map_or_else(|| "an invalid time".to_owned(), |moment| moment.to_string())
}

/// Splits a name from a library's source into words: `UnknownStatus` becomes "unknown status".
pub(super) fn split_identifier(thing: &impl fmt::Debug) -> String {
    let name = format!("{thing:?}");
    let name = name
        .split(|letter: char| !letter.is_ascii_alphanumeric())
        .next()
        .unwrap_or_default();
    let mut description = String::new();
    let mut before = 'A';
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !before.is_ascii_uppercase() {
            description.push(' ');
        }
        description.push(letter.to_ascii_lowercase());
        before = letter;
    }

    description
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::{AlertDescription, OtherError, PeerMisbehaved};

    use super::*;

    /// Messages never contain bare names from a library's source.
    #[test]
    fn messages_contain_no_raw_identifiers() {
        let other = |why| CertificateError::Other(OtherError(Arc::new(why)));
        for (error, expected) in [
            (
                TlsError::AlertReceived(AlertDescription::UnknownCA),
                "it aborts the connection (unknown ca)",
            ),
            (
                TlsError::PeerMisbehaved(PeerMisbehaved::IllegalMiddleboxChangeCipherSpec),
                "it breaks the rules of TLS (illegal middlebox change cipher spec)",
            ),
            (
                TlsError::InvalidCertificate(other(webpki::Error::NameConstraintViolation)),
                "it does not meet the requirements of TLS (name constraint violation)",
            ),
            (
                TlsError::InvalidCertificate(CertificateError::Revoked),
                "revoked",
            ),
            (TlsError::BadMaxFragmentSize, "bad max fragment size"),
        ] {
            assert_eq!(describe(&error), expected);
        }
    }
}
