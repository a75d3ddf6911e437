//! Verification of TLS server certificates, as curl and psql do it.
//!
//! WebPKI is stricter than OpenSSL, and rejects many certificates made with OpenSSL's tools. So
//! these are accepted as well:
//!
//! - a certificate that is itself in the list of trusted ones, no matter who signed it, as
//!   `openssl req -x509` makes it
//! - a certificate of X.509 version 1, as `openssl x509 -req` makes it, or one marked as a CA, if a
//!   trusted certificate signed it
//! - a certificate without alternative names, by its common name
//!
//! The name, the validity dates and the name constraints of the CAs must match in any case.

use std::net::IpAddr;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use webpki::RawPublicKeyEntity;
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};

use crate::name_constraints::parse;
use crate::{name_constraints, tls_causes};

/// How strictly a server's certificate is verified.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub(crate) enum Verification {
    /// A trusted CA must have signed it for the server's name.
    #[default]
    Name,
    /// A trusted CA must have signed it, for any name. Without a configured file of CA certificates
    /// the name is checked too, because the system's CAs sign for everybody.
    Issuer,
    /// No verification: any certificate is accepted.
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AcceptedBy {
    /// It has also checked the alternative names against the name constraints.
    WebPki,
    /// The certificate itself is trusted.
    Pin,
    Fallback,
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    verification: Verification,
}

impl Verifier {
    /// Trusts those of these certificates that can be parsed, and fails if that leaves none of
    /// them.
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
        verification: Verification,
    ) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        let mut errors =
            Vec::from_iter(trusted.iter().filter_map(|it| roots.add(it.clone()).err()));
        if let Some(error) = errors.pop()
            && roots.is_empty()
        {
            return Err(error);
        }

        Ok(Self {
            trusted,
            roots,
            algorithms,
            verification,
        })
    }

    fn verify_issuer(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<AcceptedBy, Error> {
        if self.trusted.contains(leaf) {
            return is_valid_at(&parse(leaf)?, now).map(|()| AcceptedBy::Pin);
        }

        let chained = ParsedCertificate::try_from(leaf).and_then(|parsed| {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                algorithms,
            )
        });
        match parse(leaf) {
            Ok(parsed)
                if chained.is_err() && (parsed.version() == X509Version::V1 || parsed.is_ca()) =>
            {
                self.is_signed(&parsed)?;
                is_valid_at(&parsed, now).map(|()| AcceptedBy::Fallback)
            }
            _ => chained.map(|()| AcceptedBy::WebPki),
        }
    }

    /// Whether a trusted certificate has signed `leaf`, and `leaf` may be used for a server.
    fn is_signed(&self, leaf: &X509Certificate<'_>) -> Result<(), Error> {
        let usage = leaf.extended_key_usage().ok().flatten();
        if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
            return Err(CertificateError::InvalidPurpose.into());
        }

        let mut why = CertificateError::UnknownIssuer;
        for issuer in self
            .trusted
            .iter()
            .filter_map(|trusted| parse(trusted).ok())
        {
            let may_sign = issuer.version() == X509Version::V1 || issuer.is_ca();
            if !may_sign || issuer.subject().as_raw() != leaf.issuer().as_raw() {
                continue;
            }

            let key = SubjectPublicKeyInfoDer::from(issuer.public_key().raw);
            let signed = leaf.tbs_certificate.as_ref();
            let signature = &leaf.signature_value.data;
            let key =
                RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
            let fits = |algorithm| key.verify_signature(algorithm, signed, signature).is_ok();
            if self.algorithms.all.iter().any(|algorithm| fits(*algorithm)) {
                return Ok(());
            }

            why = CertificateError::BadSignature;
        }

        Err(why.into())
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // The handshake's signature could not be verified, and that error would blame the CA.
        tls_causes::check_key(leaf)?;

        if self.verification != Verification::Nothing {
            let issuer = self
                .verify_issuer(leaf, intermediates, now)
                .map_err(|error| tls_causes::explain_issuer(error, leaf, intermediates))?;
            let unchecked = match self.verification {
                Verification::Name => {
                    let has_fallen_back =
                        [issuer, is_named(leaf, name)?].contains(&AcceptedBy::Fallback);
                    Vec::from_iter(has_fallen_back.then(|| name.to_owned()))
                }
                _ => unchecked_names(&parse(leaf)?, issuer),
            };

            if issuer != AcceptedBy::Pin {
                for name in &unchecked {
                    name_constraints::verify(leaf, intermediates, &self.trusted, name)?;
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = key_of_first_version(leaf) else {
            return verify_tls12_signature(message, leaf, signed, &self.algorithms);
        };

        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        let schemes = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme);
        let fits = |algorithm| {
            key.verify_signature(algorithm, message, signed.signature())
                .is_ok()
        };
        if schemes
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| fits(*algorithm))
        {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match key_of_first_version(leaf) {
            Some(key) => {
                verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            }
            None => verify_tls13_signature(message, leaf, signed, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The public key in a certificate of X.509 version 1, which WebPKI cannot parse.
pub(super) fn key_of_first_version<'c>(
    leaf: &'c CertificateDer<'_>,
) -> Option<SubjectPublicKeyInfoDer<'c>> {
    let parsed = parse(leaf)
        .ok()
        .filter(|parsed| parsed.version() == X509Version::V1)?;
    Some(SubjectPublicKeyInfoDer::from(
        parsed.tbs_certificate.subject_pki.raw,
    ))
}

fn is_valid_at(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let moment = |seconds: i64| {
        UnixTime::since_unix_epoch(Duration::from_secs(
            u64::try_from(seconds).unwrap_or_default(),
        ))
    };
    let validity = certificate.validity();
    let not_before = moment(validity.not_before.timestamp());
    let not_after = moment(validity.not_after.timestamp());
    if now < not_before {
        return Err(CertificateError::NotValidYetContext {
            time: now,
            not_before,
        }
        .into());
    }

    if now > not_after {
        return Err(CertificateError::ExpiredContext {
            time: now,
            not_after,
        }
        .into());
    }

    Ok(())
}

/// Whether a certificate is for this name: one of its alternative names, or its common name if it
/// has no alternative names of that kind (PostgreSQL, libpq "SSL Support"; curl falls back in the
/// same way).
fn is_named(leaf: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<AcceptedBy, Error> {
    if ParsedCertificate::try_from(leaf)
        .is_ok_and(|parsed| verify_server_name(&parsed, name).is_ok())
    {
        return Ok(AcceptedBy::WebPki);
    }

    let parsed = parse(leaf)?;
    let alternatives = parsed.subject_alternative_name().ok().flatten();
    let alternatives = alternatives
        .iter()
        .flat_map(|names| &names.value.general_names);
    let mut presented = Vec::new();
    let mut has_alternative_name = false;
    for alternative in alternatives {
        match alternative {
            GeneralName::DNSName(other) => {
                has_alternative_name |= matches!(name, ServerName::DnsName(_));
                presented.push((*other).to_owned());
            }
            GeneralName::IPAddress(octets) => {
                has_alternative_name |= matches!(name, ServerName::IpAddress(_));
                presented.extend(address(octets).map(|address| address.to_string()));
            }
            _ => {}
        }
    }

    if !has_alternative_name {
        let common = parsed
            .subject()
            .iter_common_name()
            .filter_map(|common| common.as_str().ok());
        for common in common {
            if common_name_matches(common, name) {
                return Ok(AcceptedBy::Fallback);
            }
            presented.push(common.to_owned());
        }
    }

    Err(CertificateError::NotValidForNameContext {
        expected: name.to_owned(),
        presented,
    }
    .into())
}

/// The names in a certificate that WebPKI has not compared with the name constraints. As in
/// OpenSSL, a common name without a dot is not taken for a host.
fn unchecked_names(leaf: &X509Certificate<'_>, issuer: AcceptedBy) -> Vec<ServerName<'static>> {
    // A `ServerName` cannot hold a wildcard, so one of the names that it matches stands for it.
    let host = |name: &str| ServerName::try_from(name.replacen('*', "wildcard", 1)).ok();
    match leaf.subject_alternative_name().ok().flatten() {
        Some(_) if issuer == AcceptedBy::WebPki => Vec::new(),
        Some(alternatives) => {
            let names = alternatives
                .value
                .general_names
                .iter()
                .filter_map(|name| match name {
                    GeneralName::DNSName(name) => host(name),
                    GeneralName::IPAddress(octets) => address(octets).map(ServerName::from),
                    _ => None,
                });
            names.collect()
        }
        None => {
            let common = leaf
                .subject()
                .iter_common_name()
                .filter_map(|name| name.as_str().ok());
            common
                .filter(|name| name.contains(['.', ':']))
                .filter_map(host)
                .collect()
        }
    }
}

fn address(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
        .ok()
}

/// Whether a common name matches this server. A leading `*` matches exactly one label.
fn common_name_matches(common: &str, name: &ServerName<'_>) -> bool {
    match name {
        ServerName::IpAddress(address) => common
            .parse::<IpAddr>()
            .is_ok_and(|common| common == IpAddr::from(*address)),
        ServerName::DnsName(name) => {
            let name = name.as_ref();
            let below = |whole: &str| {
                whole
                    .split_once('.')
                    .map(|(_, rest)| rest.to_ascii_lowercase())
            };
            common.eq_ignore_ascii_case(name)
                || (common.starts_with("*.")
                    && below(common).is_some()
                    && below(common) == below(name))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

    use super::*;

    /// A self-signed CA certificate with this common name and no alternative names, valid in the
    /// year 2030.
    fn made(common: &str) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, common);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = rcgen::date_time_ymd(2030, 1, 1);
        params.not_after = rcgen::date_time_ymd(2031, 1, 1);
        params
            .self_signed(&KeyPair::generate().unwrap())
            .unwrap()
            .der()
            .clone()
    }

    fn judge(
        trusted: &CertificateDer<'static>,
        shown: &CertificateDer<'_>,
        name: &str,
        year: u64,
    ) -> String {
        judge_as(Verification::Name, trusted, shown, name, year)
    }

    fn judge_as(
        verification: Verification,
        trusted: &CertificateDer<'static>,
        shown: &CertificateDer<'_>,
        name: &str,
        year: u64,
    ) -> String {
        let algorithms = crate::crypto_provider().signature_verification_algorithms;
        let verifier = Verifier::new(vec![trusted.clone()], algorithms, verification).unwrap();
        let name = ServerName::try_from(name).unwrap();
        let mid_year = (year - 1970) * 31_556_952 + 15_000_000;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(mid_year));
        match verifier.verify_server_cert(shown, &[], &name, &[], now) {
            Ok(_) => "trusted".to_owned(),
            Err(why) => crate::tls_errors::describe(&why),
        }
    }

    #[test]
    fn a_certificate_in_the_file_is_trusted_for_its_name_and_time() {
        let own = made("db1.example");
        assert_eq!(judge(&own, &own, "db1.example", 2030), "trusted");
        assert_eq!(
            judge(&own, &own, "db2.example", 2030),
            "it is not valid for name \"db2.example\", but for db1.example: ask for it by that \
             name"
        );
        assert_eq!(
            judge(&own, &own, "db1.example", 2031),
            "it expired at 2031-01-01T00:00:00Z: renew it"
        );
        assert!(
            judge(&own, &own, "db1.example", 2029)
                .starts_with("it is not valid before 2030-01-01T00:00:00Z")
        );

        // Another certificate with the same name and a new key.
        let description = judge(&own, &made("db1.example"), "db1.example", 2030);
        assert!(
            description.contains("a CA of the same name and another key"),
            "{description}"
        );
        let description = judge(&own, &made("db2.example"), "db2.example", 2030);
        assert!(
            description.contains("a CA that is not trusted here"),
            "{description}"
        );
    }

    #[test]
    fn name_constraints_hold_for_every_form_of_certificate() {
        use rcgen::GeneralSubtree::{DnsName, IpAddress};
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.name_constraints = Some(rcgen::NameConstraints {
            permitted_subtrees: vec![
                DnsName("team.test".to_owned()),
                IpAddress("10.1.0.0/16".parse().unwrap()),
            ],
            excluded_subtrees: vec![DnsName("pay.team.test".to_owned())],
        });
        let ca = rcgen::CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
        let inside = ["team.test", "db.TEAM.test", "*.db.team.test", "10.1.2.3"];
        let outside = [
            "db.other.test",
            "*.other.test",
            "steam.test",
            "db.pay.team.test",
            "10.2.0.1",
            "::1",
        ];
        for name in inside.into_iter().chain(outside) {
            for (has_alternative, is_ca) in
                [(true, false), (true, true), (false, false), (false, true)]
            {
                let mut leaf = CertificateParams::new(Vec::from_iter(
                    has_alternative.then(|| name.to_owned()),
                ))
                .unwrap();
                leaf.distinguished_name.push(DnType::CommonName, name);
                leaf.is_ca = if is_ca {
                    IsCa::Ca(BasicConstraints::Unconstrained)
                } else {
                    IsCa::ExplicitNoCa
                };
                let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &ca).unwrap();
                let asked = name.replace('*', "db");
                for (verification, asked) in [
                    (Verification::Name, &*asked),
                    (Verification::Issuer, "any.example"),
                ] {
                    let result = judge_as(verification, ca.der(), leaf.der(), asked, 2030);
                    assert_eq!(
                        result == "trusted",
                        inside.contains(&name),
                        "{verification:?} {name} {has_alternative} {is_ca}: {result}"
                    );
                }
            }
        }
    }

    #[test]
    fn verification_follows_the_configured_level() {
        let own = made("db1.example");
        let other = made("db2.example");
        for (verification, elsewhere, stranger) in [
            (Verification::Name, false, false),
            (Verification::Issuer, true, false),
            (Verification::Nothing, true, true),
        ] {
            let trusts = |shown, name| judge_as(verification, &own, shown, name, 2030) == "trusted";
            assert_eq!(
                (trusts(&own, "db3.example"), trusts(&other, "db2.example")),
                (elsewhere, stranger)
            );
        }
    }

    #[test]
    fn common_names_stand_for_servers() {
        for (common, name, fits) in [
            ("db1.example", "DB1.example", true),
            ("*.example", "db1.example", true),
            ("*.example", "a.db1.example", false),
            ("*.example", "example", false),
            ("*", "db1", false),
            ("192.0.2.1", "192.0.2.1", true),
            ("192.0.2.1", "192.0.2.2", false),
            ("2001:DB8::1", "2001:db8::1", true),
        ] {
            assert_eq!(
                common_name_matches(common, &ServerName::try_from(name).unwrap()),
                fits,
                "{common} {name}"
            );
        }
    }
}
