//! What the journal says about the changes of a stage.

use super::{Phase, Settled, Stage};
use crate::Op;

/// Whether a stage or an execution has fenced, barred or moved anything. A call that is in flight
/// does not count yet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReportedChanges {
    /// Every attempt has reported that it has changed nothing.
    None,
    /// An attempt was interrupted, or has failed in the middle of a step. The next attempt can find
    /// out whether anything was changed.
    Unconfirmed,
    /// Something was changed, or nobody can rule that out.
    Made,
}

impl Stage {
    /// What the stage's attempts have reported so far.
    pub fn changes(&self) -> ReportedChanges {
        if self.plan.op.database().is_none() {
            return if self.attempts > 0 {
                ReportedChanges::Made
            } else {
                ReportedChanges::None
            };
        }

        // A question counts as a change, because it does not say whether the agent wrote a bar
        // before it asked.
        let is_change_known =
            matches!(self.phase, Phase::Settled(Settled::Vouched) | Phase::Fenced)
                || self.shut.is_some()
                || self.question_count > 0;

        if is_change_known {
            ReportedChanges::Made
        } else if !self.is_touched_since_yield {
            ReportedChanges::None
        } else if self.can_rule_out_changes() {
            ReportedChanges::Unconfirmed
        } else {
            ReportedChanges::Made
        }
    }

    /// Whether another attempt follows that could prove the earlier ones ineffective.
    fn can_rule_out_changes(&self) -> bool {
        // A remote agent may be of an earlier release, which would yield without a proof.
        let Op::Database(op) = &self.plan.op else {
            return false;
        };

        // Patroni or a provider may carry out a request at any later time. Sentinels may have been
        // stopped, which no server shows.
        let has_provable_op = !op.is_managed() && op.sentinels().is_none();

        let has_next_attempt = matches!(
            self.phase,
            Phase::Running { .. }
                | Phase::Uncertain { .. }
                | Phase::Checking { .. }
                | Phase::Backoff { .. }
        );
        has_provable_op && has_next_attempt
    }
}
