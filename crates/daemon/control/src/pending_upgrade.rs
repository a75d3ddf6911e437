//! Decides when a prepared successor may take over, so that an upgrade interrupts no stage.
//!
//! The daemon runs as usual while it waits: checks, answers, orders and workflows continue, and new
//! executions start.

use std::fmt;
use std::time::Duration;

use pointsman_base::{Mono, show_span};
use pointsman_workflow::{Act, Call, ExecutionId, ExecutionView, Op, StageState};
use serde::{Deserialize, Serialize};

/// How long an upgrade waits for running stages if the request names no limit, as SIGUSR2 and the
/// commands of earlier releases do. Those commands give up after 180 s.
pub const UPGRADE_WAIT_DEFAULT: Duration = Duration::from_secs(120);
/// The longest wait. The control socket closes a connection after ten minutes, and the handover
/// needs time too.
pub const UPGRADE_WAIT_MAX: Duration = Duration::from_secs(420);
/// How long one successor is kept waiting. The successors of all releases exit after 60 s.
const SUCCESSOR_AGE_MAX: Duration = Duration::from_secs(45);
/// The least time that the store gets to finish its writes, also if the request allows no wait.
const WRITE_WAIT_MIN: Duration = Duration::from_secs(5);
/// Most stages that a message names.
const NAMED_MAX: usize = 3;

/// A stage whose call a handover would interrupt.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct RunningStage {
    /// The execution that it belongs to.
    pub execution: ExecutionId,
    /// Name of the stage.
    pub stage: String,
}

impl RunningStage {
    /// The stage of a call; `None` if the call changes nothing, so that the next process simply
    /// repeats it.
    pub(crate) fn of_call(call: &Call) -> Option<Self> {
        let is_resumable =
            call.act == Act::Observe || matches!(call.op.inner(), Op::Wait(_) | Op::Approval(_));
        if is_resumable {
            return None;
        }

        Some(Self {
            execution: call.execution.clone(),
            stage: call.stage.clone(),
        })
    }

    /// The stages that a handover at `site` would interrupt, derived from the status of the
    /// executions. This is for a daemon that does not report its calls.
    pub fn of_executions(executions: &[ExecutionView], site: &str) -> Vec<Self> {
        let mut running = Vec::new();
        for execution in executions {
            let runs_elsewhere = execution.owner.as_ref().is_some_and(|owner| owner != site);
            if execution.state.is_over() || runs_elsewhere {
                continue;
            }

            for stage in &execution.stages {
                let is_resumable = matches!(stage.agent.as_str(), "wait" | "approval");
                if stage.state == StageState::Running && !is_resumable {
                    running.push(Self {
                        execution: execution.id.clone(),
                        stage: stage.name.clone(),
                    });
                }
            }
        }

        running
    }
}

/// What an upgrade waits for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeBlocker {
    /// These stages are running.
    Stages(Vec<RunningStage>),
    /// The store is writing, perhaps the start or the result of a stage. The next process would
    /// have to treat that stage as in doubt.
    UnfinishedWrite,
}

impl UpgradeBlocker {
    /// The blocker for these running stages; `None` if there are none.
    pub fn of_stages(mut stages: Vec<RunningStage>) -> Option<Self> {
        if stages.is_empty() {
            return None;
        }

        stages.sort();
        Some(Self::Stages(stages))
    }

    /// The message for an upgrade that is refused because this blocker has lasted for `waited`.
    pub fn refusal(&self, waited: Duration) -> String {
        let hint = match self {
            Self::Stages(_) => "No stage was interrupted. Run `pointsman upgrade` again later",
            Self::UnfinishedWrite => "`pointsman status` shows the state of the store",
        };
        format!(
            "the upgrade was refused after waiting {} for {self}. {hint}",
            show_span(waited)
        )
    }
}

impl fmt::Display for UpgradeBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Stages(stages) = self else {
            return f.write_str("the store to record the progress of open executions");
        };

        let named: Vec<_> = stages
            .iter()
            .take(NAMED_MAX)
            .map(|running| format!("{}/{}", running.execution, running.stage))
            .collect();
        let plural = if stages.len() == 1 { "" } else { "s" };
        write!(f, "the running stage{plural} {}", named.join(", "))?;

        match stages.len() - named.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// The time limits of an upgrade whose successor is prepared.
#[derive(Clone, Copy, Debug)]
pub(super) struct UpgradeLimits {
    /// When the upgrade is refused.
    pub deadline: Mono,
    /// When the successor reported that it is prepared.
    pub prepared_at: Mono,
    /// The daemon has reloaded files since the successor was started, so the successor may undo
    /// that reload.
    pub outdated: bool,
}

/// What to do with a prepared successor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Let the successor take over now.
    HandOver,
    /// Keep the successor waiting until the blocker is gone.
    Wait,
    /// End the successor and start another one.
    Replace,
    /// Refuse the upgrade, because its time limit has passed.
    Refuse,
}

impl UpgradeLimits {
    /// Decides what to do with the successor now.
    pub(super) fn action(&self, blocker: Option<&UpgradeBlocker>, now: Mono) -> Action {
        let successor_age = now.since(self.prepared_at);
        let is_past_deadline = now >= self.deadline;
        let has_timed_out = match blocker {
            Some(UpgradeBlocker::Stages(_)) => is_past_deadline,
            Some(UpgradeBlocker::UnfinishedWrite) => {
                is_past_deadline && successor_age >= WRITE_WAIT_MIN
            }
            None => false,
        };

        if has_timed_out {
            Action::Refuse
        } else if self.outdated || successor_age >= SUCCESSOR_AGE_MAX {
            Action::Replace
        } else if blocker.is_some() {
            Action::Wait
        } else {
            Action::HandOver
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stages(count: usize) -> Option<UpgradeBlocker> {
        let stage = |nth| RunningStage {
            execution: ExecutionId::new("move", 7, "abcd"),
            stage: format!("s{nth}"),
        };
        UpgradeBlocker::of_stages((0..count).rev().map(stage).collect())
    }

    #[test]
    fn a_successor_takes_over_only_when_nothing_is_in_the_way() {
        let at = |seconds| Mono(Duration::from_secs(seconds));
        let write = || Some(UpgradeBlocker::UnfinishedWrite);

        // The successor was prepared at second 10. Blocker, deadline, outdated, now → action.
        let table = [
            (stages(0), 100, false, 10, Action::HandOver),
            (stages(0), 0, false, 10, Action::HandOver),
            (stages(1), 100, false, 54, Action::Wait),
            (stages(1), 100, false, 55, Action::Replace),
            (stages(0), 100, false, 55, Action::Replace),
            (stages(0), 100, true, 10, Action::Replace),
            (stages(1), 20, false, 20, Action::Refuse),
            (stages(1), 20, true, 60, Action::Refuse),
            (write(), 0, false, 14, Action::Wait),
            (write(), 0, false, 15, Action::Refuse),
        ];
        for (blocker, deadline, outdated, now, action) in table {
            let waiting = UpgradeLimits {
                deadline: at(deadline),
                prepared_at: at(10),
                outdated,
            };
            assert_eq!(
                waiting.action(blocker.as_ref(), at(now)),
                action,
                "{blocker:?} {waiting:?} at {now}"
            );
        }
    }

    #[test]
    fn a_message_names_the_first_stages() {
        assert_eq!(
            stages(1).unwrap().to_string(),
            "the running stage move-7-abcd/s0"
        );
        assert!(
            stages(5)
                .unwrap()
                .to_string()
                .ends_with("move-7-abcd/s2 and 2 more")
        );
    }
}
