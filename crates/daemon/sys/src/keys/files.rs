//! Files that hold secrets: read only if no other user can read them, and written completely or not
//! at all.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::Path;

use pointsman_io::replace_file;

use crate::owner::{as_owner, as_owner_above};

/// Largest file that is read. Keys and their state are far smaller.
const OCTETS_MAX: u64 = 1024 * 1024;
pub(super) const FILE_MODE: u32 = 0o600;
pub(super) const DIRECTORY_MODE: u32 = 0o700;

/// Creates a directory that only its owner may enter. If root creates it, it belongs to the owner
/// of the directory above.
pub(crate) fn make_directory(path: &Path) -> Result<(), String> {
    if path.is_dir() {
        return Ok(());
    }

    let made = as_owner(path, |path| {
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(path)
    });
    made.map_err(|why| format!("cannot make {}: {why}", path.display()))
}

/// Refuses a directory in which other users could replace keys.
pub(super) fn check_directory(path: &Path) -> Result<(), String> {
    let metadata =
        std::fs::metadata(path).map_err(|why| format!("cannot read {}: {why}", path.display()))?;
    if !metadata.is_dir() {
        return Err(format!("{} is not a directory", path.display()));
    }

    if metadata.mode() & 0o022 != 0 {
        let path = path.display();
        let mode = metadata.mode() & 0o777;
        return Err(format!(
            "others may write to {path} (mode {mode:04o}); run: chmod go-rwx {path}"
        ));
    }

    Ok(())
}

/// Reads a secret. Its owner must be this user, or for root the directory's owner, and no other
/// user may read it.
pub(super) fn read_secret(path: &Path) -> Result<Vec<u8>, String> {
    let (file, metadata) = open(path)?;
    if metadata.mode() & 0o077 != 0 {
        let path = path.display();
        let mode = metadata.mode() & 0o777;
        return Err(format!(
            "others may read the key {path} (mode {mode:04o}); run: chmod 600 {path}"
        ));
    }

    let us = rustix::process::geteuid().as_raw();
    let host = path
        .parent()
        .and_then(|home| std::fs::metadata(home).ok())
        .map(|home| home.uid());
    let owner = metadata.uid();
    if owner != us && !(us == 0 && Some(owner) == host) {
        let expected = if us == 0 { host.unwrap_or(us) } else { us };
        let path = path.display();
        return Err(format!(
            "the key {path} belongs to user {owner}; run: chown {expected} {path}"
        ));
    }

    read_all(file, path)
}

/// Reads a file that is not secret; `None` if it does not exist.
pub(super) fn read_open(path: &Path) -> Result<Option<Vec<u8>>, String> {
    match path.try_exists() {
        Ok(false) => Ok(None),
        _ => open(path)
            .and_then(|(file, _)| read_all(file, path))
            .map(Some),
    }
}

fn open(path: &Path) -> Result<(File, std::fs::Metadata), String> {
    let failed = |why: std::io::Error| format!("cannot read {}: {why}", path.display());
    // Opening a FIFO would block until another process writes to it.
    if !std::fs::metadata(path).map_err(failed)?.is_file() {
        return Err(format!("{} is not a regular file", path.display()));
    }
    let file = File::open(path).map_err(failed)?;
    let metadata = file.metadata().map_err(failed)?;
    Ok((file, metadata))
}

fn read_all(file: File, path: &Path) -> Result<Vec<u8>, String> {
    let mut octets = Vec::new();
    let read = file.take(OCTETS_MAX + 1).read_to_end(&mut octets);
    read.map_err(|why| format!("cannot read {}: {why}", path.display()))?;
    if octets.len() as u64 > OCTETS_MAX {
        return Err(format!(
            "{} is larger than {OCTETS_MAX} octets",
            path.display()
        ));
    }

    Ok(octets)
}

/// Writes a file that only its owner may read. After a crash it is either complete or unchanged.
pub(crate) fn write(path: &Path, octets: &[u8]) -> Result<(), String> {
    let written = as_owner_above(path, |path| {
        let mut draft = path.as_os_str().to_owned();
        draft.push(".new");
        replace_file(path, draft.as_ref(), FILE_MODE, |file| {
            // The umask may have removed permissions of the owner.
            file.get_ref()
                .set_permissions(Permissions::from_mode(FILE_MODE))?;
            file.write_all(octets)
        })
    });
    written.map_err(|why| format!("cannot write {}: {why}", path.display()))
}

pub(crate) fn remove(path: &Path) -> std::io::Result<()> {
    as_owner_above(path, |path| std::fs::remove_file(path))
}

/// Opens the empty file that serves as lock.
pub(crate) fn lock_file(path: &Path) -> Result<File, String> {
    let opened = as_owner_above(path, |path| {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)
    });

    // A daemon that ran as root has left a lock of its own. Reading is enough to lock a file.
    let opened = match opened {
        Err(why) if why.kind() == ErrorKind::PermissionDenied && path.is_file() => File::open(path),
        opened => opened,
    };
    opened.map_err(|why| format!("cannot open {}: {why}", path.display()))
}
