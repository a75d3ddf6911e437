//! Geo databases and network lists.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::SourceSpan;

/// Geo databases and network lists.
#[derive(Clone, Debug)]
pub struct Geo {
    /// Databases in MaxMind's format. Where two cover the same thing, the later one counts.
    pub databases: Vec<GeoFile>,
    /// Lists of networks with labels.
    pub networks: Vec<GeoFile>,
    /// The map that the `fastest` policy follows.
    pub latency: Option<GeoFile>,
    /// How often the files are checked for changes.
    pub check_every: Duration,
}

impl Geo {
    /// All files, each before those that override it.
    pub fn files(&self) -> impl Iterator<Item = &GeoFile> {
        self.databases
            .iter()
            .chain(&self.networks)
            .chain(&self.latency)
    }
}

/// A geo database, a network list or a latency map.
#[derive(Clone, Debug)]
pub struct GeoFile {
    /// Its path.
    pub path: PathBuf,
    /// Where the configuration names it.
    pub place: SourceSpan,
}
