//! Unpacks a bundle's files where only root can read them, so that they can be examined.

use std::path::{Path, PathBuf};

use pointsman_base::SecretRef;
use pointsman_bundle::{Bundle, sha256};
use pointsman_config::{ClusterKind, Config};
use pointsman_io::{OtherPassword, read_secret_now};

use crate::disk::{self, PRIVATE_DIRECTORY};
use crate::error::Result;
use crate::password::without_blank_lines;

/// The usual place. It works on a full disk, and loses its secrets in a crash.
pub(super) const IN_MEMORY: &str = "/run/pointsman-install";
/// The place for a large bundle. Distributions limit /run to a tenth of the memory.
const ON_DISK: &str = "/var/lib/pointsman-install.staged";
/// systemd refuses a reload if less than 16 MiB of /run are free.
const RESERVE_BYTES: u64 = 20 << 20;
const PAGE_BYTES: u64 = 4096;
/// A bundle below this size stays in memory even if that eats into the reserve.
const SMALL_BYTES: u64 = 1 << 20;

/// The unpacked files, which are removed on drop. The lock keeps other runs out.
pub(super) struct Staging {
    directory: &'static str,
}

impl Staging {
    pub fn new(bundle: &Bundle) -> Result<Self> {
        remove_all();
        let staging = Self {
            directory: if fits_in_memory(bundle) {
                IN_MEMORY
            } else {
                ON_DISK
            },
        };

        for (name, content) in &bundle.contents {
            disk::write_private(&staging.path(name), content)?;
        }
        for name in &bundle.manifest.directories {
            disk::create_directory(&staging.path(name), PRIVATE_DIRECTORY)?;
        }
        Ok(staging)
    }

    pub fn directory(&self) -> &'static str {
        self.directory
    }

    pub fn is_on_disk(&self) -> bool {
        self.directory == ON_DISK
    }

    pub fn path(&self, name: &str) -> PathBuf {
        Path::new(self.directory).join(name)
    }

    /// Removes the blank lines from the ends of the bundle's password files. The daemon would take
    /// them for part of the password, which neither a `.pgpass` nor a replica can use. Every host
    /// does the same, so all get the same password.
    pub fn trim_passwords(&self, bundle: &mut Bundle, config: &Config) -> Result<()> {
        let exact = redis_passwords(config);
        for (name, file) in &mut bundle.manifest.files {
            let place = SecretRef::File(self.path(name));
            let configured = name.trim_end_matches(OtherPassword::Next.suffix());
            let is_exact = exact.contains(&&SecretRef::File(self.path(configured)));
            if !configured.ends_with(".password") || is_exact {
                continue;
            }

            // Whoever uses an unreadable secret reports it.
            let Ok(secret) = read_secret_now(&place) else {
                continue;
            };
            let password = without_blank_lines(secret.reveal());
            if password != secret.reveal() {
                let content = format!("{password}\n").into_bytes();
                disk::write_private(&self.path(name), &content)?;
                file.sha256 = sha256(&content);
                bundle.contents.insert(name.clone(), content);
            }
        }
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        remove_all();
    }
}

fn remove_all() {
    for directory in [IN_MEMORY, ON_DISK] {
        let _ = disk::remove_tree(Path::new(directory));
    }
}

fn fits_in_memory(bundle: &Bundle) -> bool {
    let sizes = bundle.contents.values().map(|it| it.len() as u64);
    let bytes: u64 = sizes.map(|it| it.next_multiple_of(PAGE_BYTES)).sum();
    let needed = if bytes < SMALL_BYTES {
        bytes
    } else {
        bytes + RESERVE_BYTES
    };
    rustix::fs::statvfs("/run").is_ok_and(|it| it.f_bavail.saturating_mul(it.f_frsize) >= needed)
}

/// Redis accepts a line break in a password, so an existing user may have one.
fn redis_passwords(config: &Config) -> Vec<&SecretRef> {
    let mut logins = Vec::new();
    for (_, cluster) in config.clusters.iter() {
        let ClusterKind::Redis(options) = &cluster.kind else {
            continue;
        };

        logins.push(&options.login);
        if let Some(sentinels) = &options.sentinels {
            logins.push(&sentinels.login);
            logins.extend(sentinels.groups.values().map(|group| &group.auth));
        }
    }
    logins.into_iter().flat_map(|it| &it.password).collect()
}
