//! What is remembered between rounds of a group that agrees on its own membership.

use pointsman_base::Mono;

use crate::quorum_probes::QuorumProbes;

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ComponentHistory {
    /// Since when a second membership has claimed that it may commit.
    pub(super) rival_since: Option<Mono>,
    /// Members at which operations that need a quorum hang.
    pub(super) probes: QuorumProbes,
    /// The size of the last membership that could commit. It shrinks with every loss that the group
    /// survives, so in the end fewer than half of the configured members may continue.
    pub(super) last_size: Option<usize>,
}
