//! The stage in which an operator confirms that a region is lost.
//!
//! It is an ordinary `approval`, so a leader site of an earlier release reads the journal and asks
//! too.

use std::time::Duration;

use super::{ApprovalOp, OnFailure, Op, Plan, PlannedStage, RetryPolicy, StagePolicy};

/// After this time without an answer, the stage fails and waits for a retry.
const ANSWER_WITHIN: Duration = Duration::from_secs(7 * 24 * 3600);
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

impl Plan {
    /// Adds the stage `confirm`, for which all other main stages wait. The daemon approves it
    /// itself once the loss has been certain for `confirms_after`.
    pub fn add_confirmation(&mut self, question: String, confirms_after: Duration) {
        let policy = StagePolicy {
            timeout: ANSWER_WITHIN,
            attempt_timeout: CALL_TIMEOUT,
            retry: RetryPolicy::DEFAULT,
            on_failure: OnFailure::Pause,
        };
        let op = Op::Approval(ApprovalOp {
            question,
            persons: 1,
        });
        let name = self.unused_name("confirm", ".loss");
        let confirmation = PlannedStage {
            confirms_loss: true,
            confirms_after,
            ..PlannedStage::new(name, Vec::new(), policy, op)
        };

        // Every stage needs the confirmation directly. It is not enough that the first stages do,
        // because those can be skipped.
        self.shift_stage_positions(0);
        for stage in &mut self.stages {
            stage.needs.push(0);
        }
        self.stages.insert(0, confirmation);
    }
}
