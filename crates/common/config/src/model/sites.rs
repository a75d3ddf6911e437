//! The site where this daemon runs.

use pointsman_base::CheckId;

use crate::location::Location;

/// An edge site that runs one daemon.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The site's name, the same in logs, metrics and journals.
    pub name: String,
    /// Where the site is.
    pub location: Option<Location>,
    /// Probes that may run at once from this site; more wait for their turn.
    pub probes_max: usize,
}

impl Site {
    /// The limit on connections that stay open between probes.
    pub fn held_connections_max(&self) -> usize {
        self.probes_max / 8
    }
}

/// Anchors: targets that have nothing to do with any region, and so show whether this site is
/// blind.
#[derive(Clone, Debug)]
pub struct SelfCheck {
    /// The checks of the anchors; there is at least one.
    pub anchors: Vec<CheckId>,
    /// How many of them must pass; with fewer the site may be blind.
    pub at_least: u32,
}

/// What it means if the resolver answers that the name of a check's target has no address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MissingName {
    /// The check is unknown.
    #[default]
    Unknown,
    /// The check fails while all names of another region resolve.
    Fail,
}
