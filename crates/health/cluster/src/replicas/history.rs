//! What is learned about a cluster from round to round: its ring, which member is which host, and
//! whose heartbeats reach each member.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use pointsman_base::Mono;
use pointsman_config::CassandraOptions;

use crate::case::Case;
use crate::quorum_probes::QuorumProbes;
use crate::ring::Ranges;
use crate::{HostId, LinearizableResult, ReplicaFacts, Replication, Ring};

/// What is remembered of a Cassandra cluster between rounds. Members are given by their position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplicasHistory {
    /// The last ring on which a majority agreed.
    pub(super) ring: Option<Ring>,
    /// The layout of each configured keyspace on that ring.
    pub(super) keyspaces: BTreeMap<String, KeyspaceLayout>,
    /// Which host of the ring each member is, as the member itself reports.
    pub(super) identities: BTreeMap<usize, Identity>,
    /// The address of each host, as the other members report it.
    pub(super) addresses: BTreeMap<HostId, String>,
    /// The newest heartbeat that each member has received from each host.
    pub(super) heartbeats: BTreeMap<(usize, HostId), Heartbeat>,
    /// When a read last passed through each member.
    pub(super) read_passed_at: BTreeMap<usize, Mono>,
    /// Members that answer local queries while reads fail there.
    pub(super) probes: QuorumProbes,
    /// Since when each member has been unable to authenticate us for lack of replicas.
    pub(super) locked_out_since: BTreeMap<usize, Mono>,
    /// Why the last read failed.
    pub(super) read_error: String,
}

/// The replication of a keyspace, and the token ranges that follow from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KeyspaceLayout {
    pub(super) replication: Replication,
    pub(super) ranges: Vec<Ranges>,
}

/// A member's place in the ring.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Identity {
    pub(super) host: HostId,
    pub(super) datacenter: String,
}

/// The newest heartbeat that one member has received from one host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Heartbeat {
    /// The generation and the number.
    version: (i64, i64),
    /// When this site first saw this version.
    pub(super) seen_at: Mono,
    /// This site has seen the version change. Until then, the heartbeat may have any age.
    pub(super) has_changed: bool,
}

impl ReplicasHistory {
    /// Records the answers of one round.
    pub(super) fn record(
        &mut self,
        options: &CassandraOptions,
        case: &Case<'_>,
        answered: &BTreeMap<usize, &ReplicaFacts>,
    ) {
        for (&member, facts) in answered {
            if let Some(host) = facts.host {
                let datacenter = facts.datacenter.clone();
                self.identities
                    .insert(member, Identity { host, datacenter });
            }

            self.record_heartbeats(member, facts, case.now);

            if facts.locked_out.is_some() {
                self.locked_out_since.entry(member).or_insert(case.now);
            } else {
                self.locked_out_since.remove(&member);
            }
        }
        self.locked_out_since
            .retain(|member, _| answered.contains_key(member));

        self.record_ring(case.group.majority(), answered);
        self.update_keyspaces(options);
        self.record_read(case, answered);
    }

    /// Records the heartbeats that `member` has received, and forgets hosts that it no longer
    /// lists.
    fn record_heartbeats(&mut self, member: usize, facts: &ReplicaFacts, now: Mono) {
        let Some(reported) = &facts.beats else { return };

        for (&host, &version) in reported {
            match self.heartbeats.entry((member, host)) {
                Entry::Occupied(known) if known.get().version == version => {}
                Entry::Occupied(mut known) => {
                    known.insert(Heartbeat {
                        version,
                        seen_at: now,
                        has_changed: true,
                    });
                }
                Entry::Vacant(new) => {
                    new.insert(Heartbeat {
                        version,
                        seen_at: now,
                        has_changed: false,
                    });
                }
            }
        }

        self.heartbeats
            .retain(|(receiver, host), _| *receiver != member || reported.contains_key(host));
    }

    /// Adopts the ring on which a majority agrees. It stays until a majority agrees on another.
    fn record_ring(&mut self, majority: usize, answered: &BTreeMap<usize, &ReplicaFacts>) {
        let mut reports_by_ring: BTreeMap<&Ring, Vec<&ReplicaFacts>> = BTreeMap::new();
        for facts in answered.values() {
            if let Some(ring) = &facts.ring {
                reports_by_ring.entry(ring).or_default().push(facts);
            }
        }

        let agreed = reports_by_ring
            .into_iter()
            .find(|(_, reports)| reports.len() >= majority);
        let Some((ring, reports)) = agreed else {
            return;
        };

        if self.ring.as_ref() != Some(ring) {
            self.ring = Some(ring.clone());
            self.keyspaces.clear();
        }
        self.addresses.clone_from(&reports[0].places);
    }

    /// Computes the token ranges of the configured keyspaces that are new or have changed.
    fn update_keyspaces(&mut self, options: &CassandraOptions) {
        let Some(ring) = &self.ring else { return };
        self.keyspaces
            .retain(|name, _| options.keyspaces.contains_key(name));

        for (name, keyspace) in &options.keyspaces {
            // The configuration overrides the schema.
            let replication = match (&keyspace.replication, ring.keyspaces.get(name)) {
                (Some(configured), _) => Replication::ByDatacenter(configured.clone()),
                (None, Some(in_schema)) => in_schema.clone(),
                (None, None) => continue,
            };

            let known = self.keyspaces.get(name);
            if known.is_none_or(|layout| layout.replication != replication) {
                let ranges = ring.ranges(&replication);
                self.keyspaces.insert(
                    name.clone(),
                    KeyspaceLayout {
                        replication,
                        ranges,
                    },
                );
            }
        }
    }

    /// Records the newest read at the consistency level.
    fn record_read(&mut self, case: &Case<'_>, answered: &BTreeMap<usize, &ReplicaFacts>) {
        self.probes
            .record(case, |member| answered.contains_key(&member));

        let Some(read) = &case.round.linearizable else {
            return;
        };
        let error = match &read.result {
            LinearizableResult::Passed => {
                self.read_passed_at.insert(read.member, read.at);
                return;
            }
            LinearizableResult::Unmeasured(_) => return,
            LinearizableResult::NoQuorum(error) => error.clone(),
            LinearizableResult::Hung => {
                format!("a read through {} hangs", case.endpoint(read.member))
            }
        };

        // A failure at a member that does not answer local queries proves nothing.
        if answered.contains_key(&read.member) {
            self.read_passed_at.remove(&read.member);
            self.read_error = error;
        }
    }
}
