//! What the daemon itself observes about the regions, database nodes and services of executions,
//! independently of what agents have reported.
//!
//! A question to an operator depends on the situation in which it was asked. Observations show
//! whether that situation still holds, and where applications can write now.

use std::collections::BTreeMap;

use pointsman_base::{Health, Timestamp};
use pointsman_database_types::SeenDatabase;

/// All observations of one moment, by name. What is not known is left out.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Seen {
    /// Regions whose health can be measured.
    pub regions: BTreeMap<String, SeenRegion>,
    /// Databases of which every node was checked.
    pub databases: BTreeMap<String, SeenDatabase>,
    /// Services that executions dial.
    pub services: BTreeMap<String, SeenService>,
}

/// What the sites agree on about a region.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenRegion {
    /// The region's health.
    pub health: Health,
    /// Since when it has had that health.
    pub since: Timestamp,
    /// Number of the flip by which the region stopped serving; `None` while it serves.
    pub episode: Option<u64>,
    /// Whether the newest results contradict its health.
    pub wavers: bool,
    /// The region's loss is only presumed, so no workflow runs for it without an operator. A writer
    /// may still work, a check may be mistyped, or a whole cluster is lost.
    pub presumed: bool,
    /// The region is unhealthy only because it has no writer, so it can still take over.
    pub lacks_only_writer: bool,
}

/// Where the clients of a service are sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenService {
    /// The regions that clients are sent to.
    pub regions: Vec<String>,
    /// Who dialled the service last: an execution and its stage, or a person.
    pub dialled_by: Option<String>,
}

/// Formats a time for people.
pub(super) fn moment(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
