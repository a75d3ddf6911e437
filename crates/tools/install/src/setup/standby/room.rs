//! Refuses a host on which the copy could not be stored, before it takes hours.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Access, access, statvfs};

use super::facts::ServerFacts;
use super::local::{EmptyServer, has_entries};
use crate::error::{Result, failure, refusal};

pub(super) const MEBIBYTE: u64 = 1 << 20;

pub(super) fn ensure_room(local: &EmptyServer, primary: &ServerFacts) -> Result<()> {
    ensure_exchangeable(local)?;

    let work = nearest(&local.work);
    let mut volumes = BTreeMap::from([(device(work), (work, primary.bytes))]);
    for (directory, bytes) in &primary.tablespaces {
        ensure_tablespace_fits(local, directory)?;
        let existing = nearest(directory);
        let (_, total) = volumes.entry(device(existing)).or_insert((existing, 0));
        *total += bytes;
    }

    for (directory, bytes) in volumes.into_values() {
        let volume =
            statvfs(directory).map_err(|why| failure!("{}: {why}", directory.display()))?;
        let free = volume.f_bavail.saturating_mul(volume.f_frsize);
        let needed = bytes + bytes / 10;
        if free < needed {
            return Err(refusal!(
                "the copy needs {} MiB, and the volume of {} has {} MiB free: enlarge it",
                needed.div_ceil(MEBIBYTE),
                directory.display(),
                free / MEBIBYTE
            ));
        }
    }
    Ok(())
}

/// The data directory is exchanged with a copy beside it.
fn ensure_exchangeable(local: &EmptyServer) -> Result<()> {
    let EmptyServer { data, work, .. } = local;
    let is_mount_point = data.exists() && device(data) != device(nearest(work));
    let has_own_parent = is_writable(local, &data.with_file_name(""));

    if is_mount_point || data.join("pg_wal").is_symlink() || !has_own_parent {
        return Err(refusal!(
            "{} cannot be exchanged with a copy. Create the cluster in a subdirectory of its \
             volume, whose parent belongs to {}, and move its pg_wal only afterwards",
            data.display(),
            local.account.user()
        ));
    }
    Ok(())
}

fn ensure_tablespace_fits(local: &EmptyServer, directory: &Path) -> Result<()> {
    if has_entries(directory) {
        return Err(refusal!(
            "the primary has a tablespace in {}, and that directory is not empty here. If its files \
             are from a replaced server or an interrupted copy, move them elsewhere",
            directory.display()
        ));
    }
    if !is_writable(local, nearest(directory)) {
        return Err(refusal!(
            "the primary has a tablespace in {}. Create that directory here, and give it to {}",
            directory.display(),
            local.account.user()
        ));
    }
    Ok(())
}

/// The path itself, or the first of its parents that exists.
fn nearest(path: &Path) -> &Path {
    path.ancestors().find(|it| it.exists()).unwrap_or(path)
}

fn device(path: &Path) -> Option<u64> {
    path.metadata().map(|it| it.dev()).ok()
}

fn is_writable(local: &EmptyServer, directory: &Path) -> bool {
    let tried = local.account.run(|| access(directory, Access::WRITE_OK));
    matches!(tried, Ok(Ok(())))
}
