//! TLS client configurations (trusted CA certificates and client certificates), cached until their
//! files change.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, InconsistentKeys};

use super::{Clock, Deadline, Failure, tls_errors};
use crate::name_constraints::parse;
use crate::verifier::{Verification, Verifier, key_of_first_version};

/// Most certificates in one PEM file.
const CERTIFICATES_MAX: usize = 2048;
/// Most configurations cached. Each belongs to files that the configuration names, so there are
/// few.
const KEPT_MAX: usize = 256;
/// How long the system's CA certificates are used before they are read again.
const SYSTEM_ROOTS_FRESH: Duration = Duration::from_secs(3600);

/// The files from which a TLS client configuration is made.
#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
pub struct TrustFiles {
    /// PEM file of trusted CA certificates; `None` for those of the system.
    pub ca: Option<PathBuf>,
    /// Client certificate and its key, as PEM files; `None` to connect without one.
    pub identity: Option<(PathBuf, PathBuf)>,
}

impl TrustFiles {
    /// A CA file, or the system's CA certificates for `None`; no client certificate.
    pub fn ca(ca: Option<&Path>) -> Self {
        Self {
            ca: ca.map(Path::to_owned),
            identity: None,
        }
    }

    fn paths(&self) -> impl Iterator<Item = &Path> {
        let identity = self
            .identity
            .iter()
            .flat_map(|(certificate, key)| [certificate, key]);
        self.ca.iter().chain(identity).map(PathBuf::as_path)
    }
}

/// A TLS client configuration, ready for use.
#[derive(Debug)]
pub struct Trust {
    config: Arc<ClientConfig>,
    verifier: Arc<Verifier>,
    /// The earliest expiry in the chain of the client certificate.
    identity_ends: Option<Timestamp>,
}

impl Trust {
    /// The configuration for a TLS handshake.
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }

    /// When the client certificate has expired; `None` if it is valid, or there is none.
    pub(crate) fn identity_expired(&self) -> Option<Timestamp> {
        self.identity_ends.filter(|ends| *ends < Clock.now().wall)
    }

    /// Whether a server's certificate chain will be valid for `name` at `moment`.
    ///
    /// # Errors
    /// The chain is not valid at that moment; the error says why.
    pub fn valid_at(
        &self,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        moment: Timestamp,
    ) -> Result<(), CertificateError> {
        let Some((leaf, intermediates)) = chain.split_first() else {
            return Err(CertificateError::BadEncoding);
        };

        let since_epoch = Duration::from_secs(u64::try_from(moment.as_second()).unwrap_or(0));
        let moment = UnixTime::since_unix_epoch(since_epoch);
        match self
            .verifier
            .verify_server_cert(leaf, intermediates, name, &[], moment)
        {
            Ok(_) => Ok(()),
            Err(rustls::Error::InvalidCertificate(why)) => Err(why),
            Err(_) => Err(CertificateError::BadEncoding),
        }
    }

    /// For a library that makes its own configuration. It reads the file, and so may block.
    pub(crate) fn verifier(ca: Option<&Path>) -> Result<Arc<dyn ServerCertVerifier>, String> {
        Ok(Self::new(&TrustFiles::ca(ca), Verification::Name)?.verifier)
    }

    fn new(files: &TrustFiles, verification: Verification) -> Result<Self, String> {
        let ca = if verification == Verification::Nothing {
            None
        } else {
            files.ca.as_ref()
        };
        let trusted = ca.map(|ca| certificates(ca)).transpose()?;
        let identity = match &files.identity {
            None => None,
            Some((certificate, key)) => {
                let own =
                    certified(certificates(certificate)?, private_key(key)?).map_err(|why| {
                        let why = tls_errors::describe(&why);
                        format!(
                            "{} does not fit {}: {why}",
                            key.display(),
                            certificate.display()
                        )
                    })?;
                Some(own)
            }
        };

        Self::of(trusted, identity, verification).map_err(|why| match &files.ca {
            Some(ca) => format!("{}: {why}", ca.display()),
            None => why,
        })
    }

    /// A configuration from PEM texts: the trusted CA certificates (`None`: those of the system),
    /// and a client certificate with its key.
    ///
    /// # Errors
    /// One of them cannot be read, or the key does not fit the certificate.
    pub(crate) fn of_pem(
        ca: Option<&[u8]>,
        identity: Option<(&[u8], &[u8])>,
        verification: Verification,
    ) -> Result<Self, String> {
        let all = |text: &[u8]| {
            CertificateDer::pem_slice_iter(text)
                .collect::<Result<Vec<_>, _>>()
                .map_err(|why| describe_pem_error(&why))
        };
        let trusted = if verification == Verification::Nothing {
            None
        } else {
            ca.map(all).transpose()?
        };
        let identity = match identity {
            None => None,
            Some((certificate, key)) => {
                let key =
                    PrivateKeyDer::from_pem_slice(key).map_err(|why| describe_pem_error(&why))?;
                Some(certified(all(certificate)?, key).map_err(|why| tls_errors::describe(&why))?)
            }
        };

        Self::of(trusted, identity, verification)
    }

    /// `trusted`: the CA certificates, or `None` for those of the system.
    fn of(
        trusted: Option<Vec<CertificateDer<'static>>>,
        identity: Option<CertifiedKey>,
        verification: Verification,
    ) -> Result<Self, String> {
        let provider = Arc::new(crate::crypto_provider());
        let algorithms = provider.signature_verification_algorithms;
        let verifier = match trusted {
            _ if verification == Verification::Nothing => {
                Verifier::new(Vec::new(), algorithms, verification)
            }
            Some(trusted) => Verifier::new(trusted, algorithms, verification),
            None => Verifier::new(system_roots()?, algorithms, Verification::Name),
        };

        let verifier = Arc::new(verifier.map_err(|why| tls_errors::describe(&why))?);
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|why| why.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as Arc<dyn ServerCertVerifier>);
        let identity_ends = identity
            .iter()
            .flat_map(|own| &own.cert)
            .filter_map(|it| not_after(it))
            .min();
        let mut config = match identity {
            None => builder.with_no_client_auth(),
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        };

        // A resumed session shows no certificate, but every check must see the one currently in
        // use.
        config.resumption = Resumption::disabled();
        Ok(Self {
            config: Arc::new(config),
            verifier,
            identity_ends,
        })
    }
}

/// The CA certificates that this system trusts.
fn system_roots() -> Result<Vec<CertificateDer<'static>>, String> {
    let found = rustls_native_certs::load_native_certs();
    match (found.certs.is_empty(), found.errors.first()) {
        (false, _) => Ok(found.certs),
        (true, Some(why)) => Err(format!("the system's CA certificates: {why}")),
        (true, None) => {
            Err("the system has no CA certificates (Debian's package ca-certificates)".to_owned())
        }
    }
}

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let fail = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
    let mut found = Vec::new();
    for certificate in
        CertificateDer::pem_file_iter(path).map_err(|why| fail(&describe_pem_error(&why)))?
    {
        found.push(certificate.map_err(|why| fail(&describe_pem_error(&why)))?);
        if found.len() > CERTIFICATES_MAX {
            return Err(fail(&format!("more than {CERTIFICATES_MAX} certificates")));
        }
    }

    if found.is_empty() {
        Err(fail(&"no certificate in it"))
    } else {
        Ok(found)
    }
}

pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_file(path).map_err(|why| {
        let why = match why {
            pem::Error::NoItemsFound => "no private key in it, or one with a passphrase".to_owned(),
            why => describe_pem_error(&why),
        };
        format!("{}: {why}", path.display())
    })
}

/// Describes what is wrong with a PEM file without quoting its content.
fn describe_pem_error(why: &pem::Error) -> String {
    match why {
        pem::Error::MissingSectionEnd { .. } => {
            "it is cut short: a line `-----END …-----` is missing".to_owned()
        }
        pem::Error::IllegalSectionStart { .. } => {
            "a line `-----BEGIN …-----` is damaged".to_owned()
        }
        pem::Error::Base64Decode(_) => "the text between BEGIN and END is damaged".to_owned(),
        pem::Error::Io(why) => why.to_string(),
        other => other.to_string(),
    }
}

/// Combines a certificate chain with its key, and checks that they belong together. The library's
/// own check cannot read certificates of X.509 version 1, so these are compared here.
pub(super) fn certified(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let provider = crate::crypto_provider();
    let first_version = chain
        .first()
        .and_then(|own| Some(key_of_first_version(own)?.to_vec()));
    let Some(expected) = first_version else {
        return CertifiedKey::from_der(chain, key, &provider);
    };

    let key = provider.key_provider.load_private_key(key)?;
    match key.public_key() {
        Some(public) if *public != *expected => Err(InconsistentKeys::KeyMismatch.into()),
        _ => Ok(CertifiedKey::new(chain, key)),
    }
}

/// Detects changes of a file: modification time (seconds, nanoseconds), size in bytes, inode.
pub(super) type Stamp = (i64, i64, u64, u64);

#[derive(Debug)]
struct Kept {
    stamps: Vec<Stamp>,
    read_at: Mono,
    trust: Arc<Trust>,
}

/// Configurations by the files that they are made from. Each use checks whether a file has changed,
/// so that a rotated certificate needs no restart.
#[derive(Clone, Default, Debug)]
pub(super) struct Trusts {
    kept: Arc<Mutex<HashMap<(TrustFiles, Verification), Kept>>>,
    /// Held by whoever reads the system's roots, so that thousands of requests at once read them
    /// only once.
    reading_roots: Arc<Mutex<()>>,
}

impl Trusts {
    pub(super) async fn get(
        &self,
        files: &TrustFiles,
        verification: Verification,
        deadline: Deadline,
    ) -> Result<Arc<Trust>, Failure> {
        // On a blocking thread: the files may lie on a mount that hangs.
        let this = self.clone();
        let owned = files.clone();
        let fail = |why: &str| Failure::unmeasured(format!("cannot prepare TLS: {why}"));
        match deadline
            .bound(tokio::task::spawn_blocking(move || {
                this.get_now(&owned, verification)
            }))
            .await
        {
            Ok(Ok(trust)) => trust.map_err(|why| fail(&why)),
            Ok(Err(why)) => Err(fail(&why.to_string())),
            Err(_) => Err(fail("reading the certificates takes too long")),
        }
    }

    fn get_now(
        &self,
        files: &TrustFiles,
        verification: Verification,
    ) -> Result<Arc<Trust>, String> {
        let roots = files
            .paths()
            .next()
            .is_none()
            .then(|| self.reading_roots.lock());
        let stamps = files.paths().map(stamp).collect::<Result<Vec<_>, _>>()?;
        let now = Clock.mono();
        let key = (files.clone(), verification);
        if let Some(kept) = self.lock().get(&key) {
            let fresh = files.ca.is_some() || now.since(kept.read_at) < SYSTEM_ROOTS_FRESH;
            if kept.stamps == stamps && fresh {
                return Ok(Arc::clone(&kept.trust));
            }
        }

        // Read without holding the lock, so that others do not wait for these files.
        let trust = Arc::new(Trust::new(files, verification)?);
        let mut kept = self.lock();
        if kept.len() >= KEPT_MAX {
            kept.clear();
        }

        kept.insert(
            key,
            Kept {
                stamps,
                read_at: now,
                trust: Arc::clone(&trust),
            },
        );
        drop(roots);
        Ok(trust)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<(TrustFiles, Verification), Kept>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn stamp(path: &Path) -> Result<Stamp, String> {
    let metadata = std::fs::metadata(path).map_err(|why| format!("{}: {why}", path.display()))?;
    if !metadata.is_file() {
        return Err(format!("{}: not a regular file", path.display()));
    }

    Ok((
        metadata.mtime(),
        metadata.mtime_nsec(),
        metadata.len(),
        metadata.ino(),
    ))
}

/// When a certificate expires (`notAfter`, RFC 5280 §4.1.2.5); `None` if it cannot be parsed.
pub fn not_after(certificate: &[u8]) -> Option<Timestamp> {
    Timestamp::from_second(parse(certificate).ok()?.validity().not_after.timestamp()).ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    fn certificate(not_after: (i32, u8, u8)) -> (rcgen::Certificate, KeyPair) {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(1975, 1, 1);
        params.not_after = rcgen::date_time_ymd(not_after.0, not_after.1, not_after.2);
        let key = KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap(), key)
    }

    #[test]
    fn reads_the_end_of_certificates() {
        for (date, text) in [
            ((2031, 2, 3), "2031-02-03T00:00:00Z"),
            ((2049, 12, 31), "2049-12-31T00:00:00Z"),
            ((2050, 1, 1), "2050-01-01T00:00:00Z"), // GeneralizedTime from here on
            ((1999, 5, 6), "1999-05-06T00:00:00Z"),
        ] {
            let (made, _) = certificate(date);
            assert_eq!(not_after(made.der()).unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_certificates_have_no_expiry_and_do_not_panic() {
        let (made, _) = certificate((2031, 2, 3));
        for cut in 0..made.der().len() {
            let _ = not_after(&made.der()[..cut]);
        }
        assert_eq!(not_after(&[]), None);
        assert_eq!(not_after(&[0x30, 0x84, 0xff, 0xff, 0xff, 0xff]), None);
        assert_eq!(not_after(&[0x30, 0x80]), None);
    }

    #[test]
    fn files_are_read_again_when_they_change() {
        let directory = std::env::temp_dir().join(format!("pointsman-tls-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let path = directory.join("ca.pem");
        let files = TrustFiles::ca(Some(&path));
        let trusts = Trusts::default();
        assert!(
            trusts
                .get_now(&files, Verification::Name)
                .unwrap_err()
                .contains("ca.pem")
        );

        std::fs::write(&path, certificate((2031, 1, 1)).0.pem()).unwrap();
        let first = trusts.get_now(&files, Verification::Name).unwrap();
        assert!(Arc::ptr_eq(
            &first,
            &trusts.get_now(&files, Verification::Name).unwrap()
        ));

        // Renewed by renaming, as cert-manager and certbot do.
        std::fs::write(directory.join("new"), certificate((2032, 1, 1)).0.pem()).unwrap();
        std::fs::rename(directory.join("new"), &path).unwrap();
        assert!(!Arc::ptr_eq(
            &first,
            &trusts.get_now(&files, Verification::Name).unwrap()
        ));

        let whole = certificate((2031, 1, 1)).0.pem();
        for (text, description) in [
            (&whole[..whole.len() - 30], "it is cut short"),
            (
                &whole.replace('M', "?"),
                "the text between BEGIN and END is damaged",
            ),
            (
                &whole.replace("CERTIFICATE-----", "CERTIFICATE"),
                "is damaged",
            ),
        ] {
            std::fs::write(&path, text).unwrap();
            let why = trusts.get_now(&files, Verification::Name).unwrap_err();
            assert!(why.contains(description), "{why}");
        }

        std::fs::write(&path, "nothing").unwrap();
        assert!(
            trusts
                .get_now(&files, Verification::Name)
                .unwrap_err()
                .contains("no certificate")
        );
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
