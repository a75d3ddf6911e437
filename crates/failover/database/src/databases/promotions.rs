//! The last completed promotion of each cluster.
//!
//! The journal is the source, because it also has the promotions of sites that run an earlier
//! release. The stored copy outlasts the journal's oldest executions, and says whether the
//! promotion still describes the cluster.

use pointsman_database_types::{NodeFenceRecord, Promotion, PromotionJournal};
use serde::{Deserialize, Serialize};

use super::Databases;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PromotionRecord {
    #[serde(flatten)]
    promotion: Promotion,
    /// The writer has been moved since, without an execution that this state knows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    superseded: bool,
}

impl Databases {
    /// The last promotion of a cluster; `None` if there was none, or it is superseded.
    pub fn last_promotion<'a>(
        &'a self,
        journal: &'a dyn PromotionJournal,
        cluster: &str,
    ) -> Option<&'a Promotion> {
        if let Some(promotion) = self.unstored_promotion(journal, cluster) {
            return Some(promotion);
        }

        let record = self.promotions.get(cluster)?;
        (!record.superseded).then_some(&record.promotion)
    }

    /// The stored promotion of a cluster, even if it is superseded.
    pub fn stored_promotion(&self, cluster: &str) -> Option<&Promotion> {
        Some(&self.promotions.get(cluster)?.promotion)
    }

    fn unstored_promotion<'a>(
        &self,
        journal: &'a dyn PromotionJournal,
        cluster: &str,
    ) -> Option<&'a Promotion> {
        let last = journal.last_promotion(cluster)?;

        // A later attempt of the same stage may record its promotion again.
        let is_new = self.stored_promotion(cluster).is_none_or(|stored| {
            last.follows(stored)
                || (last.execution == stored.execution && last.token > stored.token)
        });
        is_new.then_some(last)
    }

    /// Stores the journal's last promotion of a cluster, if it is new.
    pub fn keep_promotion(&mut self, journal: &dyn PromotionJournal, cluster: &str) {
        if let Some(promotion) = self.unstored_promotion(journal, cluster).cloned() {
            let record = PromotionRecord {
                promotion,
                superseded: false,
            };
            self.promotions.set(cluster, Some(record));
        }
    }

    /// Stops using the last promotion of a cluster.
    pub fn supersede_promotion(&mut self, journal: &dyn PromotionJournal, cluster: &str) {
        if let Some(promotion) = self.last_promotion(journal, cluster).cloned() {
            let record = PromotionRecord {
                promotion,
                superseded: true,
            };
            self.promotions.set(cluster, Some(record));
            self.role_changes += 1;
        }
    }

    /// Keeps the last promotion of a cluster only if all servers answer and it is the newest record
    /// that they have.
    pub fn adopt_promotion(
        &mut self,
        journal: &dyn PromotionJournal,
        cluster: &str,
        found: &[NodeFenceRecord],
    ) {
        let own = found.iter().filter(|node| node.cluster == cluster);
        let records: Option<Vec<_>> = own.map(|node| node.last_move.as_ref().ok()).collect();
        let newest = records
            .into_iter()
            .flatten()
            .flatten()
            .max_by_key(|record| (record.token, &record.writer));

        let agrees = newest
            .zip(self.last_promotion(journal, cluster))
            .is_some_and(|(record, last)| {
                last.token == Some(record.token) && record.writer.as_ref() == Some(&last.region)
            });
        if !agrees {
            self.supersede_promotion(journal, cluster);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use pointsman_base::{Timestamp, Token};
    use pointsman_database_types::Fence;
    use pointsman_stored_state::PROMOTIONS;
    use serde_json::json;

    use super::*;

    struct EmptyJournal;

    impl PromotionJournal for EmptyJournal {
        fn last_promotion(&self, _cluster: &str) -> Option<&Promotion> {
            None
        }

        fn is_held(&self, _cluster: &str) -> bool {
            false
        }
    }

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
            let journal = EmptyJournal;
            let mut state = BTreeMap::from([(format!("{PROMOTIONS}db"), stored.clone())]);
            let mut databases = Databases::default();
            databases.reread(&state);
            databases.adopt_promotion(&journal, "db", &found);
            for (key, value) in databases.take_shared_changes() {
                state.insert(key, value.unwrap());
            }

            databases.reread(&state);
            assert_eq!(
                databases.last_promotion(&journal, "db").is_some(),
                kept,
                "{found:?}"
            );
        }
    }
}
