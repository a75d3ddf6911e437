//! One call, and what every step needs to perform it.

use std::fmt::Display;
use std::time::Duration;

use pointsman_base::Token;
use pointsman_io::{Clock, Deadline, Net};
use pointsman_workflow::{Act, Call, DatabaseOp, ExecutionId, Op, Outcome, RetryAdvice};

use crate::{Agents, not_applied};

/// Time limit of one statement.
pub(super) const STATEMENT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a standby may take to catch up with a live writer before the writer is fenced.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// One third of an attempt's time is kept for the promotion itself.
const PROMOTION_SHARE: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Task<'a> {
    pub agents: &'a Agents,
    pub call: &'a Call,
    pub op: &'a DatabaseOp,
    pub deadline: Deadline,
}

impl<'a> Task<'a> {
    pub fn net(self) -> &'a Net {
        &self.agents.net
    }

    /// The deadline of a statement that begins now.
    pub fn statement(self) -> Deadline {
        self.deadline.within(self.or_distant(STATEMENT_TIME_MAX))
    }

    /// A time limit for a login or a few statements, raised to what the cluster's `timeout` allows
    /// a distant server. An agent's session takes more round trips than a check's.
    pub fn or_distant(self, limit: Duration) -> Duration {
        limit.max(self.op.context.timeout * 3 / 2)
    }

    /// The most time that one step at one server may take of the attempt.
    pub fn share(self) -> Duration {
        (self.call.timeout / 4).max(self.op.context.timeout)
    }

    /// The deadline of a standby that begins to catch up now.
    pub fn catch_up(self) -> Deadline {
        self.deadline
            .within(CATCH_UP_MAX.min(self.call.timeout / PROMOTION_SHARE))
    }

    /// The deadline by which everything must be ready for the promotion.
    pub fn before_promotion(self) -> Deadline {
        self.deadline.less(self.call.timeout / PROMOTION_SHARE)
    }
}

/// A call that changes nothing, for a purpose with this name.
pub(super) fn inspection(purpose: &str, op: &DatabaseOp, deadline: Deadline) -> Call {
    Call {
        execution: ExecutionId(purpose.to_owned()),
        stage: String::new(),
        attempt: 1,
        act: Act::Observe,
        token: Token::default(),
        op: Op::Database(op.clone()),
        timeout: deadline.left(),
        began: None,
        approved: false,
        asked: String::new(),
        hazards: None,
    }
}

/// The outcome of a statement that failed before its purpose was achieved.
pub(super) fn stopped(doing: &str, error: &impl Display) -> Outcome {
    not_applied(format!("{doing}: {error}"), RetryAdvice::Backoff)
}

/// Waits briefly between two checks. Returns `false` once the deadline has passed.
pub(super) async fn pause(deadline: Deadline) -> bool {
    deadline.sleep(Duration::from_millis(30)).await.is_ok() && deadline.at() > Clock.mono()
}
