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
const KEPT_EVERY: Duration = Duration::from_secs(10);
/// The same while the writer is lost. After a crash, the time since the last write counts as
/// unobserved, and too much of it makes a failover ask.
const LOST_KEPT_EVERY: Duration = Duration::from_secs(1);
/// Prefix of the state keys; the cluster's name follows.
const KEY: &str = "position/";

/// What is known of each cluster's writer, by the cluster's name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions {
    known: BTreeMap<String, Known>,
    /// What this process has stored or queued, and when.
    kept: BTreeMap<String, (Known, Mono)>,
}

/// Earlier releases read this as a [`WriterLog`].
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

/// The configured addresses of the servers of each database that spans regions.
pub fn database_servers(config: &Config) -> BTreeMap<String, Vec<String>> {
    let groups = config
        .groups
        .iter()
        .map(|(_, group)| group)
        .filter(|group| {
            group.inside.is_none()
                && matches!(
                    config.clusters[group.cluster].kind.profile().family,
                    SystemFamily::Database
                )
        });
    groups
        .map(|group| {
            (
                config.clusters.name(group.cluster).to_string(),
                addresses(group),
            )
        })
        .collect()
}

/// Redis begins a new stream whenever it starts, so its offsets are never ambiguous.
fn reuses_positions(config: &Config, cluster: &str) -> bool {
    config
        .clusters
        .get(cluster)
        .is_some_and(|it| matches!(it.kind, ClusterKind::Postgres(_) | ClusterKind::Mysql(_)))
}

impl Positions {
    /// Starts from what an earlier process has stored.
    pub fn restored(setup: &Setup, state: &BTreeMap<String, Value>) -> Self {
        let current = database_servers(&setup.config);
        let known = state.iter().filter_map(|(key, value)| {
            let name = key.strip_prefix(KEY)?;
            let mut known = Known::deserialize(value).ok()?;
            known.log.resume_watch();

            // An earlier release has stored positions in the configuration that it served.
            if let Some(servers) = setup.former_servers.get(name).or(current.get(name))
                && !known.log.has_addresses()
            {
                known.log.arrange(servers);
                if known.log.was_rewound() && reuses_positions(&setup.config, name) {
                    known.rewinds.assume(servers);
                }
            }

            Some((name.to_owned(), known))
        });
        Self {
            known: known.collect(),
            kept: BTreeMap::new(),
        }
    }

    /// Processes one round of a group.
    pub fn round(&mut self, config: &Config, round: &Round, now: Now) {
        let group = &config.groups[round.group];
        if !matches!(
            config.clusters[group.cluster].kind.profile().family,
            SystemFamily::Database
        ) {
            return;
        }

        let name: &str = config.clusters.name(group.cluster);
        let servers = addresses(group);
        let arranged = |mut log: WriterLog| {
            log.arrange(&servers);
            log
        };
        let (log, mut rewinds, mut durability) = match self.known.remove(name) {
            Some(Known {
                log,
                rewinds,
                durability,
            }) => (Some(arranged(log)), rewinds, durability),
            None => Default::default(),
        };

        let Some(log) = WriterLog::hear(log, round, now).map(arranged) else {
            return;
        };
        if group.inside.is_none() && reuses_positions(config, name) {
            rewinds.hear(&servers, round, now.wall);
            durability.hear(round);
        }

        self.known.insert(
            name.to_owned(),
            Known {
                log,
                rewinds,
                durability,
            },
        );
    }

    /// The history of the log position of a cluster's writer.
    pub fn of(&self, cluster: &str) -> Option<&WriterLog> {
        self.known.get(cluster).map(|known| &known.log)
    }

    /// `None` if all logs of the cluster can be compared.
    pub fn branches(&self, cluster: &str) -> Option<&Branches> {
        Some(self.known.get(cluster)?.rewinds.branches()).filter(|branches| !branches.is_empty())
    }

    pub fn rewinds_mut(&mut self, cluster: &str) -> Option<&mut Rewinds> {
        self.known.get_mut(cluster).map(|known| &mut known.rewinds)
    }

    /// The semi-synchronous replication that the cluster's writer is meant to have.
    pub fn semi_sync(&self, cluster: &str) -> Option<&SemiSync> {
        self.known.get(cluster)?.durability.wanted()
    }

    /// Stores what is due; `all`: everything that has changed.
    pub fn keep(&mut self, all: bool, now: Now, storage: &mut Storage) {
        for (name, known) in &self.known {
            let is_due = self.kept.get(name).is_none_or(|(kept, at)| {
                let is_urgent = all || kept.rewinds.branches() != known.rewinds.branches();
                let every = if known.log.is_unconfirmed() {
                    LOST_KEPT_EVERY
                } else {
                    KEPT_EVERY
                };
                (is_urgent || now.mono.since(*at) >= every) && kept != known
            });
            if is_due {
                storage.put_local(format!("{KEY}{name}"), known);
                self.kept.insert(name.clone(), (known.clone(), now.mono));
            }
        }
    }

    /// Adds the known positions to a plan, for a site that continues the execution and has older
    /// positions.
    pub fn informed(&self, mut plan: Plan) -> Plan {
        plan.databases_mut()
            .for_each(|database| self.inform(database));
        plan
    }

    /// Adds the writer's newest position to an operation. It may be far beyond the position at the
    /// start of the execution.
    pub fn inform(&self, op: &mut DatabaseOp) {
        let Some(own) = self.of(&op.cluster) else {
            return;
        };

        let servers = op.addresses();
        let mut logs = [own, op.writer_log.as_deref().unwrap_or(own)].map(WriterLog::clone);
        logs.iter_mut().for_each(|log| log.arrange(&servers));
        let mut log = logs[0].or_further(&logs[1]);
        let candidate = if op.role == DatabaseRole::Writer {
            op.candidate()
        } else {
            None
        };
        if candidate
            .is_some_and(|node| self.has_diverged(&op.cluster, &node.target.address.to_string()))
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

    /// Completes the operation of a call or a readiness test.
    pub fn add_context(&self, config: &Config, op: &mut DatabaseOp) {
        op.context.branches = self.branches(&op.cluster).cloned().unwrap_or_default();
        op.context.semi_sync = self.semi_sync(&op.cluster).cloned();
        op.context.timeout = config
            .clusters
            .get(&op.cluster)
            .map(|it| it.schedule.timeout)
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
            kept: BTreeMap::new(),
        }
    }
}
