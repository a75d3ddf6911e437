//! The status of an object, as a cluster stores it.

use serde::{Deserialize, Serialize};

pub(crate) const ACCEPTED: &str = "Accepted";

/// Every field is always written, because a merge patch keeps those that it lacks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Status {
    pub observed_generation: i64,
    pub regions: String,
    pub addresses: String,
    pub why: String,
    pub served: String,
    pub conditions: Vec<Condition>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Condition {
    pub r#type: String,
    pub status: String,
    pub reason: String,
    pub message: String,
    pub observed_generation: i64,
    pub last_transition_time: String,
}

impl Status {
    pub fn accepted(&self) -> Option<&Condition> {
        self.conditions
            .iter()
            .find(|condition| condition.r#type == ACCEPTED)
    }
}
