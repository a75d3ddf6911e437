//! Creates all files or none, and replaces none but the package's unedited configuration.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use pointsman_install::PACKAGED;
use pointsman_scaffold::File;

use crate::cli::exit::{Done, Exit};

/// Files that are removed again on drop, unless they are kept.
#[derive(Default)]
pub(super) struct NewFiles {
    created: Vec<PathBuf>,
    /// The package's file, which is restored instead.
    replaced: Option<PathBuf>,
}

impl NewFiles {
    pub(super) fn create(directory: &Path, files: &[File]) -> Result<Self, Exit> {
        create_directory(directory).map_err(|why| unwritable(directory, &why))?;
        let mut created = Self::default();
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
        if is_packaged(path) {
            self.replaced = Some(path.to_owned());
            return fs::write(path, &file.text);
        }

        let mode = if file.is_secret { 0o600 } else { 0o644 };
        let mut opened = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path)?;
        self.created.push(path.to_owned());

        // The service must be able to read the file under any umask.
        opened.set_permissions(Permissions::from_mode(mode))?;
        opened.write_all(file.text.as_bytes())
    }

    /// Takes charge of files and directories that somebody else is about to create.
    pub(super) fn expect(&mut self, directory: &Path, names: &[&str]) -> Done {
        for path in names.iter().map(|name| directory.join(name)) {
            ensure_absent(&path)?;
            self.created.push(path);
        }
        Ok(())
    }

    pub(super) fn keep(mut self) {
        self.created.clear();
        self.replaced = None;
    }
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        if let Some(path) = &self.replaced {
            let _ = fs::write(path, PACKAGED);
        }
        for path in &self.created {
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir_all(path));
        }
    }
}

/// Fails early, so that nobody answers the questions in vain.
pub(super) fn ensure_absent(path: &Path) -> Done {
    if path.symlink_metadata().is_ok() && !is_packaged(path) {
        Err(exists(path))
    } else {
        Ok(())
    }
}

fn is_packaged(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_file())
        && fs::read_to_string(path).is_ok_and(|text| text == PACKAGED)
}

fn create_directory(directory: &Path) -> io::Result<()> {
    let new: Vec<_> = directory
        .ancestors()
        .take_while(|it| it.file_name().is_some() && !it.exists())
        .collect();
    fs::create_dir_all(directory)?;
    new.iter()
        .try_for_each(|it| fs::set_permissions(it, Permissions::from_mode(0o755)))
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
