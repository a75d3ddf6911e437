//! Tries a failed stage again for as long as the outage lasts that its execution is meant to end.
//!
//! Suppose that a standby's replay is paused when its primary is lost. The promotion gives up within
//! a minute, and pages. Whoever resumes the replay expects the failover to continue.

use std::time::Duration;

use pointsman_base::Mono;

use super::writers::unmoved_writer_region;
use crate::cause::Cause;
use crate::execution::{AutomaticOrder, Execution};
use crate::seen::Seen;
use crate::stage::{Part, Phase, Stage};
use crate::{DatabaseRole, Op};

/// The first pause between two series of attempts. It leaves time to send the page.
const PAUSE_MIN: Duration = Duration::from_secs(15);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The pause grows by [`PAUSE_MIN`] after this many attempts, because each adds to the journal.
const ATTEMPTS_PER_STEP: u32 = 50;

impl Execution {
    /// Whether a stage that waits for an operator is tried again without one, if the outage lasts.
    pub fn repeats_during_outage(&self, stage: &Stage) -> bool {
        let is_for_outage = matches!(&self.cause, Cause::Flip { health, .. } if health.is_bad());
        let mut others = self.stages_awaiting_decision();

        is_for_outage
            && self.hold.is_none()
            && self.ending.is_none()
            && others.all(|other| other.phase == Phase::Failed)
            && stage.phase == Phase::Failed
            && stage.has_run_out
            && is_harmless_to_repeat(stage)
    }

    pub(super) fn retry_during_outage(&self, seen: &Seen, now: Mono) -> Option<AutomaticOrder> {
        if !self.is_loss_certain(seen) && !self.has_moved_writer(seen, now) {
            return None;
        }

        let idle_for = now.since(self.idle_since?);
        let position = self.stages.iter().position(|stage| {
            let pause = PAUSE_MIN.saturating_mul(1 + stage.attempts / ATTEMPTS_PER_STEP);
            self.repeats_during_outage(stage) && idle_for >= pause.min(PAUSE_MAX)
        })?;
        Some(AutomaticOrder::Retry {
            stage: position,
            why: "the outage continues".to_owned(),
        })
    }

    /// The outage then lasts until the clients have followed, even if the old region is back.
    fn has_moved_writer(&self, seen: &Seen, now: Mono) -> bool {
        let mut operations = self.stages.iter().filter_map(|it| it.plan.op.database());
        operations.any(|op| {
            op.role == DatabaseRole::Writer
                && unmoved_writer_region(seen, &op.cluster, None, now) == Some(op.region.as_str())
        })
    }
}

/// A program or a request may have any effect, and a provider's promotion cannot be withdrawn.
fn is_harmless_to_repeat(stage: &Stage) -> bool {
    let is_known_operation = match stage.plan.op.inner() {
        Op::Database(op) => op.role == DatabaseRole::Writer && op.provider().is_none(),
        Op::Dial(_) | Op::Capacity(_) => true,
        _ => false,
    };

    // The next attempt would shut applications out of a working primary again.
    let has_harmed_clients = stage.shut.is_some() || stage.earlier_gaps_ms.is_some();
    // An approval is meant for the moment at which it is given, not for some hours later.
    let has_operator = stage.approved || stage.was_declined;

    is_known_operation && stage.part == Part::Main && !has_harmed_clients && !has_operator
}
