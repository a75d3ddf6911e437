//! Builds the views of executions and obligations from the state of the engine.

use pointsman_base::{Mono, Now, Timestamp};

use super::cause::OrderVerb;
use super::execution::{Ending, Execution, Hold};
use super::headline::headline;
use super::obligation::Obligation;
use super::seen::Seen;
use super::stage::{Part, Phase, Stage};
use super::view::{Decision, ExecutionView, ObligationView, QuestionId, StageView, State};
use crate::command_lines::{command, command_for_question};

impl Execution {
    /// The view of an open execution. `blocker` says why the engine allows it no new work.
    pub fn current_view(&self, now: Now, blocker: Option<&str>) -> ExecutionView {
        self.view(Some(now), blocker)
    }

    /// The view of an execution that is over, which the journal keeps.
    pub fn final_view(&self) -> ExecutionView {
        self.view(None, None)
    }

    fn view(&self, now: Option<Now>, blocker: Option<&str>) -> ExecutionView {
        let (state, why) = self.state_and_reason(blocker);
        let stages = self
            .shown_stages()
            .map(|stage| self.stage_view(stage, now))
            .collect();

        let mut view = ExecutionView {
            id: self.id.clone(),
            workflow: self.plan.workflow.clone(),
            hash: self.plan.hash.clone(),
            owner: None,
            cause: self.cause.clone(),
            activate: self.plan.activate.clone(),
            deactivate: self.plan.deactivate.clone(),
            state,
            headline: String::new(),
            why,
            strands: None,
            stays_because: None,
            decisions: Vec::new(),
            started: self.started,
            ended: None,
            stages,
            moves: self.moves(),
            drill: self.plan.drill.clone(),
            losses: Vec::new(),
            incident: self.plan.incident.clone(),
            turns: self.turns.clone(),
        };
        if !state.is_over() {
            view.stays_because.clone_from(&self.stays_because);
            view.decisions = self.decisions();
        }

        view.headline = headline(&view, &Seen::default());
        view
    }

    fn state_and_reason(&self, blocker: Option<&str>) -> (State, Option<String>) {
        let is_over = self.is_over();

        match &self.ending {
            Some(Ending::Failed { stage, why, .. }) => {
                let state = if is_over {
                    State::Failed
                } else {
                    State::Failing
                };
                let reason = format!("stage `{stage}` failed: {why}{}", self.describe_rollback());
                (state, Some(reason))
            }
            Some(Ending::Cancelled(by)) if is_over => (State::Cancelled, Some(by.to_string())),
            Some(Ending::Cancelled(by)) => (State::Cancelling, Some(by.to_string())),
            None if is_over => {
                let exceptions: Vec<_> = self.exceptions().map(describe_exception).collect();
                if exceptions.is_empty() {
                    (State::Succeeded, None)
                } else {
                    (State::SucceededWithExceptions, Some(exceptions.join(", ")))
                }
            }
            None => match self.why_paused(blocker) {
                Some(reason) => (State::Paused, Some(reason)),
                None => (State::Running, None),
            },
        }
    }

    /// Why an execution that is not ending makes no progress; `None` if it runs.
    fn why_paused(&self, blocker: Option<&str>) -> Option<String> {
        if let Some(blocker) = blocker {
            return Some(blocker.to_owned());
        }
        if self.hold.is_none()
            && let Some(why) = self.describe_suspension()
        {
            return Some(why);
        }

        match &self.hold {
            Some(Hold::Operator(by)) => Some(by.to_string()),
            Some(Hold::Timeout) => {
                let time = pointsman_base::show_span(self.plan.timeout);
                Some(format!("timed out after {time}"))
            }
            None => {
                let stage = self
                    .stages
                    .iter()
                    .find(|stage| stage.waits_for_operator())?;
                Some(format!(
                    "stage `{}` is {}: {}",
                    stage.plan.name,
                    stage.state(),
                    stage.description
                ))
            }
        }
    }

    /// Lists the stages whose rollback has ended: those that were undone, and those that were not.
    fn describe_rollback(&self) -> String {
        let mut undone_names = Vec::new();
        let mut remaining_names = Vec::new();
        for (position, stage) in self.stages.iter().enumerate() {
            let has_rollback_ended = self.stages.iter().any(|undo| {
                undo.part == Part::Undoes(position) && self.is_shown(undo) && undo.is_settled()
            });
            if !has_rollback_ended {
                continue;
            }

            let name = format!("`{}`", stage.plan.name);
            if self.was_undone(position) {
                undone_names.push(name);
            } else {
                remaining_names.push(name);
            }
        }

        let mut text = String::new();
        if !undone_names.is_empty() {
            let undone = undone_names.join(", ");
            text += &format!("; undone: {undone}");
        }
        if !remaining_names.is_empty() {
            let left = remaining_names.join(", ");
            text += &format!("; not undone: {left}");
        }

        text
    }

    /// The decisions that operators must take: on a hold of the whole execution, and on each stage
    /// that waits.
    fn decisions(&self) -> Vec<Decision> {
        let mut decisions = Vec::new();
        if let Some(hold) = &self.hold {
            decisions.push(self.hold_decision(hold));
        }
        for stage in self.stages_awaiting_decision() {
            decisions.push(self.stage_decision(stage));
        }

        decisions
    }

    fn hold_decision(&self, hold: &Hold) -> Decision {
        let choices = vec![OrderVerb::Resume, OrderVerb::Cancel];
        let commands = choices
            .iter()
            .map(|choice| command(*choice, &self.id.0, None))
            .collect();

        Decision {
            stage: None,
            what: format!("paused ({hold})"),
            reason: hold.to_string(),
            choices,
            commands,
            hazards: Vec::new(),
            question: None,
            declined_question: None,
            is_repeated: false,
        }
    }

    fn stage_decision(&self, stage: &Stage) -> Decision {
        let choices = self.offered_orders(stage);
        let commands = choices
            .iter()
            .map(|choice| self.command(*choice, stage))
            .collect();
        let hazards = match &stage.hazards {
            Some(hazards) if stage.is_asking() => hazards.clone(),
            _ => Vec::new(),
        };
        let is_declined = stage.phase == Phase::Declined;
        let reason = describe_decision(stage);

        Decision {
            stage: Some(stage.plan.name.clone()),
            what: format!("{}: {reason}", stage.state()),
            reason,
            choices,
            commands,
            hazards,
            question: self.question_id(stage),
            declined_question: is_declined.then(|| stage.last_question.clone()),
            is_repeated: self.repeats_during_outage(stage),
        }
    }

    /// The orders that operators are offered for a waiting stage. The first one is suggested.
    fn offered_orders(&self, stage: &Stage) -> Vec<OrderVerb> {
        let mut choices = stage.choices().to_vec();

        // One person cannot skip an approval that needs several persons.
        if stage.needs_several_approvers() {
            choices.retain(|choice| *choice != OrderVerb::Skip);
        }

        // An obsolete question leaves nothing to approve, so the first choice is to check again.
        if stage.obsolete_question.is_some() {
            choices.retain(|choice| *choice != OrderVerb::Approve);
            choices.insert(0, OrderVerb::Retry);
        }

        // `cancel` does not help with an open stage: the execution would still wait for its
        // outcome.
        let is_ending = self.ending.is_some() || self.main_is_over();
        if !is_ending && !stage.is_open() {
            choices.push(OrderVerb::Cancel);
        }

        choices
    }

    /// The command that gives this order to a stage. It names the stage only where that is
    /// necessary.
    pub fn command(&self, verb: OrderVerb, stage: &Stage) -> String {
        let is_unambiguous = verb == OrderVerb::Cancel
            || self
                .implied_stage(verb)
                .is_ok_and(|implied| implied == self.stage_subject(stage));

        if is_unambiguous {
            command_for_question(verb, &self.id.0, None, self.answered_question(verb, stage))
        } else {
            self.command_with_stage_name(verb, stage)
        }
    }

    /// Like [`Self::command`], but always names the stage.
    pub fn command_with_stage_name(&self, verb: OrderVerb, stage: &Stage) -> String {
        let question = self.answered_question(verb, stage);
        command_for_question(verb, &self.id.0, Some(&stage.plan.name), question)
    }

    /// The question that this order to a stage would answer.
    fn answered_question(&self, verb: OrderVerb, stage: &Stage) -> Option<QuestionId> {
        if !verb.answers_a_question() {
            return None;
        }
        self.question_id(stage)
    }

    fn stage_view(&self, stage: &Stage, now: Option<Now>) -> StageView {
        let next_call = match stage.phase {
            Phase::Backoff { until } | Phase::Uncertain { until, .. } => {
                now.map(|now| wall_time(until, now))
            }
            _ => None,
        };
        let waits_for = match stage.phase {
            Phase::Waiting => self
                .unsettled_predecessors(stage)
                .map(|predecessor| predecessor.plan.name.clone())
                .collect(),
            _ => Vec::new(),
        };
        let needs = stage
            .plan
            .needs
            .iter()
            .map(|position| self.stages[*position].plan.name.clone())
            .collect();
        let status = self
            .describe_ttl_wait(stage, now.map(|now| now.mono))
            .unwrap_or_else(|| stage.description.clone());

        StageView {
            name: stage.plan.name.clone(),
            agent: stage.plan.op.agent().to_owned(),
            state: stage.state(),
            attempts: stage.attempts,
            why: status,
            waits_for,
            needs,
            approved_by: stage.approved_by.clone(),
            runs_last: stage.part != Part::Main,
            began: stage.began,
            ended: stage.ended,
            next: next_call,
            outputs: stage.outputs.clone(),
        }
    }
}

impl Obligation {
    /// The obligation as operators see it.
    pub fn view(&self, now: Now) -> ObligationView {
        ObligationView {
            id: self.id,
            region: self.owed.region.clone(),
            within: self.owed.within().map(str::to_owned),
            what: self.owed.what.clone(),
            execution: self.execution.clone(),
            stage: self.stage.clone(),
            since: self.since,
            attempts: self.attempts,
            why: self.description.clone(),
            next: self.next_call_at().map(|time| wall_time(time, now)),
            waits_for_operator: self.waits_for_operator(),
        }
    }
}

/// Describes what an operator must decide about a waiting stage.
fn describe_decision(stage: &Stage) -> String {
    let question = stage.request.question().unwrap_or(&stage.description);
    let mut text = question.to_owned();

    if let Some(why) = &stage.obsolete_question {
        text.push_str(&format!(" (Since then: {why})"));
    }
    if stage.cannot_be_checked() {
        text.push_str(
            ". Check at its target whether the call has taken effect: `not-applied` \
             repeats it, and `applied` continues with the next stage",
        );
    }

    text
}

/// Describes a stage that ended without being done.
fn describe_exception(stage: &Stage) -> String {
    let later = if stage.may_still_take_effect {
        ", and may still take effect"
    } else {
        ""
    };
    format!("`{}` {}{later}", stage.plan.name, stage.state())
}

/// The wall-clock time of a scheduled action.
fn wall_time(time: Mono, now: Now) -> Timestamp {
    now.after(time.since(now.mono)).wall
}
