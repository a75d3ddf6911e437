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
    /// Adds the stage `confirm`, for which all others wait.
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
        let stage = PlannedStage::new(self.unused_name("confirm", ".loss"), Vec::new(), policy, op);
        self.make_room(0);

        // Not only the first stages, because those can be skipped.
        self.stages.iter_mut().for_each(|stage| stage.needs.push(0));
        self.stages.insert(
            0,
            PlannedStage {
                confirms_loss: true,
                confirms_after,
                ..stage
            },
        );
    }
}
