//! What earlier runs of `install` have done on this host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use crate::disk;
use crate::error::{FileOperation, InstallError, Result, refusal};

/// Only root can read it, because it has the bundle.
pub(super) const STATE: &str = "/var/lib/pointsman-install";
pub(super) const SAVED_BUNDLE: &str = "/var/lib/pointsman-install/bundle.tar";
const RECORD: &str = "/var/lib/pointsman-install/record.json";
const LOCK: &str = "/run/pointsman-install.lock";

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct InstallRecord {
    /// The bundle that was applied last; `None` before the first, and after `uninstall`.
    pub bundle: Option<AppliedBundle>,
    /// The checksums of that bundle's files, by their paths below /etc/pointsman.
    pub files: BTreeMap<String, String>,
    /// The checksum of the input with which each part was last set up.
    pub parts: BTreeMap<String, String>,
    /// The changes that were begun, and not completed.
    pub unfinished: BTreeSet<String>,
    /// The etcd clusters of which this host has been a member.
    pub etcd_memberships: Vec<String>,
    /// Every guard knows the site, so it may do more than observe.
    pub is_admitted: bool,
    /// The user of the database server, which may be stopped at the next run.
    pub database_user: Option<String>,
    pub options: KeptOptions,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct AppliedBundle {
    pub installation: String,
    pub host: String,
    pub written_at: Timestamp,
}

/// The options that later runs need too.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct KeptOptions {
    pub etcd_program: Option<PathBuf>,
    pub login: Option<String>,
    pub password_file: Option<PathBuf>,
}

impl InstallRecord {
    pub fn load() -> Result<Self> {
        match fs::read(RECORD) {
            Ok(text) => serde_json::from_slice(&text).map_err(|why| {
                refusal!("{RECORD} is damaged: {why}; move it away, and install the bundle again")
                    .unavailable()
            }),
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(why) => Err(FileOperation::Read.failed_on(RECORD)(why).unavailable()),
        }
    }

    pub fn save(&self) -> Result<()> {
        let text = serde_json::json!(self).to_string();
        disk::write_private(Path::new(RECORD), text.as_bytes())
    }
}

/// Waits until no other `install` changes this host. The lock ends with the returned file.
pub(super) fn lock() -> Result<File> {
    disk::lock(Path::new(LOCK)).map_err(InstallError::unavailable)
}
