//! Gives orders to a waiting execution in place of an operator, when observations justify them.
//!
//! ```text
//! observations ─► is the reason gone? ──yes──► was anything changed? ──no──► it ends automatically
//!                       │ no                           │ yes: it waits until that is undone,
//!                       ▼                              │ or an operator decides
//!     the old writer is reachable again, but its region is still lost ─► the stage is retried
//!     a harmless stage has run out of attempts, and the outage lasts  ─► the stage is retried
//! ```
//!
//! For an execution that a flip started, the reason is that flip. An execution that an operator
//! started reflects a decision at that moment: it ends when its question becomes obsolete, and it
//! gives way to a later outage. The operator can start it again if it is still needed.

mod early_end;
mod lasting_outage;
mod stage_orders;
mod writers;

use pointsman_base::Mono;

use crate::cause::OrderVerb;
use crate::command_lines::command;
use crate::execution::{AutomaticOrder, Execution};
use crate::record::{ExecutionOrder, Record};
use crate::seen::Seen;
use crate::stage::Stage;
use crate::subject::Subject;

pub(super) use self::writers::unmoved_writer_region;
use self::writers::{has_crashing_writer, returned_old_writer};

impl Execution {
    /// Compares the execution with what the daemon observes.
    pub fn observe(&mut self, seen: &Seen, now: Mono) {
        // A region that serves, or a primary that answers, is no reason to end the execution of a
        // return.
        if self.returned.is_some() {
            return;
        }

        for stage in &mut self.stages {
            stage.obsolete_question = why_question_is_obsolete(stage, seen);
        }

        if self.is_loss_certain(seen) {
            self.loss_certain_since.get_or_insert(now);
        } else {
            self.loss_certain_since = None;
        }

        if self.stages.iter().any(Stage::is_asking) {
            self.asking_since.get_or_insert(now);
        } else {
            self.asking_since = None;
        }

        self.idle_since.get_or_insert(now);
        self.stays_because = self.why_it_stays_open(seen, now);

        let automatic_order = self.choose_automatic_order(seen, now);
        if automatic_order != self.automatic_order {
            self.automatic_order = automatic_order;
            self.request_evaluation();
        }
    }

    /// The order that the observations justify. If they justify several, the first one wins.
    fn choose_automatic_order(&self, seen: &Seen, now: Mono) -> Option<AutomaticOrder> {
        if let Some(order) = self.recheck_unresolved_promotion(seen) {
            return Some(order);
        }
        if self.ending.is_some() {
            return self.resolve_ineffective_stage(seen, now);
        }
        if !self.waits_for_operator() {
            return None;
        }

        self.cancel_if_unneeded(seen, now)
            .or_else(|| self.confirm_certain_loss(seen, now))
            .or_else(|| self.retry_with_returned_writer(seen, now))
            .or_else(|| self.retry_after_manual_promotion(seen))
            .or_else(|| self.retry_during_outage(seen, now))
    }

    /// The record of `automatic_order`, if the execution still accepts that order.
    pub fn automatic_order_record(&self) -> Option<Record> {
        let order_stage = |position: usize, verb, why| {
            self.daemon_order_record(self.stage_subject(&self.stages[position]), verb, why)
        };

        match self.automatic_order.as_ref()? {
            AutomaticOrder::Cancel { why } => {
                self.daemon_order_record(self.subject(), OrderVerb::Cancel, why)
            }
            AutomaticOrder::Retry { stage, why } => order_stage(*stage, OrderVerb::Retry, why),
            AutomaticOrder::ConfirmLoss { stage, why } => {
                order_stage(*stage, OrderVerb::Approve, why)
            }
            AutomaticOrder::ResolveNotApplied { stage, why } => {
                order_stage(*stage, OrderVerb::NotApplied, why)
            }
        }
    }

    /// Refuses the approval of an obsolete question, and orders that one person may not give alone.
    /// This is checked before an order is journaled, and never on replay.
    pub fn check_new_order(&self, order: &ExecutionOrder) -> Result<(), String> {
        let Subject::Stage { stage: name, .. } = &order.of else {
            return Ok(());
        };
        let Some(stage) = self.stage(name) else {
            return Ok(());
        };

        stage.check_enough_approvers(order.what, &order.by)?;

        if order.what == OrderVerb::Approve
            && let Some(why) = &stage.obsolete_question
        {
            return Err(format!(
                "{why}, so there is nothing to approve any more; to continue without an approval: \
                 {}",
                command(OrderVerb::Retry, &self.id.0, None)
            ));
        }

        Ok(())
    }
}

/// A question about continuing without the old writer is obsolete once that writer is back, unless
/// the writer is in a crash loop.
fn why_question_is_obsolete(stage: &Stage, seen: &Seen) -> Option<String> {
    if has_crashing_writer(stage, seen) {
        return None;
    }
    Some(returned_old_writer(stage, seen)?.description)
}
