//! Counts the token ranges whose replicas are too few for the consistency level.

use std::collections::BTreeMap;

use pointsman_config::Level;

use super::view::{ReplicaState, ReplicaView};
use crate::facts::shards::NAMES_MAX;
use crate::ring::Ranges;
use crate::{HostId, Replication, Ring, Shards};

/// The state of all token ranges, as seen by one member.
#[derive(Clone, Debug)]
pub(super) struct Tally {
    /// The ranges. They count as lost only if they are lost even with all replicas in doubt up.
    pub(super) shards: Shards,
    /// The ranges if all replicas in doubt are down.
    pub(super) worst_case: Shards,
    /// Replicas that the worst range can spare, without those in doubt; negative if it has too few.
    pub(super) margin: i64,
}

/// Orders tallies from good to bad. The fields are numbers of ranges, and are compared in order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TallyBadness {
    lost: u64,
    possibly_lost: u64,
    critical: u64,
}

impl Tally {
    pub(super) fn badness(&self) -> TallyBadness {
        TallyBadness {
            lost: self.shards.lost,
            possibly_lost: self.worst_case.lost,
            critical: self.shards.critical,
        }
    }
}

impl ReplicaView<'_> {
    /// The tally of the member among `local` that reaches the most replicas; `None` if the ranges
    /// are not known.
    pub(super) fn best_tally(&self, local: &[usize]) -> Option<Tally> {
        let mut coordinators = self.answering(local).peekable();
        if coordinators.peek().is_none() {
            // Other nodes may still receive the heartbeats of these members, and ranges that are
            // kept elsewhere may still work.
            let datacenter = local.iter().find_map(|member| self.datacenter_of(*member));
            return self.tally(None, datacenter);
        }

        coordinators
            .filter_map(|member| self.tally(Some(member), self.datacenter_of(member)))
            .min_by_key(Tally::badness)
    }

    /// Counts the ranges of all configured keyspaces, as seen by `coordinator`. `local_datacenter`
    /// applies to the keyspaces for which no datacenter is configured.
    fn tally(&self, coordinator: Option<usize>, local_datacenter: Option<&str>) -> Option<Tally> {
        let ring = self.history.ring.as_ref()?;
        let states = self.replica_states(coordinator, ring);

        let mut shards = Shards::default();
        let mut worst_case = Shards::default();
        let mut margin = i64::MAX;
        let mut critical_names = Vec::new();
        for (name, keyspace) in &self.options.keyspaces {
            let layout = self.history.keyspaces.get(name)?;
            let datacenter = keyspace
                .datacenter
                .as_deref()
                .or(local_datacenter)
                .unwrap_or_default();

            for ranges in &layout.ranges {
                let requirements = requirements(
                    keyspace.level,
                    &layout.replication,
                    ring,
                    ranges,
                    datacenter,
                );
                let spare = SpareReplicas::count(&requirements, &states);
                let ranges_name = || format!("{name} up to {}", ranges.first);

                shards.total += ranges.count;
                margin = margin.min(spare.certain);
                if spare.possible < 0 {
                    shards.lost += ranges.count;
                    shards.names.push(ranges_name());
                }
                if spare.certain < 0 {
                    worst_case.lost += ranges.count;
                    worst_case.names.push(ranges_name());
                }
                if spare.certain == 0 {
                    shards.critical += ranges.count;
                    critical_names.push(ranges_name());
                }
            }
        }

        if shards.total == 0 {
            return None;
        }

        if shards.lost == 0 {
            shards.names = critical_names;
        }
        shards.names.truncate(NAMES_MAX);
        worst_case.names.truncate(NAMES_MAX);
        worst_case.total = shards.total;
        Some(Tally {
            shards,
            worst_case,
            margin,
        })
    }
}

/// A consistency level needs `count` replicas among `hosts`.
struct Requirement {
    count: u32,
    hosts: Vec<HostId>,
}

/// How many more replicas a range has than its tightest requirement needs; negative if too few.
struct SpareReplicas {
    /// Counts only the replicas that are up.
    certain: i64,
    /// Counts the replicas in doubt too.
    possible: i64,
}

impl SpareReplicas {
    fn count(requirements: &[Requirement], states: &BTreeMap<HostId, ReplicaState>) -> Self {
        let mut spare = Self {
            certain: i64::MAX,
            possible: i64::MAX,
        };
        for Requirement { count, hosts } in requirements {
            let in_state =
                |state| hosts.iter().filter(|host| states[*host] == state).count() as i64;
            let certain = in_state(ReplicaState::Up) - i64::from(*count);
            spare.certain = spare.certain.min(certain);
            spare.possible = spare.possible.min(certain + in_state(ReplicaState::Doubt));
        }

        spare
    }
}

/// The replicas of `ranges` that a consistency level needs, for a client in `local_datacenter`.
/// This follows Cassandra's `ConsistencyLevel.blockFor` and `InOurDc`.
fn requirements(
    level: Level,
    replication: &Replication,
    ring: &Ring,
    ranges: &Ranges,
    local_datacenter: &str,
) -> Vec<Requirement> {
    let anywhere = |count| Requirement {
        count,
        hosts: ranges.hosts.iter().copied().collect(),
    };
    let within = |datacenter, count| Requirement {
        count,
        hosts: replicas_in(ring, ranges, datacenter),
    };

    match (level, replication) {
        (Level::One, _) => vec![anywhere(1)],
        (Level::Two, _) => vec![anywhere(2)],
        (Level::Three, _) => vec![anywhere(3)],
        (Level::All, _) => vec![anywhere(replication.total())],
        (Level::LocalOne, _) => vec![within(local_datacenter, 1)],
        (Level::LocalQuorum | Level::LocalSerial, _) => {
            let factor = match replication {
                Replication::ByDatacenter(factors) => {
                    factors.get(local_datacenter).copied().unwrap_or(0)
                }
                _ => replication.total(),
            };
            vec![within(local_datacenter, majority_of(factor))]
        }
        (Level::EachQuorum, Replication::ByDatacenter(factors)) => factors
            .iter()
            .filter(|(_, factor)| **factor > 0)
            .map(|(datacenter, factor)| within(datacenter.as_str(), majority_of(*factor)))
            .collect(),
        (Level::Quorum | Level::Serial | Level::EachQuorum, _) => {
            vec![anywhere(majority_of(replication.total()))]
        }
    }
}

/// The hosts in `datacenter` that have a replica of `ranges`.
fn replicas_in(ring: &Ring, ranges: &Ranges, datacenter: &str) -> Vec<HostId> {
    ranges
        .hosts
        .iter()
        .copied()
        .filter(|id| {
            ring.hosts
                .get(id)
                .is_some_and(|host| host.datacenter == datacenter)
        })
        .collect()
}

fn majority_of(replicas: u32) -> u32 {
    replicas / 2 + 1
}
