//! The orders that a stage accepts in each phase, and their effect.

use pointsman_base::{Mono, Timestamp};

use super::{IllegalRecord, Phase, Settled, Stage};
use crate::cause::{By, OrderVerb};
use crate::promotion_request::RequestProgress;
use crate::{DatabaseOp, DatabaseRole, Op, Owed, Recovery, recovery};

impl Stage {
    /// Checks that the stage accepts this order now. The error is the refusal, for operators.
    pub fn check_order(&self, verb: OrderVerb) -> Result<(), String> {
        let is_accepted = match verb {
            OrderVerb::Approve => self.has_question(),
            OrderVerb::Decline => self.is_asking(),
            OrderVerb::Retry => matches!(
                self.phase,
                Phase::Failed
                    | Phase::Fenced
                    | Phase::Asking { .. }
                    | Phase::Declined
                    | Phase::Backoff { .. }
                    | Phase::Unresolved { .. }
                    | Phase::Uncertain { .. }
            ),
            OrderVerb::Skip => !self.is_open() && !self.is_settled(),
            // After a provider's promotion, only the stage's own checks let applications log in at
            // the new writer. An operator therefore cannot mark the stage as done.
            OrderVerb::Applied if self.request.is_sent() => false,
            OrderVerb::Applied | OrderVerb::NotApplied => matches!(
                self.phase,
                Phase::Uncertain { .. } | Phase::Checking { .. } | Phase::Unresolved { .. }
            ),
            OrderVerb::Pause | OrderVerb::Resume | OrderVerb::Cancel => {
                return Err(format!(
                    "{verb} is an order for an execution, not for a stage"
                ));
            }
        };

        if is_accepted {
            Ok(())
        } else {
            Err(self.describe_refusal(verb))
        }
    }

    fn describe_refusal(&self, verb: OrderVerb) -> String {
        let name = &self.plan.name;
        let state = self.state();
        let choices: Vec<_> = self
            .choices()
            .iter()
            .map(|choice| format!("`{choice}`"))
            .collect();

        if choices.is_empty() {
            format!("stage `{name}` is {state}: there is nothing to {verb}")
        } else {
            format!("stage `{name}` is {state}: it takes {}", choices.join(", "))
        }
    }

    /// Whether the last attempt has an unknown outcome that no agent can check.
    pub fn cannot_be_checked(&self) -> bool {
        self.is_unresolved() && recovery(&self.plan.op) == Recovery::Ask
    }

    /// The orders that can advance the stage now.
    pub fn choices(&self) -> &'static [OrderVerb] {
        if self.request.is_sent() {
            return &[OrderVerb::NotApplied];
        }
        if self.cannot_be_checked() {
            return &[OrderVerb::NotApplied, OrderVerb::Applied];
        }

        match self.phase {
            Phase::Waiting => &[OrderVerb::Skip],
            Phase::Running { .. } | Phase::Settled(_) => &[],
            Phase::Backoff { .. } | Phase::Fenced | Phase::Failed => {
                &[OrderVerb::Retry, OrderVerb::Skip]
            }
            Phase::Uncertain { .. } | Phase::Unresolved { .. } => {
                &[OrderVerb::Retry, OrderVerb::Applied, OrderVerb::NotApplied]
            }
            Phase::Checking { .. } => &[OrderVerb::Applied, OrderVerb::NotApplied],
            Phase::Asking { .. } => &[OrderVerb::Approve, OrderVerb::Decline, OrderVerb::Skip],
            Phase::Declined => &[OrderVerb::Approve, OrderVerb::Skip],
        }
    }

    /// Applies a journaled order.
    pub fn apply_order(
        &mut self,
        verb: OrderVerb,
        by: &By,
        at: Timestamp,
        now: Mono,
    ) -> Result<(), IllegalRecord> {
        self.check_order(verb).map_err(IllegalRecord)?;

        if verb == OrderVerb::Approve {
            self.approved_by.push(by.who.clone());
            self.add_approver(by);
            if self.missing_approvals().is_some_and(|missing| missing > 0) {
                self.ask_for_more_approvals();
                return Ok(());
            }
        } else if self.is_asking() {
            self.approved_by.clear();
        }
        self.approvers.clear();

        match verb {
            OrderVerb::Approve => {
                self.approved = true;
                self.restart_attempts(now);
            }
            OrderVerb::Retry => self.retry(now),
            OrderVerb::NotApplied => self.resolve_as_not_applied(now),
            OrderVerb::Applied => self.resolve_as_applied(by, at),
            OrderVerb::Decline => {
                self.approved = false;
                self.was_declined = true;
                self.question_count += 1;
                self.description = format!("declined by {by}");
                self.phase = Phase::Declined;
            }
            OrderVerb::Skip => {
                self.description = format!("skipped by {by}");
                self.settle(Settled::Skipped, at);
            }
            OrderVerb::Pause | OrderVerb::Resume | OrderVerb::Cancel => {}
        }

        Ok(())
    }

    /// Checks an unknown outcome again, or else makes a new attempt.
    fn retry(&mut self, now: Mono) {
        if let Phase::Unresolved { attempt_intent } | Phase::Uncertain { attempt_intent, .. } =
            self.phase
        {
            self.inconclusive_checks = 0;
            self.restart_timeout(now);
            self.phase = Phase::Uncertain {
                attempt_intent,
                until: now,
            };
            return;
        }

        // Retrying a stage that asks approves nothing, and withdraws an earlier approval.
        if self.has_question() {
            self.approved = false;
        }
        self.restart_attempts(now);
    }

    /// Accepts that the last attempt had no effect, and makes a new attempt.
    fn resolve_as_not_applied(&mut self, now: Mono) {
        self.request = RequestProgress::default();

        // For a database, "not applied" does not prove that nothing changed: a server may be fenced
        // without a promotion.
        if !self.changes_roles() {
            self.has_touched_target = false;
        }

        self.restart_attempts(now);
    }

    /// Accepts that the last attempt took effect, and ends the stage.
    fn resolve_as_applied(&mut self, by: &By, at: Timestamp) {
        self.has_touched_target = true;
        self.description = format!("marked as done by {by}");

        // An operator can vouch for the promotion, but the fences of the old writers remain
        // unconfirmed.
        if let Some(promotion) = self.promotion_op()
            && promotion.spanning_patroni().is_none()
        {
            self.unrecorded_obligations = promotion
                .nodes
                .iter()
                .filter(|node| node.region != promotion.region)
                .map(|node| fence_after_vouched_promotion(promotion, &node.region))
                .collect();
            self.unrecorded_obligations.dedup();
        }

        self.settle(Settled::Vouched, at);
    }

    /// Makes an attempt due now, and gives the stage all its attempts and its whole timeout again.
    fn restart_attempts(&mut self, now: Mono) {
        self.counted_attempts = 0;
        self.inconclusive_checks = 0;
        self.timeout_start = None;
        self.phase = Phase::Backoff { until: now };
    }
}

/// The obligation to fence a region after a promotion that an operator has vouched for.
fn fence_after_vouched_promotion(promotion: &DatabaseOp, region: &str) -> Owed {
    let description = format!(
        "`{}` in {region} must become a reader (an operator has vouched for the promotion in {})",
        promotion.cluster, promotion.region
    );
    let fence = DatabaseOp {
        role: DatabaseRole::Reader,
        region: region.to_owned(),
        ..promotion.clone()
    };

    Owed {
        region: region.to_owned(),
        what: description,
        op: Op::Database(fence),
    }
}
