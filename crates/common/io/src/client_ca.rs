//! Client certificates: the TLS configuration of a server that asks for them, and their
//! verification.
//!
//! The handshake only proves that the client has the key of its certificate. The chain is verified
//! for each request, so that an expired certificate or a replaced CA also ends the access of
//! connections that are open.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Timestamp;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig, SignatureScheme,
};
use x509_parser::extensions::GeneralName;

use super::certificate::Certificate;
use super::tls::certificates;
use super::tls_errors;
use crate::name_constraints::parse;

/// The CA certificates that issue client certificates.
#[derive(Clone, Debug)]
pub struct ClientCa(Arc<dyn ClientCertVerifier>);

impl ClientCa {
    /// Reads a PEM file.
    ///
    /// # Errors
    /// Names the file, and why it cannot be used.
    pub fn read(path: &Path) -> Result<Self, String> {
        let fail = |why: String| format!("{}: {why}", path.display());
        let mut roots = RootCertStore::empty();
        for certificate in certificates(path)? {
            roots
                .add(certificate)
                .map_err(|why| fail(tls_errors::describe(&why)))?;
        }

        let provider = Arc::new(crate::crypto_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        verifier.map(Self).map_err(|why| fail(why.to_string()))
    }

    /// The names that a valid chain certifies: its DNS, email and URI names, or its common name if
    /// it has no subject alternative names.
    ///
    /// # Errors
    /// Why the chain is not valid now.
    pub fn names(
        &self,
        chain: &[CertificateDer<'_>],
        now: Timestamp,
    ) -> Result<Vec<String>, String> {
        let (leaf, intermediates) = chain.split_first().ok_or("the chain is empty")?;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(
            u64::try_from(now.as_second()).unwrap_or(0),
        ));
        self.0
            .verify_client_cert(leaf, intermediates, now)
            .map_err(|why| tls_errors::describe(&why))?;
        let leaf = parse(leaf).map_err(|_| "the certificate cannot be parsed")?;
        let alternatives = leaf
            .subject_alternative_name()
            .map_err(|why| why.to_string())?;
        let Some(alternatives) = alternatives else {
            let common = leaf.subject().iter_common_name();
            return Ok(common
                .filter_map(|name| name.as_str().ok().map(str::to_owned))
                .collect());
        };

        let names = alternatives
            .value
            .general_names
            .iter()
            .filter_map(|name| match name {
                GeneralName::DNSName(name)
                | GeneralName::RFC822Name(name)
                | GeneralName::URI(name) => Some((*name).to_owned()),
                _ => None,
            });
        Ok(names.collect())
    }
}

/// The configuration of an HTTP/1.1 server. With a CA it asks for a client certificate, and accepts
/// any or none: only [`ClientCa::names`] tells whether the certificate is valid.
pub fn https_config(
    certificate: Arc<Certificate>,
    clients: Option<&ClientCa>,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(Arc::new(crate::crypto_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    let builder = match clients {
        Some(ca) => builder.with_client_cert_verifier(Arc::new(KeyHolder(Arc::clone(&ca.0)))),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(certificate);
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Arc::new(config)
}

/// Verifies the signature of the handshake, and nothing else.
#[derive(Debug)]
struct KeyHolder(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for KeyHolder {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
