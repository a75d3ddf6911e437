//! Builds the views of executions and obligations from the state of the engine.

use pointsman_base::Now;

use super::cause::OrderVerb;
use super::execution::{Ending, Execution, Hold};
use super::headline::headline;
use super::obligation::Obligation;
use super::seen::Seen;
use super::stage::{Part, Phase, Stage};
use super::view::{Decision, ExecutionView, ObligationView, StageView, State};
use crate::command_lines::{command, command_on};

impl Execution {
    /// The execution as shown. `present` is the time and, if new work is not allowed, the reason;
    /// it is `None` for the final view, which the journal keeps.
    pub fn view(&self, present: Option<(Now, Option<&str>)>) -> ExecutionView {
        let (state, why) = self.state(present.and_then(|(_, held)| held));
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
            stays_because: if state.is_over() {
                None
            } else {
                self.stays_because.clone()
            },
            decisions: if state.is_over() {
                Vec::new()
            } else {
                self.decisions()
            },
            started: self.started,
            ended: None,
            stages: self
                .stages
                .iter()
                .filter(|stage| self.shows(stage))
                .map(|stage| self.stage_view(stage, present.map(|(now, _)| now)))
                .collect(),
            moves: self.moves(),
            drill: self.plan.drill.clone(),
            losses: Vec::new(),
            incident: self.plan.incident.clone(),
            turns: self.turns.clone(),
        };
        view.headline = headline(&view, &Seen::default());
        view
    }

    fn state(&self, held: Option<&str>) -> (State, Option<String>) {
        let exceptions: Vec<String> = self.exceptions().map(exception).collect();
        match (&self.ending, self.is_over()) {
            (Some(Ending::Failed { stage, why, .. }), over) => {
                let state = if over { State::Failed } else { State::Failing };
                (
                    state,
                    Some(format!(
                        "stage `{stage}` failed: {why}{}",
                        self.describe_rollback()
                    )),
                )
            }
            (Some(Ending::Cancelled(by)), true) => (State::Cancelled, Some(by.to_string())),
            (Some(Ending::Cancelled(by)), false) => (State::Cancelling, Some(by.to_string())),
            (None, true) if exceptions.is_empty() => (State::Succeeded, None),
            (None, true) => (State::SucceededWithExceptions, Some(exceptions.join(", "))),
            (None, false) => match (held, &self.hold) {
                (Some(held), _) => (State::Paused, Some(held.to_owned())),
                (None, Some(Hold::Operator(by))) => (State::Paused, Some(by.to_string())),
                (None, Some(Hold::Timeout)) => {
                    let time = pointsman_base::show_span(self.plan.timeout);
                    (State::Paused, Some(format!("timed out after {time}")))
                }
                (None, None) => match self.stages.iter().find(|stage| stage.waits_for_operator()) {
                    Some(stage) => {
                        let why = format!(
                            "stage `{}` is {}: {}",
                            stage.plan.name,
                            stage.state(),
                            stage.description
                        );
                        (State::Paused, Some(why))
                    }
                    None => (State::Running, None),
                },
            },
        }
    }

    /// What was undone after a failure, and what was not.
    fn describe_rollback(&self) -> String {
        let names = |done: bool| {
            let each = self.stages.iter().enumerate();
            let each = each.filter(|(at, _)| {
                self.stages.iter().any(|stage| {
                    stage.part == Part::Undoes(*at) && self.shows(stage) && stage.is_settled()
                })
            });
            let names = each.filter(|(at, _)| self.was_undone(*at) == done);
            names
                .map(|(_, stage)| format!("`{}`", stage.plan.name))
                .collect::<Vec<_>>()
                .join(", ")
        };

        let undone = names(true);
        let left = names(false);
        let undone = if undone.is_empty() {
            undone
        } else {
            format!("; undone: {undone}")
        };
        let left = if left.is_empty() {
            left
        } else {
            format!("; not undone: {left}")
        };
        undone + &left
    }

    fn decisions(&self) -> Vec<Decision> {
        let whole = self.hold.as_ref().map(|hold| {
            let choices = vec![OrderVerb::Resume, OrderVerb::Cancel];
            let commands = choices
                .iter()
                .map(|order| command(*order, &self.id.0, None))
                .collect();
            Decision {
                stage: None,
                what: format!("paused ({hold})"),
                choices,
                commands,
                hazards: Vec::new(),
                question: None,
                declined_question: None,
            }
        });
        let ending = self.ending.is_some() || self.main_is_over();

        // In a part that is no longer active, only a stage with an unknown outcome still needs an
        // order.
        let stages = self
            .stages
            .iter()
            .filter(|stage| stage.waits_for_operator() && self.concerns(stage));
        let stages = stages.map(|stage| {
            let mut choices: Vec<OrderVerb> = stage.choices().to_vec();
            choices.retain(|order| *order != OrderVerb::Skip || !stage.needs_several_approvers());
            let mut what = format!(
                "{}: {}",
                stage.state(),
                stage.request.question().unwrap_or(&stage.description)
            );
            if let Some(why) = &stage.obsolete_question {
                // There is nothing left to approve: the first choice is to check again.
                choices.retain(|order| *order != OrderVerb::Approve);
                choices.insert(0, OrderVerb::Retry);
                what.push_str(&format!(" (Since then: {why})"));
            }

            if stage.cannot_be_checked() {
                what.push_str(
                    ". Check at its target whether the call has taken effect: `not-applied` \
                     repeats it, and `applied` continues with the next stage",
                );
            }

            // A cancelled execution would still wait for the outcome of this stage.
            if !ending && !stage.is_open() {
                choices.push(OrderVerb::Cancel);
            }

            let commands = choices
                .iter()
                .map(|order| self.command(*order, stage))
                .collect();
            let hazards = if matches!(stage.phase, Phase::Asking { .. }) {
                stage.hazards.clone()
            } else {
                None
            };
            Decision {
                stage: Some(stage.plan.name.clone()),
                what,
                choices,
                commands,
                hazards: hazards.unwrap_or_default(),
                question: self.question(stage),
                declined_question: (stage.phase == Phase::Declined).then(|| stage.asked.clone()),
            }
        });
        whole.into_iter().chain(stages).collect()
    }

    /// The command that gives this order to a stage. It names the stage only where that is
    /// necessary.
    pub fn command(&self, order: OrderVerb, stage: &Stage) -> String {
        let plain = order == OrderVerb::Cancel
            || self.meant(order).is_ok_and(|of| of == self.subject(stage));
        self.command_naming(order, stage, !plain)
    }

    /// Like [`Self::command`], but the caller decides whether the stage is named.
    pub fn command_naming(&self, order: OrderVerb, stage: &Stage, names_stage: bool) -> String {
        let question = if order.answers_a_question() {
            self.question(stage)
        } else {
            None
        };
        command_on(
            order,
            &self.id.0,
            names_stage.then_some(&stage.plan.name),
            question,
        )
    }

    fn stage_view(&self, stage: &Stage, now: Option<Now>) -> StageView {
        let until = match &stage.phase {
            Phase::Backoff { until } | Phase::Uncertain { until, .. } => Some(*until),
            _ => None,
        };
        let next = now
            .zip(until)
            .map(|(now, until)| now.after(until.since(now.mono)).wall);
        let waits_for = match stage.phase {
            Phase::Waiting => self
                .unsettled_before(stage)
                .map(|need| need.plan.name.clone())
                .collect(),
            _ => Vec::new(),
        };

        StageView {
            name: stage.plan.name.clone(),
            agent: stage.plan.op.agent().to_owned(),
            state: stage.state(),
            attempts: stage.attempts,
            why: self
                .describe_ttl_wait(stage, now.map(|now| now.mono))
                .unwrap_or_else(|| stage.description.clone()),
            waits_for,
            needs: stage
                .plan
                .needs
                .iter()
                .map(|need| self.stages[*need].plan.name.clone())
                .collect(),
            approved_by: stage.approved_by.clone(),
            runs_last: stage.part != Part::Main,
            began: stage.began,
            ended: stage.ended,
            next,
            outputs: stage.outputs.clone(),
        }
    }
}

/// Describes a stage that ended without being done.
fn exception(stage: &Stage) -> String {
    let later = if stage.doubtful {
        ", and may still take effect"
    } else {
        ""
    };
    format!("`{}` {}{later}", stage.plan.name, stage.state())
}

impl Obligation {
    /// The obligation as shown.
    pub fn view(&self, now: Now) -> ObligationView {
        let next = self
            .next_try()
            .map(|until| now.after(until.since(now.mono)).wall);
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
            next,
            waits_for_operator: self.waits_for_operator(),
        }
    }
}
