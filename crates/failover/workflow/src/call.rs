//! One call to an agent. `outcome` has the ways in which a call ends, and `owed` the obligations
//! that it may leave.

mod outcome;
mod owed;

use std::time::Duration;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Approval, DatabaseRole, Hazard, Op};

pub use self::outcome::{Effect, Outcome, Promoted, RetryAdvice, Shut};
pub use self::owed::{ObligationId, Owed};
pub use pointsman_base::{ExecutionId, Token};

/// A request to an agent. Its intent is in the journal before the agent sees it.
#[derive(Clone, PartialEq, Debug)]
pub struct Call {
    /// Execution that the call belongs to.
    pub execution: ExecutionId,
    /// Name of the stage.
    pub stage: String,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Whether to act, or to check whether an earlier call took effect.
    pub act: Act,
    /// Fencing token: targets refuse calls with an older token.
    pub token: Token,
    /// The operation to perform.
    pub op: Op,
    /// How long the agent may try; after that the outcome is unknown.
    pub timeout: Duration,
    /// When the stage's first call was made, possibly by an earlier process.
    pub began: Option<Timestamp>,
    /// Whether an operator has approved the agent's question.
    pub approved: bool,
    /// The text of the agent's last question.
    pub asked: String,
    /// The hazards of that question. `None` if the question or the call comes from release 0.1,
    /// which has none.
    pub hazards: Option<Vec<Hazard>>,
}

impl Call {
    /// Whether the call continues if its site stops leading. The next leader must wait for its
    /// timeout anyway, and an interrupted hook would leave the outcome unknown.
    pub fn outlasts_leadership(&self) -> bool {
        self.act == Act::Apply && !self.op.refuses_old_tokens()
    }

    /// What an operator has approved.
    pub fn approval(&self) -> Approval<'_> {
        if !self.approved {
            return Approval::None;
        }

        match &self.hazards {
            Some(hazards) => Approval::Hazards(hazards),
            None => Approval::Text(&self.asked),
        }
    }

    /// Key that is the same for all attempts of a stage, so that a target acts only once.
    pub fn idempotency_key(&self) -> String {
        format!("{}/{}", self.execution, self.stage)
    }

    /// The key by which a receiver recognises a repeated request. It differs from
    /// [`Self::idempotency_key`] only for notifications whose subject can come up again.
    pub fn request_key(&self) -> String {
        let key = self.idempotency_key();
        if let Op::Notify(op) = &self.op
            && let Some(occurrence) = &op.occurrence
        {
            return format!("{key}/{occurrence}");
        }
        key
    }

    /// Time beyond the timeout in which a promotion that has failed may undo its fence. The timeout
    /// may be the very cause of the failure, and applications have no writer until the fence is
    /// undone.
    pub fn undo_time(&self) -> Duration {
        if self.act == Act::Apply
            && let Some(op) = self.op.database()
            && op.role == DatabaseRole::Writer
            && op.spanning_patroni().is_none()
        {
            UNDO_TIME
        } else {
            Duration::ZERO
        }
    }

    /// How long after its start a call that is still running is aborted. Otherwise the agent could
    /// act after a later check has found that the call had no effect.
    pub fn aborted_after(&self) -> Duration {
        self.timeout + self.undo_time() + CLOSE_MAX
    }
}

/// The time for undoing a fence. It suffices to log in to all servers again, to lock them, and to
/// wait until an earlier promotion would be visible.
const UNDO_TIME: Duration = Duration::from_secs(15);

/// The time that an agent has, after its timeout, to close what it has opened.
pub(super) const CLOSE_MAX: Duration = Duration::from_secs(3);

/// The purpose of a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Act {
    /// Perform the operation.
    Apply,
    /// Check whether an earlier call with an unknown outcome took effect. Changes nothing, except
    /// that it completes a [`PromotionRequest`](crate::PromotionRequest).
    Observe,
}
