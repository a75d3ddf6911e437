//! Role `standby` under Patroni: the order in which Patroni is asked. [`rejoin::method`] decides
//! what may be given up.
//!
//! ```text
//!  leader apart ──► Detached ──repoint, rewind─────────────► Attached ──leader has caught up──► no phase
//!                    ▲   └──copy──► Gathered ──► Copying ─────▲  │
//!                    └────────Patroni's rewind has failed────────┘
//! ```
//! Patroni rewinds every member as soon as `standby_cluster` names a host, so a host is named last.
//! Patroni never reinitialises a leader, and takes equal timeline numbers for equal histories, so
//! the agent makes that copy itself. Other members, and those of a cluster that spans regions, are
//! reinitialised by Patroni.
//!
//! A region whose Patroni is stopped, as under guards, enters `Detached` before its members start
//! ([`while_stopped`]). Any member may then become the leader, so [`coverage`] corrects that
//! choice.

use serde::{Deserialize, Serialize};

use super::rejoin::{self, Method, Replacement};
use super::snapshot::{ReportedState, ServerId};

/// How far the rejoin of a region has come. Patroni's configuration holds it, and no promotion runs
/// while it does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "phase", rename_all = "snake_case")]
pub enum Phase {
    /// The region is a standby cluster of no server, so its commits cannot change.
    Detached {
        /// No rewind has failed.
        may_rewind: bool,
    },
    /// The same, and the agent's server has the log of all members. It becomes the leader, and the
    /// others are no longer needed: a former leader that has seen the writer's timeline may not
    /// start again.
    Gathered,
    /// Patroni is paused, and the agent's server gets or has a copy.
    Copying {
        /// Identifies the copy.
        copy: u32,
    },
    /// The region is a standby cluster of the writer.
    Attached,
}

/// What Patroni reports about the cluster of the agent's server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Patroni {
    /// The holder of the leader key.
    pub leader: Option<ServerId>,
    /// It is in maintenance mode.
    pub is_paused: bool,
    /// `standby_cluster` is set.
    pub is_standby_cluster: bool,
    /// `standby_cluster` names the writer first.
    pub names_writer: bool,
    /// The phase of an unfinished rejoin.
    pub phase: Option<Phase>,
}

/// How a member relates to the writer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// It does not answer.
    Silent,
    /// It is not in recovery.
    Primary,
    /// It is a standby that does not receive the writer's log.
    Apart,
    /// It seems to follow the writer.
    Behind,
    /// It has replayed what the writer had, and their logs are equal.
    CaughtUp,
}

/// One observation.
#[derive(Clone, Debug)]
pub struct Situation {
    /// What Patroni reports.
    pub patroni: Patroni,
    /// The servers that must follow: those of the region, or only the agent's if one cluster spans
    /// the regions.
    pub members: Vec<(ServerId, Standing)>,
    /// The agent's server.
    pub local: ServerId,
    /// The result of [`rejoin::source`].
    pub writer: ServerId,
    /// One cluster spans the regions.
    pub spans_regions: bool,
    /// No process runs on the agent's data directory.
    pub is_stopped: bool,
    /// The copy that this directory holds.
    pub copy: Option<u32>,
    /// This directory has the history of a timeline that it cannot follow, so PostgreSQL refuses to
    /// start.
    pub has_foreign_history: bool,
    /// Patroni has had enough time to act, and nothing has changed.
    pub is_stalled: bool,
}

/// What an attempt waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Awaited {
    /// An operator resumes Patroni.
    Resumption,
    /// Patroni has a leader, which is the writer if the cluster spans regions.
    Leader,
    /// Patroni gives this server the role that its configuration demands.
    Role(ServerId),
    /// This server answers.
    Answer(ServerId),
    /// This server replicates.
    Stream(ServerId),
    /// This server catches up.
    Replay(ServerId),
}

/// The next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// All members have caught up.
    Done,
    /// Observe again.
    Wait(Awaited),
    /// Compare this leader with the writer, and call [`for_leader`].
    ExamineLeader(ServerId),
    /// Compare this member with the writer, and reinitialise it if [`rejoin::method`] replaces its
    /// data.
    ExamineMember(ServerId),
    /// Return to [`Phase::Gathered`], because the copy was not installed.
    AbandonCopy,
    /// Start the agent's server.
    Start,
    /// Let the agent's server start on its own timeline, so that its commits can be counted and
    /// saved.
    Unblock {
        /// Enter [`Phase::Detached`] first, without a rewind: an interrupted one may have left the
        /// directory so.
        detaches: bool,
    },
    /// Make the agent's server the standby leader.
    Lead,
    /// Reinitialise all other members from the copy, and enter [`Phase::Attached`].
    Spread,
    /// Remove the phase.
    Release,
}

/// What to do about a leader that does not follow the writer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaderStep {
    /// Observe again.
    Wait(Awaited),
    /// Enter [`Phase::Detached`], in preparation for this replacement.
    Detach(Option<Replacement>),
    /// Enter [`Phase::Gathered`], once the agent's server has the leader's log.
    Gather,
    /// Save the data if there is a replacement, and enter [`Phase::Attached`].
    Attach(Option<Replacement>),
    /// Copy the writer's data, and enter [`Phase::Copying`].
    Copy(Replacement),
}

/// What is known about a region while the agent's Patroni refuses connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoppedRegion {
    /// One cluster spans the regions.
    pub spans_regions: bool,
    /// The result of [`rejoin::source`] is a member.
    pub has_writer: bool,
    /// A member answers, and is not in recovery.
    pub has_primary: bool,
}

impl StoppedRegion {
    /// Whether the agent may read and change the configuration without Patroni. A running primary
    /// is demoted only after its commits were counted, and that needs Patroni's API.
    pub fn may_be_configured(self) -> bool {
        !self.spans_regions && !self.has_writer && !self.has_primary
    }
}

/// What to do about a [`StoppedRegion`] that may be configured.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoppedStep {
    /// Enter [`Phase::Detached`], so that Patroni can start without promoting or rewinding a
    /// member.
    Detach,
    /// Wait until a guard or an operator starts Patroni.
    AwaitStart,
    /// Wait until an operator ends the pause.
    AwaitResumption,
}

/// The step for a stopped Patroni with this stored configuration.
pub fn while_stopped(stored: Patroni) -> StoppedStep {
    if stored.is_standby_cluster {
        StoppedStep::AwaitStart
    } else if stored.is_paused {
        StoppedStep::AwaitResumption
    } else {
        StoppedStep::Detach
    }
}

/// A member with log that neither its leader nor the writer has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UncountedLog {
    /// The member.
    pub member: ServerId,
    /// The position at which its log ends.
    pub end: u64,
    /// This member or the writer has all of the leader's log.
    pub covers_leader: bool,
}

/// Whether counting and saving the leader covers the commits of all members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Coverage {
    /// It does.
    Complete,
    /// Make this member the standby leader first.
    HandOver(ServerId),
    /// This member and the leader may each have commits that the other lacks. An operator decides.
    Diverged(ServerId),
}

/// Decides whether the leader of a detached region can represent its members.
///
/// Suppose that all members start at once as a standby cluster. The former primary needs crash
/// recovery, so a former standby takes the leader key although it has less log. Patroni never
/// revises that choice, and would rewind the former primary as soon as `standby_cluster` names a
/// host. Only the leader is counted and saved, so the member that is ahead must become the leader.
/// The leader that it replaces has no log of its own, so the key never moves back.
pub fn coverage(uncounted: &[UncountedLog]) -> Coverage {
    let furthest = uncounted
        .iter()
        .filter(|log| log.covers_leader)
        .max_by_key(|log| log.end);
    match (furthest, uncounted.first()) {
        (Some(log), _) => Coverage::HandOver(log.member),
        (None, Some(log)) => Coverage::Diverged(log.member),
        (None, None) => Coverage::Complete,
    }
}

/// Whether a server seems to follow the writer. Only a comparison of the logs proves it.
pub fn seems_to_follow(own: &ReportedState, writer: &ReportedState) -> bool {
    own.stream.is_some()
        && own.timeline() == writer.timeline()
        && own.promotion() == writer.promotion()
}

impl Situation {
    /// How a member relates to the writer. A server that is no member counts as silent.
    fn standing(&self, id: ServerId) -> Standing {
        self.members
            .iter()
            .find(|(member, _)| *member == id)
            .map_or(Standing::Silent, |(_, it)| *it)
    }

    /// Whether Patroni may be left to rewind the region.
    pub fn may_rewind(&self) -> bool {
        match self.patroni.phase {
            None => true,
            Some(Phase::Detached { may_rewind }) => may_rewind,
            Some(Phase::Attached) => !self.patroni.names_writer,
            Some(Phase::Gathered | Phase::Copying { .. }) => false,
        }
    }

    /// Whether the examination of the leader must begin with [`coverage`]. Before the leader is
    /// detached, the logs may still grow. After [`Phase::Gathered`], the other members are not
    /// needed.
    pub fn compares_members(&self, has_no_source: bool) -> bool {
        has_no_source
            && self.patroni.is_standby_cluster
            && matches!(self.patroni.phase, Some(Phase::Detached { .. }))
    }

    /// The next step, as far as it does not depend on a comparison.
    pub fn next(&self) -> Next {
        let Patroni {
            leader,
            is_paused,
            is_standby_cluster,
            phase,
            ..
        } = self.patroni;

        // 1. Is the rejoin complete?
        let have_all_caught_up = self
            .members
            .iter()
            .all(|(_, standing)| *standing == Standing::CaughtUp);
        if phase.is_none() && have_all_caught_up {
            return Next::Done;
        }

        // 2. Is Patroni paused? During a copy, the agent has paused it.
        if is_standby_cluster && let Some(Phase::Copying { copy }) = phase {
            return self.while_copying(copy);
        }
        if is_paused {
            return Next::Wait(Awaited::Resumption);
        }

        // 3. Does the history of another timeline keep the agent's server from starting?
        let is_gathered =
            phase == Some(Phase::Gathered) && is_standby_cluster && !self.spans_regions;
        let is_local_silent = self.standing(self.local) == Standing::Silent;
        if self.is_stalled && self.has_foreign_history && is_local_silent {
            let may_lead = leader.is_none_or(|leader| leader == self.local) && !self.spans_regions;
            return Next::Unblock {
                detaches: may_lead && is_standby_cluster && !is_gathered,
            };
        }

        // 4. Is a copy being prepared?
        if is_gathered {
            return self.while_gathered();
        }

        // 5. A cluster over all regions must be led by the writer, and then only its members need
        // attention. A region with a cluster of its own has another leader, which must follow
        // first.
        match leader {
            Some(leader) if self.spans_regions && leader == self.writer => self.for_members(),
            Some(leader) if !self.spans_regions && leader != self.writer => {
                self.for_leader_of_region(leader)
            }
            _ => Next::Wait(Awaited::Leader),
        }
    }

    /// The next step for a region that has a Patroni cluster of its own, with this leader.
    fn for_leader_of_region(&self, leader: ServerId) -> Next {
        let phase = self.patroni.phase;
        let standing = self.standing(leader);
        if standing == Standing::Silent {
            return Next::Wait(Awaited::Answer(leader));
        }

        // The leader of a standby cluster is a standby, and any other leader is a primary. If that
        // is not so, Patroni is about to demote or to promote it.
        let is_primary = standing == Standing::Primary;
        let should_be_primary = !self.patroni.is_standby_cluster;
        if is_primary != should_be_primary {
            return Next::Wait(Awaited::Role(leader));
        }

        let is_detached = matches!(phase, Some(Phase::Detached { .. }));
        let is_attached = phase == Some(Phase::Attached);
        match standing {
            Standing::Behind if !is_detached => Next::Wait(Awaited::Replay(leader)),
            Standing::CaughtUp if phase.is_none() => self.for_members(),
            Standing::CaughtUp if is_attached => Next::Release,
            Standing::Apart if is_attached && !self.is_stalled => {
                Next::Wait(Awaited::Stream(leader))
            }
            _ => self.examine_once_all_answer(leader),
        }
    }

    /// Examines the leader, but waits for silent members first. A member that is down may have
    /// commits of its own, and Patroni would rewind it on its return.
    fn examine_once_all_answer(&self, leader: ServerId) -> Next {
        let mut members = self.members.iter();
        match members.find(|(_, standing)| *standing == Standing::Silent) {
            Some((silent, _)) => Next::Wait(Awaited::Answer(*silent)),
            None => Next::ExamineLeader(leader),
        }
    }

    /// The next step in [`Phase::Gathered`]: the agent's server must lead before it gets the copy.
    fn while_gathered(&self) -> Next {
        match self.standing(self.local) {
            Standing::Silent => Next::Wait(Awaited::Answer(self.local)),
            Standing::Primary => Next::Wait(Awaited::Role(self.local)),
            _ if self.patroni.leader == Some(self.local) => Next::ExamineLeader(self.local),
            _ => Next::Lead,
        }
    }

    /// The next step in [`Phase::Copying`]: start the agent's server on the copy with this number,
    /// make it the leader, and reinitialise the other members from it.
    fn while_copying(&self, copy: u32) -> Next {
        if self.copy != Some(copy) {
            Next::AbandonCopy
        } else if self.is_stopped {
            Next::Start
        } else if self.standing(self.local) == Standing::Silent {
            Next::Wait(Awaited::Answer(self.local))
        } else if self.patroni.leader == Some(self.local) {
            Next::Spread
        } else {
            Next::Lead
        }
    }

    /// The next step for the first member that has not caught up.
    fn for_members(&self) -> Next {
        let next = |(id, standing): &(ServerId, Standing)| match standing {
            Standing::CaughtUp => None,
            Standing::Silent => Some(Next::Wait(Awaited::Answer(*id))),
            Standing::Primary => Some(Next::Wait(Awaited::Role(*id))),
            Standing::Behind => Some(Next::Wait(Awaited::Replay(*id))),
            Standing::Apart if self.is_stalled => Some(Next::ExamineMember(*id)),
            Standing::Apart => Some(Next::Wait(Awaited::Stream(*id))),
        };
        self.members.iter().find_map(next).unwrap_or(Next::Done)
    }
}

/// The step for a leader, given the result of [`rejoin::method`] and whether the leader is a
/// standby without a source.
pub fn for_leader(
    situation: &Situation,
    leader: ServerId,
    method: rejoin::Next,
    has_no_source: bool,
) -> LeaderStep {
    let plan = match method {
        rejoin::Next::Repoint => None,
        rejoin::Next::Detach(plan) | rejoin::Next::Replace(plan) => Some(plan),
        _ => return LeaderStep::Wait(Awaited::Answer(leader)),
    };

    // If an operator has promoted the region meanwhile, the phase says nothing about its data.
    let phase = if situation.patroni.is_standby_cluster {
        situation.patroni.phase
    } else {
        None
    };

    // Neither its data nor its source is wrong, so another round would change nothing.
    if phase == Some(Phase::Attached) && plan.is_none() && situation.patroni.names_writer {
        return LeaderStep::Wait(Awaited::Stream(leader));
    }

    // Detach the region first, and wait until the leader has no source, so that its commits are
    // final.
    let is_detached = matches!(phase, Some(Phase::Detached { .. } | Phase::Gathered));
    if !is_detached {
        return LeaderStep::Detach(plan);
    }
    if !has_no_source {
        return LeaderStep::Wait(Awaited::Role(leader));
    }

    // Patroni repoints and rewinds a leader. The agent makes a copy itself, on its own server.
    match plan {
        Some(plan) if plan.method == Method::Copy && leader == situation.local => {
            LeaderStep::Copy(plan)
        }
        Some(plan) if plan.method == Method::Copy => LeaderStep::Gather,
        _ => LeaderStep::Attach(plan),
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::*;
    use super::*;
    use crate::Counted;

    const WRITER: ServerId = 2;

    /// Every situation of a region with the servers 0, which is the agent's, and 1.
    fn situations() -> impl Iterator<Item = Situation> {
        let detached = |may_rewind| Some(Phase::Detached { may_rewind });
        let phases = [
            None,
            detached(true),
            detached(false),
            Some(Phase::Gathered),
            Some(Phase::Copying { copy: 7 }),
            Some(Phase::Attached),
        ];
        (0..4 * 6 * 5 * 5 * 3 * 128)
            .map(move |mut rest| {
                let mut pick = |choices: usize| (rest % choices, rest /= choices).0;
                Situation {
                    patroni: Patroni {
                        leader: [None, Some(0), Some(1), Some(WRITER)][pick(4)],
                        is_paused: pick(2) == 0,
                        is_standby_cluster: pick(2) == 0,
                        names_writer: pick(2) == 0,
                        phase: phases[pick(6)],
                    },
                    members: (0..2)
                        .map(|id| (id, [Silent, Primary, Apart, Behind, CaughtUp][pick(5)]))
                        .collect(),
                    local: 0,
                    has_foreign_history: pick(2) == 0,
                    writer: WRITER,
                    spans_regions: pick(2) == 0,
                    is_stopped: pick(2) == 0,
                    copy: [None, Some(6), Some(7)][pick(3)],
                    is_stalled: pick(2) == 0,
                }
            })
            // A cluster that spans regions is never given a phase.
            .filter(|it| !it.spans_regions || it.patroni.phase.is_none())
    }

    #[test]
    fn a_stopped_patroni_is_detached_unless_it_is_a_standby_cluster_or_paused() {
        for Situation { patroni, .. } in situations() {
            let expected = match (patroni.is_standby_cluster, patroni.is_paused) {
                // The pause of an interrupted copy must not keep Patroni from starting.
                (true, _) => StoppedStep::AwaitStart,
                (false, true) => StoppedStep::AwaitResumption,
                (false, false) => StoppedStep::Detach,
            };
            assert_eq!(while_stopped(patroni), expected);
        }
    }

    #[test]
    fn the_member_that_is_furthest_ahead_replaces_a_leader_without_log_of_its_own() {
        let log = |member, end, covers_leader| UncountedLog {
            member,
            end,
            covers_leader,
        };
        assert_eq!(coverage(&[]), Coverage::Complete);
        assert_eq!(
            coverage(&[log(0, 10, true), log(1, 20, true)]),
            Coverage::HandOver(1)
        );
        assert_eq!(
            coverage(&[log(0, 10, true), log(1, 20, false)]),
            Coverage::HandOver(0)
        );
        assert_eq!(coverage(&[log(1, 20, false)]), Coverage::Diverged(1));
    }

    #[test]
    fn members_are_overwritten_only_from_a_leader_that_has_the_writers_data() {
        for it in situations() {
            let Patroni {
                leader,
                is_paused,
                is_standby_cluster,
                phase,
                ..
            } = it.patroni;
            let is_sound = |id| {
                if it.spans_regions {
                    id == WRITER
                } else {
                    it.standing(id) == CaughtUp
                }
            };

            let has_copy = phase == Some(Phase::Copying { copy: 7 }) && it.copy == Some(7);
            let is_gathered = phase == Some(Phase::Gathered) && is_standby_cluster;
            let holds = match it.next() {
                Next::Unblock { detaches } => {
                    let may_detach = it.patroni.is_standby_cluster && it.patroni.leader != Some(1);
                    it.standing(0) == Silent && !it.patroni.is_paused && (may_detach || !detaches)
                }
                Next::Done => phase.is_none() && it.members.iter().all(|(_, it)| *it == CaughtUp),
                Next::ExamineMember(id) => {
                    it.standing(id) == Apart
                        && it.is_stalled
                        && !is_paused
                        && leader.is_some_and(is_sound)
                }
                Next::ExamineLeader(id) => {
                    (leader, is_paused, it.spans_regions) == (Some(id), false, false)
                        && (it.standing(id) == Primary) != is_standby_cluster
                        && (is_gathered && id == 0
                            || it.members.iter().all(|(_, it)| *it != Silent))
                }
                Next::Spread => has_copy && is_standby_cluster && leader == Some(0),
                Next::Lead => (has_copy || is_gathered) && is_standby_cluster,
                Next::Release => leader.is_some_and(is_sound) && phase == Some(Phase::Attached),
                Next::Start | Next::AbandonCopy => is_standby_cluster,
                Next::Wait(_) => true,
            };

            assert!(holds, "{:?} in {it:?}", it.next());
        }
    }

    #[test]
    fn patroni_learns_the_writer_only_after_the_final_count_and_never_before_a_copy() {
        let lost = Counted {
            transactions: 1,
            bytes: None,
            exact: true,
        };
        let [rewind, copy] = [Method::Rewind, Method::Copy].map(|method| Replacement {
            method,
            is_compared: true,
            lost,
        });
        for it in situations() {
            let Next::ExamineLeader(leader) = it.next() else {
                continue;
            };
            for (plan, has_no_source) in [None, Some(rewind), Some(copy)]
                .into_iter()
                .flat_map(|plan| [(plan, true), (plan, false)])
            {
                let is_frozen = has_no_source
                    && it.patroni.is_standby_cluster
                    && matches!(
                        it.patroni.phase,
                        Some(Phase::Detached { .. } | Phase::Gathered)
                    );
                let method = plan.map_or(rejoin::Next::Repoint, rejoin::Next::Replace);

                // No data is replaced unless the members were compared, now or before `Gathered`.
                let is_gathered = it.patroni.phase == Some(Phase::Gathered);
                assert_eq!(
                    it.compares_members(has_no_source),
                    is_frozen && !is_gathered
                );

                let holds = match for_leader(&it, leader, method, has_no_source) {
                    LeaderStep::Attach(own) => is_frozen && own == plan && plan != Some(copy),
                    LeaderStep::Copy(own) => is_frozen && Some(own) == plan && leader == it.local,
                    LeaderStep::Gather => is_frozen,
                    LeaderStep::Detach(_) | LeaderStep::Wait(_) => !is_frozen,
                };
                assert!(holds, "{plan:?}, {has_no_source} in {it:?}");
            }
        }
    }
}
