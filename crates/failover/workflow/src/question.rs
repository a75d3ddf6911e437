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
use super::stage::{Phase, Retried, Stage};
use super::view::QuestionId;
use crate::record::ExecutionOrder;
use crate::subject::Subject;

/// Maximum number of retried questions that can still be approved. The first ones stay, because
/// notifications name them.
const RETRIED_MAX: usize = 64;

impl OrderVerb {
    /// Whether the order answers a question, and so can name it.
    pub fn answers_a_question(self) -> bool {
        matches!(self, Self::Approve | Self::Decline)
    }
}

impl Execution {
    /// The question of a stage; `None` if the stage has none that can be answered.
    pub fn question(&self, stage: &Stage) -> Option<QuestionId> {
        matches!(stage.phase, Phase::Asking { .. } | Phase::Declined).then(|| {
            // The text counts too, because a store that is restored repeats the numbers.
            let facts = format!(
                "{}\n{}\n{}\n{}",
                self.id, stage.plan.name, stage.questions, stage.asked
            );
            QuestionId(format!("{:012x}", mix(stable_hash(facts.as_bytes())) >> 16))
        })
    }

    /// The value of [`Stage::retried`] after this order.
    pub fn retried_after(&self, stage: &Stage, order: &ExecutionOrder) -> Vec<Retried> {
        if order.what != OrderVerb::Retry || order.by != By::daemon(&order.by.why) {
            return Vec::new();
        }

        let last = self
            .question(stage)
            .zip(stage.hazards.clone())
            .map(|(id, hazards)| Retried { id, hazards });
        stage
            .retried
            .iter()
            .cloned()
            .chain(last)
            .take(RETRIED_MAX)
            .collect()
    }

    /// Whether a stage is in an automatic retry, after which it may ask again.
    pub fn is_retrying(&self, stage: &Stage) -> bool {
        let is_calling = matches!(stage.phase, Phase::Running { .. } | Phase::Backoff { .. });
        is_calling && !stage.retried.is_empty() && !self.held() && self.ending.is_none()
    }

    /// Whether the approval of an earlier question covers all that the stage has asked since.
    fn repeats(&self, stage: &Stage, question: &QuestionId) -> bool {
        let earlier = stage.retried.iter().find(|it| it.id == *question);
        let Some((earlier, hazards)) = earlier.zip(stage.hazards.as_ref()) else {
            return false;
        };
        (self.is_retrying(stage) || matches!(stage.phase, Phase::Asking { .. }))
            && hazards
                .iter()
                .all(|hazard| Approval::Hazards(&earlier.hazards).covers(hazard))
    }

    /// The stage that asks this question now.
    ///
    /// # Errors
    /// No stage of `of` does. The message shows the current questions.
    pub fn asking(
        &self,
        of: &Subject,
        what: OrderVerb,
        question: &QuestionId,
    ) -> Result<Subject, String> {
        let is_meant = |stage: &&Stage| !matches!(of, Subject::Stage { stage: name, .. } if *name != stage.plan.name);
        let open = self
            .stages
            .iter()
            .filter(|stage| self.concerns(stage) && self.question(stage).is_some());
        if let Some(stage) = open
            .clone()
            .filter(is_meant)
            .find(|it| self.question(it).as_ref() == Some(question))
        {
            return Ok(self.subject(stage));
        }

        if what == OrderVerb::Approve
            && let Some(stage) = self
                .stages
                .iter()
                .filter(is_meant)
                .find(|it| self.repeats(it, question))
        {
            return Ok(self.subject(stage));
        }

        let current: Vec<String> = open
            .map(|stage| self.describe_question(stage, what))
            .collect();
        let refused = format!(
            "`{}` does not ask that question any more, so nothing was done",
            self.id
        );
        Err(if current.is_empty() {
            format!(
                "{refused}; `pointsman workflow show {}` shows its state",
                self.id
            )
        } else {
            format!("{refused}\n{}", current.join("\n"))
        })
    }

    fn describe_question(&self, stage: &Stage, what: OrderVerb) -> String {
        let name = &stage.plan.name;
        let description = &stage.description;
        let question = match stage.phase {
            Phase::Declined => format!(
                "stage `{name}` was {description}\nits question: {}",
                stage.asked
            ),
            _ => format!("stage `{name}` now asks: {description}"),
        };

        match &stage.obsolete_question {
            Some(why) => format!("{question} (Since then: {why})"),
            None if stage.may(what).is_ok() => {
                format!("{question}\nto {what} it:\n  {}", self.command(what, stage))
            }
            None => question,
        }
    }
}
