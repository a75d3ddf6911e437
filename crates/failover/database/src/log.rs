//! Remembers what a workflow cannot read from a lost writer: its log position, the rewinds of its
//! log, and its semi-synchronous replication. This is recorded while the writer responds, and
//! stored across restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_cluster::{Durability, Rewinds, Round, WriterLog};
use pointsman_config::{ClusterKind, Config, Group};
use serde::{Deserialize, Serialize};

use crate::unseen::UnseenLife;

/// Prefix of the state keys; the cluster's name follows.
pub(crate) const KEY: &str = "position/";
/// The shortest time between two writes of one changed position.
const STORE_INTERVAL: Duration = Duration::from_secs(10);
/// Replaces [`STORE_INTERVAL`] while the writer is lost. If the daemon crashes, the time since its
/// last write counts as unobserved, and too much unobserved time makes a failover ask an operator.
const LOST_STORE_INTERVAL: Duration = Duration::from_secs(1);

/// What is known of one writer's log. Earlier releases read this as a [`WriterLog`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct LogRecord {
    #[serde(flatten)]
    pub(crate) log: WriterLog,
    #[serde(default)]
    pub(crate) rewinds: Rewinds,
    #[serde(default)]
    pub(crate) durability: Durability,
    #[serde(default)]
    pub(crate) unseen_life: UnseenLife,
}

/// The record of a writer's log, and what this process has last stored of it.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) record: Option<LogRecord>,
    stored: Option<(LogRecord, Mono)>,
}

fn addresses(group: &Group) -> Vec<String> {
    group
        .members
        .iter()
        .map(|member| member.endpoint.to_string())
        .collect()
}

/// Whether a group has the servers of a database whose one writer may be in any of its regions.
pub(crate) fn spans_regions(config: &Config, group: &Group) -> bool {
    group.inside.is_none() && config.clusters[group.cluster].kind.database().is_some()
}

/// The configured addresses of the servers of each database that spans regions.
pub fn database_servers(config: &Config) -> BTreeMap<String, Vec<String>> {
    let mut servers = BTreeMap::new();
    for group in config.groups.values() {
        if spans_regions(config, group) {
            let cluster = config.clusters.name(group.cluster);
            servers.insert(cluster.to_string(), addresses(group));
        }
    }

    servers
}

fn reuses_positions(kind: &ClusterKind) -> bool {
    kind.product().is_some_and(|it| it.reuses_positions)
}

impl Log {
    /// Continues from a stored record. `servers` are the addresses that the process which stored it
    /// has probed.
    pub(crate) fn restored(
        mut record: LogRecord,
        kind: Option<&ClusterKind>,
        servers: Option<&Vec<String>>,
    ) -> Self {
        record.log.resume_watch();
        record.unseen_life.resume(record.log.last());

        // An earlier release stored positions without addresses.
        if !record.log.has_addresses()
            && let Some(servers) = servers
        {
            record.log.arrange(servers);
            if record.log.was_rewound() && kind.is_some_and(reuses_positions) {
                record.rewinds.assume(servers);
            }
        }

        Self {
            record: Some(record),
            stored: None,
        }
    }

    pub(crate) fn record_round(&mut self, config: &Config, round: &Round, now: Now) {
        let group = &config.groups[round.group];
        let servers = addresses(group);
        let unseen_life = self.record.as_ref().map(|it| it.unseen_life.clone());
        let (previous_log, mut rewinds, mut durability) = match self.record.take() {
            Some(mut record) => {
                record.log.arrange(&servers);
                (Some(record.log), record.rewinds, record.durability)
            }
            None => (None, Rewinds::default(), Durability::default()),
        };

        let Some(mut log) = WriterLog::record_round(previous_log, round, now) else {
            return;
        };
        log.arrange(&servers);

        if reuses_positions(&config.clusters[group.cluster].kind) {
            rewinds.record_round(&servers, round, now.wall);
            durability.record_round(round);
        }

        self.record = Some(LogRecord {
            log,
            rewinds,
            durability,
            unseen_life: unseen_life.unwrap_or_default(),
        });
    }

    /// The record, if it must be stored now. A change of the branches is stored at once, and other
    /// changes wait for the interval unless `flush` is set.
    pub(crate) fn take_due(&mut self, flush: bool, now: Mono) -> Option<&LogRecord> {
        let record = self.record.as_ref()?;

        if let Some((stored, stored_at)) = &self.stored {
            let is_urgent = flush || stored.rewinds.branches() != record.rewinds.branches();
            let interval = if record.log.is_unconfirmed() {
                LOST_STORE_INTERVAL
            } else {
                STORE_INTERVAL
            };

            let is_due = is_urgent || now.since(*stored_at) >= interval;
            if !is_due || stored == record {
                return None;
            }
        }

        self.stored = Some((record.clone(), now));
        Some(record)
    }
}
