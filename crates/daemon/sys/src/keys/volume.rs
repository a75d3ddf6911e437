//! Restores the permissions of keys on a Kubernetes volume.
//!
//! When a kubelet or a storage driver mounts a volume for a pod with `fsGroup`, it gives that group
//! write access to everything on the volume, and sets the set-group-ID bit of every directory. Keys
//! with such permissions are refused. Only this exact pattern is repaired: any other may mean that
//! the keys were exposed, which an operator must judge.

use std::collections::BTreeSet;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use pointsman_config::Config;
use rustix::process::{getegid, geteuid, getgroups};

use super::files::{DIRECTORY_MODE, FILE_MODE};
use super::known::Known;
use super::prepare::signed_zones;

/// [`DIRECTORY_MODE`] after `fsGroup` was applied.
const MOUNTED_DIRECTORY_MODE: u32 = 0o2770;
/// [`FILE_MODE`] after `fsGroup` was applied.
const MOUNTED_FILE_MODE: u32 = 0o660;

/// Makes the key directories private again that mounting a volume has opened to its group. Returns
/// them. A directory that cannot be repaired is reported when its keys are loaded.
pub fn restore_key_permissions(config: &Config) -> Vec<PathBuf> {
    // The daemon may start from its saved configuration, which can have other zones.
    let known = Known::read(config).unwrap_or_default();
    let configured = signed_zones(config).map(|(_, dnssec)| dnssec.directory.as_path());
    let directories: BTreeSet<&Path> = configured
        .chain(known.zones().map(|(_, path)| path))
        .collect();
    directories
        .into_iter()
        .filter(|path| restore(path).unwrap_or(false))
        .map(Path::to_owned)
        .collect()
}

fn restore(directory: &Path) -> io::Result<bool> {
    let about = fs::metadata(directory)?;
    let mut groups = getgroups()?.into_iter().chain([getegid()]);
    if !is_ours(&about, MOUNTED_DIRECTORY_MODE)
        || !groups.any(|group| group.as_raw() == about.gid())
    {
        return Ok(false);
    }

    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // Does not follow links. A file that another member of the group has put here has another
        // owner.
        let about = entry.metadata()?;
        if !about.is_file() || !(is_ours(&about, MOUNTED_FILE_MODE) || is_ours(&about, FILE_MODE)) {
            return Ok(false);
        }
        files.push(entry.path());
    }

    for file in files {
        fs::set_permissions(file, Permissions::from_mode(FILE_MODE))?;
    }

    // Last, so that the next start completes a repair that was interrupted.
    fs::set_permissions(directory, Permissions::from_mode(DIRECTORY_MODE))?;
    Ok(true)
}

fn is_ours(about: &Metadata, mode: u32) -> bool {
    about.uid() == geteuid().as_raw() && about.mode() & 0o7777 == mode
}
