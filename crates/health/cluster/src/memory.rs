//! What must be remembered of a group between rounds.

use std::cell::Cell;
use std::collections::BTreeSet;

use pointsman_base::{Mono, RegionId};
use pointsman_config::{Cluster, Group};

use super::case::Case;
use super::database::{DatabaseHistory, WriterClues};
use super::duplicate_endpoints::DuplicateEndpoints;
use super::losses::LossProof;
use super::past::Past;
use super::shards::PartsHistory;
use super::{
    MemberReport, Round, component, member_report, patroni, peers, raft, replicas, sentinel,
};

/// The state that the judges keep for one group from round to round.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Memory {
    /// The history that every group has, whatever its family.
    pub(super) past: Past,
    /// Servers that answer under several names.
    pub(super) duplicates: DuplicateEndpoints,
    /// The lost parts of a sharded system.
    pub(super) parts: PartsHistory,
    /// Used only by the judges of the group's own family.
    pub(super) family: Family,
    /// What the caller knows about the writer of a database.
    pub(super) clues: WriterClues,
}

/// What the judge of one family remembers in addition to [`Past`]. A cluster belongs to one family,
/// and is never judged by the history of another.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum Family {
    /// No history yet.
    #[default]
    Empty,
    Raft(raft::RaftHistory),
    Component(component::ComponentHistory),
    Peers(peers::PeersHistory),
    Sentinel(sentinel::SentinelHistory),
    Replicas(Box<replicas::ReplicasHistory>),
    Patroni(patroni::PatroniHistory),
    Writer(DatabaseHistory),
}

impl Memory {
    /// Memory of a group that an earlier process has seen with a quorum.
    pub fn well() -> Self {
        Self {
            past: Past {
                was_seen_working: true,
                ..Past::default()
            },
            ..Self::default()
        }
    }

    /// Whether the group was ever seen with a quorum.
    pub fn was_seen_working(&self) -> bool {
        self.past.was_seen_working
    }

    /// The proofs of a region's loss that have not been refuted yet.
    pub fn loss_proofs(&self, region: RegionId) -> BTreeSet<LossProof> {
        self.past.losses.proofs(region)
    }

    /// Restores the loss of a region that an earlier process or configuration has proven.
    pub fn resume_loss(&mut self, region: RegionId, proofs: &BTreeSet<LossProof>) {
        self.past.losses.resume(region, proofs);
    }

    /// Sets what is known about the writer, for the next round.
    pub fn set_writer_clues(&mut self, clues: WriterClues) {
        self.clues = clues;
    }

    /// Whether the newest round counts a writer as lost that may still serve its own region,
    /// although `silent_means` does not accept that risk.
    pub fn presumes_loss(&self) -> bool {
        matches!(&self.family, Family::Writer(history) if history.presumes_loss)
    }

    /// Since when the last writer of a database has been silent, or has not accepted writes.
    pub fn writer_absent_since(&self) -> Option<Mono> {
        match &self.family {
            Family::Writer(history) => history.silent_since.or(self.past.leaderless_since),
            _ => None,
        }
    }

    /// Whether the writer of a database is in a crash loop.
    pub fn has_crashing_writer(&self) -> bool {
        match &self.family {
            Family::Writer(history) => history.crashes.looping_writer().is_some(),
            _ => false,
        }
    }

    /// Whether the writer of a database could not commit, and no heartbeat has passed since.
    pub fn has_stuck_writer(&self) -> bool {
        matches!(&self.family, Family::Writer(history) if history.stuck_writer.is_some())
    }

    /// What each voter reported in this round, which was judged at `now`.
    pub fn member_reports(
        &self,
        cluster: &Cluster,
        group: &Group,
        round: &Round,
        now: Mono,
    ) -> Vec<MemberReport> {
        let case = Case {
            cluster,
            group,
            round,
            now,
            decides_at: &Cell::new(None),
        };
        member_report::reports(&case, &self.past.members)
    }

    /// When the facts of the newest round would be judged differently; `None` if time alone changes
    /// nothing.
    pub fn decides_at(&self) -> Option<Mono> {
        self.past.decides_at
    }

    /// A copy for a new configuration, in which regions may have other IDs.
    pub fn renumbered(&self, new_id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        Self {
            past: self.past.renumbered(new_id),
            ..self.clone()
        }
    }
}

/// Each method returns the history of one family. If another family's history is stored, the method
/// replaces it with an empty one.
impl Family {
    pub(super) fn raft(&mut self) -> &mut raft::RaftHistory {
        match self {
            Self::Raft(history) => history,
            other => {
                *other = Self::Raft(raft::RaftHistory::default());
                other.raft()
            }
        }
    }

    pub(super) fn component(&mut self) -> &mut component::ComponentHistory {
        match self {
            Self::Component(history) => history,
            other => {
                *other = Self::Component(component::ComponentHistory::default());
                other.component()
            }
        }
    }

    pub(super) fn peers(&mut self) -> &mut peers::PeersHistory {
        match self {
            Self::Peers(history) => history,
            other => {
                *other = Self::Peers(peers::PeersHistory::default());
                other.peers()
            }
        }
    }

    pub(super) fn sentinel(&mut self) -> &mut sentinel::SentinelHistory {
        match self {
            Self::Sentinel(history) => history,
            other => {
                *other = Self::Sentinel(sentinel::SentinelHistory::default());
                other.sentinel()
            }
        }
    }

    pub(super) fn replicas(&mut self) -> &mut replicas::ReplicasHistory {
        match self {
            Self::Replicas(history) => history,
            other => {
                *other = Self::Replicas(Box::default());
                other.replicas()
            }
        }
    }

    pub(super) fn patroni(&mut self) -> &mut patroni::PatroniHistory {
        match self {
            Self::Patroni(history) => history,
            other => {
                *other = Self::Patroni(patroni::PatroniHistory::default());
                other.patroni()
            }
        }
    }

    pub(super) fn writer(&mut self) -> &mut DatabaseHistory {
        match self {
            Self::Writer(history) => history,
            other => {
                *other = Self::Writer(DatabaseHistory::default());
                other.writer()
            }
        }
    }
}
