//! Decides whether a writer that does not answer is lost.
//!
//! Silence alone proves nothing, because the writer may serve everybody but us. It counts only with
//! corroboration: a guard whose lease has expired, or standbys that have lost the writer too.

use pointsman_config::SilentMeans;

use super::topology::{find_sender, has_local_standby, standbys};
use super::{Server, WriterClues};
use crate::case::Case;

/// Why a silent writer counts as lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Corroboration {
    /// The lease of the writer's guard has expired.
    Guard,
    /// No standby receives the writer's log.
    Standbys,
}

impl Corroboration {
    /// What confirms the loss of the silent writer; `None` if the writer may still work, or must
    /// not be replaced from another region.
    pub(super) fn find(
        case: &Case<'_>,
        clues: &WriterClues,
        answered: &[Server<'_>],
    ) -> Option<Self> {
        let silent_means = case.cluster.silent_means;
        let may_be_replaced_locally =
            clues.is_managed && has_local_standby(case, clues.writer, answered);
        if silent_means == Some(SilentMeans::Unknown)
            || clues.is_doubtful
            || may_be_replaced_locally
        {
            return None;
        }

        if clues.is_stopped {
            return Some(Self::Guard);
        }

        // A standby that streams from a server which answers says nothing about the silent writer.
        let may_receive_from_writer = standbys(answered).any(|standby| {
            let is_receiving = standby.facts.streaming || standby.facts.only_receives;
            is_receiving && find_sender(case, standby.facts).is_none()
        });
        if may_receive_from_writer {
            return None;
        }

        // By default, an answering standby must have streamed until the writer fell silent.
        let has_former_follower =
            standbys(answered).any(|standby| clues.followers.contains(&standby.position));
        (has_former_follower || silent_means == Some(SilentMeans::NoQuorum))
            .then_some(Self::Standbys)
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Guard => "the lease of its guard has expired",
            Self::Standbys => "no standby hears from it",
        }
    }
}
