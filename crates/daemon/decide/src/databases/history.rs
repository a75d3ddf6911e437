//! The last completed promotion of each cluster.
//!
//! The journal is the source, because it also has the promotions of sites that run an earlier
//! release. The stored copy outlasts the journal's oldest executions, and says whether the
//! promotion still describes the cluster.

use std::collections::BTreeMap;

use pointsman_store_protocol::PROMOTIONS;
use pointsman_workflow::{Engine, NodeFenceRecord, Promotion};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::storage::map::{StateChange, Stored};

#[derive(Debug)]
pub(super) struct History(Stored<Entry>);

#[derive(Debug, Serialize, Deserialize)]
struct Entry {
    #[serde(flatten)]
    promotion: Promotion,
    /// The writer has been moved since, without an execution that this state knows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    superseded: bool,
}

impl History {
    pub(super) fn read(state: &BTreeMap<String, Value>) -> Self {
        Self(Stored::read(PROMOTIONS, state))
    }

    /// The last promotion of a cluster; `None` if there was none, or it is superseded.
    pub(super) fn last<'a>(&'a self, engine: &'a Engine, cluster: &str) -> Option<&'a Promotion> {
        let stored = || {
            self.0
                .get(cluster)
                .filter(|entry| !entry.superseded)
                .map(|entry| &entry.promotion)
        };
        self.unstored(engine, cluster).or_else(stored)
    }

    /// The stored promotion of a cluster, even if it is superseded.
    pub(super) fn stored(&self, cluster: &str) -> Option<&Promotion> {
        self.0.get(cluster).map(|entry| &entry.promotion)
    }

    fn unstored<'a>(&self, engine: &'a Engine, cluster: &str) -> Option<&'a Promotion> {
        // A later attempt of the same stage may record its promotion again.
        let is_new = |last: &&Promotion| {
            self.0
                .get(cluster)
                .map(|entry| &entry.promotion)
                .is_none_or(|stored| {
                    last.follows(stored)
                        || (last.execution == stored.execution && last.token > stored.token)
                })
        };
        engine.last_promotion(cluster).filter(is_new)
    }

    /// Stores the journal's last promotion of a cluster, if it is new.
    pub(super) fn keep(&mut self, engine: &Engine, cluster: &str) {
        if let Some(promotion) = self.unstored(engine, cluster).cloned() {
            self.0.set(
                cluster,
                Some(Entry {
                    promotion,
                    superseded: false,
                }),
            );
        }
    }

    /// Stops using the last promotion of a cluster.
    pub(super) fn supersede(&mut self, engine: &Engine, cluster: &str) {
        if let Some(promotion) = self.last(engine, cluster).cloned() {
            self.0.set(
                cluster,
                Some(Entry {
                    promotion,
                    superseded: true,
                }),
            );
        }
    }

    /// Keeps the last promotion of a cluster only if all servers answer and it is the newest record
    /// that they have.
    pub(super) fn adopt(&mut self, engine: &Engine, cluster: &str, found: &[NodeFenceRecord]) {
        let own = found.iter().filter(|memory| memory.cluster == cluster);
        let records: Option<Vec<_>> = own.map(|memory| memory.last_move.as_ref().ok()).collect();
        let newest = records
            .into_iter()
            .flatten()
            .flatten()
            .max_by_key(|record| (record.token, &record.writer));
        let agrees = newest
            .zip(self.last(engine, cluster))
            .is_some_and(|(record, last)| {
                last.token == Some(record.token) && record.writer.as_ref() == Some(&last.region)
            });
        if !agrees {
            self.supersede(engine, cluster);
        }
    }

    pub(super) fn follow(&mut self, key: &str, text: Option<&str>) {
        self.0.follow(key, text);
    }

    pub(super) fn take_changes(&mut self) -> Vec<StateChange> {
        self.0.take_changes()
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::{Timestamp, Token};
    use pointsman_workflow::Fence;
    use serde_json::json;

    use super::*;

    #[test]
    fn adopting_keeps_only_a_promotion_that_the_databases_confirm() {
        let stored =
            json!({"execution": "move-7-abcd", "region": "us", "token": {"epoch": 2, "index": 8}});
        let record = |epoch, writer: &str| {
            let token = Token { epoch, index: 8 };
            let writer = Some(writer.to_owned());
            Ok(Some(Fence {
                token,
                by: String::new(),
                writer,
                since: Timestamp::UNIX_EPOCH,
            }))
        };

        for (other, kept) in [
            (Ok(None), true),
            (record(1, "eu"), true),
            (record(3, "eu"), false),
            (record(3, "us"), false),
            (Err("no answer".to_owned()), false),
        ] {
            let found = [record(2, "us"), other].map(|last_move| NodeFenceRecord {
                cluster: "db".to_owned(),
                region: String::new(),
                last_move,
            });
            let engine = Engine::new(1);
            let mut state = BTreeMap::from([(format!("{PROMOTIONS}db"), stored.clone())]);
            let mut history = History::read(&state);
            history.adopt(&engine, "db", &found);
            state.extend(
                history
                    .take_changes()
                    .into_iter()
                    .map(|(key, value)| (key, value.unwrap())),
            );
            assert_eq!(
                History::read(&state).last(&engine, "db").is_some(),
                kept,
                "{found:?}"
            );
        }
    }
}
