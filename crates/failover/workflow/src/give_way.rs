//! Ends an execution that is in the way of a failover, or that a later promotion has outdated.

use super::Outcome;
use super::cause::{By, OrderVerb};
use super::execution::Execution;
use super::stage::{Phase, Stage};
use crate::record::{Answer, ExecutionOrder, Record, Then};
use crate::returned_writer::GivingWay;
use crate::subject::Subject;

impl Execution {
    /// Makes the execution end as soon as it can.
    pub fn give_way(&mut self, giving_way: GivingWay) {
        if self.giving_way.as_ref() != Some(&giving_way) {
            self.giving_way = Some(giving_way);
            self.evaluate_at = Default::default();
        }
    }

    /// The next record that brings an execution that gives way closer to its end.
    pub fn giving_way_record(&self) -> Option<Record> {
        let GivingWay { why, awaits_calls } = self.giving_way.as_ref()?;
        let order = |of: Subject, what| {
            self.may(&of, what).is_ok().then(|| {
                Record::Order(ExecutionOrder {
                    of,
                    what,
                    by: By::daemon(why),
                })
            })
        };

        let give_up = |stage: &Stage| {
            let intent = match stage.phase {
                _ if stage.request.is_sent() => return None,
                _ if *awaits_calls && !stage.plan.op.operation().is_harmless() => return None,
                Phase::Running { intent } => intent.index,
                Phase::Uncertain { apply, .. }
                | Phase::Checking { apply, .. }
                | Phase::Unresolved { apply } => apply,
                _ => return None,
            };

            let outcome = Outcome::Unknown {
                reason: "its answer is no longer awaited".to_owned(),
                shut: None,
            };
            let then = Then::Fail {
                why: format!("given up, and may still take effect: {why}"),
            };
            Some(Record::Answer(Box::new(Answer {
                of: self.subject(stage),
                intent,
                outcome,
                then,
                lost: false,
            })))
        };

        let mut active = self
            .stages
            .iter()
            .filter(|stage| self.is_in_active_part(stage));
        order(Subject::Execution(self.id.clone()), OrderVerb::Cancel)
            .or_else(|| self.stages.iter().find_map(give_up))
            .or_else(|| active.find_map(|stage| order(self.subject(stage), OrderVerb::Skip)))
    }
}
