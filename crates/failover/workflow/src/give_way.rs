//! Ends an execution that is in the way of a failover, or that a later promotion has outdated.

use super::Outcome;
use super::cause::OrderVerb;
use super::execution::Execution;
use super::stage::Stage;
use crate::record::{Answer, Record, Then};
use crate::returned_writer::GivingWay;

impl Execution {
    /// Makes the execution end as soon as it can.
    pub fn give_way(&mut self, giving_way: GivingWay) {
        if self.giving_way.as_ref() != Some(&giving_way) {
            self.giving_way = Some(giving_way);
            self.request_evaluation();
        }
    }

    /// The next record that brings an execution that gives way closer to its end. The execution is
    /// cancelled first, then its open attempts are given up, and then the remaining stages are
    /// skipped.
    pub fn giving_way_record(&self) -> Option<Record> {
        let giving_way = self.giving_way.as_ref()?;
        let why = &giving_way.why;

        if let Some(cancel) = self.daemon_order_record(self.subject(), OrderVerb::Cancel, why) {
            return Some(cancel);
        }

        for stage in &self.stages {
            if let Some(answer) = self.give_up_attempt(stage, giving_way) {
                return Some(answer);
            }
        }

        self.stages
            .iter()
            .filter(|stage| self.is_in_active_part(stage))
            .find_map(|stage| {
                self.daemon_order_record(self.stage_subject(stage), OrderVerb::Skip, why)
            })
    }

    /// The record that fails a stage without waiting for its open attempt; `None` if the stage has
    /// no open attempt, or if the attempt must be awaited.
    fn give_up_attempt(&self, stage: &Stage, giving_way: &GivingWay) -> Option<Record> {
        let GivingWay { why, awaits_calls } = giving_way;

        // A provider's promotion cannot be withdrawn.
        if stage.request.is_sent() {
            return None;
        }
        if *awaits_calls && !stage.plan.op.operation().is_harmless() {
            return None;
        }

        let intent = stage.open_attempt()?;
        Some(Record::Answer(Box::new(Answer {
            of: self.stage_subject(stage),
            intent,
            outcome: Outcome::Unknown {
                reason: "its answer is no longer awaited".to_owned(),
                shut: None,
            },
            then: Then::Fail {
                why: format!("given up, and may still take effect: {why}"),
            },
            lost: false,
        })))
    }
}
