//! What is remembered between rounds of a group that agrees on its own membership.

use pointsman_base::Mono;

use crate::quorum_probes::QuorumProbes;

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ComponentHistory {
    /// Since when a second part has claimed that it may commit.
    pub(super) rival: Rival,
    /// Members at which operations that need a quorum hang.
    pub(super) proofs: QuorumProbes,
    /// Size of the membership that last could commit. It shrinks with every loss that the group
    /// survives, so that in the end fewer than half of the configured members may continue.
    pub(super) size: Option<usize>,
}

/// Since when a second part has claimed that it may commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Rival(pub(super) Option<Mono>);
