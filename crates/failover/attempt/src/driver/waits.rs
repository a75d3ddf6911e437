//! Waits for what the rules await. Each wait is one short pause, after which the rules are asked
//! again. A wait that has run out of time ends the attempt, or lets the rules decide without it.

use std::time::Duration;

use pointsman_promotion::{self as promotion, Awaited};
use pointsman_workflow::RetryAdvice;

use super::observe::Absent;
use super::{Attempt, SETTLES_WITHIN};
use crate::outcome::{CallResult, not_applied, unknown};
use crate::platform::{CallDeadline, Depth, Platform, Task};
use crate::server::ServerSession;

/// Time between two observations while the attempt waits.
const OBSERVE_EVERY: Duration = Duration::from_millis(150);
/// Part of the time limit that a wait leaves for the outcome.
const RESERVE: Duration = Duration::from_secs(2);

/// The limits that count from an attempt's first assessment.
pub(super) struct WaitLimits<P: Platform> {
    /// A standby must have connected to its source by then.
    stream: CallDeadline<P>,
    /// A promotion that an earlier attempt has requested shows by then.
    earlier_promotion: CallDeadline<P>,
}

impl<P: Platform> WaitLimits<P> {
    pub(super) fn from_now(task: Task<'_, P>) -> Self {
        Self {
            stream: task.catch_up(),
            earlier_promotion: task.deadline.within(SETTLES_WITHIN),
        }
    }
}

impl<S: ServerSession> Attempt<'_, S> {
    /// Pauses once, and takes a new snapshot.
    ///
    /// If the time for this wait has run out, the attempt ends with the reason `why`. The exception
    /// is the wait for a sign of life: the rules then decide without one, which `patient` tells them.
    pub(super) async fn wait_and_observe(
        &mut self,
        awaited: Awaited,
        why: String,
        limits: &WaitLimits<S::Platform>,
    ) -> CallResult<()> {
        let task = self.task;
        let absent = match awaited {
            Awaited::Stream(_) | Awaited::EarlierAttempt => Absent::Skip,
            Awaited::SignOfLife | Awaited::Disconnect(_) | Awaited::Provider | Awaited::Patroni => {
                Absent::Retry
            }
        };

        match awaited {
            Awaited::Stream(id) => {
                self.survey.locked(id).await?.reconnect(task).await?;
                if !Self::pause_before(limits.stream).await {
                    return Err(not_applied(why, RetryAdvice::Backoff));
                }
            }
            Awaited::SignOfLife => {
                self.patient = Self::pause_before(task.before_promotion()).await;
            }
            Awaited::Disconnect(left) => {
                let until = task.before_promotion();
                if left > until.left() || !Self::pause_before(until).await {
                    let retry = RetryAdvice::After(left + Duration::from_secs(1));
                    return Err(not_applied(why, retry));
                }
            }
            Awaited::Provider => self.await_provider(why).await?,
            Awaited::Patroni => {
                self.patient = !limits.earlier_promotion.over();
                if !Self::pause_before(task.deadline.less(RESERVE)).await {
                    return Err(not_applied(why, RetryAdvice::Backoff));
                }
            }
            Awaited::EarlierAttempt => self.await_earlier_attempt(why, limits).await?,
        }

        self.observe(Depth::Defects, absent).await
    }

    async fn await_earlier_attempt(
        &mut self,
        why: String,
        limits: &WaitLimits<S::Platform>,
    ) -> CallResult<()> {
        let was_patient = self.patient;
        self.patient = !limits.earlier_promotion.over();
        let has_time = Self::pause_before(self.task.deadline.less(RESERVE)).await;

        // The rules may be able to decide now that the patience has ended, so they are asked once
        // more even if no time is left.
        let has_patience_just_ended = was_patient && !self.patient;
        if has_time || has_patience_just_ended {
            Ok(())
        } else {
            Err(unknown(why))
        }
    }

    /// Waits until a writer that an earlier attempt has promoted has the synchronous standbys that
    /// are being rejoined.
    pub(super) async fn await_synchronous_standby(&mut self) -> CallResult<()> {
        let task = self.task;
        if self.report.promotion.is_none() || !task.op.is_plain_postgres() {
            return Ok(());
        }

        let time_to_verify = (RESERVE * 3).min(task.call.timeout / 2);
        let until = task.deadline.less(time_to_verify);

        self.survey.refresh(Depth::Defects).await;
        while let Some(why) = promotion::awaited_standby(self.survey.snapshot(), &self.request()) {
            if !Self::pause_before(until).await {
                return Err(not_applied(why, RetryAdvice::Backoff));
            }
            self.survey.retry(Depth::Defects).await;
        }

        Ok(())
    }

    /// Pauses between two observations. Returns `false` if the deadline does not allow that.
    async fn pause_before(deadline: CallDeadline<S::Platform>) -> bool {
        deadline.sleep(OBSERVE_EVERY).await.is_ok()
    }
}
