//! What the attempts of one process remember for the later attempts of their stages.

use crate::late_positions::LatePositions;
use crate::pulse::Pulses;
use crate::silences::Silences;

/// Observations that a single attempt is too short to make. Clones share them.
#[derive(Clone, Default, Debug)]
pub struct StageMemory {
    pub(crate) pulses: Pulses,
    pub(crate) late_positions: LatePositions,
    pub(crate) silences: Silences,
}
