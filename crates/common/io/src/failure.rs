//! Classifies connection and protocol errors, in one place for the whole program.

use std::error::Error;
use std::fmt;
use std::io;

pub use pointsman_base::{Failure, FailureClass};
use rustls::{AlertDescription, CertificateError};

use super::causes::{find, innermost};
use super::tls_errors::{self, split_identifier};

/// A failure to bind to the configured source address: always on this machine's side.
pub(crate) fn of_source(error: &io::Error, source: impl fmt::Display) -> Failure {
    match error.kind() {
        io::ErrorKind::AddrNotAvailable => Failure::unmeasured(format!(
            "cannot connect from {source}: it is not an address of this machine (`source`)"
        )),
        _ => Failure::unmeasured(format!("cannot connect from {source}: {error}")),
    }
}

/// A failure to open a connection to `peer`.
pub(crate) fn of_connect(error: &io::Error, peer: impl fmt::Display) -> Failure {
    use io::ErrorKind::{
        ConnectionAborted, ConnectionRefused, ConnectionReset, HostUnreachable, TimedOut,
    };
    match error.kind() {
        ConnectionRefused => Failure::refused(format!("connection refused by {peer}")),
        ConnectionReset | ConnectionAborted => {
            Failure::refused(format!("connection reset by {peer}"))
        }
        TimedOut => Failure::silent(format!("no answer from {peer}")),
        // This is how a host that is switched off appears on its own network: ARP gets no
        // reply, and after three seconds the kernel reports EHOSTUNREACH. A missing route on
        // this machine is ENETUNREACH instead.
        HostUnreachable => Failure::silent(format!("nothing answers at {peer} (host unreachable)")),
        _ => Failure::unmeasured(format!("cannot connect to {peer}: {error}")),
    }
}

/// A failure on an open connection to `peer`. `heard`: the peer had sent something before.
pub fn of_talk(error: &(dyn Error + 'static), peer: impl fmt::Display, heard: bool) -> Failure {
    if let Some(tls) = find::<rustls::Error>(error) {
        return of_tls(tls, peer);
    }

    let Some(io) = find::<io::Error>(error) else {
        return Failure::malformed(format!(
            "{peer} sends an invalid response: {}",
            innermost(error)
        ));
    };

    match io.kind() {
        // This error's own text says only that more bytes were expected.
        io::ErrorKind::UnexpectedEof if heard => {
            Failure::malformed(format!("{peer} broke off in the middle of its answer"))
        }
        _ if heard => Failure::malformed(format!(
            "{peer} broke off in the middle of its answer: {io}"
        )),
        io::ErrorKind::TimedOut => Failure::silent(format!("{peer} stopped answering")),
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::UnexpectedEof
        | io::ErrorKind::NotConnected => {
            Failure::refused(format!("{peer} closed the connection without an answer"))
        }
        io::ErrorKind::HostUnreachable => {
            Failure::silent(format!("{peer} can no longer be reached"))
        }
        // An error without an OS error number comes from the code that parsed the answer.
        _ if io.raw_os_error().is_none() => {
            Failure::malformed(format!("{peer} sends an invalid response: {io}"))
        }
        _ => Failure::unmeasured(format!("cannot talk to {peer}: {io}")),
    }
}

/// A failure of TLS with `peer`.
pub(crate) fn of_tls(error: &rustls::Error, peer: impl fmt::Display) -> Failure {
    use AlertDescription as Alert;
    match error {
        // The peer rejects our client certificate, or requires one (RFC 8446 §6.2). OpenSSL
        // sends DecryptError if the certificate's CA has the same name as a trusted one and
        // another key.
        rustls::Error::AlertReceived(
            alert @ (Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRevoked
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::CertificateRequired
            | Alert::NoCertificate
            | Alert::UnknownCA
            | Alert::DecryptError
            | Alert::AccessDenied),
        ) => Failure::denied(format!(
            "{peer} does not accept our certificate ({})",
            split_identifier(alert)
        )),
        rustls::Error::FailedToGetCurrentTime | rustls::Error::FailedToGetRandomBytes => {
            Failure::unmeasured(format!("cannot talk TLS to {peer}: {error}"))
        }
        rustls::Error::InvalidCertificate(_) => Failure::malformed(format!(
            "the certificate of {peer} is not accepted: {}",
            tls_errors::describe(error)
        )),
        _ if tls_errors::is_version_error(error) => {
            Failure::malformed(format!("{peer} speaks no TLS 1.2 or later"))
        }
        rustls::Error::AlertReceived(Alert::NoApplicationProtocol) => Failure::malformed(format!(
            "{peer} supports none of the protocols that we offer (ALPN)"
        )),
        rustls::Error::InvalidMessage(_) | rustls::Error::PeerSentOversizedRecord => {
            Failure::malformed(format!(
                "{peer} does not speak TLS: is this a clear-text port?"
            ))
        }
        _ => Failure::malformed(format!(
            "TLS with {peer} fails: {}",
            tls_errors::describe(error)
        )),
    }
}

/// Whether TLS failed because a certificate is expired or not yet valid.
pub(super) fn is_date_error(error: &rustls::Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(
        error,
        rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        )
    )
}

/// Whether the answer to a clear-text request begins like a TLS alert (RFC 8446 §5.1; the version
/// bytes are those of SSL 3.0 to TLS 1.3): the server expects TLS.
pub(super) fn is_tls(answer: &[u8]) -> bool {
    matches!(answer, [0x15, 3, 0..=4, ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn os(code: i32) -> FailureClass {
        of_connect(&io::Error::from_raw_os_error(code), "x").class
    }

    #[test]
    fn only_refusals_and_timeouts_count_against_the_target() {
        assert_eq!(os(libc::ECONNREFUSED), FailureClass::Refused);
        assert_eq!(os(libc::ECONNRESET), FailureClass::Refused);
        assert_eq!(os(libc::ETIMEDOUT), FailureClass::Silent);
        assert_eq!(os(libc::EHOSTUNREACH), FailureClass::Silent);
        for ours in [
            libc::ENETUNREACH,
            libc::ENETDOWN,
            libc::EMFILE,
            libc::ENFILE,
            libc::ENOBUFS,
            libc::ENOMEM,
            libc::EADDRNOTAVAIL,
            libc::EACCES,
            libc::EPERM,
            libc::EAFNOSUPPORT,
        ] {
            assert_eq!(os(ours), FailureClass::Unmeasured, "errno {ours}");
        }
    }

    #[test]
    fn a_certificate_that_is_refused_is_a_credential() {
        let alert = |alert| of_tls(&rustls::Error::AlertReceived(alert), "x").class;
        assert_eq!(
            alert(AlertDescription::CertificateRequired),
            FailureClass::Denied
        );
        assert_eq!(
            alert(AlertDescription::BadCertificate),
            FailureClass::Denied
        );
        assert_eq!(alert(AlertDescription::DecryptError), FailureClass::Denied);
        assert_eq!(
            alert(AlertDescription::HandshakeFailure),
            FailureClass::Malformed
        );
    }

    #[test]
    fn a_certificate_that_we_refuse_says_nothing_of_health_and_what_to_do() {
        let refused = |why| of_tls(&rustls::Error::InvalidCertificate(why), "x");
        for (why, description) in [
            (
                CertificateError::UnknownIssuer,
                "a CA that is not trusted here",
            ),
            (
                CertificateError::BadSignature,
                "a CA of the same name and another key",
            ),
            (CertificateError::Expired, "is not accepted"),
        ] {
            let failure = refused(why);
            assert_eq!(failure.class, FailureClass::Malformed, "{failure}");
            assert!(failure.description.contains(description), "{failure}");
        }

        // A server that expects TLS answers clear text with an alert; other answers are not alerts.
        assert!(is_tls(&[0x15, 3, 3, 0, 2, 2, 50]) && is_tls(&[0x15, 3, 1]));
        assert!(!is_tls(b"HTTP/1.1") && !is_tls(&[0x15, 3]) && !is_tls(&[0, 0, 0, 21]));
    }

    #[test]
    fn finds_causes_inside_wrapped_errors() {
        let inner = rustls::Error::AlertReceived(AlertDescription::CertificateRequired);
        let error = io::Error::new(io::ErrorKind::InvalidData, inner);
        assert_eq!(of_talk(&error, "x", false).class, FailureClass::Denied);
        let eof = io::Error::from(io::ErrorKind::UnexpectedEof);
        assert_eq!(of_talk(&eof, "x", false).class, FailureClass::Refused);
        assert_eq!(of_talk(&eof, "x", true).class, FailureClass::Malformed);
    }
}
