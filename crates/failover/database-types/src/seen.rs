//! The roles of a database's nodes, as the daemon itself observes them.

use std::collections::BTreeMap;

use pointsman_base::{Mono, Timestamp};
use serde::{Deserialize, Serialize};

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
