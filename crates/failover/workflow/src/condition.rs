//! The condition under which a stage runs: `when` in a workflow file.
//!
//! The part that depends only on the move is evaluated when an execution is admitted
//! ([`Condition::left_out`]). The rest ([`Only`]) is evaluated when the stage is about to start.

use pointsman_base::{Health, RegionId};
use pointsman_config::Config;
use serde::{Deserialize, Serialize};

use super::Direction;

/// The condition under which a stage runs. All parts must hold; an empty list always holds.
///
/// The `Debug` output is part of the workflow's hash, so the field names and the text of
/// `parameter` must not change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Condition {
    /// The source region is one of these.
    pub from: Vec<RegionId>,
    /// The target region is one of these.
    pub to: Vec<RegionId>,
    /// Describes a parameter whose value differs from the required value.
    pub parameter: Option<String>,
    /// The part that is evaluated during the execution.
    pub only: Only,
}

/// The part of a condition that is evaluated during the execution.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Only {
    /// The source region has one of these states when the execution begins.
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
    /// All stages have ended, though some may have been skipped or deferred.
    Succeeded,
    /// A stage failed, and the remaining stages did not run.
    Failed,
    /// An operator or the daemon cancelled the execution.
    Cancelled,
}

impl End {
    /// The name as it is written in a workflow file.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

impl Condition {
    /// Why this move skips the stage; `None` if the move alone does not rule the stage out.
    pub fn left_out(&self, config: &Config, direction: Direction) -> Option<String> {
        let names = |regions: &[RegionId]| {
            let names: Vec<&str> = regions
                .iter()
                .map(|region| &**config.regions.name(*region))
                .collect();
            names.join(" or ")
        };

        if !self.from.is_empty() && !self.from.contains(&direction.deactivate) {
            return Some(format!("only for a move from {}", names(&self.from)));
        }
        if !self.to.is_empty() && !self.to.contains(&direction.activate) {
            return Some(format!("only for a move to {}", names(&self.to)));
        }

        self.parameter.clone()
    }
}

impl Only {
    /// Whether the condition is empty, and so always holds.
    pub fn is_empty(&self) -> bool {
        self.health.is_empty() && self.failed.is_empty() && self.ended.is_empty()
    }

    /// Why the stage is skipped if the source region has this health; `None` if the stage runs.
    pub fn unless(&self, region: &str, health: Health) -> Option<String> {
        if self.health.is_empty() || self.health.contains(&health) {
            return None;
        }

        let required = self.describe_health();
        Some(format!(
            "only if {region} is {required}, and it is {health}"
        ))
    }

    /// Describes the condition. `stage_name` returns the name of the stage at a position.
    pub fn describe(&self, stage_name: impl Fn(usize) -> String) -> String {
        let mut clauses = Vec::new();
        if !self.health.is_empty() {
            clauses.push(format!(
                "the region that is left is {}",
                self.describe_health()
            ));
        }

        if !self.failed.is_empty() {
            let names: Vec<String> = self
                .failed
                .iter()
                .map(|position| format!("`{}`", stage_name(*position)))
                .collect();
            clauses.push(format!("{} has failed", names.join(" or ")));
        }

        if !self.ended.is_empty() {
            let ends: Vec<&str> = self.ended.iter().map(|end| end.as_str()).collect();
            clauses.push(format!("the execution has {}", ends.join(" or ")));
        }

        format!("only if {}", clauses.join(" and "))
    }

    fn describe_health(&self) -> String {
        let states: Vec<&str> = self.health.iter().map(|health| health.as_str()).collect();
        states.join(" or ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_a_condition() {
        let only = Only {
            failed: vec![0, 2],
            ended: vec![End::Failed, End::Cancelled],
            ..Only::default()
        };
        let description = only.describe(|at| format!("s{at}"));
        assert_eq!(
            description,
            "only if `s0` or `s2` has failed and the execution has failed or cancelled"
        );
        let only = Only {
            health: vec![Health::Unreachable],
            ..Only::default()
        };
        assert_eq!(only.unless("fra", Health::Unreachable), None);
        assert_eq!(
            only.unless("fra", Health::Healthy).unwrap(),
            "only if fra is unreachable, and it is healthy"
        );
    }
}
