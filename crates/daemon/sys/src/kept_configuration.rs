//! The directory in which the daemon keeps its configuration. Every file is replaced atomically.
//!
//! | File | Content |
//! |---|---|
//! | `served.json` | the configuration that was served last; its zones are in the `zones` directory |
//! | `conditions.json` | the last health and orders, under which the guard judges the files at a start |
//! | `trial.json` | the deadline of a reload that is not confirmed, or the fact that it was rolled back |
//! | `previous.json` | the configuration and the zones to roll back to |
//! | `objects.json` | the `GlobalService` objects, with their last known addresses and readiness |
//! | `location.json` | only in the default state directory, if that exists: which state directory was used last |

use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use pointsman_base::Timestamp;
use pointsman_config::{Config, Store};
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_kube_services::AcceptedObjects;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::environment::environment;
use super::files::absolute;
use super::saved::Saved;
use super::zones::{DRAFT, MARKER, write};

const SERVED: &str = "served.json";
const CONDITIONS: &str = "conditions.json";
const OBJECTS: &str = "objects.json";
pub(super) const TRIAL: &str = "trial.json";
const PREVIOUS: &str = "previous.json";
const LOCATION: &str = "location.json";

/// Leads from a configuration file to its state, for a start that cannot read the file.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Location {
    pub config: PathBuf,
    pub site: String,
    pub state: PathBuf,
}

/// A reload that is rolled back unless it is confirmed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Trial {
    /// Who has reloaded.
    pub owner: String,
    /// The deadline.
    pub until: Timestamp,
    /// When it was rolled back; `None` while the change is served.
    pub rolled_back: Option<Timestamp>,
}

/// The kept configuration of a site. The errors of its methods name the file.
#[derive(Clone, Debug)]
pub struct Kept {
    directory: PathBuf,
    marker: PathBuf,
}

impl Kept {
    /// In the state directory of this configuration.
    pub fn of(config: &Config) -> Self {
        Self::at(config.state_directory())
    }

    pub(super) fn at(state: &Path) -> Self {
        let store = Store {
            path: state.to_owned(),
            etcd: None,
        };
        Self {
            directory: state.join("configuration"),
            marker: store.kept_zones().join(MARKER),
        }
    }

    pub(super) fn location(&self) -> Option<Location> {
        self.read(LOCATION).ok().flatten()
    }

    fn keep_location(setup: &Setup) {
        let default = environment(&setup.sources.path).default_state();
        let location = Location {
            config: absolute(&setup.sources.path),
            site: setup.config.site.name.clone(),
            state: absolute(setup.config.state_directory()),
        };

        // The directory may be read-only if the configuration names another one. No note is better
        // than an old one.
        if default.is_dir() && Self::at(&default).write(LOCATION, &location).is_err() {
            let _ = Self::at(&default).remove(LOCATION);
        }
    }

    /// Whether no earlier release has served since the configuration was kept.
    pub(super) fn is_current(&self) -> bool {
        self.marker.is_file()
    }

    pub(super) fn served(&self) -> Result<Option<Saved>, String> {
        self.read(SERVED)
    }

    /// Saves the configuration that is served.
    pub fn keep_served(&self, setup: &Setup) -> Result<(), String> {
        self.write(SERVED, &Saved::without_zones(setup))?;
        Self::keep_location(setup);
        if self.is_current() {
            return Ok(());
        }

        let marker = &self.marker;
        let draft = self.marker.with_file_name(DRAFT);
        let directory = std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(setup.config.store.kept_zones());
        directory
            .and_then(|()| write(&draft, marker, std::iter::empty()))
            .map_err(|why| failed("write", marker, &why))
    }

    pub(super) fn conditions(&self) -> Result<Option<TrafficConditions>, String> {
        self.read(CONDITIONS)
    }

    /// Saves health and orders.
    pub fn keep_conditions(&self, conditions: &TrafficConditions) -> Result<(), String> {
        self.write(CONDITIONS, conditions)
    }

    /// The Kubernetes objects that were saved last.
    pub fn declared(&self) -> Result<Option<AcceptedObjects>, String> {
        self.read(OBJECTS)
    }

    /// Saves the Kubernetes objects.
    pub fn keep_declared(&self, ledger: &AcceptedObjects) -> Result<(), String> {
        self.write(OBJECTS, ledger)
    }

    /// The last trial, unless it was confirmed or other files were applied since.
    pub fn trial(&self) -> Result<Option<Trial>, String> {
        self.read(TRIAL)
    }

    /// Replaces or deletes the trial.
    pub fn set_trial(&self, trial: Option<&Trial>) -> Result<(), String> {
        trial.map_or_else(|| self.remove(TRIAL), |trial| self.write(TRIAL, trial))?;
        if trial.is_none_or(|trial| trial.rolled_back.is_some()) {
            // A copy that is left over only takes space.
            let _ = self.remove(PREVIOUS);
        }
        Ok(())
    }

    /// The configuration to roll back to.
    pub fn previous(&self) -> Result<Saved, String> {
        self.read(PREVIOUS)?
            .ok_or_else(|| format!("{} is missing", self.directory.join(PREVIOUS).display()))
    }

    /// Saves the configuration to roll back to, before a trial begins.
    pub fn keep_previous(&self, setup: &Setup) -> Result<(), String> {
        self.keep_served(setup)?;
        self.write(PREVIOUS, &Saved::of(setup))
    }

    fn read<T: DeserializeOwned>(&self, file: &str) -> Result<Option<T>, String> {
        let path = self.directory.join(file);
        match std::fs::read(&path) {
            Ok(octets) => serde_json::from_slice(&octets)
                .map_err(|why| format!("{} is damaged: {why}", path.display())),
            Err(why) if is_absent(&why) => Ok(None),
            Err(why) => Err(failed("read", &path, &why)),
        }
    }

    fn write(&self, file: &str, value: &impl Serialize) -> Result<(), String> {
        let path = self.directory.join(file);
        let draft = self.directory.join(format!("{file}{DRAFT}"));
        let written = serde_json::to_string(value)
            .map_err(io::Error::other)
            .and_then(|text| {
                if std::fs::read(&path).is_ok_and(|there| there == text.as_bytes()) {
                    return Ok(());
                }
                std::fs::DirBuilder::new()
                    .recursive(true)
                    .mode(0o700)
                    .create(&self.directory)?;
                write(&draft, &path, std::iter::once(text))
            });
        written.map_err(|why| {
            // On a full disk half a file takes the room that others need.
            let _ = std::fs::remove_file(&draft);
            failed("write", &path, &why)
        })
    }

    fn remove(&self, file: &str) -> Result<(), String> {
        let path = self.directory.join(file);
        // On a read-only file system even a missing file cannot be removed.
        if !path.exists() {
            return Ok(());
        }
        let removed = std::fs::remove_file(&path)
            .and_then(|()| std::fs::File::open(&self.directory)?.sync_all());
        removed.map_err(|why| failed("delete", &path, &why))
    }
}

fn is_absent(why: &io::Error) -> bool {
    matches!(why.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn failed(action: &str, path: &Path, why: &io::Error) -> String {
    format!("cannot {action} {}: {why}", path.display())
}
