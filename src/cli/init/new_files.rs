//! Creates all files or none, and never replaces one.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use pointsman_scaffold::File;

use crate::cli::exit::{Done, Exit};

/// Files that are removed again on drop, unless they are kept.
pub(super) struct NewFiles(Vec<PathBuf>);

impl NewFiles {
    pub(super) fn create(directory: &Path, files: &[File]) -> Result<Self, Exit> {
        fs::create_dir_all(directory).map_err(|why| unwritable(directory, &why))?;
        let mut created = Self(Vec::new());
        for file in files {
            let path = directory.join(&file.name);
            created.add(&path, file).map_err(|why| match why.kind() {
                io::ErrorKind::AlreadyExists => exists(&path),
                _ => unwritable(&path, &why),
            })?;
        }
        Ok(created)
    }

    fn add(&mut self, path: &Path, file: &File) -> io::Result<()> {
        let mode = if file.is_secret { 0o600 } else { 0o644 };
        let mut opened = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        self.0.push(path.to_owned());
        opened.write_all(file.text.as_bytes())
    }

    pub(super) fn keep(mut self) {
        self.0.clear();
    }
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        for path in &self.0 {
            let _ = fs::remove_file(path);
        }
    }
}

/// Fails early, so that nobody answers the questions in vain.
pub(super) fn ensure_absent(path: &Path) -> Done {
    if path.symlink_metadata().is_ok() { Err(exists(path)) } else { Ok(()) }
}

fn exists(path: &Path) -> Exit {
    Exit::No(format!(
        "{} exists, so nothing was written; move it away, or name another directory with --to",
        path.display()
    ))
}

fn unwritable(path: &Path, why: &io::Error) -> Exit {
    Exit::Missing(format!(
        "cannot create {}: {why}; name a directory that you can write with --to",
        path.display()
    ))
}
