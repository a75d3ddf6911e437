//! The certificate and key that the daemon shows to clients, reloaded when their files change.
//!
//! Certificates are renewed every few weeks by other programs, which do not notify the daemon. So
//! it checks the files regularly. A valid pair replaces the one in use from the next handshake on,
//! an invalid one never does:
//!
//! ```text
//!            files changed, pair valid
//!   ┌────────────────────────────────────┐
//!   ▼                                    │
//! in use ── files changed, not valid ──► in use, and the fault reported once
//! ```

use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwapOption;
use pointsman_base::Timestamp;
use pointsman_config::CertificateFiles;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::expiry::chain_ends;
use super::tls::{Stamp, certificates, certified, not_after, private_key, stamp};
use super::tls_errors;

/// Mode bits that let every user of the machine read or write a file.
const EVERYBODY: u32 = 0o006;

/// Paths of a certificate and its key, both PEM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PemFiles {
    /// The certificate chain, the server's own certificate first.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

impl From<&CertificateFiles> for PemFiles {
    fn from(files: &CertificateFiles) -> Self {
        Self {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
        }
    }
}

/// A certificate and its key, read and found to belong together.
#[derive(Debug)]
pub struct TlsIdentity {
    key: Arc<CertifiedKey>,
    ends: Timestamp,
}

/// Why a certificate and its key cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unusable {
    /// The certificate file is missing, unreadable, not PEM, or contains no certificate.
    #[error("{0}")]
    Certificate(String),
    /// The key file is unusable, or the key belongs to another certificate.
    #[error("{0}")]
    Key(String),
}

impl TlsIdentity {
    /// Reads both files.
    ///
    /// # Errors
    /// Names the file at fault, with the reason.
    pub fn read(files: &PemFiles) -> Result<Self, Unusable> {
        let chain = certificates(&files.certificate).map_err(Unusable::Certificate)?;
        let ends = chain
            .first()
            .and_then(|own| not_after(own))
            .ok_or_else(|| {
                Unusable::Certificate(format!(
                    "{}: the expiry date cannot be read",
                    files.certificate.display()
                ))
            })?;
        let key = private_key(&files.key).map_err(Unusable::Key)?;
        let key = certified(chain, key).map_err(|why| match why {
            rustls::Error::InconsistentKeys(_) => Unusable::Key(format!(
                "{} is not the key of the certificate in {}",
                files.key.display(),
                files.certificate.display()
            )),
            // PEM decoding succeeded before, so this is a certificate that rustls cannot parse. Any
            // other error means a key that it cannot use.
            rustls::Error::InvalidCertificate(_) => {
                let why = tls_errors::describe(&why);
                Unusable::Certificate(format!("{}: {why}", files.certificate.display()))
            }
            why => Unusable::Key(format!(
                "{}: {}",
                files.key.display(),
                tls_errors::describe(&why)
            )),
        })?;
        Ok(Self {
            key: Arc::new(key),
            ends,
        })
    }

    /// When the certificate expires.
    pub fn ends(&self) -> Timestamp {
        self.ends
    }
}

/// Whether every user of the machine can read or write a key; `false` if its mode cannot be read.
pub fn is_open_to_everybody(key: &Path) -> bool {
    std::fs::metadata(key).is_ok_and(|metadata| metadata.mode() & EVERYBODY != 0)
}

/// The certificate in use. Each handshake takes the current one.
pub struct Certificate {
    /// While there is none, every handshake fails.
    current: ArcSwapOption<TlsIdentity>,
    /// Why the files were refused when they were last read.
    fault: ArcSwapOption<String>,
    watched: Mutex<Watched>,
}

struct Watched {
    files: PemFiles,
    /// State of both files when they were last read, whether or not the pair was valid; `None` if
    /// one of them was missing.
    stamps: Option<[Stamp; 2]>,
}

impl Certificate {
    /// Loads a certificate to be used from now on.
    ///
    /// # Errors
    /// Names the file at fault, with the reason.
    pub fn open(files: PemFiles) -> Result<Arc<Self>, Unusable> {
        let stamps = stamps(&files);
        let current = ArcSwapOption::from_pointee(TlsIdentity::read(&files)?);
        Ok(Arc::new(Self {
            current,
            fault: ArcSwapOption::empty(),
            watched: Mutex::new(Watched { files, stamps }),
        }))
    }

    /// Like [`open`](Self::open), but unusable files are left to a later
    /// [`refresh`](Self::refresh).
    pub fn open_or_await(files: PemFiles) -> Arc<Self> {
        Self::open(files.clone()).unwrap_or_else(|why| {
            let watched = Mutex::new(Watched {
                stamps: stamps(&files),
                files,
            });
            Arc::new(Self {
                current: ArcSwapOption::empty(),
                fault: ArcSwapOption::from_pointee(why.to_string()),
                watched,
            })
        })
    }

    /// Why the files on disk are not in use.
    pub fn fault(&self) -> Option<String> {
        self.fault.load().as_deref().cloned()
    }

    /// Loads the pair if its files have changed, and returns when the new certificate expires;
    /// `None` if nothing changed. Blocks on file access: do not call it from an async task.
    ///
    /// # Errors
    /// The changed pair cannot be used. Reported once for each change; the pair in use stays.
    pub fn refresh(&self, now: Timestamp) -> Result<Option<Timestamp>, String> {
        let mut watched = self.watched.lock().unwrap_or_else(PoisonError::into_inner);

        // Taken before reading, so that a change in between is noticed at the next call.
        let stamps = stamps(&watched.files);
        let has_changed = std::mem::replace(&mut watched.stamps, stamps) != stamps;

        // The stamps do not show repaired permissions.
        if !has_changed && self.fault.load().is_none() {
            return Ok(None);
        }

        let loaded = self.load(&watched.files, now);
        self.fault.store(loaded.clone().err().map(Arc::new));
        if has_changed {
            loaded.map(Some)
        } else {
            Ok(loaded.ok())
        }
    }

    fn load(&self, files: &PemFiles, now: Timestamp) -> Result<Timestamp, String> {
        let new = TlsIdentity::read(files).map_err(|why| why.to_string())?;
        let ends = new.ends;
        if let Some(in_use) = self.ends().filter(|in_use| ends <= now && *in_use > now) {
            let path = files.certificate.display();
            return Err(format!(
                "{path}: expired at {ends}; the one in use lasts until {in_use}"
            ));
        }

        self.current.store(Some(Arc::new(new)));
        Ok(ends)
    }

    /// Watches other files from now on; the next [`refresh`](Self::refresh) reads them.
    pub fn follow(&self, files: PemFiles) {
        let mut watched = self.watched.lock().unwrap_or_else(PoisonError::into_inner);
        if watched.files != files {
            *watched = Watched {
                files,
                stamps: None,
            };
        }
    }

    /// When the certificate in use expires; `None` if there is none.
    pub fn ends(&self) -> Option<Timestamp> {
        self.current.load().as_ref().map(|it| it.ends)
    }

    /// Like [`watched_file_ends`](crate::watched_file_ends), for the chain in use. That differs from
    /// the file after a renewal that was refused.
    pub fn watched_ends(&self, now: Timestamp) -> Option<Timestamp> {
        chain_ends(&self.current.load().as_ref()?.key.cert, now)
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // There is one certificate for every name under which clients reach this server.
        Some(Arc::clone(&self.current.load().as_ref()?.key))
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate")
            .field("ends", &self.ends())
            .finish_non_exhaustive()
    }
}

fn stamps(files: &PemFiles) -> Option<[Stamp; 2]> {
    Some([stamp(&files.certificate).ok()?, stamp(&files.key).ok()?])
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    struct Directory(PathBuf);

    impl Directory {
        fn new(name: &str) -> Self {
            let path =
                std::env::temp_dir().join(format!("pointsman-{name}-{}", std::process::id()));
            std::fs::create_dir_all(&path).unwrap();
            Self(path)
        }

        fn files(&self) -> PemFiles {
            PemFiles {
                certificate: self.0.join("server.pem"),
                key: self.0.join("server.key"),
            }
        }

        /// Replaces a file as certbot and cert-manager do: written elsewhere, then renamed.
        fn put(&self, name: &str, text: &str) {
            std::fs::write(self.0.join("new"), text).unwrap();
            std::fs::rename(self.0.join("new"), self.0.join(name)).unwrap();
        }

        fn put_pair(&self, until: i32) {
            let (certificate, key) = pair(until);
            self.put("server.pem", &certificate);
            self.put("server.key", &key);
        }
    }

    impl Drop for Directory {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    fn pair(until: i32) -> (String, String) {
        let mut params = CertificateParams::new(vec!["ns1.example.com".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(1999, 1, 1);
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
    }

    fn year(year: i16) -> Timestamp {
        format!("{year}-01-01T00:00:00Z").parse().unwrap()
    }

    #[test]
    fn says_which_file_is_at_fault() {
        let directory = Directory::new("identity");
        let read = || TlsIdentity::read(&directory.files()).map(|identity| identity.ends());
        assert!(matches!(read(), Err(Unusable::Certificate(why)) if why.contains("server.pem")));
        directory.put_pair(2031);
        assert_eq!(read(), Ok(year(2031)));
        directory.put("server.key", &pair(2031).1);
        assert!(matches!(read(), Err(Unusable::Key(why)) if why.contains("is not the key of")));
        directory.put("server.key", "rubbish");
        assert!(matches!(read(), Err(Unusable::Key(why)) if why.contains("server.key")));
        directory.put("server.pem", &pair(2031).1);
        assert!(
            matches!(read(), Err(Unusable::Certificate(why)) if why.contains("no certificate"))
        );
    }

    #[test]
    fn only_a_valid_pair_replaces_the_one_in_use() {
        let directory = Directory::new("certificate");
        let now = year(2026);
        directory.put_pair(2031);
        let certificate = Certificate::open(directory.files()).unwrap();
        assert_eq!(certificate.refresh(now), Ok(None));

        // Renewed one file after the other: in between, certificate and key do not match.
        let (chain, key) = pair(2032);
        directory.put("server.pem", &chain);
        assert!(
            certificate
                .refresh(now)
                .unwrap_err()
                .contains("is not the key of")
        );
        assert_eq!(
            certificate.refresh(now),
            Ok(None),
            "a fault is reported once"
        );
        assert_eq!(certificate.ends(), Some(year(2031)));
        directory.put("server.key", &key);
        assert_eq!(certificate.refresh(now), Ok(Some(year(2032))));

        directory.put_pair(2020);
        assert!(
            certificate
                .refresh(now)
                .unwrap_err()
                .contains("expired at 2020")
        );
        std::fs::remove_file(directory.files().key).unwrap();
        assert!(certificate.refresh(now).unwrap_err().contains("server.key"));
        assert_eq!(certificate.ends(), Some(year(2032)));

        // An expired certificate is replaced even by another expired one.
        directory.put_pair(2025);
        assert_eq!(certificate.refresh(year(2040)), Ok(Some(year(2025))));
    }

    #[test]
    fn follows_other_files() {
        let before = Directory::new("before");
        let after = Directory::new("after");
        before.put_pair(2031);
        after.put_pair(2033);
        let certificate = Certificate::open(before.files()).unwrap();
        certificate.follow(after.files());
        assert_eq!(certificate.refresh(year(2026)), Ok(Some(year(2033))));
    }

    #[test]
    fn sees_keys_that_everybody_can_read() {
        use std::os::unix::fs::PermissionsExt;
        let directory = Directory::new("mode");
        directory.put_pair(2031);
        let key = directory.files().key;
        for (mode, open) in [(0o600, false), (0o640, false), (0o644, true), (0o602, true)] {
            std::fs::set_permissions(&key, std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(is_open_to_everybody(&key), open, "{mode:o}");
        }
    }
}
