//! What reads and logins prove about the members of a region.

use pointsman_base::Mono;

use super::view::ReplicaView;
use crate::Replication;

/// The keyspace in which Cassandra keeps the roles.
pub(super) const ROLES: &str = "system_auth";

/// With this many replicas of the roles, a login fails only if at least two of them are gone.
const ROLE_REPLICAS_MIN: u32 = 3;

impl ReplicaView<'_> {
    /// The first of `members` through which a read has passed recently, and later than `after`.
    pub(super) fn find_passed_read(&self, members: &[usize], after: Option<Mono>) -> Option<usize> {
        // The members take turns, so a pass counts for at least one turn of all members.
        let cluster = self.case.cluster;
        let turn = cluster.schedule.interval * (self.case.group.members.len() as u32 + 1);
        let age_max = turn.max(cluster.time_to_truth);

        members.iter().copied().find(|member| {
            let Some(&passed_at) = self.history.read_passed_at.get(member) else {
                return false;
            };
            let is_recent = self.case.round_end().since(passed_at) <= age_max;
            is_recent && after.is_none_or(|after| passed_at > after)
        })
    }

    /// Whether reads have failed through all `members` for longer than `time_to_truth`.
    pub(super) fn are_reads_failing(&self, members: &[usize]) -> bool {
        self.history
            .probes
            .members_failing_for(&self.case, members.iter().copied())
            .is_some()
    }

    /// Whether failing logins prove that replicas are lost. They do if none of the `members` can
    /// authenticate us, the first of them for longer than `time_to_truth`, although the roles are
    /// well replicated.
    pub(super) fn do_logins_prove_loss(&self, members: &[usize]) -> bool {
        if !self.are_roles_well_replicated() {
            return false;
        }

        let locked_out_since: Option<Vec<Mono>> = members
            .iter()
            .map(|member| self.history.locked_out_since.get(member).copied())
            .collect();
        let Some(locked_out_since) = locked_out_since else {
            return false;
        };

        let earliest = locked_out_since.into_iter().min();
        earliest.is_some_and(|since| self.case.has_lasted(since))
    }

    /// Whether the roles have at least [`ROLE_REPLICAS_MIN`] replicas wherever they have any.
    fn are_roles_well_replicated(&self) -> bool {
        let Some(ring) = &self.history.ring else {
            return false;
        };

        match ring.keyspaces.get(ROLES) {
            Some(Replication::Simple(factor)) => *factor >= ROLE_REPLICAS_MIN,
            Some(Replication::ByDatacenter(factors)) => {
                let smallest = factors.values().filter(|factor| **factor > 0).min();
                smallest.is_some_and(|factor| *factor >= ROLE_REPLICAS_MIN)
            }
            Some(Replication::Unknown(_)) | None => false,
        }
    }
}
