//! Decides which hosts need their new bundle, and in which order.
//!
//! `bundle` cannot ask the hosts. A bundle therefore counts as installed only after the last of the
//! printed commands, which runs only if all others have succeeded.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use pointsman_base::Timestamp;
use pointsman_bundle::{Bundle, Manifest, sha256};
use serde::{Deserialize, Serialize};

use super::authority::write_private;

const RECORD: &str = "installed.json";

/// What the hosts are known to have, by their names.
pub(super) struct Rollout {
    path: PathBuf,
    hosts: BTreeMap<String, KnownHost>,
}

#[derive(Serialize, Deserialize)]
struct KnownHost {
    address: String,
    /// `None` once another bundle was written for it, which may have been installed.
    checksum: Option<String>,
}

/// The bundles in a directory.
pub(super) fn bundles_in(directory: &Path) -> impl Iterator<Item = Bundle> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|it| Bundle::unpack(&fs::read(it.path()).ok()?).ok())
}

/// The manifest has the checksums of all files.
fn checksum(manifest: &Manifest) -> String {
    let timeless = Manifest {
        written_at: Timestamp::UNIX_EPOCH,
        ..manifest.clone()
    };
    sha256(serde_json::json!(timeless).to_string().as_bytes())
}

impl Rollout {
    /// `directory` still has the earlier bundles. Without a record, they tell only the addresses.
    pub fn read(directory: &Path) -> Self {
        let path = directory.join(RECORD);
        let recorded = fs::read(&path).ok();
        if let Some(hosts) = recorded.and_then(|it| serde_json::from_slice(&it).ok()) {
            return Self { path, hosts };
        }

        let mut rollout = Self::of_bundles(directory);
        for host in rollout.hosts.values_mut() {
            host.checksum = None;
        }
        rollout
    }

    /// The state once all bundles in `directory` are installed.
    pub fn of_bundles(directory: &Path) -> Self {
        let hosts = bundles_in(directory).map(|Bundle { manifest, .. }| {
            let host = KnownHost {
                address: manifest.host.address().to_owned(),
                checksum: Some(checksum(&manifest)),
            };
            (manifest.host.name, host)
        });
        Self {
            hosts: hosts.collect(),
            path: directory.join(RECORD),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Returns whether the host needs this new bundle.
    pub fn offer(&mut self, manifest: &Manifest) -> bool {
        let Some(host) = self.hosts.get_mut(&manifest.host.name) else {
            return true;
        };
        host.checksum.take_if(|it| *it != checksum(manifest));
        host.checksum.is_none()
    }

    /// Hosts with a lower rank are installed first.
    pub fn rank(&self, manifest: &Manifest) -> Turn {
        let host = &manifest.host;
        let known = self.hosts.get(&host.name);
        let is_new = !self.is_empty() && known.is_none_or(|it| it.address != host.address());

        if is_new && (host.servers.is_empty() || host.is_witness) && host.site.is_some() {
            Turn::NewSite
        } else if is_new {
            Turn::NewServer
        } else if host.is_witness {
            Turn::Witness
        } else if host.site.is_some() {
            Turn::Site
        } else {
            Turn::Server
        }
    }

    pub fn save(&self) -> Result<(), String> {
        let text = serde_json::json!(self.hosts).to_string();
        write_private(&self.path, text.as_bytes())
    }
}

/// The place of a host in the order of installation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Turn {
    /// It only observes until the guards know it, and they can ask it only once it runs.
    NewSite,
    Site,
    /// It can use etcd only once another site has given it its role.
    Witness,
    Server,
    /// It can copy the data only once the primary admits its address.
    NewServer,
}
