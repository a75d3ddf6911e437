//! The ground truth: the acknowledged commits, the promotions, and what the daemon had a chance to
//! see of them.

mod world;

use std::collections::BTreeSet;
use std::ops::Range;

use pointsman_base::Token;

use super::cluster::Cluster;
use super::log::{Commits, Log, Product, SERVERS_MAX};
use super::server::Server;

#[derive(Clone, Default)]
pub(super) struct Truth {
    pub commits: Vec<Commit>,
    pub promotions: Vec<Promotion>,
    /// When the daemon's site could last reach each server.
    pub reachable_at: [u64; SERVERS_MAX],
    /// When a standby last had a message from each server.
    pub heard_at: [u64; SERVERS_MAX],
    /// Some server was restored, has lost the end of its log or was promoted by hand, or a timeline
    /// or GTID was used twice.
    pub may_have_diverged: bool,
    /// The commits whose loss an operator has approved.
    pub given_up: Commits,
    /// The servers that a completed promotion has replaced without a fence, and that have not been
    /// closed since.
    pub unfenced: [bool; SERVERS_MAX],
}

#[derive(Clone, Copy)]
pub(super) struct Commit {
    pub at: u64,
    /// Its length, in the unit of the log.
    pub size: u64,
}

/// A promotion that has let applications write. The daemon may not have learned of it.
#[derive(Clone)]
pub(super) struct Promotion {
    pub server: usize,
    pub token: Token,
    pub execution: String,
    /// The servers that did not answer and were open to applications.
    pub unfenced: Vec<usize>,
    pub is_completed: bool,
}

/// What the daemon's probes and its journal have had a chance to show.
#[derive(Clone, Default)]
pub(super) struct Witnessed {
    /// The last server that was promoted, or seen as the only writer without having been replaced.
    pub writer: Option<usize>,
    /// When each server was last seen to accept writes, and its commits then.
    pub probes: [(u64, Commits); SERVERS_MAX],
    /// When each server last answered, in any role.
    pub answered_at: [u64; SERVERS_MAX],
    /// When the last round of probes ran.
    pub probed_at: u64,
    /// The times between two rounds in which the daemon was down, or of which a crash has left no
    /// record.
    pub blind: Vec<Range<u64>>,
    /// When each commit was first seen at a writer.
    pub first_seen: Vec<(u64, Commits)>,
    /// The servers that accepted writes when they last answered.
    pub is_open: [bool; SERVERS_MAX],
    /// Each server that was a primary when it last answered: its timeline, its position, and the
    /// IDs of its entries.
    pub primaries: [Option<(u32, u64, Vec<u32>)>; SERVERS_MAX],
    /// The entries that a primary had, and has visibly lost: it has reported less log than before.
    pub dropped: BTreeSet<u32>,
    /// MySQL: such entries of each primary, until it shows a sign of having written since.
    /// Otherwise it looks exactly like a server whose GTIDs still mean the same.
    pub unused: [Vec<u32>; SERVERS_MAX],
    /// For each server, the newest entry that it had when it last answered as a primary.
    pub newest: [u32; SERVERS_MAX],
}

/// The truth about all servers at the time of a snapshot.
#[derive(Clone, Default)]
pub(super) struct Sight {
    pub servers: Vec<Glimpse>,
    pub witnessed: Witnessed,
    /// The server that was the writer last.
    pub writer: Option<usize>,
    pub switches: (bool, bool),
}

#[derive(Clone, Copy)]
pub(super) struct Glimpse {
    pub answers: bool,
    pub starts: u32,
    pub commits: Commits,
    pub position: u64,
    /// The last promotion in its log.
    pub promotion: Token,
    pub is_open: bool,
    pub accepts_writes: bool,
    pub has_visible_writer: bool,
    pub is_filtered: bool,
    pub is_primary: bool,
    pub reachable_at: u64,
    pub heard_at: u64,
}

/// The last promotion in a server's log.
pub(super) fn promotion_in(server: &Server) -> Token {
    server
        .log
        .end()
        .record
        .as_ref()
        .and_then(|record| record.notes.promoted)
        .unwrap_or_default()
}

/// The numbers of the commits in a set.
pub(super) fn numbers(commits: Commits) -> Vec<usize> {
    (0..Commits::BITS as usize)
        .filter(|number| commits >> number & 1 == 1)
        .collect()
}

impl Truth {
    pub fn tick(&mut self, cluster: &Cluster) {
        let logs = || cluster.servers.iter().map(|server| &server.log);
        let collide = |one: &Log, other| match cluster.product {
            Product::Postgres => one.is_overwritten_in(other),
            product => product.has_gtids() && one.reused_in(other).is_some(),
        };
        self.may_have_diverged =
            self.may_have_diverged || logs().any(|one| logs().any(|other| collide(one, other)));
        for (at, server) in cluster.servers.iter().enumerate() {
            if cluster.answers(at) {
                self.reachable_at[at] = cluster.now;
            }
            if let Some((source, connection)) = server.source.zip(server.connection) {
                self.heard_at[source] = self.heard_at[source].max(connection.heard_at);
            }
        }
    }

    pub fn size(&self, commits: Commits) -> u64 {
        numbers(commits)
            .into_iter()
            .map(|number| self.commits[number].size)
            .sum()
    }

    /// The number of the execution that has made a promotion.
    pub fn execution_of(&self, token: Token) -> u64 {
        let promotion = self
            .promotions
            .iter()
            .find(|promotion| promotion.token == token);
        promotion
            .and_then(|promotion| promotion.execution[1..].parse().ok())
            .unwrap_or_default()
    }
}
