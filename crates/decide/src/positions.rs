//! Tracks the log position of each database's writer. The position is recorded while the writer responds, stored across
//! restarts, and passed to workflows, which may have to promote without reaching the writer.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_cluster::{Round, WriterLog};
use pointsman_config::Config;
use pointsman_workflow::{DatabaseOp, Plan};
use serde::Deserialize;
use serde_json::Value;

use pointsman_stored::Outbox;

/// The shortest time between two writes of one changed position.
const KEPT_EVERY: Duration = Duration::from_secs(10);
/// Prefix of the state keys; the cluster's name follows.
const KEY: &str = "position/";

/// The writer's log position of each cluster, by its name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions(BTreeMap<String, Known>);

#[derive(Clone, Debug)]
struct Known {
    log: WriterLog,
    /// The stored or queued position, and when it was queued; `None` if this process has written nothing yet.
    kept: Option<(WriterLog, Mono)>,
}

impl Positions {
    /// Starts from the positions that an earlier process has stored.
    pub fn restored(state: &BTreeMap<String, Value>) -> Self {
        let logs = state.iter().filter_map(|(key, value)| {
            let mut log = WriterLog::deserialize(value).ok()?;
            log.resume_watch();
            Some((key.strip_prefix(KEY)?.to_owned(), Known { log, kept: None }))
        });
        Self(logs.collect())
    }

    /// Processes one round of a group.
    pub fn round(&mut self, config: &Config, round: &Round, now: Now) {
        let name: &str = config.clusters.name(config.groups[round.group].cluster);
        let before = self.0.get(name).map(|known| known.log.clone());
        let Some(log) = WriterLog::hear(before, round, now) else { return };
        match self.0.get_mut(name) {
            Some(known) => known.log = log,
            None => drop(self.0.insert(name.to_owned(), Known { log, kept: None })),
        }
    }

    /// The history of the log position of a cluster's writer.
    pub fn of(&self, cluster: &str) -> Option<&WriterLog> {
        self.0.get(cluster).map(|known| &known.log)
    }

    /// Stores the positions that are due; `all`: every one that has changed.
    pub fn keep(&mut self, all: bool, now: Now, outbox: &mut Outbox) {
        for (name, known) in &mut self.0 {
            let due = known
                .kept
                .as_ref()
                .is_none_or(|(log, at)| *log != known.log && (all || now.mono.since(*at) >= KEPT_EVERY));
            if due {
                outbox.put(format!("{KEY}{name}"), &known.log);
                known.kept = Some((known.log.clone(), now.mono));
            }
        }
    }

    /// Adds the known positions to a plan, for a site that continues the execution and has older positions.
    pub fn informed(&self, mut plan: Plan) -> Plan {
        plan.databases_mut().for_each(|database| self.inform(database));
        plan
    }

    /// Adds the writer's newest position to an operation. It may be far beyond the position at the start of the
    /// execution.
    pub fn inform(&self, op: &mut DatabaseOp) {
        let Some(Known { log, .. }) = self.0.get(&op.cluster) else { return };
        let planned = op.writer_log.as_deref().unwrap_or(log);
        op.writer_log = Some(Box::new(log.or_further(planned)));
    }
}
