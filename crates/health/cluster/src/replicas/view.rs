//! How the nodes of a cluster see each other, as far as they report it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::CassandraOptions;

use super::Notes;
use crate::case::Case;
use crate::{HostId, NodeView, ReplicaFacts, Ring};

/// A node makes a heartbeat every second. One whose newest heartbeat has not changed for this long
/// is not heard.
const HEARD_WITHIN: Duration = Duration::from_secs(10);

/// How a replica is seen by a member that would ask it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplicaState {
    Up,
    Doubt,
    Down,
}

/// The inputs of a judgement.
pub(super) struct ReplicaView<'a> {
    pub(super) options: &'a CassandraOptions,
    pub(super) case: Case<'a>,
    pub(super) answered: &'a BTreeMap<usize, &'a ReplicaFacts>,
    pub(super) notes: &'a Notes,
}

impl ReplicaView<'_> {
    pub(super) fn host(&self, member: usize) -> Option<HostId> {
        self.notes.hosts.get(&member).map(|(host, _)| *host)
    }

    /// Whether a member has recently heard from a host. `None`: it does not report it.
    fn hears(&self, member: usize, host: HostId) -> Option<bool> {
        self.answered.get(&member)?.beats.as_ref()?;
        let beat = self.notes.beats.get(&(member, host));
        Some(beat.is_some_and(|(_, changed)| self.is_recent(*changed)))
    }

    fn is_recent(&self, change: Mono) -> bool {
        let schedule = &self.case.cluster.schedule;
        self.case.now.since(change) <= HEARD_WITHIN.max(schedule.interval * 2 + schedule.timeout)
    }

    /// Whether a heartbeat counts as recent only because we have just seen it for the first time,
    /// as after a restart.
    pub(super) fn has_untested_heartbeat(&self) -> bool {
        let mut unchanged = self
            .notes
            .unchanged
            .iter()
            .filter_map(|key| self.notes.beats.get(key));
        unchanged.any(|(_, first_seen)| self.is_recent(*first_seen))
    }

    fn anybody_hears(&self, host: HostId) -> bool {
        self.answered
            .keys()
            .any(|member| self.hears(*member, host) == Some(true))
    }

    /// How one member that answers sees another.
    fn between(&self, one: usize, other: usize) -> ReplicaState {
        if one == other {
            return ReplicaState::Up;
        }

        let hears = |one: usize, other: usize| self.hears(one, self.host(other)?);
        match (hears(one, other), hears(other, one)) {
            (Some(false), _) | (_, Some(false)) => ReplicaState::Down,
            (None, None)
                if [one, other]
                    .iter()
                    .any(|it| self.answered[it].locked_out.is_some()) =>
            {
                ReplicaState::Doubt
            }
            // Where no node reports heartbeats (before Cassandra 4.1) only the read finds a
            // partition.
            _ => ReplicaState::Up,
        }
    }

    /// Members that answer, grouped into sides that hear one another.
    pub(super) fn sides(&self) -> Vec<BTreeSet<usize>> {
        let mut sides: Vec<BTreeSet<usize>> = Vec::new();
        for member in self.answered.keys() {
            let touches = |side: &BTreeSet<usize>| {
                side.iter()
                    .any(|other| self.between(*member, *other) != ReplicaState::Down)
            };
            let (joined, apart): (Vec<_>, Vec<_>) = sides.into_iter().partition(touches);
            sides = apart;
            sides.push(joined.into_iter().flatten().chain([*member]).collect());
        }

        sides.sort_unstable();
        sides
    }

    /// The member that a host of the ring is: as it reported itself, or by the address that others
    /// report.
    fn member_of(&self, host: HostId) -> Option<usize> {
        let message = self
            .notes
            .hosts
            .iter()
            .find(|(_, (known, _))| *known == host);
        message.map(|(member, _)| *member).or_else(|| {
            let place = self.notes.places.get(&host)?;
            let unknown = |member: &usize| !self.notes.hosts.contains_key(member);
            (0..self.case.group.members.len())
                .filter(unknown)
                .find(|member| host_part(&self.case.place(*member).to_string()) == place)
        })
    }

    /// How every host of the ring is seen by the member `from`; `None` if no member of the region
    /// answers.
    pub(super) fn seen(&self, from: Option<usize>, ring: &Ring) -> BTreeMap<HostId, ReplicaState> {
        let of: BTreeMap<HostId, Option<usize>> = ring
            .hosts
            .keys()
            .map(|host| (*host, self.member_of(*host)))
            .collect();

        // Members that are not matched to a host yet: a host without a member may be any of them.
        let nameless: Vec<usize> = (0..self.case.group.members.len())
            .filter(|member| !of.values().any(|of| *of == Some(*member)))
            .collect();
        let unlisted = of.values().filter(|of| of.is_none()).count() > nameless.len();
        let mut seen = BTreeMap::new();
        for (host, member) in of {
            let hears = from.and_then(|from| self.hears(from, host));
            let state = match member {
                Some(member) if self.answered.contains_key(&member) => {
                    from.map_or(ReplicaState::Up, |from| self.between(from, member))
                }
                _ if hears == Some(false) => ReplicaState::Down,
                // Its heartbeats prove that it is alive, and it is none of the configured members.
                None if unlisted && (hears == Some(true) || self.anybody_hears(host)) => {
                    ReplicaState::Up
                }
                None if unlisted => ReplicaState::Doubt,
                Some(member) => self.absent(&[member], host),
                None => self.absent(&nameless, host),
            };

            seen.insert(host, state);
        }

        seen
    }

    /// State of a host that reported no facts, and may be any of `members`.
    fn absent(&self, members: &[usize], host: HostId) -> ReplicaState {
        let all = |so: fn(&NodeView) -> bool| {
            members
                .iter()
                .all(|member| so(&self.case.round.views[*member]))
        };
        if all(|view| matches!(view, NodeView::Denied(_))) {
            // It must be alive to deny us.
            ReplicaState::Up
        } else if all(|view| matches!(view, NodeView::Refused(_))) && !self.anybody_hears(host) {
            ReplicaState::Down
        } else {
            ReplicaState::Doubt
        }
    }
}

/// The address in `address:port`.
fn host_part(place: &str) -> &str {
    place
        .rsplit_once(':')
        .map_or(place, |(host, _)| host)
        .trim_matches(['[', ']'])
}
