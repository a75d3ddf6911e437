//! The role of a server that Patroni runs.
//!
//! Patroni promotes a standby as soon as its cluster has no leader, and starts a former leader as a
//! standby if the cluster is a standby cluster. So the cluster's configuration says more about the
//! next moment than the server's files do.

use std::time::Duration;

use pointsman_base::Mono;

use super::role::GuardedRole;

/// Patroni marks a former leader as a standby just before it starts it. The guard may notice the
/// process before the mark, by up to this time.
const MARK_SHOWS_WITHIN: Duration = Duration::from_millis(600);
/// Each question costs more than a second of CPU time, and a bar can last for months. After this
/// many questions, the guard asks a quarter as often.
const QUICK_QUESTIONS: u32 = 12;

/// What Patroni's store has answered since the guard's last renewal.
#[derive(Debug, Default)]
pub(super) struct PatroniCluster {
    is_standby_cluster: Option<bool>,
    /// Since when the server has had a process, and has looked like a primary.
    primary_since: Option<Mono>,
    ask_at: Mono,
    questions: u32,
}

/// The facts on which the role of Patroni's server depends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Member {
    pub has_process: bool,
    pub may_have_started: bool,
    pub is_vouched_for: bool,
}

impl PatroniCluster {
    /// Returns whether to ask now. A standby cluster stays one until its guards have leases.
    pub fn take_question(&mut self, every: Duration, now: Mono) -> bool {
        let is_due = self.is_standby_cluster != Some(true) && now >= self.ask_at;
        if is_due {
            self.questions = self.questions.saturating_add(1);
            let factor = if self.questions < QUICK_QUESTIONS {
                1
            } else {
                4
            };
            self.ask_at = now + every * factor;
        }
        is_due
    }

    pub fn note_answer(&mut self, is_standby_cluster: bool) {
        self.is_standby_cluster = Some(is_standby_cluster);
    }

    /// Whether Patroni's store has said that the cluster elects a primary.
    pub fn is_primary_cluster(&self) -> bool {
        self.is_standby_cluster == Some(false)
    }

    /// `observed`: the role that the server's files show.
    pub fn role(&mut self, observed: &GuardedRole, member: Member, now: Mono) -> GuardedRole {
        if member.has_process && *observed == GuardedRole::Writer {
            self.primary_since.get_or_insert(now);
        } else {
            self.primary_since = None;
        }
        let is_running_primary = self
            .primary_since
            .is_some_and(|since| now.since(since) >= MARK_SHOWS_WITHIN);

        match self.is_standby_cluster {
            Some(true) if is_running_primary => GuardedRole::Writer,
            Some(true) => GuardedRole::Reader,
            Some(false) if member.is_vouched_for => GuardedRole::Writer,
            _ if !member.has_process && !member.may_have_started => GuardedRole::Writer,
            _ => observed.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a member counts as a writer, a second after the guard has first seen it so.
    fn writes(is_standby_cluster: Option<bool>, observed: &GuardedRole, runs: bool) -> bool {
        let mut cluster = PatroniCluster {
            is_standby_cluster,
            ..PatroniCluster::default()
        };
        let member = Member {
            has_process: runs,
            may_have_started: runs,
            is_vouched_for: true,
        };

        cluster.role(observed, member, Mono::default());
        cluster.role(observed, member, Mono(Duration::from_secs(1))) == GuardedRole::Writer
    }

    #[test]
    fn without_a_lease_patroni_starts_only_in_a_standby_cluster() {
        for observed in [GuardedRole::Writer, GuardedRole::Reader] {
            assert!(writes(None, &observed, false));
            assert!(writes(Some(false), &observed, false));
            assert!(!writes(Some(true), &observed, false));
        }
    }

    #[test]
    fn a_running_member_needs_a_lease_if_it_leads_or_could_be_elected() {
        assert!(writes(Some(true), &GuardedRole::Writer, true));
        assert!(writes(Some(false), &GuardedRole::Reader, true));
        assert!(!writes(Some(true), &GuardedRole::Reader, true));
        assert!(!writes(None, &GuardedRole::Reader, true));
    }
}
