//! The file that lists the databases which the agent has paused, so that its next process can
//! resume them.
//!
//! It is not synced: a crash of the host also ends PgBouncer, and the pause with it.

use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) struct Marker(PathBuf);

impl Marker {
    pub fn within(directory: &Path) -> Self {
        Self(directory.join("pgbouncer-paused"))
    }

    /// A file that is incomplete was written before any pause.
    pub fn read(&self) -> Vec<String> {
        fs::read(&self.0)
            .ok()
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default()
    }

    pub fn write(&self, databases: &[String]) -> Result<(), String> {
        let written = fs::write(&self.0, serde_json::json!(databases).to_string());
        written.map_err(|why| format!("cannot write {}: {why}", self.0.display()))
    }

    pub fn remove(&self) -> Result<(), String> {
        let failure = fs::remove_file(&self.0)
            .err()
            .filter(|why| why.kind() != io::ErrorKind::NotFound);
        failure.map_or(Ok(()), |why| {
            Err(format!("cannot remove {}: {why}", self.0.display()))
        })
    }
}
