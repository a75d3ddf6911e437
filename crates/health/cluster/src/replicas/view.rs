//! How the nodes of a cluster see each other, as far as they report it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_config::CassandraOptions;

use super::history::{Heartbeat, ReplicasHistory};
use crate::case::Case;
use crate::{HostId, NodeView, ReplicaFacts, Ring};

/// A node makes a heartbeat every second. If a member's copy has not changed for this long, the
/// member no longer receives the node's heartbeats.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(10);

/// The state of a replica, as seen by a member that would send it a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplicaState {
    Up,
    /// The replica may be up or down.
    Doubt,
    Down,
}

/// The inputs of a judgement. Members are given by their position in the group.
pub(super) struct ReplicaView<'a> {
    pub(super) options: &'a CassandraOptions,
    pub(super) case: Case<'a>,
    pub(super) answered: &'a BTreeMap<usize, &'a ReplicaFacts>,
    pub(super) history: &'a ReplicasHistory,
}

impl ReplicaView<'_> {
    pub(super) fn is_answering(&self, member: usize) -> bool {
        self.answered.contains_key(&member)
    }

    /// Those of the `members` that answer.
    pub(super) fn answering(&self, members: &[usize]) -> impl Iterator<Item = usize> {
        members
            .iter()
            .copied()
            .filter(|member| self.is_answering(*member))
    }

    pub(super) fn host_of(&self, member: usize) -> Option<HostId> {
        Some(self.history.identities.get(&member)?.host)
    }

    pub(super) fn datacenter_of(&self, member: usize) -> Option<&str> {
        Some(&self.history.identities.get(&member)?.datacenter)
    }

    /// Whether `member` has recently received a heartbeat from `host`; `None` if the member does
    /// not report heartbeats.
    fn receives_heartbeats(&self, member: usize, host: HostId) -> Option<bool> {
        self.answered.get(&member)?.beats.as_ref()?;

        let heartbeat = self.history.heartbeats.get(&(member, host));
        Some(heartbeat.is_some_and(|heartbeat| self.is_recent(heartbeat)))
    }

    /// Whether any answering member has recently received a heartbeat from `host`.
    fn has_recent_heartbeat(&self, host: HostId) -> bool {
        self.answered
            .keys()
            .any(|member| self.receives_heartbeats(*member, host) == Some(true))
    }

    fn is_recent(&self, heartbeat: &Heartbeat) -> bool {
        let schedule = &self.case.cluster.schedule;
        let age_max = HEARTBEAT_AGE_MAX.max(schedule.interval * 2 + schedule.timeout);
        self.case.now.since(heartbeat.seen_at) <= age_max
    }

    /// Whether a heartbeat counts as recent only because we have just seen it for the first time,
    /// as after a restart.
    pub(super) fn has_untested_heartbeat(&self) -> bool {
        self.history
            .heartbeats
            .values()
            .any(|heartbeat| !heartbeat.has_changed && self.is_recent(heartbeat))
    }

    /// The state of the connection between two members that both answer us.
    fn connection(&self, member: usize, other: usize) -> ReplicaState {
        if member == other {
            return ReplicaState::Up;
        }

        let receives = |receiver, sender| self.receives_heartbeats(receiver, self.host_of(sender)?);
        let is_locked_out = |member| self.answered[&member].locked_out.is_some();
        match (receives(member, other), receives(other, member)) {
            (Some(false), _) | (_, Some(false)) => ReplicaState::Down,
            (None, None) if is_locked_out(member) || is_locked_out(other) => ReplicaState::Doubt,
            // Before Cassandra 4.1, nodes report no heartbeats, and only the read finds a
            // partition.
            _ => ReplicaState::Up,
        }
    }

    /// The answering members, grouped into sides. No member has a connection to another side.
    pub(super) fn sides(&self) -> Vec<BTreeSet<usize>> {
        let mut sides: Vec<BTreeSet<usize>> = Vec::new();
        for &member in self.answered.keys() {
            // The member joins all sides that it has a connection to into one.
            let is_connected = |side: &BTreeSet<usize>| {
                side.iter()
                    .any(|other| self.connection(member, *other) != ReplicaState::Down)
            };
            let (connected, separate): (Vec<_>, Vec<_>) = sides.into_iter().partition(is_connected);
            sides = separate;
            sides.push(connected.into_iter().flatten().chain([member]).collect());
        }

        sides.sort_unstable();
        sides
    }

    /// The configured member that is `host`. A member that has never reported its host ID is
    /// recognised by the address that other members report for the host.
    fn member_of(&self, host: HostId) -> Option<usize> {
        let identities = &self.history.identities;
        if let Some((member, _)) = identities
            .iter()
            .find(|(_, identity)| identity.host == host)
        {
            return Some(*member);
        }

        let address = self.history.addresses.get(&host)?;
        (0..self.case.group.members.len())
            .filter(|member| !identities.contains_key(member))
            .find(|member| host_part(&self.case.endpoint(*member).to_string()) == address)
    }

    /// The state of every host of the ring, as seen by `coordinator`. That is `None` for a region
    /// in which no member answers.
    pub(super) fn replica_states(
        &self,
        coordinator: Option<usize>,
        ring: &Ring,
    ) -> BTreeMap<HostId, ReplicaState> {
        let members_by_host: BTreeMap<HostId, Option<usize>> = ring
            .hosts
            .keys()
            .map(|host| (*host, self.member_of(*host)))
            .collect();

        // A host without a member may be any member without a host. If there are more such hosts
        // than members, the configuration does not list all nodes.
        let unmatched_members: Vec<usize> = (0..self.case.group.members.len())
            .filter(|member| {
                !members_by_host
                    .values()
                    .any(|matched| *matched == Some(*member))
            })
            .collect();
        let unmatched_hosts = members_by_host
            .values()
            .filter(|member| member.is_none())
            .count();
        let has_unlisted_hosts = unmatched_hosts > unmatched_members.len();

        let mut states = BTreeMap::new();
        for (host, member) in members_by_host {
            let reaches_coordinator =
                coordinator.and_then(|coordinator| self.receives_heartbeats(coordinator, host));
            let state = match member {
                Some(member) if self.is_answering(member) => match coordinator {
                    Some(coordinator) => self.connection(coordinator, member),
                    None => ReplicaState::Up,
                },
                _ if reaches_coordinator == Some(false) => ReplicaState::Down,
                Some(member) => self.state_without_answer(host, &[member]),
                // We do not probe an unlisted node, so only its heartbeats can prove it alive.
                None if has_unlisted_hosts && self.has_recent_heartbeat(host) => ReplicaState::Up,
                None if has_unlisted_hosts => ReplicaState::Doubt,
                None => self.state_without_answer(host, &unmatched_members),
            };
            states.insert(host, state);
        }

        states
    }

    /// The state of a host that reported no facts, and may be any of the members `candidates`.
    fn state_without_answer(&self, host: HostId, candidates: &[usize]) -> ReplicaState {
        let views = || self.case.views_of(candidates);
        if views().all(NodeView::is_denied) {
            // A node must be alive to deny us.
            ReplicaState::Up
        } else if views().all(NodeView::is_refused) && !self.has_recent_heartbeat(host) {
            ReplicaState::Down
        } else {
            ReplicaState::Doubt
        }
    }
}

/// The address in `address:port`, without the brackets of IPv6.
fn host_part(endpoint: &str) -> &str {
    let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host);
    host.trim_matches(['[', ']'])
}
