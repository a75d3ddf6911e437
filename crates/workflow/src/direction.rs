//! Finds stages that contradict the direction of a plan.
//!
//! A stage that names no region follows the move in either direction. A stage that names a region acts on that region
//! in both directions, which is wrong in one of them.

use pointsman_config::{Config, SwitchedBy};

use super::{DatabaseRole, Op, Plan};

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

/// A capacity stage below this percentage does not make room for another region's clients.
const ROOM_PERCENT: u32 = 100;

impl Plan {
    /// Stages that work against the move: they promote the source region, demote the target region, or send clients or
    /// capacity to the source region.
    pub fn contradictions(&self, config: &Config) -> Vec<Contradiction> {
        let (from, to) = (self.deactivate.as_str(), self.activate.as_str());
        let makes_room = |region: &str| {
            let ops = self.stages.iter().map(|stage| &stage.op);
            ops.into_iter().any(|op| matches!(op, Op::Capacity(op) if op.region == region))
        };
        let each = self.stages.iter().enumerate().filter_map(|(position, stage)| {
            let (what, harms) = match stage.op.inner() {
                Op::Database(op) if op.role == DatabaseRole::Writer && op.region == from => (
                    format!("makes {from} the writer of `{}`, but {from} is the source region", op.cluster),
                    true,
                ),
                Op::Database(op) if op.role == DatabaseRole::Reader && op.region == to => {
                    (format!("makes {to} a reader of `{}`, but {to} is the target region", op.cluster), true)
                }
                Op::Dial(op) => {
                    let share = |region: &str| op.shares.get(region).copied().unwrap_or_default();
                    let later = self.stages[position + 1..].iter();
                    let is_last = !later.into_iter().any(
                        |later| matches!(&later.op, Op::Dial(later) if later.services().eq(op.services())),
                    );
                    if share(from) == 0 || share(to) > 0 || !is_last {
                        return None;
                    }
                    let mut services = op.services().filter_map(|service| config.services.id(service));
                    let harms = services.any(|id| config.services[id].switched_by == SwitchedBy::Workflow);
                    let names: Vec<&str> = op.services().collect();
                    let names = names.join("`, `");
                    (
                        format!("sends the clients of `{names}` to {from}, but {from} is the source region"),
                        harms,
                    )
                }
                Op::Capacity(op) if op.region == from && op.percent >= ROOM_PERCENT && !makes_room(to) => {
                    (format!("adds capacity in {from}, but {from} is the source region"), false)
                }
                _ => return None,
            };
            Some(Contradiction { stage: position, description: format!("`{}` {what}", stage.name), harms })
        });
        each.collect()
    }
}
