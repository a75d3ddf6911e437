//! What the daemon itself observes about the regions, database nodes and services of executions,
//! independently of what agents have reported.
//!
//! A question to an operator depends on the situation in which it was asked. Observations show
//! whether that situation still holds, and where applications can write now.

use std::collections::BTreeMap;

use pointsman_base::{Health, Mono, Timestamp};
use serde::{Deserialize, Serialize};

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

/// The nodes of a database, by region.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SeenDatabase {
    /// The node in each region.
    pub nodes: BTreeMap<String, SeenNode>,
    /// Since when no reachable node has accepted the writes of applications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nobody_since: Option<Timestamp>,
    /// When the nodes were last probed.
    #[serde(skip)]
    pub asked: Option<Timestamp>,
    /// The writer is in a crash loop.
    #[serde(skip)]
    pub is_crashing: bool,
}

/// Observations about one database node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SeenNode {
    /// The node's role for applications.
    pub role: NodeRole,
    /// Since when the node has had that role.
    pub since: Timestamp,
    /// Since when this process has observed that role.
    #[serde(skip)]
    pub seen: Mono,
}

/// A node's role for applications. If a region has several nodes, the variant that is listed last
/// counts: a node that does not respond may be the writer, whatever the standbys report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    /// It follows a primary, or recovers.
    Standby,
    /// It refuses connections.
    Refuses,
    /// It does not answer: clients that still reach it may find it in any role.
    Silent,
    /// It is a primary, but lets no application write.
    Fenced,
    /// It is a primary, but refuses applications' writes or leaves them waiting.
    Stuck,
    /// It accepts applications' writes.
    Writer,
}

impl NodeRole {
    /// Whether it answers as a primary, fenced or not.
    pub fn is_primary(self) -> bool {
        matches!(self, Self::Writer | Self::Stuck | Self::Fenced)
    }

    /// Whether it is a primary that lets applications in. One whose commits hang, or that is
    /// read-only by default, may commit at any time.
    pub fn admits_applications(self) -> bool {
        matches!(self, Self::Writer | Self::Stuck)
    }

    /// Whether it has reported its role.
    pub fn answers(self) -> bool {
        !matches!(self, Self::Silent | Self::Refuses)
    }

    /// A description that follows a region's name.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Writer => "takes writes",
            Self::Stuck => "is a primary whose commits do not complete",
            Self::Fenced => "is fenced (applications cannot write there)",
            Self::Standby => "is a standby",
            Self::Refuses => "refuses connections",
            Self::Silent => "does not answer (clients that reach it may still write there)",
        }
    }
}

impl SeenDatabase {
    /// The regions whose nodes accept writes, with those nodes.
    pub fn writers(&self) -> impl Iterator<Item = (&str, &SeenNode)> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.role == NodeRole::Writer)
            .map(|(region, node)| (region.as_str(), node))
    }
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
