//! The parts of an execution, and which part is active.
//!
//! ```text
//!  stages ──all settled────────────────────────────────► finally ──all settled──► over
//!    │                                                      ▲
//!    ├──one fails, `abort`; or cancelled────────────────────┤
//!    └──one fails, `rollback`──► what undoes the others ────┘
//! ```
//!
//! Nothing is rolled back once a database may have a new writer, because clients would be sent to a
//! server that accepts no writes. The failed stage then waits for an operator, as with `pause`.

use std::collections::{BTreeSet, VecDeque};

use pointsman_base::Timestamp;

use super::Plan;
use super::condition::End;
use super::execution::{Ending, Execution};
use super::stage::{Part, Phase, Settled, Stage};

impl Plan {
    /// Whether a main stage promotes or demotes servers of a database.
    pub(super) fn changes_roles(&self) -> bool {
        self.clusters().next().is_some()
    }

    /// The stages of a new execution: the main stages, the rollback stages, and those of `finally`.
    pub(super) fn initial_stages(&self, admitted_at: Timestamp) -> Vec<Stage> {
        let first_of_finally = self.stages.len() + self.rollback.len();
        let mut stages = Vec::with_capacity(first_of_finally + self.finally.len());

        for planned in &self.stages {
            stages.push(Stage::new(planned.clone(), Part::Main));
        }
        for undo in &self.rollback {
            stages.push(Stage::new(undo.stage.clone(), Part::Undoes(undo.of)));
        }

        // In the plan, the `needs` of these stages are positions within `finally`.
        for mut planned in self.finally.iter().cloned() {
            for need in &mut planned.needs {
                *need += first_of_finally;
            }
            stages.push(Stage::new(planned, Part::Finally));
        }

        for stage in &mut stages {
            if let Some(why) = stage.plan.left_out.clone() {
                stage.leave_out(why, admitted_at);
            }
        }

        stages
    }
}

impl Execution {
    /// The main stages, without rollbacks and `finally`.
    pub fn main_stages(&self) -> impl Iterator<Item = &Stage> {
        self.stages.iter().filter(|stage| stage.part == Part::Main)
    }

    /// The main stages that have not ended.
    pub fn unsettled_main_stages(&self) -> impl Iterator<Item = &Stage> {
        self.main_stages().filter(|stage| !stage.is_settled())
    }

    /// Whether no main stage will do anything more.
    pub fn main_is_over(&self) -> bool {
        let is_ending = self.ending.is_some();
        self.main_stages()
            .all(|stage| stage.is_settled() || (is_ending && !stage.is_open()))
    }

    /// Whether the stage at this position must be rolled back.
    fn has_to_undo(&self, position: usize) -> bool {
        match self.ending {
            Some(Ending::Failed { rolls_back, .. }) => {
                rolls_back && self.stages[position].may_have_changed()
            }
            Some(Ending::Cancelled(_)) | None => false,
        }
    }

    /// Whether no rollback stage remains to be run.
    fn rollback_is_over(&self) -> bool {
        self.stages.iter().all(|stage| match stage.part {
            Part::Undoes(position) => stage.is_settled() || !self.has_to_undo(position),
            Part::Main | Part::Finally => true,
        })
    }

    fn finally_is_over(&self) -> bool {
        self.stages
            .iter()
            .filter(|stage| stage.part == Part::Finally)
            .all(Stage::is_settled)
    }

    fn has_unrecorded_obligations(&self) -> bool {
        self.stages
            .iter()
            .any(|stage| !stage.unrecorded_obligations.is_empty())
    }

    /// Whether the execution has ended, except for its last record.
    pub fn is_over(&self) -> bool {
        self.main_is_over()
            && self.rollback_is_over()
            && self.finally_is_over()
            && !self.has_unrecorded_obligations()
    }

    /// Whether the part that a stage belongs to is active.
    pub fn is_in_active_part(&self, stage: &Stage) -> bool {
        match stage.part {
            Part::Main => self.ending.is_none(),
            Part::Undoes(position) => self.main_is_over() && self.has_to_undo(position),
            Part::Finally => self.main_is_over() && self.rollback_is_over(),
        }
    }

    /// Whether a stage may start: its part is active, and its predecessors are settled.
    pub fn may_start(&self, stage: &Stage) -> bool {
        !self.awaits_earlier_rollback(stage)
            && self.is_in_active_part(stage)
            && self.unsettled_predecessors(stage).next().is_none()
    }

    /// Whether a rollback stage must wait for another one. Rollback stages run one at a time, and
    /// undo the last change first.
    fn awaits_earlier_rollback(&self, stage: &Stage) -> bool {
        let is_rollback = |stage: &Stage| matches!(stage.part, Part::Undoes(_));
        if !is_rollback(stage) {
            return false;
        }

        self.stages
            .iter()
            .filter(|other| is_rollback(other))
            .take_while(|other| other.plan.name != stage.plan.name)
            .any(|earlier| !earlier.is_settled() && self.is_in_active_part(earlier))
    }

    /// The stages that this stage waits for. A stage can be skipped before its turn, so the search
    /// continues through the predecessors of settled stages.
    pub fn unsettled_predecessors<'a>(&'a self, stage: &Stage) -> impl Iterator<Item = &'a Stage> {
        let mut queue = VecDeque::from(stage.plan.needs.clone());
        let mut visited = BTreeSet::new();

        std::iter::from_fn(move || {
            while let Some(position) = queue.pop_front() {
                if !visited.insert(position) {
                    continue;
                }

                let predecessor = &self.stages[position];
                if !predecessor.is_settled() {
                    return Some(predecessor);
                }
                queue.extend(&predecessor.plan.needs);
            }
            None
        })
    }

    /// Whether a decision on a stage makes a difference. In a part that is not active, only a stage
    /// with an open attempt still matters.
    pub fn is_relevant(&self, stage: &Stage) -> bool {
        self.is_in_active_part(stage) || stage.is_open()
    }

    /// Whether operators see a stage. A rollback stage is shown only if it has something to undo.
    pub fn is_shown(&self, stage: &Stage) -> bool {
        match stage.part {
            Part::Undoes(position) => self.has_to_undo(position),
            Part::Main | Part::Finally => true,
        }
    }

    /// The stages that operators see.
    pub fn shown_stages(&self) -> impl Iterator<Item = &Stage> {
        self.stages.iter().filter(|stage| self.is_shown(stage))
    }

    /// Describes the condition of a stage that could begin now; `None` if the condition holds.
    pub fn unmet_condition(&self, stage: &Stage) -> Option<String> {
        let condition = &stage.plan.only;
        let has_failed = |position: &usize| {
            matches!(
                self.stages[*position].phase,
                Phase::Failed | Phase::Settled(Settled::Failed)
            )
        };
        let end = match &self.ending {
            None => End::Succeeded,
            Some(Ending::Failed { .. }) => End::Failed,
            Some(Ending::Cancelled(_)) => End::Cancelled,
        };

        let failure_matches =
            condition.failed.is_empty() || condition.failed.iter().any(has_failed);
        let end_matches = condition.ended.is_empty() || condition.ended.contains(&end);
        if failure_matches && end_matches {
            return None;
        }

        Some(condition.describe(|position| self.stages[position].plan.name.clone()))
    }

    /// The stage that may have moved the writer of a database, which rules out a rollback.
    pub fn irreversible_stage(&self) -> Option<&Stage> {
        self.main_stages()
            .find(|stage| stage.changes_roles() && stage.may_have_moved_a_writer())
    }

    /// Whether the stage at this position was rolled back.
    pub fn was_undone(&self, position: usize) -> bool {
        self.stages
            .iter()
            .any(|stage| stage.part == Part::Undoes(position) && stage.is_done())
    }
}
