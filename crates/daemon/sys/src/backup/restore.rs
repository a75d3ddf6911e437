//! Replaces the state of a stopped site with a backup. Everything that is replaced is kept.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::path::{Component, Path, PathBuf};

use flate2::read::GzDecoder;
use pointsman_base::Timestamp;
use pointsman_config::Config;

use super::{FILES, KEYS, LOCK, STORE, entries, failed, key_directories};
use crate::keys::{KeyDirectory, files};
use crate::owner::{as_owner, as_owner_above};

/// The directory for the unpacked backup, in the state directory.
const UNPACKED: &str = "restore.new";

/// A backup that is unpacked next to the state. No daemon can start while this exists.
#[derive(Debug)]
pub struct Restoration<'a> {
    config: &'a Config,
    unpacked: PathBuf,
    _lock: File,
}

impl<'a> Restoration<'a> {
    /// Unpacks a backup, and changes no state.
    ///
    /// # Errors
    /// A daemon runs, or the file is not a complete backup.
    pub fn prepare(config: &'a Config, backup: &Path) -> Result<Self, String> {
        let file = File::open(backup).map_err(failed("read", backup))?;
        let state = config.state_directory();
        files::make_directory(state)?;
        let lock = files::lock_file(&state.join(LOCK))?;

        // A daemon that cannot read its store does not hold the lock.
        if lock.try_lock().is_err() || UnixStream::connect(&config.listen.control).is_ok() {
            return Err(format!(
                "a running daemon uses {}: stop it first",
                state.display()
            ));
        }

        let restoration = Self {
            config,
            unpacked: state.join(UNPACKED),
            _lock: lock,
        };
        restoration.discard();
        restoration.unpack(file).map_err(failed("unpack", backup))?;
        if !restoration.unpacked.join(STORE).is_file() {
            return Err(format!(
                "{} has no {STORE}: use a file that `pointsman backup` wrote",
                backup.display()
            ));
        }

        Ok(restoration)
    }

    /// The backup as a state directory.
    pub fn directory(&self) -> &Path {
        &self.unpacked
    }

    fn unpack(&self, file: File) -> io::Result<()> {
        let mut archive = tar::Archive::new(GzDecoder::new(file));
        for entry in archive.entries()? {
            let mut entry = entry?;
            let name = entry.path()?.into_owned();
            if !name
                .components()
                .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
            {
                return Err(io::Error::other(format!(
                    "{} is outside the state directory",
                    name.display()
                )));
            }

            let kind = entry.header().entry_type();
            if kind.is_file() || kind.is_gnu_sparse() {
                let mut content = Vec::new();
                entry.read_to_end(&mut content)?;
                write(&self.unpacked.join(name), &content).map_err(io::Error::other)?;
            }
        }

        // The checksum is at the very end.
        io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
    }

    /// Puts the backup in place. Returns what the operator must know. After an interruption it can
    /// be repeated.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn apply(self, now: Timestamp) -> Result<Vec<String>, String> {
        let state = self.config.state_directory();
        let replaced = PathBuf::from(now.strftime("replaced-%Y%m%dT%H%M%S%.3fZ").to_string());
        let aside = state.join(&replaced);
        let mut notes = Vec::new();
        for (name, directory) in key_directories(self.config, &self.unpacked)? {
            let name = Path::new(KEYS).join(name);
            notes.extend(restore_keys(
                &self.unpacked.join(&name),
                &directory,
                &aside.join(name),
            )?);
        }

        let rename = |from: &Path, to: &Path| {
            as_owner(state, |state| {
                std::fs::rename(state.join(from), state.join(to))
            })
        };
        for name in FILES.into_iter().chain([STORE]) {
            let path = state.join(name);
            if path.exists() {
                files::make_directory(&aside)?;
                rename(name.as_ref(), &replaced.join(name)).map_err(failed("move", &path))?;
            }
            if self.unpacked.join(name).exists() {
                rename(&Path::new(UNPACKED).join(name), name.as_ref())
                    .map_err(failed("write", &path))?;
            }
        }

        File::open(state)
            .and_then(|directory| directory.sync_all())
            .map_err(failed("write", state))?;
        notes.extend(
            aside
                .exists()
                .then(|| format!("the previous state is in {}", aside.display())),
        );
        Ok(notes)
    }

    fn discard(&self) {
        // The directory may not exist, and the next restore removes what is left.
        let _ = as_owner_above(&self.unpacked, |path| std::fs::remove_dir_all(path));
    }
}

impl Drop for Restoration<'_> {
    fn drop(&mut self) {
        self.discard();
    }
}

/// Restores the keys of one zone, unless the present ones are newer.
fn restore_keys(backup: &Path, target: &Path, aside: &Path) -> Result<Option<String>, String> {
    let shown = target.display();
    let Some(restored) = KeyDirectory::peek(backup)?.filter(|ring| !ring.keys.is_empty()) else {
        return Ok(Some(format!("the backup has no keys for {shown}")));
    };

    let present = KeyDirectory::peek_ring(target).filter(|ring| !ring.keys.is_empty());
    if let Some(present) = present.filter(|present| !restored.replaces(present)) {
        let is_lost = |file: &std::fs::DirEntry| {
            KeyDirectory::is_key_file(&present, &file.file_name())
                && !target.join(file.file_name()).exists()
        };
        entries(backup)?
            .into_iter()
            .filter(is_lost)
            .try_for_each(|file| copy(&file, target))?;
        return Ok((present != restored)
            .then(|| format!("the keys in {shown} are newer than the backup, and were kept")));
    }

    let _locked = KeyDirectory::lock(target)?;
    for file in KeyDirectory::files(target)? {
        copy(&file, aside)?;
        files::remove(&file.path()).map_err(failed("move", &file.path()))?;
    }

    KeyDirectory::files(backup)?
        .iter()
        .try_for_each(|file| copy(file, target))?;
    Ok(Some(format!("the keys in {shown} are restored")))
}

/// A key directory can be on another file system, so its files cannot be renamed.
fn copy(file: &std::fs::DirEntry, directory: &Path) -> Result<(), String> {
    // The daemon's user gets the copy, so root must not read more than that user can.
    let content = as_owner_above(&file.path(), |path| std::fs::read(path));
    let content = content.map_err(failed("read", &file.path()))?;
    write(&directory.join(file.file_name()), &content)
}

fn write(path: &Path, content: &[u8]) -> Result<(), String> {
    path.parent().map_or(Ok(()), files::make_directory)?;
    files::write(path, content)
}
