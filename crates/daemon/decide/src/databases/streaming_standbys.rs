//! Remembers which standbys streamed when the writer last answered. Only those can tell that a
//! silent writer is lost.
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

/// Servers by their configured addresses, which a reload cannot reorder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Followers {
    writer: String,
    standbys: BTreeSet<String>,
}

fn address(database: &Database, server: usize) -> String {
    database.scope.op.nodes[server].target.address.to_string()
}

impl Oversight {
    pub(super) fn note_followers(&mut self, cluster: &str) {
        let Some(database) = self.databases.get(cluster) else {
            return;
        };

        let mut writers = database
            .having(NodeRole::Writer)
            .chain(database.having(NodeRole::Stuck));
        let (Some(writer), None) = (writers.next(), writers.next()) else {
            return;
        };

        let writer = address(database, writer);
        let before = self
            .followers
            .get(cluster)
            .filter(|before| before.writer == writer);
        let standbys = database
            .probed()
            .iter()
            .enumerate()
            .filter_map(|(server, probed)| {
                let address = address(database, server);
                let streamed = before.is_some_and(|before| before.standbys.contains(&address));
                (probed.streaming || (probed.role == NodeRole::Silent && streamed))
                    .then_some(address)
            });
        let followers = Followers {
            writer,
            standbys: standbys.collect(),
        };
        if before != Some(&followers) {
            self.followers.set(cluster, Some(followers));
        }
    }

    /// What helps to judge the silence of a cluster's writer. It is empty for a cluster that no
    /// workflow moves. `has_worked`: the configured addresses are known to be right.
    pub(crate) fn writer_clues(
        &self,
        cluster: &str,
        has_worked: bool,
        sites: Option<&Sites>,
    ) -> WriterClues {
        let Some(database) = self.databases.get(cluster) else {
            return WriterClues::default();
        };

        let known = self.followers.get(cluster);
        let servers = || 0..database.scope.op.nodes.len();
        let writer = match known {
            Some(known) => servers().find(|at| address(database, *at) == known.writer),
            // An earlier release has stored no writer.
            None => {
                if has_worked {
                    only_possible_writer(database)
                } else {
                    None
                }
            }
        };

        let Some(writer) = writer else {
            return WriterClues::default();
        };

        let region = database.region_of(writer);
        let in_region = servers()
            .filter(|at| database.region_of(*at) == region)
            .count();
        let has_followed = |at: &usize| {
            known.is_some_and(|known| known.standbys.contains(&address(database, *at)))
        };
        WriterClues {
            writer: Some(writer),
            followers: servers().filter(has_followed).collect(),
            is_stopped: sites
                .is_some_and(|sites| sites.guards_have_stopped(cluster, region, in_region)),
            is_managed: database.scope.op.elects_locally(),
            is_doubtful: database.writes_for_other_sites(),
            was_stuck: false,
        }
    }
}

/// A silent server, if all others are standbys.
fn only_possible_writer(database: &Database) -> Option<usize> {
    let standbys = database.having(NodeRole::Standby).count();
    if standbys + 1 == database.probed().len() {
        database.having(NodeRole::Silent).next()
    } else {
        None
    }
}
