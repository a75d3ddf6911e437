//! Sorts the answers of one round into those of Sentinels and those of Redis servers.

use super::master::{Sentinel, Server, is_sentinel};
use crate::absent::Absent;
use crate::case::Case;
use crate::{Facts, NodeView, RedisFacts};

/// The answers of one round. Only the Sentinels are voters.
pub(super) struct Reports<'a> {
    /// The views of all configured Sentinels, whether they answer or not.
    pub(super) sentinel_views: Vec<NodeView>,
    /// The Sentinels that answer.
    pub(super) sentinels: Vec<Sentinel<'a>>,
    /// The Sentinels that do not answer.
    pub(super) absent: Absent,
    /// The number of configured Redis servers.
    pub(super) server_count: usize,
    /// The Redis servers that answer.
    pub(super) servers: Vec<Server<'a>>,
    /// The Redis servers that act as a master, whatever the Sentinels say.
    pub(super) masters: Vec<Server<'a>>,
}

impl<'a> Reports<'a> {
    pub(super) fn collect(case: &Case<'a>) -> Self {
        let mut sentinel_views = Vec::new();
        let mut server_count = 0;
        for (member, view) in case.group.members.iter().zip(&case.round.views) {
            if is_sentinel(&member.endpoint) {
                sentinel_views.push(view.clone());
            } else {
                server_count += 1;
            }
        }

        let servers = case.answers(Facts::as_redis);
        let masters = servers
            .iter()
            .copied()
            .filter(|server| acts_as_master(server.facts))
            .collect();
        Self {
            absent: Absent::count(&sentinel_views),
            sentinel_views,
            sentinels: case.answers(Facts::as_sentinel),
            server_count,
            servers,
            masters,
        }
    }

    /// The number of configured Sentinels.
    pub(super) fn voters(&self) -> usize {
        self.sentinel_views.len()
    }

    pub(super) fn majority(&self) -> usize {
        self.voters() / 2 + 1
    }

    /// How many bytes the slowest server is behind the longest log.
    pub(super) fn lag_max(&self) -> Option<u64> {
        let log_end = self
            .servers
            .iter()
            .map(|server| server.facts.offset)
            .max()?;
        self.servers
            .iter()
            .map(|server| log_end - server.facts.offset)
            .max()
    }
}

/// Whether a server reports that it is a master, and has finished loading its data.
pub(super) fn acts_as_master(facts: &RedisFacts) -> bool {
    facts.master && !facts.loading
}
