//! Remembers which standbys streamed when the writer last answered. Only those standbys can tell
//! that a silent writer is lost.
//!
//! This is stored, because a daemon that restarts during the outage cannot measure it again.

use std::collections::BTreeSet;

use pointsman_cluster::WriterClues;
use pointsman_sites::Sites;
use pointsman_workflow::NodeRole;
use serde::{Deserialize, Serialize};

use super::Oversight;
use super::database::Database;

/// Prefix of the state keys; the cluster's name follows.
pub(super) const KEY: &str = "followers/";

/// A writer and its streaming standbys. Servers are named by their configured addresses, because a
/// reload can change their positions.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Followers {
    writer: String,
    standbys: BTreeSet<String>,
}

fn address(database: &Database, server: usize) -> String {
    database.scope.op.nodes[server].target.address.to_string()
}

impl Oversight {
    /// Stores the streaming standbys of the newest round, if exactly one server admits
    /// applications.
    pub(super) fn record_followers(&mut self, cluster: &str) {
        let Some(database) = self.databases.get(cluster) else {
            return;
        };

        let mut writers = database
            .with_role(NodeRole::Writer)
            .chain(database.with_role(NodeRole::Stuck));
        let (Some(writer), None) = (writers.next(), writers.next()) else {
            return;
        };
        let writer = address(database, writer);
        let stored = self
            .followers
            .get(cluster)
            .filter(|stored| stored.writer == writer);

        // A standby that does not answer keeps its stored state.
        let mut standbys = BTreeSet::new();
        for (server, probed) in database.probed().iter().enumerate() {
            let address = address(database, server);
            let was_streaming = stored.is_some_and(|stored| stored.standbys.contains(&address));
            if probed.streaming || (probed.role == NodeRole::Silent && was_streaming) {
                standbys.insert(address);
            }
        }

        let followers = Followers { writer, standbys };
        if stored != Some(&followers) {
            self.followers.set(cluster, Some(followers));
        }
    }

    /// The facts that help to judge the silence of a cluster's writer. They are empty for a cluster
    /// that no workflow moves. `addresses_have_worked`: the configured addresses are known to be
    /// right.
    pub(crate) fn writer_clues(
        &self,
        cluster: &str,
        addresses_have_worked: bool,
        sites: Option<&Sites>,
    ) -> WriterClues {
        let Some(database) = self.databases.get(cluster) else {
            return WriterClues::default();
        };
        let stored = self.followers.get(cluster);
        let servers = || 0..database.scope.op.nodes.len();

        let writer = match stored {
            Some(stored) => servers().find(|&server| address(database, server) == stored.writer),
            // Earlier releases stored no writer. A site that was upgraded during an outage would
            // see only an unknown server, and the sites would never agree on the loss.
            None if addresses_have_worked => only_possible_writer(database),
            None => None,
        };
        let Some(writer) = writer else {
            return WriterClues::default();
        };

        let followers = match stored {
            Some(stored) => servers()
                .filter(|&server| stored.standbys.contains(&address(database, server)))
                .collect(),
            None => Vec::new(),
        };

        let region = database.region_of(writer);
        let servers_in_region = servers()
            .filter(|&server| database.region_of(server) == region)
            .count();
        let is_stopped = sites
            .is_some_and(|sites| sites.guards_have_stopped(cluster, region, servers_in_region));

        WriterClues {
            writer: Some(writer),
            followers,
            is_stopped,
            is_managed: database.scope.op.elects_locally(),
            is_doubtful: database.writes_for_other_sites(),
            was_stuck: false,
        }
    }
}

/// A silent server, if all others are standbys.
fn only_possible_writer(database: &Database) -> Option<usize> {
    let standbys = database.with_role(NodeRole::Standby).count();
    if standbys + 1 == database.probed().len() {
        database.with_role(NodeRole::Silent).next()
    } else {
        None
    }
}
