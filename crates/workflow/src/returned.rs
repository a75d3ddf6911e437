//! Executions that the return of a replaced writer has started, and how they give way to a failover.
//!
//! ```text
//!  a failover needs its cluster ──┐
//!                                 ├─► cancel ─► give up its open calls ─► skip `finally` ─► over
//!  a later promotion completes ───┘
//! ```
//! Such an execution moves neither a writer nor clients, so it can end at any point. It uses only records that earlier
//! releases know.

use serde::{Deserialize, Serialize};

use super::cause::{By, OrderVerb};
use super::execution::Execution;
use super::record::{Answer, Order, Record, Subject, Then};
use super::stage::{Phase, Stage};
use super::{DatabaseRole, Mark, Op, Outcome, Plan, PlannedStage};

/// The return of a region whose writer a promotion has replaced.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Return {
    /// Name of the database.
    pub cluster: String,
    /// The region that returned.
    pub region: String,
    /// Number of the execution that made the cluster's last promotion. A workflow starts once for each number.
    pub promotion: u64,
}

impl Return {
    /// The mark that keeps a workflow from starting again for this return. It names the cluster too, which sets it
    /// apart from the marks of the region's flips.
    pub fn mark(&self, workflow: &str) -> Mark {
        let region = format!("{}/{}", self.region, self.cluster);
        Mark { workflow: workflow.to_owned(), region, generation: self.promotion }
    }
}

impl Plan {
    /// The first stage that moves a writer or clients. A fence in the target region moves nothing.
    pub fn moving_stage(&self) -> Option<&PlannedStage> {
        self.all_stages().find(|stage| match stage.op.inner() {
            Op::Database(op) if op.role == DatabaseRole::Reader => op.region != self.activate,
            Op::Database(op) => op.role == DatabaseRole::Writer,
            Op::Bootstrap(_) | Op::Dial(_) | Op::Update(_) => true,
            _ => false,
        })
    }
}

/// Why the execution of a return must end now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct GivingWay {
    pub why: String,
    /// The failover moves to the region that returned, so it must not start while a call may still change that region.
    pub awaits_calls: bool,
}

impl Execution {
    /// Makes the execution end as soon as it can, if a return has started it.
    pub fn give_way(&mut self, giving_way: GivingWay) {
        if self.returned.is_some() && self.giving_way.as_ref() != Some(&giving_way) {
            self.giving_way = Some(giving_way);
            self.evaluate_at = Default::default();
        }
    }

    /// The next record that brings an execution that gives way closer to its end.
    pub fn giving_way_record(&self) -> Option<Record> {
        let GivingWay { why, awaits_calls } = self.giving_way.as_ref()?;
        let order = |of: Subject, what| {
            self.may(&of, what).is_ok().then(|| Record::Order(Order { of, what, by: By::daemon(why) }))
        };
        let give_up = |stage: &Stage| {
            let intent = match stage.phase {
                _ if *awaits_calls && !changes_no_server(&stage.plan.op) => return None,
                Phase::Running { intent } => intent.index,
                Phase::Uncertain { apply, .. }
                | Phase::Checking { apply, .. }
                | Phase::Unresolved { apply } => apply,
                _ => return None,
            };
            let outcome =
                Outcome::Unknown { reason: "its answer is no longer awaited".to_owned(), shut: None };
            let then = Then::Fail { why: format!("given up, and may still take effect: {why}") };
            Some(Record::Answer(Box::new(Answer {
                of: self.subject(stage),
                intent,
                outcome,
                then,
                lost: false,
            })))
        };
        let mut active = self.stages.iter().filter(|stage| self.is_in_active_part(stage));
        order(Subject::Execution(self.id.clone()), OrderVerb::Cancel)
            .or_else(|| self.stages.iter().find_map(give_up))
            .or_else(|| active.find_map(|stage| order(self.subject(stage), OrderVerb::Skip)))
    }
}

fn changes_no_server(op: &Op) -> bool {
    matches!(op.inner(), Op::Approval(_) | Op::Capacity(_) | Op::Notify(_) | Op::Wait(_))
}
