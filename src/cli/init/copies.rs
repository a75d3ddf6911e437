//! Copies the certificates that options name into the directory, so that the bundles have them.

use std::fs;
use std::path::PathBuf;

use pointsman_scaffold::{DaemonRunner, File};

use crate::cli::args::InitArguments;

pub(super) struct Copies {
    /// `None` for the manual steps, whose configuration names the files where they are.
    directory: Option<PathBuf>,
    files: Vec<File>,
}

impl Copies {
    pub(super) fn for_directory(given: &InitArguments) -> Self {
        Self {
            directory: (given.runner() == DaemonRunner::Installer).then(|| given.directory()),
            files: Vec::new(),
        }
    }

    /// Returns the path for the configuration. A file that this machine lacks keeps its path,
    /// because it may exist on the hosts.
    pub(super) fn add(&mut self, path: Option<PathBuf>, name: &str) -> Option<PathBuf> {
        let path = path?;
        let (Some(directory), Ok(text)) = (&self.directory, fs::read_to_string(&path)) else {
            return Some(path);
        };

        if path.parent() == Some(directory) {
            return path.file_name().map(PathBuf::from);
        }
        self.files.push(File::copy(name, text));
        Some(name.into())
    }

    pub(super) fn into_files(self) -> Vec<File> {
        self.files
    }
}
