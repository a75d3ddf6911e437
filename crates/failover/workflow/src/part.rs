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

use super::condition::End;
use super::execution::{Ending, Execution};
use super::stage::{Part, Phase, Settled, Stage};
use super::{Plan, PlannedStage};

impl Plan {
    /// All stages of an execution that was admitted at this time.
    pub(super) fn staged(&self, at: Timestamp) -> Vec<Stage> {
        let main = self.stages.iter().map(|stage| (Part::Main, stage.clone()));
        let undoes = self
            .rollback
            .iter()
            .map(|undo| (Part::Undoes(undo.of), undo.stage.clone()));
        let ahead = self.stages.len() + self.rollback.len();
        let last = self.finally.iter().map(|stage| {
            let needs = stage.needs.iter().map(|need| ahead + need).collect();
            (
                Part::Finally,
                PlannedStage {
                    needs,
                    ..stage.clone()
                },
            )
        });
        let stages = main.chain(undoes).chain(last).map(|(part, plan)| {
            let left_out = plan.left_out.clone();
            let mut stage = Stage::new(plan, part);
            if let Some(why) = left_out {
                stage.description = why;
                stage.settle(Settled::LeftOut, at);
            }
            stage
        });
        stages.collect()
    }
}

impl Execution {
    fn part(&self, wanted: fn(&Part) -> bool) -> impl Iterator<Item = &Stage> {
        self.stages.iter().filter(move |stage| wanted(&stage.part))
    }

    /// The main stages, without rollbacks and `finally`.
    pub fn main(&self) -> impl Iterator<Item = &Stage> {
        self.part(|part| *part == Part::Main)
    }

    /// Whether no main stage will do anything more.
    pub fn main_is_over(&self) -> bool {
        let ending = self.ending.is_some();
        self.main()
            .all(|stage| stage.is_settled() || (ending && !stage.is_open()))
    }

    /// Whether the stages are being rolled back, or are about to be.
    pub fn rolls_back(&self) -> bool {
        matches!(self.ending, Some(Ending::Failed { undone: true, .. }))
    }

    /// Whether the stage at position `of` must be rolled back.
    fn has_to_undo(&self, of: usize) -> bool {
        self.rolls_back() && self.stages[of].may_have_changed()
    }

    fn is_undone(&self) -> bool {
        self.stages.iter().all(|stage| match stage.part {
            Part::Undoes(of) => stage.is_settled() || !self.has_to_undo(of),
            _ => true,
        })
    }

    /// Whether the execution has ended, except for its last record.
    pub fn is_over(&self) -> bool {
        self.main_is_over()
            && self.is_undone()
            && self
                .part(|part| *part == Part::Finally)
                .all(Stage::is_settled)
            && self.stages.iter().all(|stage| stage.unfenced.is_empty())
    }

    /// Whether the part that a stage belongs to is active.
    pub fn is_in_active_part(&self, stage: &Stage) -> bool {
        match stage.part {
            Part::Main => self.ending.is_none(),
            Part::Undoes(of) => self.main_is_over() && self.has_to_undo(of),
            Part::Finally => self.main_is_over() && self.is_undone(),
        }
    }

    /// Whether a stage may start: its part is active, and its predecessors are settled.
    pub fn may_start(&self, stage: &Stage) -> bool {
        let after_others = match stage.part {
            // Rollback stages run one at a time, the last change first.
            Part::Undoes(_) => {
                let before = self.part(|part| matches!(part, Part::Undoes(_)));
                let mut before = before.take_while(|other| other.plan.name != stage.plan.name);
                before.all(|other| other.is_settled() || !self.is_in_active_part(other))
            }
            Part::Main | Part::Finally => true,
        };
        after_others
            && self.is_in_active_part(stage)
            && self.unsettled_before(stage).next().is_none()
    }

    /// The stages that one waits for. A skipped stage is settled ahead of its turn, so its
    /// predecessors count instead.
    pub fn unsettled_before<'a>(&'a self, stage: &Stage) -> impl Iterator<Item = &'a Stage> {
        let mut ahead = VecDeque::from(stage.plan.needs.clone());
        let mut seen = BTreeSet::new();
        std::iter::from_fn(move || {
            loop {
                let at = ahead.pop_front()?;
                match &self.stages[at] {
                    _ if !seen.insert(at) => {}
                    need if need.is_settled() => ahead.extend(&need.plan.needs),
                    need => return Some(need),
                }
            }
        })
    }

    /// Whether an operator's decision on a stage makes a difference.
    pub fn concerns(&self, stage: &Stage) -> bool {
        self.is_in_active_part(stage) || stage.is_open()
    }

    /// Whether a stage is shown. A rollback stage is shown only if it has something to roll back.
    pub fn shows(&self, stage: &Stage) -> bool {
        match stage.part {
            Part::Undoes(of) => self.has_to_undo(of),
            Part::Main | Part::Finally => true,
        }
    }

    /// Why a stage that could begin now is not needed; `None` if it is.
    pub fn not_needed(&self, stage: &Stage) -> Option<String> {
        let only = &stage.plan.only;
        let failed = |at: &usize| {
            matches!(
                self.stages[*at].phase,
                Phase::Failed | Phase::Settled(Settled::Failed)
            )
        };
        let end = match &self.ending {
            None => End::Succeeded,
            Some(Ending::Failed { .. }) => End::Failed,
            Some(Ending::Cancelled(_)) => End::Cancelled,
        };
        let holds = (only.failed.is_empty() || only.failed.iter().any(failed))
            && (only.ended.is_empty() || only.ended.contains(&end));
        (!holds).then(|| only.describe(|at| self.stages[at].plan.name.clone()))
    }

    /// The stage that may have moved the writer of a database, which rules out a rollback.
    pub fn irreversible_stage(&self) -> Option<&Stage> {
        self.main()
            .find(|stage| stage.plan.op.database().is_some() && stage.may_have_moved_a_writer())
    }

    /// Whether a stage was rolled back.
    pub fn was_undone(&self, position: usize) -> bool {
        let done = |stage: &&Stage| {
            matches!(
                stage.phase,
                Phase::Settled(Settled::Applied | Settled::Vouched)
            )
        };
        self.stages
            .iter()
            .filter(done)
            .any(|stage| stage.part == Part::Undoes(position))
    }
}
