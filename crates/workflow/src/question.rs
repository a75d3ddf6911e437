//! Identifies the question that a stage asks, so that an answer to an earlier question does not count for a later one.
//!
//! The ID is computed from the journal, so it is the same at every site and after a restart, and no record stores it.

use pointsman_base::{mix, stable_hash};

use super::cause::OrderVerb;
use super::execution::Execution;
use super::record::Subject;
use super::stage::{Phase, Stage};
use super::view::QuestionId;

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
            let facts = format!("{}\n{}\n{}\n{}", self.id, stage.plan.name, stage.questions, stage.asked);
            QuestionId(format!("{:012x}", mix(stable_hash(facts.as_bytes())) >> 16))
        })
    }

    /// The stage that asks this question now.
    ///
    /// # Errors
    /// No stage of `of` does. The message shows the current questions.
    pub fn asking(&self, of: &Subject, what: OrderVerb, question: &QuestionId) -> Result<Subject, String> {
        let is_meant =
            |stage: &&Stage| !matches!(of, Subject::Stage { stage: name, .. } if *name != stage.plan.name);
        let open = self.stages.iter().filter(|stage| self.concerns(stage) && self.question(stage).is_some());
        if let Some(stage) =
            open.clone().filter(is_meant).find(|it| self.question(it).as_ref() == Some(question))
        {
            return Ok(self.subject(stage));
        }
        let current: Vec<String> = open.map(|stage| self.describe_question(stage, what)).collect();
        let refused = format!("`{}` does not ask that question any more, so nothing was done", self.id);
        Err(match current.is_empty() {
            true => format!("{refused}; `pointsman workflow show {}` shows its state", self.id),
            false => format!("{refused}\n{}", current.join("\n")),
        })
    }

    fn describe_question(&self, stage: &Stage, what: OrderVerb) -> String {
        let (name, description) = (&stage.plan.name, &stage.description);
        let question = match stage.phase {
            Phase::Declined => format!("stage `{name}` was {description}\nits question: {}", stage.asked),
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
