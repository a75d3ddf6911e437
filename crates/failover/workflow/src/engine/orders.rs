//! Checks and accepts operators' orders that may name a question.

use super::{Engine, Receipt, Refusal};
use crate::cause::{By, OrderVerb};
use crate::execution::Execution;
use crate::identity::Identity;
use crate::plan::Plan;
use crate::record::{ExecutionOrder, Record};
use crate::subject::Subject;
use crate::view::QuestionId;
use crate::{ExecutionId, Op};

impl Engine {
    /// Accepts an operator's order. The order takes effect once its record is durable.
    ///
    /// # Errors
    /// The reason why the order is refused.
    pub fn order(&mut self, of: Subject, what: OrderVerb, by: By) -> Result<Receipt, Refusal> {
        self.order_on(None, ExecutionOrder { of, what, by })
    }

    /// Like [`Engine::order`], but only if `question` is still open when the order is journaled.
    ///
    /// # Errors
    /// The reason why the order is refused.
    pub fn order_on(
        &mut self,
        question: Option<QuestionId>,
        order: ExecutionOrder,
    ) -> Result<Receipt, Refusal> {
        let order = self.check_order(question.as_ref(), order)?;
        let receipt = self.ask(Record::Order(order));
        self.questions
            .extend(question.map(|question| (receipt, question)));
        Ok(receipt)
    }

    /// The order as it would be journaled now. Changes nothing.
    ///
    /// # Errors
    /// The reason why the order would be refused.
    pub fn check_order(
        &self,
        question: Option<&QuestionId>,
        order: ExecutionOrder,
    ) -> Result<ExecutionOrder, Refusal> {
        if let Some(fault) = &self.fault {
            return Err(Refusal::Closed(fault.to_string()));
        }

        let of = self.asking(&order.of, order.what, question)?;
        let order = ExecutionOrder {
            of: self.meant(of, order.what)?,
            ..order
        };
        if question.is_none() || !self.awaits_retry(&order) {
            self.fits(&order)?;
        }

        Ok(order)
    }

    /// Whether an approval must wait for the end of an automatic retry. No release reads a journal
    /// that has it earlier.
    pub(super) fn awaits_retry(&self, order: &ExecutionOrder) -> bool {
        let Subject::Stage { execution, stage } = &order.of else {
            return false;
        };

        let execution = if order.what == OrderVerb::Approve && self.held.is_none() {
            self.open_execution(execution)
        } else {
            None
        };
        execution.is_some_and(|it| {
            it.position(stage)
                .is_some_and(|at| it.is_retrying(&it.stages[at]))
        })
    }

    /// Whether a queued request cannot be journaled yet.
    pub(super) fn is_early(&self, receipt: Receipt, record: &Record) -> bool {
        matches!(record, Record::Order(order) if self.questions.contains_key(&receipt) && self.awaits_retry(order))
    }

    /// Narrows the subject of an order to the stage that asks `question`.
    ///
    /// # Errors
    /// The question is not open, or the order cannot answer one.
    pub fn asking(
        &self,
        of: &Subject,
        what: OrderVerb,
        question: Option<&QuestionId>,
    ) -> Result<Subject, Refusal> {
        let Some(question) = question else {
            return Ok(of.clone());
        };
        match of {
            Subject::Execution(id) | Subject::Stage { execution: id, .. }
                if what.answers_a_question() =>
            {
                // `fits` refuses orders to other executions, and says how they have ended.
                let Some(execution) = self.open_execution(id) else {
                    return Ok(of.clone());
                };
                execution.asking(of, what, question).map_err(Refusal::Unfit)
            }
            _ => Err(Refusal::Unfit(
                "only `approve` and `decline` of a stage can name a question".to_owned(),
            )),
        }
    }

    /// How many persons must still approve a stage.
    pub fn missing_approvals(&self, of: &Subject) -> usize {
        let Subject::Stage { execution, stage } = of else {
            return 1;
        };

        let stage = self
            .open_execution(execution)
            .and_then(|it| Some(&it.stages[it.position(stage)?]));
        match stage.map(|stage| (&stage.plan.op, stage.approvers.len())) {
            Some((Op::Approval(approval), given)) => {
                (approval.persons as usize).saturating_sub(given)
            }
            _ => 1,
        }
    }

    /// Who has approved a stage so far; `None` unless several persons have to.
    pub fn joint_approvers(&self, id: &ExecutionId, stage: &str) -> Option<Vec<Identity>> {
        let execution = self.open_execution(id)?;
        execution.stages[execution.position(stage)?].joint_approvers()
    }

    /// The executions that lack an approval and would then dial a service, each with its plan.
    pub fn unapproved_dials<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = (&'a ExecutionId, &'a Plan)> {
        let found = self.executions.values().filter(move |execution| {
let ahead = || execution.main().filter(|stage| !stage.is_settled());
execution.ending.is_none()
            && ahead().any(|stage| execution.question(stage).is_some() || (matches!(stage.plan.op, Op::Approval(_)) && !stage.approved))
            && ahead().any(|stage| matches!(&stage.plan.op, Op::Dial(dial) if dial.services().any(|it| it == service)))
});
        found.map(|execution| (&execution.id, &execution.plan))
    }

    /// The starts and orders in the batch that the store is about to write.
    pub fn receipts_in_batch(&self) -> impl Iterator<Item = (Receipt, &Record)> {
        self.batch
            .iter()
            .flatten()
            .filter_map(|(receipt, _, record)| Some(((*receipt)?, record)))
    }

    /// The first execution after the journal index `after` that has this workflow and tag.
    pub fn started_after(&self, after: u64, workflow: &str, tag: &str) -> Option<ExecutionId> {
        let open = self
            .executions
            .range(after..)
            .map(|(number, execution)| (*number, &execution.id));
        let settled = self
            .settled
            .range(after..)
            .map(|(number, view)| (*number, &view.id));
        let found = open
            .chain(settled)
            .filter(|(number, id)| **id == ExecutionId::new(workflow, *number, tag));
        found
            .min_by_key(|(number, _)| *number)
            .map(|(_, id)| id.clone())
    }

    pub(super) fn open_execution(&self, id: &ExecutionId) -> Option<&Execution> {
        self.executions
            .get(&id.number()?)
            .filter(|execution| execution.id == *id)
    }
}
