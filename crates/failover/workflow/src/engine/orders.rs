//! Checks and accepts operators' orders, and answers queries about approvals.

use super::{Engine, Receipt, Refusal};
use crate::cause::{By, OrderVerb};
use crate::execution::Execution;
use crate::identity::Identity;
use crate::plan::Plan;
use crate::record::{ExecutionOrder, Record};
use crate::stage::Stage;
use crate::subject::Subject;
use crate::view::QuestionId;
use crate::{ExecutionId, Op};

impl Engine {
    /// Accepts an operator's order. The order takes effect once its record is durable.
    ///
    /// # Errors
    /// The reason why the order is refused.
    pub fn order(&mut self, subject: Subject, verb: OrderVerb, by: By) -> Result<Receipt, Refusal> {
        let order = ExecutionOrder {
            of: subject,
            what: verb,
            by,
        };
        self.order_for_question(None, order)
    }

    /// Like [`Engine::order`], but only if `question` is still open when the order is journaled.
    ///
    /// # Errors
    /// The reason why the order is refused.
    pub fn order_for_question(
        &mut self,
        question: Option<QuestionId>,
        order: ExecutionOrder,
    ) -> Result<Receipt, Refusal> {
        let order = self.check_order(question.as_ref(), order)?;

        let receipt = self.queue_request(Record::Order(order));
        if let Some(question) = question {
            self.answered_questions.insert(receipt, question);
        }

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

        let subject = self.subject_of_question(&order.of, order.what, question)?;
        let order = ExecutionOrder {
            of: self.resolve_implied_stage(subject, order.what)?,
            ..order
        };

        // An approval that waits for a retry is checked when it leaves the queue.
        let is_postponed = question.is_some() && self.awaits_retry(&order);
        if !is_postponed {
            self.check_against_state(&order)?;
        }

        Ok(order)
    }

    /// Resolves an order that names only the execution to the single stage that it can apply to.
    fn resolve_implied_stage(&self, subject: Subject, verb: OrderVerb) -> Result<Subject, Refusal> {
        if verb.is_for_a_stage()
            && let Subject::Execution(id) = &subject
            && let Some(execution) = self.open_execution(id)
        {
            return execution
                .implied_stage(verb)
                .map_err(Refusal::NotApplicable);
        }

        Ok(subject)
    }

    /// Checks that the subject of an order exists, and accepts the order in its current state.
    pub(super) fn check_against_state(&self, order: &ExecutionOrder) -> Result<(), Refusal> {
        match &order.of {
            Subject::Obligation(id) => {
                let Some(obligation) = self.obligations.get(id) else {
                    return Err(Refusal::NoSuchObligation(*id));
                };
                obligation
                    .check_order(order.what)
                    .map_err(Refusal::NotApplicable)
            }
            Subject::Execution(id) | Subject::Stage { execution: id, .. } => {
                let Some(execution) = self.open_execution(id) else {
                    return Err(match self.ended_execution(id) {
                        Some(view) => Refusal::Over(view.describe_end()),
                        None => Refusal::NoSuchExecution(id.to_string()),
                    });
                };

                execution
                    .check_order(&order.of, order.what)
                    .map_err(Refusal::NotApplicable)?;
                execution
                    .check_new_order(order)
                    .map_err(Refusal::NotApplicable)
            }
        }
    }

    /// Whether an order is an approval that must wait until an automatic retry has ended. Every
    /// release refuses a journal in which a stage is approved while it does not ask.
    fn awaits_retry(&self, order: &ExecutionOrder) -> bool {
        if order.what == OrderVerb::Approve
            && self.blocker.is_none()
            && let Subject::Stage { execution, stage } = &order.of
            && let Some(execution) = self.open_execution(execution)
            && let Some(stage) = execution.stage(stage)
        {
            return execution.is_retrying(stage);
        }

        false
    }

    /// Whether a queued request must stay queued, because it approves a question whose stage is
    /// being retried.
    pub(super) fn is_postponed(&self, receipt: Receipt, record: &Record) -> bool {
        let Record::Order(order) = record else {
            return false;
        };
        self.answered_questions.contains_key(&receipt) && self.awaits_retry(order)
    }

    /// Narrows the subject of an order to the stage that asks `question`.
    ///
    /// # Errors
    /// The question is not open, or the order cannot answer one.
    pub fn subject_of_question(
        &self,
        subject: &Subject,
        verb: OrderVerb,
        question: Option<&QuestionId>,
    ) -> Result<Subject, Refusal> {
        let Some(question) = question else {
            return Ok(subject.clone());
        };

        let id = match subject {
            Subject::Execution(id) | Subject::Stage { execution: id, .. }
                if verb.answers_a_question() =>
            {
                id
            }
            _ => {
                return Err(Refusal::NotApplicable(
                    "only `approve` and `decline` of a stage can name a question".to_owned(),
                ));
            }
        };

        // `check_against_state` refuses an order to an execution that is not open, and says how
        // that execution has ended.
        let Some(execution) = self.open_execution(id) else {
            return Ok(subject.clone());
        };

        execution
            .stage_asking(subject, verb, question)
            .map_err(Refusal::NotApplicable)
    }

    /// How many persons must still approve a stage. Only an approval stage can need more than one.
    pub fn missing_approvals(&self, subject: &Subject) -> usize {
        let Subject::Stage { execution, stage } = subject else {
            return 1;
        };

        self.open_stage(execution, stage)
            .and_then(Stage::missing_approvals)
            .unwrap_or(1)
    }

    /// Who has approved a stage so far; `None` unless several persons have to.
    pub fn joint_approvers(&self, id: &ExecutionId, stage: &str) -> Option<Vec<Identity>> {
        self.open_stage(id, stage)?.joint_approvers()
    }

    /// A stage of an open execution.
    fn open_stage(&self, id: &ExecutionId, name: &str) -> Option<&Stage> {
        self.open_execution(id)?.stage(name)
    }

    /// The executions that lack an approval and would then dial a service, each with its plan.
    pub fn unapproved_dials<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = (&'a ExecutionId, &'a Plan)> {
        self.executions
            .values()
            .filter(move |execution| {
                execution.ending.is_none()
                    && lacks_approval(execution)
                    && has_yet_to_dial(execution, service)
            })
            .map(|execution| (&execution.id, &execution.plan))
    }

    /// The starts and orders in the batch that the store is about to write.
    pub fn receipts_in_batch(&self) -> impl Iterator<Item = (Receipt, &Record)> {
        self.batch
            .iter()
            .flatten()
            .filter_map(|batched| Some((batched.receipt?, &batched.record)))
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

        let (_, id) = open
            .chain(settled)
            .filter(|(number, id)| **id == ExecutionId::new(workflow, *number, tag))
            .min_by_key(|(number, _)| *number)?;
        Some(id.clone())
    }
}

/// Whether a main stage asks a question now, or is an approval stage that will ask one.
fn lacks_approval(execution: &Execution) -> bool {
    execution
        .unsettled_main_stages()
        .any(|stage| stage.has_question() || (stage.is_approval() && !stage.approved))
}

fn has_yet_to_dial(execution: &Execution, service: &str) -> bool {
    execution
        .unsettled_main_stages()
        .any(|stage| match &stage.plan.op {
            Op::Dial(dial) => dial.services().any(|dialled| dialled == service),
            _ => false,
        })
}
