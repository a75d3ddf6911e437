//! Workflow × configuration × two regions → [`Plan`]: what will be done, to which targets.
//!
//! A plan is made once, when an execution is admitted, and frozen in the journal: every attempt of every process
//! addresses the same targets. If two processes chose different candidates, a database could get two writers in spite
//! of fencing tokens, because each token would be checked at another node.

use std::time::Duration;

use pointsman_base::{Health, Timestamp};
use serde::{Deserialize, Serialize};

use super::file::template;
use super::{DatabaseOp, DatabaseRole, ExecutionId, Only, Op, StagePolicy};

/// What an execution will do: resolved, complete, and unchanged until it is over.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The workflow's name.
    pub workflow: String,
    /// Hash of the workflow's file at admission.
    pub hash: String,
    /// The region that is moved to.
    pub activate: String,
    /// The region that is left.
    pub deactivate: String,
    /// How long it may run before it is paused for an operator.
    pub timeout: Duration,
    /// In the order of the file.
    pub stages: Vec<PlannedStage>,
    /// What undoes them if one of them fails and its `on_failure` is `rollback`: the last one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollback: Vec<Undo>,
    /// Stages that run once all others are over; their `needs` are positions in this list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub finally: Vec<PlannedStage>,
    /// Its part in a whole drill; `None`: it is in earnest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<Drill>,
}

/// The part of an execution in a whole drill, which moves everything, and later moves it back.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Drill {
    /// It moves everything.
    There {
        /// When everything moves back.
        until: Timestamp,
    },
    /// It moves everything back.
    Back {
        /// The execution that has moved it.
        of: ExecutionId,
        /// Whether the drill has lasted for its whole time.
        passed: bool,
    },
}

/// What undoes a stage.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Undo {
    /// Position of the stage that is undone.
    pub of: usize,
    /// The stage that does it.
    pub stage: PlannedStage,
}

/// One stage of a [`Plan`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlannedStage {
    /// Name of the stage.
    pub name: String,
    /// Positions of the stages that must be settled before it starts.
    pub needs: Vec<usize>,
    /// Time limits, retries, and what a failure means.
    #[serde(rename = "care")]
    pub policy: StagePolicy,
    /// What the stage does.
    pub op: Op,
    /// Why it is not needed, if that is known already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<String>,
    /// When it is needed, if that only shows later.
    #[serde(default, skip_serializing_if = "Only::is_empty")]
    pub only: Only,
}

impl PlannedStage {
    /// A stage that is needed in any case.
    pub fn new(name: impl Into<String>, needs: Vec<usize>, policy: StagePolicy, op: Op) -> Self {
        Self { name: name.into(), needs, policy, op, left_out: None, only: Only::default() }
    }
}

impl Plan {
    /// The stages that change the role of a database, so that they can be told what is known at admission.
    pub fn databases_mut(&mut self) -> impl Iterator<Item = &mut DatabaseOp> {
        self.stages.iter_mut().filter_map(|stage| match stage.op.itself_mut() {
            Op::Database(database) => Some(database),
            _ => None,
        })
    }

    /// Every stage, with those that undo others and those that come last.
    pub fn all_stages(&self) -> impl Iterator<Item = &PlannedStage> {
        self.stages.iter().chain(self.rollback.iter().map(|undo| &undo.stage)).chain(&self.finally)
    }

    fn all_stages_mut(&mut self) -> impl Iterator<Item = &mut PlannedStage> {
        let Self { stages, rollback, finally, .. } = self;
        stages.iter_mut().chain(rollback.iter_mut().map(|undo| &mut undo.stage)).chain(finally)
    }

    /// Leaves out the stages that are not needed for a region that is left in this state.
    pub fn note_health(&mut self, health: Health) {
        let region = self.deactivate.clone();
        for stage in self.all_stages_mut().filter(|stage| stage.left_out.is_none()) {
            stage.left_out = stage.only.unless(&region, health);
            stage.only.health.clear();
        }
    }

    /// The region that it promotes, or else the one that it moves to.
    pub fn writer_target(&self) -> &str {
        let mut ops = self.stages.iter().filter_map(|stage| stage.op.database());
        ops.find(|op| op.role == DatabaseRole::Writer).map_or(&self.activate, |op| &op.region)
    }

    /// The clusters whose roles it changes.
    pub fn clusters(&self) -> impl Iterator<Item = &str> {
        self.stages.iter().filter_map(|stage| Some(stage.op.database()?.cluster.as_str()))
    }

    /// The regions that it uses: the one moved to, and those that get a writer or traffic.
    pub fn uses(&self) -> impl Iterator<Item = &str> {
        let by_stage = self.stages.iter().flat_map(|stage| -> Vec<&str> {
            match stage.op.itself() {
                Op::Database(database) if database.role == DatabaseRole::Writer => vec![&database.region],
                Op::Dial(dial) => dial
                    .shares
                    .iter()
                    .filter(|(_, share)| **share > 0)
                    .map(|(region, _)| region.as_str())
                    .collect(),
                _ => Vec::new(),
            }
        });
        std::iter::once(self.activate.as_str()).chain(by_stage)
    }

    /// Puts the execution's id into the texts that refer to it. The id is known only once the journal has taken the
    /// plan, because it contains the index of that record.
    pub(super) fn name(&mut self, execution: &ExecutionId) {
        let value = |word: &str| (word == "execution").then(|| execution.to_string());
        for stage in self.all_stages_mut() {
            template::each_text(&mut stage.op, &mut |text| *text = template::fill(text, &value));
        }
    }
}
