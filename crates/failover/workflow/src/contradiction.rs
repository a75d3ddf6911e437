//! Finds stages that contradict the direction of a plan.
//!
//! A stage that names no region follows the move in either direction. A stage that names a region
//! acts on that region in both directions, which is wrong in one of them.

use pointsman_config::Config;

use super::agents::definition::{Conflict, PlanContext};
use super::{Op, Plan};

/// A stage that contradicts the direction of its plan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Contradiction {
    /// Position of the stage in the plan.
    pub stage: usize,
    /// What the stage does wrong, for operators.
    pub description: String,
    /// Whether the stage may lose data, or send clients to a region that cannot serve them.
    pub harms: bool,
}

impl Contradiction {
    /// The hint that fixes any contradiction.
    pub const HINT: &str =
        "remove the region from the stage, so that the stage follows the direction of the move";
}

impl Plan {
    /// Stages that work against the move: they promote the source region, demote the target region,
    /// or send clients or capacity to the source region.
    pub fn contradictions(&self, config: &Config) -> Vec<Contradiction> {
        let ops: Vec<&Op> = self.stages.iter().map(|stage| &stage.op).collect();

        let mut contradictions = Vec::new();
        for (position, stage) in self.stages.iter().enumerate() {
            let context = PlanContext {
                config,
                from: &self.deactivate,
                to: &self.activate,
                all: &ops,
                later: &ops[position + 1..],
            };
            if let Some(op) = stage.op.operation().directed()
                && let Some(Conflict { what, harms }) = op.conflict(&context)
            {
                contradictions.push(Contradiction {
                    stage: position,
                    description: format!("`{}` {what}", stage.name),
                    harms,
                });
            }
        }

        contradictions
    }
}
