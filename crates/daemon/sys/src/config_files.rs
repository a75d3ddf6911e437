//! Finds the files that a reload reads, so that the daemon can notice when they change.

use std::path::{Path, PathBuf};

use pointsman_base::{FileStamp, SecretRef};

use super::file_stamps::{files_of, stamps};
use super::files::Files;
use super::included::list;
use super::load::{Purpose, parse_config};

/// The files of a configuration on disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConfigFiles {
    /// The configuration file, its workflows, and the zones that are not followed on their own.
    files: Vec<PathBuf>,
    /// The included directories.
    directories: Vec<PathBuf>,
    /// Followed zones and geo files. A reload reads them too, but their changes need no reload.
    followed: Vec<PathBuf>,
    /// The secrets that only a reload reads. All others are read at each use.
    secrets: Vec<PathBuf>,
}

impl ConfigFiles {
    /// Parses a configuration to find its files. If it is invalid, these are the files that can
    /// contain the error.
    pub fn find(path: &Path) -> Self {
        let on_disk = Files::on_disk(path);
        let parsed = parse_config(&on_disk, Purpose::Use);
        let mut found = Self {
            files: vec![path.to_owned()],
            directories: on_disk.directories(),
            followed: Vec::new(),
            secrets: Vec::new(),
        };
        if let Ok((config, _)) = parsed {
            found.files.extend(
                config
                    .workflows
                    .iter()
                    .map(|workflow| workflow.file.clone()),
            );
            for zone in &config.zones {
                let files = if zone.follow {
                    &mut found.followed
                } else {
                    &mut found.files
                };
                files.extend(files_of(zone));
            }

            found
                .followed
                .extend(config.geo.files().map(|file| file.path.clone()));

            let keys = config.keys.iter().map(|key| &key.secret);
            let cookies = config.dns_options.cookies.secrets.iter();
            for secret in keys.chain(cookies.map(|(secret, _)| secret)) {
                if let SecretRef::File(path) = secret {
                    found.secrets.push(path.clone());
                }
            }
        }

        found
    }

    /// The stamps of a configuration's files. Take them before the files are read, so that no later
    /// change is missed. They are empty, and so differ from all later stamps, if the configuration
    /// file has changed meanwhile.
    pub fn current_stamps(path: &Path) -> Vec<Option<FileStamp>> {
        let before = stamps(&[path.to_owned()]);
        let all = Self::find(path).stamps();
        if all.starts_with(&before) {
            all
        } else {
            Vec::new()
        }
    }

    /// The stamps of the files whose changes need a reload. Symbolic links are followed, so all
    /// stamps change when a kubelet replaces the `..data` link of a `ConfigMap`.
    pub fn stamps(&self) -> Vec<Option<FileStamp>> {
        stamps(&[self.triggers(), self.secrets.clone()].concat())
    }

    /// All files that a reload reads, except for keys and secrets.
    pub fn all(&self) -> Vec<PathBuf> {
        [self.triggers(), self.followed.clone()].concat()
    }

    fn triggers(&self) -> Vec<PathBuf> {
        // The stamp of a directory also changes with an editor's temporary files, so it counts only
        // if listing fails.
        let included =
            |directory: &PathBuf| list(directory).unwrap_or_else(|_| vec![directory.clone()]);
        self.files
            .iter()
            .cloned()
            .chain(self.directories.iter().flat_map(included))
            .collect()
    }
}
