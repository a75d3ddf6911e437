//! Identifies the question that a stage asks, so that an answer to an earlier question does not
//! count for a later one.
//!
//! The ID is computed from the journal, so it is the same at every site and after a restart, and no
//! record stores it.
//!
//! The daemon retries a promotion whenever a crashing writer is back, which is more often than an
//! operator can read a question. So an approval outlasts such retries, as long as they find no
//! further hazard.

use pointsman_base::{mix, stable_hash};

use super::cause::{By, OrderVerb};
use super::execution::Execution;
use super::hazard::Approval;
use super::stage::{Phase, RetriedQuestion, Stage};
use super::view::QuestionId;
use crate::record::ExecutionOrder;
use crate::subject::Subject;

/// The maximum number of retried questions that can still be approved. The oldest ones are kept,
/// because notifications name them.
const RETRIED_QUESTIONS_MAX: usize = 64;

impl OrderVerb {
    /// Whether the order answers a question, and so can name it.
    pub fn answers_a_question(self) -> bool {
        matches!(self, Self::Approve | Self::Decline)
    }
}

impl Execution {
    /// The ID of a stage's question; `None` if the stage has none that can be answered.
    pub fn question_id(&self, stage: &Stage) -> Option<QuestionId> {
        if !stage.has_question() {
            return None;
        }

        // The hash includes the text, because a store that was restored repeats the numbers.
        let identity = format!(
            "{}\n{}\n{}\n{}",
            self.id, stage.plan.name, stage.question_count, stage.last_question
        );
        let hash = mix(stable_hash(identity.as_bytes()));
        Some(QuestionId(format!("{:012x}", hash >> 16)))
    }

    /// The value of [`Stage::retried_questions`] after this order. A retry by the daemon adds the
    /// current question, and any other order empties the list.
    pub fn retried_questions_after(
        &self,
        stage: &Stage,
        order: &ExecutionOrder,
    ) -> Vec<RetriedQuestion> {
        let is_automatic_retry =
            order.what == OrderVerb::Retry && order.by == By::daemon(&order.by.why);
        if !is_automatic_retry {
            return Vec::new();
        }

        let mut questions = stage.retried_questions.clone();
        if let Some(id) = self.question_id(stage)
            && let Some(hazards) = stage.hazards.clone()
        {
            questions.push(RetriedQuestion { id, hazards });
        }

        questions.truncate(RETRIED_QUESTIONS_MAX);
        questions
    }

    /// Whether a stage is in an automatic retry, after which it may ask again.
    pub fn is_retrying(&self, stage: &Stage) -> bool {
        matches!(stage.phase, Phase::Running { .. } | Phase::Backoff { .. })
            && !stage.retried_questions.is_empty()
            && !self.is_on_hold()
            && self.ending.is_none()
    }

    /// Whether a question from before an automatic retry can still be approved. It can if it named
    /// all hazards of the stage's latest question.
    fn may_approve_retried(&self, stage: &Stage, question: &QuestionId) -> bool {
        let retried = &stage.retried_questions;
        let Some(earlier) = retried.iter().find(|earlier| earlier.id == *question) else {
            return false;
        };
        let Some(hazards) = &stage.hazards else {
            return false;
        };
        if !self.is_retrying(stage) && !stage.is_asking() {
            return false;
        }

        hazards
            .iter()
            .all(|hazard| Approval::Hazards(&earlier.hazards).covers(hazard))
    }

    /// The stage that asks this question now. If `subject` names a stage, only that stage counts.
    ///
    /// # Errors
    /// No such stage asks the question. The refusal shows the current questions.
    pub fn stage_asking(
        &self,
        subject: &Subject,
        verb: OrderVerb,
        question: &QuestionId,
    ) -> Result<Subject, String> {
        let is_addressed = |stage: &Stage| match subject {
            Subject::Stage { stage: name, .. } => *name == stage.plan.name,
            Subject::Execution(_) | Subject::Obligation(_) => true,
        };

        for stage in self.stages_with_questions() {
            if is_addressed(stage) && self.question_id(stage).as_ref() == Some(question) {
                return Ok(self.stage_subject(stage));
            }
        }

        if verb == OrderVerb::Approve {
            for stage in &self.stages {
                if is_addressed(stage) && self.may_approve_retried(stage, question) {
                    return Ok(self.stage_subject(stage));
                }
            }
        }

        Err(self.describe_outdated_answer(verb))
    }

    fn stages_with_questions(&self) -> impl Iterator<Item = &Stage> {
        self.stages
            .iter()
            .filter(|stage| self.is_relevant(stage) && stage.has_question())
    }

    /// The refusal of an answer to a question that is no longer asked.
    fn describe_outdated_answer(&self, verb: OrderVerb) -> String {
        let refused = format!(
            "`{}` does not ask that question any more, so nothing was done",
            self.id
        );
        let current_questions: Vec<String> = self
            .stages_with_questions()
            .map(|stage| self.describe_question(stage, verb))
            .collect();

        if current_questions.is_empty() {
            format!(
                "{refused}; `pointsman workflow show {}` shows its state",
                self.id
            )
        } else {
            format!("{refused}\n{}", current_questions.join("\n"))
        }
    }

    /// A stage's current question and, if it can be answered with `verb`, the command for that.
    fn describe_question(&self, stage: &Stage, verb: OrderVerb) -> String {
        let name = &stage.plan.name;
        let description = &stage.description;
        let question = if stage.phase == Phase::Declined {
            format!(
                "stage `{name}` was {description}\nits question: {}",
                stage.last_question
            )
        } else {
            format!("stage `{name}` now asks: {description}")
        };

        if let Some(why) = &stage.obsolete_question {
            format!("{question} (Since then: {why})")
        } else if stage.check_order(verb).is_ok() {
            format!("{question}\nto {verb} it:\n  {}", self.command(verb, stage))
        } else {
            question
        }
    }
}
