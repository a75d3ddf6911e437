//! Writes a backup.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use pointsman_config::Config;

use super::{FILES, KEYS, STORE, entries, failed, key_directories};
use crate::kept_configuration::TRIAL;
use crate::keys::KeyDirectory;
use crate::zones::DRAFT;

type Archive = tar::Builder<GzEncoder<Vec<u8>>>;

/// An empty file for the copy of the store. It has no name, so a crash leaves nothing behind.
///
/// # Errors
/// The state directory cannot be written to.
pub fn scratch_file(config: &Config) -> Result<File, String> {
    let path = config.state_directory().join("backup.new");
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path);
    file.and_then(|file| std::fs::remove_file(&path).map(|()| file))
        .map_err(failed("create", &path))
}

/// Returns the backup of a site, with a copy of its store. No reload may run meanwhile.
///
/// # Errors
/// A file cannot be read.
pub fn pack(config: &Config, mut store: File) -> Result<Vec<u8>, String> {
    let state = config.state_directory();
    let mut archive = Archive::new(GzEncoder::new(Vec::new(), Compression::fast()));
    archive.sparse(false);
    archive
        .append_file(STORE, &mut store)
        .map_err(failed("copy the store in", state))?;
    for name in FILES {
        add(&mut archive, &state.join(name), Path::new(name))?;
    }

    for (name, directory) in key_directories(config, state)?
        .into_iter()
        .filter(|(_, path)| path.exists())
    {
        // Nothing changes keys that are mounted read-only, and they cannot be locked.
        let is_writable = rustix::fs::access(&directory, rustix::fs::Access::WRITE_OK).is_ok();
        let _locked = is_writable
            .then(|| KeyDirectory::lock(&directory))
            .transpose()?;
        add(&mut archive, &directory, &Path::new(KEYS).join(name))?;
    }

    archive
        .into_inner()
        .and_then(GzEncoder::finish)
        .map_err(failed("pack", state))
}

/// Adds a file, or a directory with its files.
fn add(archive: &mut Archive, path: &Path, name: &Path) -> Result<(), String> {
    // A restored trial would roll the configuration back at the next start.
    if !path.exists() || name.ends_with(TRIAL) || name.to_string_lossy().ends_with(DRAFT) {
        return Ok(());
    }
    if !path.is_dir() {
        let added = File::open(path).and_then(|mut file| archive.append_file(name, &mut file));
        return added.map_err(failed("read", path));
    }

    archive
        .append_dir(name, path)
        .map_err(failed("read", path))?;
    let mut files = entries(path)?
        .into_iter()
        .filter(|entry| entry.path().is_file());
    files.try_for_each(|entry| add(archive, &entry.path(), &name.join(entry.file_name())))
}
