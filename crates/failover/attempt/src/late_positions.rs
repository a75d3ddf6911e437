//! Remembers how far a writer got between its bar and its stop.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use pointsman_promotion::LatePosition;

/// The maximum number of stages whose late positions are remembered.
const REMEMBERED_MAX: usize = 1000;

/// How far the logs of barred writers have got, by stage. Only the attempt that wrote the bar can
/// have seen that, and a later attempt must not take the loss for smaller.
#[derive(Clone, Default, Debug)]
pub(crate) struct LatePositions(Arc<Mutex<HashMap<String, Vec<LatePosition>>>>);

impl LatePositions {
    pub(super) fn of(&self, stage: &str) -> Vec<LatePosition> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(stage).cloned().unwrap_or_default()
    }

    /// Keeps the first and the newest position, which give the time and the amount of the loss.
    pub(super) fn note(&self, stage: String, position: LatePosition) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() > REMEMBERED_MAX {
            all.clear();
        }

        let positions = all.entry(stage).or_default();
        positions.truncate(1);
        positions.push(position);
    }
}
