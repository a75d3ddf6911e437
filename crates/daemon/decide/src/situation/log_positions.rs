//! Remembers what a workflow cannot read from a lost writer: its log position, the rewinds of its
//! log, and its semi-synchronous replication. This is recorded while the writer responds, and
//! stored across restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_cluster::{Branches, Durability, Rewinds, Round, SemiSync, WriterLog};
use pointsman_config::{ClusterKind, Config, Group, SystemFamily};
use pointsman_routing::Setup;
use pointsman_workflow::{DatabaseOp, DatabaseRole, Plan};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::storage::Storage;

/// The shortest time between two writes of one changed position.
const STORE_INTERVAL: Duration = Duration::from_secs(10);
/// Replaces [`STORE_INTERVAL`] while the writer is lost. If the daemon crashes, the time since its
/// last write counts as unobserved, and too much unobserved time makes a failover ask an operator.
const LOST_STORE_INTERVAL: Duration = Duration::from_secs(1);
/// Prefix of the state keys; the cluster's name follows.
const KEY: &str = "position/";

/// What is known of each cluster's writer, by the cluster's name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions {
    known: BTreeMap<String, Known>,
    stored: BTreeMap<String, LastStored>,
}

/// What this process has last stored or queued for a cluster.
#[derive(Clone, Debug)]
struct LastStored {
    known: Known,
    at: Mono,
}

impl LastStored {
    /// Whether `current` must be stored now. A change of the branches is stored at once, and other
    /// changes wait for the interval unless `flush` is set.
    fn is_outdated(&self, current: &Known, flush: bool, now: Mono) -> bool {
        let is_urgent = flush || self.known.rewinds.branches() != current.rewinds.branches();
        let interval = if current.log.is_unconfirmed() {
            LOST_STORE_INTERVAL
        } else {
            STORE_INTERVAL
        };

        (is_urgent || now.since(self.at) >= interval) && self.known != *current
    }
}

/// What is known of one cluster's writer. Earlier releases read this as a [`WriterLog`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Known {
    #[serde(flatten)]
    log: WriterLog,
    #[serde(default)]
    rewinds: Rewinds,
    #[serde(default)]
    durability: Durability,
}

fn addresses(group: &Group) -> Vec<String> {
    group
        .members
        .iter()
        .map(|member| member.endpoint.to_string())
        .collect()
}

fn is_database(config: &Config, group: &Group) -> bool {
    let family = config.clusters[group.cluster].kind.profile().family;
    matches!(family, SystemFamily::Database)
}

/// The configured addresses of the servers of each database that spans regions.
pub fn database_servers(config: &Config) -> BTreeMap<String, Vec<String>> {
    let mut servers = BTreeMap::new();
    for group in config.groups.values() {
        if group.inside.is_none() && is_database(config, group) {
            let cluster = config.clusters.name(group.cluster);
            servers.insert(cluster.to_string(), addresses(group));
        }
    }

    servers
}

/// Whether a log position can stand for different data after a rewind. This excludes Redis, which
/// begins a new stream whenever it starts, so its offsets are never ambiguous.
fn reuses_positions(config: &Config, cluster: &str) -> bool {
    config.clusters.get(cluster).is_some_and(|cluster| {
        matches!(
            cluster.kind,
            ClusterKind::Postgres(_) | ClusterKind::Mysql(_)
        )
    })
}

impl Positions {
    /// Starts from what an earlier process has stored.
    pub fn restored(setup: &Setup, state: &BTreeMap<String, Value>) -> Self {
        let current_servers = database_servers(&setup.config);
        let mut positions = Self::default();
        for (key, value) in state {
            let Some(cluster) = key.strip_prefix(KEY) else {
                continue;
            };
            let Ok(mut known) = Known::deserialize(value) else {
                continue;
            };
            known.log.resume_watch();

            // An earlier release stored positions without addresses. They refer to the list of
            // servers in the configuration that it served, which may have been edited since.
            let former_servers = setup.former_servers.get(cluster);
            if !known.log.has_addresses()
                && let Some(servers) = former_servers.or(current_servers.get(cluster))
            {
                known.log.arrange(servers);
                if known.log.was_rewound() && reuses_positions(&setup.config, cluster) {
                    known.rewinds.assume(servers);
                }
            }

            positions.known.insert(cluster.to_owned(), known);
        }

        positions
    }

    /// Records the log positions from one round of probes, if its group is a database.
    pub fn round(&mut self, config: &Config, round: &Round, now: Now) {
        let group = &config.groups[round.group];
        if !is_database(config, group) {
            return;
        }

        let cluster: &str = config.clusters.name(group.cluster);
        let servers = addresses(group);
        let (previous_log, mut rewinds, mut durability) = match self.known.remove(cluster) {
            Some(mut known) => {
                known.log.arrange(&servers);
                (Some(known.log), known.rewinds, known.durability)
            }
            None => (None, Rewinds::default(), Durability::default()),
        };

        let Some(mut log) = WriterLog::record_round(previous_log, round, now) else {
            return;
        };
        log.arrange(&servers);

        if group.inside.is_none() && reuses_positions(config, cluster) {
            rewinds.record_round(&servers, round, now.wall);
            durability.record_round(round);
        }

        let known = Known {
            log,
            rewinds,
            durability,
        };
        self.known.insert(cluster.to_owned(), known);
    }

    /// The history of the log position of a cluster's writer.
    pub fn of(&self, cluster: &str) -> Option<&WriterLog> {
        self.known.get(cluster).map(|known| &known.log)
    }

    /// The branches into which rewinds have split a cluster's servers; `None` if all their logs can
    /// be compared.
    pub fn branches(&self, cluster: &str) -> Option<&Branches> {
        let branches = self.known.get(cluster)?.rewinds.branches();
        (!branches.is_empty()).then_some(branches)
    }

    pub fn rewinds_mut(&mut self, cluster: &str) -> Option<&mut Rewinds> {
        self.known.get_mut(cluster).map(|known| &mut known.rewinds)
    }

    /// The semi-synchronous replication that the cluster's writer is meant to have.
    pub fn semi_sync(&self, cluster: &str) -> Option<&SemiSync> {
        self.known.get(cluster)?.durability.wanted()
    }

    /// Stores the changes that are due. With `flush`, it stores all changes at once.
    pub fn store_changes(&mut self, flush: bool, now: Now, storage: &mut Storage) {
        for (name, known) in &self.known {
            let last_stored = self.stored.get(name);
            if last_stored.is_none_or(|stored| stored.is_outdated(known, flush, now.mono)) {
                storage.put_local(format!("{KEY}{name}"), known);
                let stored = LastStored {
                    known: known.clone(),
                    at: now.mono,
                };
                self.stored.insert(name.clone(), stored);
            }
        }
    }

    /// Adds the known positions to a plan. Another site may continue the execution, and its own
    /// positions may be older.
    pub fn informed(&self, mut plan: Plan) -> Plan {
        for op in plan.databases_mut() {
            self.inform(op);
        }

        plan
    }

    /// Adds the writer's newest position to an operation. That position may be far beyond the one
    /// that was planned at the start of the execution.
    pub fn inform(&self, op: &mut DatabaseOp) {
        let Some(observed) = self.of(&op.cluster) else {
            return;
        };

        let servers = op.addresses();
        let mut planned = op.writer_log.as_deref().unwrap_or(observed).clone();
        let mut observed = observed.clone();
        observed.arrange(&servers);
        planned.arrange(&servers);
        let mut log = observed.or_further(&planned);

        // The position of a diverged server says nothing about how many commits it lacks. Marking
        // the log as rewound makes the loss unknown even to an agent that does not know branches.
        if op.role == DatabaseRole::Writer
            && let Some(candidate) = op.candidate()
            && self.has_diverged(&op.cluster, &candidate.target.address.to_string())
        {
            log.set_rewound();
        }

        op.writer_log = Some(Box::new(log));
    }

    /// Whether a rewind separates a server from the last writer.
    pub fn has_diverged(&self, cluster: &str, server: &str) -> bool {
        let writer = self
            .of(cluster)
            .and_then(WriterLog::address)
            .unwrap_or_default();
        self.branches(cluster)
            .is_some_and(|branches| branches.differ(server, writer))
    }

    /// Adds the cluster's branches, semi-synchronous settings and timeout to the operation of a
    /// call or a readiness test.
    pub fn add_context(&self, config: &Config, op: &mut DatabaseOp) {
        op.context.branches = self.branches(&op.cluster).cloned().unwrap_or_default();
        op.context.semi_sync = self.semi_sync(&op.cluster).cloned();
        op.context.timeout = config
            .clusters
            .get(&op.cluster)
            .map(|cluster| cluster.schedule.timeout)
            .unwrap_or_default();
    }
}

#[cfg(test)]
impl Positions {
    pub fn with_log(cluster: &str, log: WriterLog) -> Self {
        let known = Known {
            log,
            rewinds: Rewinds::default(),
            durability: Durability::default(),
        };
        Self {
            known: [(cluster.to_owned(), known)].into(),
            stored: BTreeMap::new(),
        }
    }
}
