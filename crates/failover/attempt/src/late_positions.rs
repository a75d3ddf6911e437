//! Remembers how far a writer got between its bar and its stop.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use pointsman_promotion::LatePosition;

/// The maximum number of stages whose late positions are remembered.
const REMEMBERED_MAX: usize = 1000;

/// The maximum number of positions of one stage. They cover far more than a guard's lease.
const POSITIONS_MAX: usize = 1000;

/// How far the logs of barred writers have got, by stage. Only the attempt that wrote the bar can
/// have seen that, and a later attempt must not take the loss for smaller.
#[derive(Clone, Default, Debug)]
pub(crate) struct LatePositions(Arc<Mutex<HashMap<String, Vec<LatePosition>>>>);

impl LatePositions {
    pub(super) fn of(&self, stage: &str) -> Vec<LatePosition> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(stage).cloned().unwrap_or_default()
    }

    /// The newest position gives the amount of the loss. Its duration counts from the first
    /// position that the standby lacks, which can be any of them.
    pub(super) fn note(&self, stage: String, position: LatePosition) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() > REMEMBERED_MAX {
            all.clear();
        }

        let positions = all.entry(stage).or_default();
        positions.truncate(POSITIONS_MAX - 1);
        positions.push(position);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::Timestamp;
    use pointsman_cluster::{LogMark, WriterLog};

    use super::*;

    #[test]
    fn a_loss_counts_from_when_the_standby_stopped_receiving() {
        let mark = |second: u64| LogMark {
            position: 100 * second,
            at: Timestamp::UNIX_EPOCH + Duration::from_secs(second),
        };
        let late = LatePositions::default();
        for second in 1..=20 {
            late.note(
                "stage".to_owned(),
                LatePosition {
                    timeline: 1,
                    mark: mark(second),
                },
            );
        }

        let mut log = WriterLog::new(7, 1, mark(0));
        for position in late.of("stage") {
            log.note(position.mark);
        }
        assert_eq!(
            log.lacked_by(mark(3).position).behind,
            Duration::from_secs(16)
        );
    }
}
