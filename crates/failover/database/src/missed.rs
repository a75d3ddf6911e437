//! The promotions that a site has found in fence records, and that its copy of the shared state
//! lacks.

use std::collections::BTreeMap;

use pointsman_base::Token;
use pointsman_database_types::{Fence, NodeFenceRecord};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The promotions are stored locally, so that a restart does not bring the old answers back.
pub(crate) const KEY: &str = "missed-promotions";

/// By database, the newest promotion that this site's copy lacks.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MissedPromotions(BTreeMap<String, MissedPromotion>);

/// Promotions are ordered by their fencing tokens, so the greatest is the newest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct MissedPromotion {
    token: Token,
    /// The region that was promoted.
    pub writer: String,
}

impl MissedPromotions {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        state
            .get(KEY)
            .and_then(|value| Self::deserialize(value).ok())
            .unwrap_or_default()
    }

    /// Whether no promotion was missed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The newest missed promotion of a database.
    pub fn of(&self, cluster: &str) -> Option<&MissedPromotion> {
        self.0.get(cluster)
    }

    /// A copy that also has the promotions which these fence records show. `is_missed` says whether
    /// this site's copy of the shared state lacks the promotion of a cluster.
    #[must_use]
    pub fn with(
        &self,
        found: &[NodeFenceRecord],
        is_missed: impl Fn(&str, &Fence) -> bool,
    ) -> Self {
        let mut promotions = self.0.clone();
        for node in found {
            let Ok(Some(fence)) = &node.last_move else {
                continue;
            };
            let Some(writer) = &fence.writer else {
                continue;
            };

            let is_newest = promotions
                .get(&node.cluster)
                .is_none_or(|known| known.token < fence.token);
            if is_newest && is_missed(&node.cluster, fence) {
                let promotion = MissedPromotion {
                    token: fence.token,
                    writer: writer.clone(),
                };
                promotions.insert(node.cluster.clone(), promotion);
            }
        }

        Self(promotions)
    }
}
