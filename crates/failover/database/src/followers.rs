//! Remembers which standbys streamed when the writer last answered. Only those standbys can tell
//! that a silent writer is lost.
//!
//! This is stored, because a daemon that restarts during the outage cannot measure it again.

use std::collections::BTreeSet;

use pointsman_cluster::WriterClues;
use pointsman_database_types::NodeRole;
use serde::{Deserialize, Serialize};

use crate::topology::Topology;

/// Prefix of the state keys; the cluster's name follows.
pub(crate) const KEY: &str = "followers/";

/// A writer and its streaming standbys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Followers {
    writer: String,
    standbys: BTreeSet<String>,
}

impl Followers {
    /// The record after a round; `None` unless exactly one server admits applications.
    pub(crate) fn after_round(known: Option<&Self>, topology: Topology<'_>) -> Option<Self> {
        let [writer] = topology.unfenced_primaries()[..] else {
            return None;
        };
        let writer = topology.address(writer);
        let known = known.filter(|known| known.writer == writer);

        // A standby that does not answer keeps its stored state.
        let mut standbys = BTreeSet::new();
        for server in topology.servers() {
            let address = topology.address(server);
            let was_streaming = known.is_some_and(|known| known.standbys.contains(&address));
            let is_silent = topology.role(server) == NodeRole::Silent;
            if topology.is_streaming(server) || (is_silent && was_streaming) {
                standbys.insert(address);
            }
        }

        Some(Self { writer, standbys })
    }

    /// The last writer and its streaming standbys. `addresses_have_worked`: the configured
    /// addresses are known to be right.
    pub(crate) fn clues(
        known: Option<&Self>,
        topology: Topology<'_>,
        addresses_have_worked: bool,
    ) -> WriterClues {
        let writer = match known {
            Some(known) => topology.position(&known.writer),
            // Earlier releases stored no writer. A site that was upgraded during an outage would
            // see only an unknown server, and the sites would never agree on the loss.
            None if addresses_have_worked => only_possible_writer(topology),
            None => None,
        };
        if writer.is_none() {
            return WriterClues::default();
        }

        let mut followers: Vec<usize> = known
            .into_iter()
            .flat_map(|known| &known.standbys)
            .filter_map(|address| topology.position(address))
            .collect();
        followers.sort_unstable();

        WriterClues {
            writer,
            followers,
            is_managed: topology.op.elects_locally(),
            ..WriterClues::default()
        }
    }
}

/// A silent server, if all others are standbys.
fn only_possible_writer(topology: Topology<'_>) -> Option<usize> {
    let mut others = topology
        .servers()
        .filter(|&server| topology.role(server) != NodeRole::Standby);
    match (others.next(), others.next()) {
        (Some(server), None) if topology.role(server) == NodeRole::Silent => Some(server),
        _ => None,
    }
}
