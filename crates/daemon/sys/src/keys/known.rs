//! A record of the signed zones and their key directories, kept in the state directory and not with
//! the keys. If the keys are gone at startup, the daemon must not assume that the zone never had
//! any: it would create new keys while the parent's DS record still points to the lost ones.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use pointsman_config::Config;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::files;

const NOTE: &str = "signed_zones.json";

/// Zones that were signed when a daemon last started, each with the directory of its keys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Known {
    zones: BTreeMap<String, PathBuf>,
}

impl Known {
    /// Reads the note. It is empty if there is none, or if this user may not read it.
    ///
    /// # Errors
    /// The note is damaged or cannot be read.
    pub(super) fn read(config: &Config) -> Result<Self, String> {
        let path = place(config);
        match std::fs::read(&path) {
            Ok(octets) => serde_json::from_slice(&octets)
                .map_err(|why| format!("{} is damaged: {why}", path.display())),
            Err(why)
                if matches!(
                    why.kind(),
                    ErrorKind::NotFound | ErrorKind::PermissionDenied
                ) =>
            {
                Ok(Self::default())
            }
            Err(why) => Err(format!("cannot read {}: {why}", path.display())),
        }
    }

    /// A note for these zones and their key directories.
    pub(super) fn new<'a>(zones: impl Iterator<Item = (&'a Name, &'a Path)>) -> Self {
        Self {
            zones: zones
                .map(|(name, path)| (name.to_string(), path.to_owned()))
                .collect(),
        }
    }

    /// Directory of a zone's keys; `None` if the zone is not noted.
    pub(super) fn directory(&self, zone: &Name) -> Option<&Path> {
        self.zones.get(&zone.to_string()).map(PathBuf::as_path)
    }

    /// A copy of the note without one zone.
    pub(super) fn without(&self, zone: &Name) -> Self {
        let mut others = self.clone();
        others.zones.remove(&zone.to_string());
        others
    }

    /// All noted zones with the directories of their keys.
    pub(super) fn zones(&self) -> impl Iterator<Item = (Name, &Path)> {
        self.zones
            .iter()
            .filter_map(|(name, path)| Some((Name::parse(name).ok()?, path.as_path())))
    }

    /// Writes the note if it has changed.
    ///
    /// # Errors
    /// The note cannot be written.
    pub(super) fn save(&self, config: &Config) -> Result<(), String> {
        if Self::read(config).as_ref() == Ok(self) {
            return Ok(());
        }
        files::make_directory(config.state_directory())?;
        let mut text = serde_json::to_vec_pretty(self).expect("names and paths are texts");
        text.push(b'\n');
        files::write(&place(config), &text)
    }
}

fn place(config: &Config) -> PathBuf {
    config.state_directory().join(NOTE)
}
