//! One call, and what every step needs to perform it.

use std::time::Duration;

use pointsman_base::{Mono, Now, TimeLimit, Timer, Token};
use pointsman_workflow::{Act, Call, DatabaseOp, ExecutionId, Op};

use super::{CallDeadline, Platform};

/// Time limit of one statement.
pub const STATEMENT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a standby may take to catch up with a live writer before the writer is fenced.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// One third of an attempt's time is kept for the promotion itself.
const PROMOTION_SHARE: u32 = 3;

/// A call in progress.
pub struct Task<'a, P: Platform> {
    /// The agents of this process, or their simulation.
    pub agents: &'a P,
    /// The call.
    pub call: &'a Call,
    /// The database, and the role that the call gives to one of its regions.
    pub op: &'a DatabaseOp,
    /// When the call must end.
    pub deadline: CallDeadline<P>,
}

impl<P: Platform> Clone for Task<'_, P> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P: Platform> Copy for Task<'_, P> {}

impl<P: Platform> Task<'_, P> {
    pub(crate) fn now(self) -> Now {
        self.agents.timer().now()
    }

    pub(crate) fn mono(self) -> Mono {
        self.agents.timer().mono()
    }

    /// The moment that lies `span` from now, whatever the call's deadline.
    pub(crate) fn after(self, span: Duration) -> CallDeadline<P> {
        TimeLimit::after(self.agents.timer(), span)
    }

    /// Waits for `span`, whatever the call's deadline.
    pub(crate) fn sleep(self, span: Duration) -> <P::Timer as Timer>::Sleep {
        self.agents.timer().sleep(span)
    }

    /// The deadline of a statement that begins now.
    pub fn statement(self) -> CallDeadline<P> {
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
    pub fn catch_up(self) -> CallDeadline<P> {
        self.deadline
            .within(CATCH_UP_MAX.min(self.call.timeout / PROMOTION_SHARE))
    }

    /// The deadline by which everything must be ready for the promotion.
    pub fn before_promotion(self) -> CallDeadline<P> {
        self.deadline.less(self.call.timeout / PROMOTION_SHARE)
    }
}

/// A call that changes nothing, for a purpose with this name.
pub fn inspection<T: Timer>(purpose: &str, op: &DatabaseOp, deadline: TimeLimit<T>) -> Call {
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

/// Waits briefly between two checks. Returns `false` once the deadline has passed.
pub async fn pause<T: Timer>(deadline: TimeLimit<T>) -> bool {
    deadline.sleep(Duration::from_millis(30)).await.is_ok() && !deadline.over()
}
