//! The certificate authorities of an installation. Their keys stay in the operator's directory.

use std::fs::{self, DirBuilder};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::{Clock, replace_file};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SerialNumber, date_time_ymd,
};
use serde::{Deserialize, Serialize};

/// The directory of the keys, and of the certificates that were issued.
pub(in crate::cli) const AUTHORITY: &str = "authority";

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Apple's systems refuse a server certificate that is valid for more than 825 days.
pub(in crate::cli) const LIFETIME: Duration = Duration::from_secs(820 * DAY.as_secs());
/// etcd reads its CAs only when it starts, so they outlast the installation.
const CA_LIFETIME: Duration = Duration::from_secs(50 * 365 * DAY.as_secs());
/// Bundles are written after every change, which renews most certificates unnoticed.
const RENEWED_WITHIN: Duration = Duration::from_secs(365 * DAY.as_secs());

/// Each CA has one purpose, so that no certificate gives access to something else.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Ca {
    /// The sites' API and the agents.
    Hosts,
    /// The same API, for browsers. It signs only the key of [`Self::Hosts`].
    Console,
    /// The servers and clients of etcd.
    Etcd,
    /// The members of etcd among each other. etcd's roles do not apply to them.
    EtcdPeers,
}

impl Ca {
    fn name(self) -> &'static str {
        match self {
            Self::Hosts => "hosts-ca",
            Self::Console => "console-ca",
            Self::Etcd => "etcd-ca",
            Self::EtcdPeers => "etcd-peer-ca",
        }
    }

    pub fn common_name(self, installation: &str) -> String {
        format!("Pointsman {installation} {}", self.name())
    }
}

/// Whom a certificate is for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Subject {
    pub ca: Ca,
    /// etcd takes this as the name of the user.
    pub common_name: String,
    /// The names and addresses of a server; empty for a client.
    pub addresses: Vec<String>,
}

/// A certificate with its key, both as PEM.
#[derive(Serialize, Deserialize)]
pub(super) struct Issued {
    subject: Subject,
    pub ends: Timestamp,
    pub certificate: String,
    pub key: String,
}

pub(super) struct Authority {
    directory: PathBuf,
    installation: String,
    renews_all: bool,
}

impl Authority {
    pub fn open(directory: &Path, installation: &str, renews_all: bool) -> Self {
        Self {
            directory: directory.join(AUTHORITY),
            installation: installation.to_owned(),
            renews_all,
        }
    }

    pub fn create(&self, ca: Ca) -> Result<(), String> {
        let key = KeyPair::generate().map_err(unmade)?;
        let certificate = self.parameters(ca)?.self_signed(&key).map_err(unmade)?;
        write_private(&self.file(ca, "key"), key.serialize_pem().as_bytes())?;
        write_private(&self.file(ca, "pem"), certificate.pem().as_bytes())
    }

    /// Whether the key and the certificate of a CA exist.
    pub fn has(&self, ca: Ca) -> bool {
        ["key", "pem"].iter().all(|it| self.file(ca, it).exists())
    }

    /// Moves what is left of the earlier CAs, and their certificates, into a subdirectory.
    pub fn set_aside(&self) -> Result<(), String> {
        let time = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ");
        let kept = self.directory.join(format!("until-{time}"));
        let entries = fs::read_dir(&self.directory).into_iter().flatten();
        for entry in Vec::from_iter(entries.flatten()) {
            let moved = fs::create_dir_all(&kept)
                .and_then(|()| fs::rename(entry.path(), kept.join(entry.file_name())));
            moved.map_err(|why| format!("cannot move {}: {why}", entry.path().display()))?;
        }
        Ok(())
    }

    pub fn certificate_of(&self, ca: Ca) -> Result<String, String> {
        self.read(&self.file(ca, "pem"))
    }

    pub fn key_of(&self, ca: Ca) -> Result<KeyPair, String> {
        KeyPair::from_pem(&self.read(&self.file(ca, "key"))?).map_err(unmade)
    }

    /// The certificate `name` of a host. It is issued if it is missing or outdated.
    pub fn issue(&self, host: &str, name: &str, subject: Subject) -> Result<Issued, String> {
        let name = name.replace('/', "-");
        let path = self.directory.join(format!("issued/{host}/{name}.json"));
        let earlier = fs::read(&path).ok();
        let earlier: Option<Issued> = earlier.and_then(|it| serde_json::from_slice(&it).ok());

        let key = match earlier {
            Some(it) if it.subject == subject && !self.is_due(&it) => return Ok(it),
            // With the same key, a renewal replaces one file, and no reader finds half a pair.
            Some(it) if it.subject.common_name == subject.common_name => KeyPair::from_pem(&it.key),
            // Another user gets another key, because the earlier certificate stays valid.
            _ => KeyPair::generate(),
        };

        let issued = self.sign(subject, &key.map_err(unmade)?)?;
        write_private(&path, serde_json::json!(issued).to_string().as_bytes())?;
        Ok(issued)
    }

    fn is_due(&self, issued: &Issued) -> bool {
        self.renews_all || issued.ends < Clock.now().wall + RENEWED_WITHIN
    }

    fn sign(&self, subject: Subject, key: &KeyPair) -> Result<Issued, String> {
        let issuer = Issuer::new(self.parameters(subject.ca)?, self.key_of(subject.ca)?);

        let (mut parameters, ends) = dated(&subject.common_name, &subject.addresses, LIFETIME)?;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = match subject.ca {
            Ca::EtcdPeers => vec![
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ],
            _ if subject.addresses.is_empty() => vec![ExtendedKeyUsagePurpose::ClientAuth],
            _ => vec![ExtendedKeyUsagePurpose::ServerAuth],
        };

        Ok(Issued {
            subject,
            ends,
            certificate: parameters.signed_by(key, &issuer).map_err(unmade)?.pem(),
            key: key.serialize_pem(),
        })
    }

    pub fn parameters(&self, ca: Ca) -> Result<CertificateParams, String> {
        let name = ca.common_name(&self.installation);
        let (mut parameters, _) = dated(&name, &[], CA_LIFETIME)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(parameters)
    }

    pub fn file(&self, ca: Ca, extension: &str) -> PathBuf {
        self.directory.join(format!("{}.{extension}", ca.name()))
    }

    fn read(&self, path: &Path) -> Result<String, String> {
        fs::read_to_string(path).map_err(|why| {
            format!(
                "cannot read {}: {why}. Restore {} from your backup, because the hosts trust only \
                 its keys. Without a backup, run `pointsman bundle --recover`",
                path.display(),
                self.directory.display()
            )
        })
    }
}

/// Also returns the expiry.
fn dated(
    common_name: &str,
    addresses: &[String],
    lifetime: Duration,
) -> Result<(CertificateParams, Timestamp), String> {
    let mut parameters = CertificateParams::new(addresses).map_err(unmade)?;
    let name = &mut parameters.distinguished_name;
    name.push(DnType::CommonName, common_name);

    // A host whose clock is late must accept a new certificate too.
    let begins = Clock.now().wall - DAY;
    let since_epoch = Duration::from_secs(begins.as_second().unsigned_abs());
    parameters.not_before = date_time_ymd(1970, 1, 1) + since_epoch;
    parameters.not_after = parameters.not_before + lifetime;

    // The default is derived from the key, and Firefox refuses a serial that was used before.
    let serial = ring::rand::generate::<[u8; 16]>(&ring::rand::SystemRandom::new());
    let serial = serial.map_err(|_| "the system has no random numbers")?;
    parameters.serial_number = Some(SerialNumber::from_slice(&serial.expose()));
    Ok((parameters, begins + lifetime))
}

pub(super) fn unmade(why: rcgen::Error) -> String {
    format!("cannot make a certificate: {why}")
}

/// Writes a file that only its owner can read, in such a directory.
pub(super) fn write_private(path: &Path, content: &[u8]) -> Result<(), String> {
    let directory = path.parent().unwrap_or(path);
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory);
    let draft = path.with_extension("draft");
    created
        .and_then(|()| replace_file(path, &draft, 0o600, |file| file.write_all(content)))
        .map_err(|why| format!("cannot write {}: {why}", path.display()))
}
