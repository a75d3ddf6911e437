//! Reads the directories that a configuration includes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::SourceText;

use super::read::regular;

/// Most files that are read from one directory.
const FILES_MAX: usize = 10_000;
/// Most bytes that are read from one directory.
const BYTES_MAX: u64 = 64 << 20;
/// How often a directory is read again before it counts as changing.
const REREADS_MAX: usize = 3;

/// Reads the configuration files of a directory, until two readings agree. Otherwise a service that
/// is just being moved to another file, as by an update of a Kubernetes `ConfigMap`, could be
/// missing from both.
pub(super) fn read_directory(directory: &Path) -> Result<Vec<Arc<SourceText>>, String> {
    let mut before = read_once(directory);
    for _ in 0..REREADS_MAX {
        let now = read_once(directory);
        if now == before {
            return now;
        }
        before = now;
    }

    Err("its files keep changing; try again when they are complete".to_owned())
}

fn read_once(directory: &Path) -> Result<Vec<Arc<SourceText>>, String> {
    let read = |path: PathBuf| match regular(&path) {
        Ok(octets) => Ok(SourceText::from_octets(path.display().to_string(), octets)),
        Err(why) => Err(format!("cannot read {}: {why}", path.display())),
    };
    list(directory)?.into_iter().map(read).collect()
}

/// The configuration files of a directory, sorted by the bytes of their names. Symbolic links are
/// followed, and a broken one is an error: ignoring it would remove its services.
pub(super) fn list(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory).map_err(|why| why.to_string())? {
        let entry = entry.map_err(|why| why.to_string())?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !is_included(&name) {
            continue;
        }

        // File names appear in messages and logs.
        if name.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
            return Err(format!(
                "the file name `{}` is not printable; rename the file",
                name.escape_debug()
            ));
        }

        let path = entry.path();
        let about = std::fs::metadata(&path)
            .map_err(|why| format!("cannot read {}: {why}", path.display()))?;
        bytes = about.len().saturating_add(bytes);
        if bytes > BYTES_MAX {
            return Err(format!("its files have more than {} MiB", BYTES_MAX >> 20));
        }
        if files.len() == FILES_MAX {
            return Err(format!("it has more than {FILES_MAX} files"));
        }

        files.push(path);
    }

    files.sort();
    Ok(files)
}

/// Backups such as `a.yaml~`, `#a.yaml#` and `a.yaml.dpkg-old` have another extension. Lock files
/// of editors and the `..data` of a `ConfigMap` are hidden.
pub(super) fn is_included(name: &str) -> bool {
    !name.starts_with('.') && matches!(name.rsplit_once('.'), Some((_, "yaml" | "yml")))
}
