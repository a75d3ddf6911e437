//! Whether a stage is needed: `when` of a workflow file.
//!
//! What depends on the move alone is decided when an execution is admitted ([`Condition::left_out`]). The rest
//! ([`Only`]) is decided when the stage's turn comes.

use pointsman_base::{Health, RegionId};
use pointsman_config::Config;
use serde::{Deserialize, Serialize};

use super::Ends;

/// When a stage is needed. Everything that is given must hold; an empty list is not given.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Condition {
    /// One of these regions is left.
    pub from: Vec<RegionId>,
    /// One of these regions is moved to.
    pub to: Vec<RegionId>,
    /// Which parameter has another value than the one that is asked for.
    pub parameter: Option<String>,
    /// What only the execution itself can tell.
    pub only: Only,
}

/// When a stage is needed, as far as only the execution itself can tell.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Only {
    /// The region that is left has one of these states when the execution begins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub health: Vec<Health>,
    /// One of the stages at these positions has failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<usize>,
    /// The execution is about to end in one of these ways.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ended: Vec<End>,
}

/// How an execution ends, for the stages under `finally`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// All stages are over, though some may have been skipped or owed.
    Succeeded,
    /// A stage has failed, and the rest was not done.
    Failed,
    /// An operator has cancelled it, or it has ended by itself.
    Cancelled,
}

impl End {
    /// The end as a file says it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

impl Condition {
    /// Why a move does without the stage; `None` if that is not decided by the move alone.
    pub fn left_out(&self, config: &Config, ends: Ends) -> Option<String> {
        let names = |regions: &[RegionId]| {
            let names: Vec<&str> = regions.iter().map(|region| &**config.regions.name(*region)).collect();
            names.join(" or ")
        };
        if !self.from.is_empty() && !self.from.contains(&ends.deactivate) {
            return Some(format!("only for a move from {}", names(&self.from)));
        }
        if !self.to.is_empty() && !self.to.contains(&ends.activate) {
            return Some(format!("only for a move to {}", names(&self.to)));
        }
        self.parameter.clone()
    }
}

impl Only {
    /// Whether there is nothing to decide.
    pub fn is_empty(&self) -> bool {
        self.health.is_empty() && self.failed.is_empty() && self.ended.is_empty()
    }

    /// Why the stage is not needed for a region that is left in this state.
    pub fn unless(&self, region: &str, health: Health) -> Option<String> {
        let wanted = self.health.is_empty() || self.health.contains(&health);
        (!wanted).then(|| format!("only if {region} is {}, and it is {health}", self.health_words()))
    }

    /// The condition in words, given the names of the stages.
    pub fn words(&self, stage: impl Fn(usize) -> String) -> String {
        let mut words = Vec::new();
        if !self.health.is_empty() {
            words.push(format!("the region that is left is {}", self.health_words()));
        }
        if !self.failed.is_empty() {
            let names: Vec<String> = self.failed.iter().map(|at| format!("`{}`", stage(*at))).collect();
            words.push(format!("{} has failed", names.join(" or ")));
        }
        if !self.ended.is_empty() {
            let ends: Vec<&str> = self.ended.iter().map(|end| end.word()).collect();
            words.push(format!("the execution has {}", ends.join(" or ")));
        }
        format!("only if {}", words.join(" and "))
    }

    fn health_words(&self) -> String {
        let words: Vec<&str> = self.health.iter().map(|health| health.word()).collect();
        words.join(" or ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_in_words() {
        let only = Only { failed: vec![0, 2], ended: vec![End::Failed, End::Cancelled], ..Only::default() };
        let words = only.words(|at| format!("s{at}"));
        assert_eq!(words, "only if `s0` or `s2` has failed and the execution has failed or cancelled");
        let only = Only { health: vec![Health::Unreachable], ..Only::default() };
        assert_eq!(only.unless("fra", Health::Unreachable), None);
        assert_eq!(
            only.unless("fra", Health::Healthy).unwrap(),
            "only if fra is unreachable, and it is healthy"
        );
    }
}
