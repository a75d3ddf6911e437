//! What an attempt is asked to do, and the look-ups that all rules share.

use std::cmp::Reverse;

use pointsman_base::{Timestamp, Token};
use pointsman_cluster::WriterLog;
use pointsman_workflow::{Act, Approval, DatabaseOp, Hazard, RetryAdvice, Statement};

use super::snapshot::{
    Absence, Concern, Defect, Reachable, ReportedState, ServerId, Snapshot, WriteRole,
};
use super::verdict::{ChangeRefusal, Obstacle, Step};
use crate::fence_record::FenceRecord;
use crate::provider_declaration::{Declaration, ProviderChange};

/// One attempt of a stage or an obligation.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The role and the region, the policy, and the history that the daemon has recorded.
    pub op: &'a DatabaseOp,
    /// Whether to act, or to check whether an earlier attempt has.
    pub act: Act,
    /// The idempotency key of the stage.
    pub key: &'a str,
    /// The fencing token.
    pub token: Token,
    /// What an operator has approved.
    pub approval: Approval<'a>,
    /// When the attempt began.
    pub began: Timestamp,
    /// The steps that it has performed.
    pub done: &'a [Step],
    /// Whether it still has time to wait for something that may never happen.
    pub patient: bool,
}

/// A snapshot and a request.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub snapshot: &'a Snapshot,
    pub request: &'a Request<'a>,
}

impl<'a> Case<'a> {
    pub fn op(self) -> &'a DatabaseOp {
        self.request.op
    }

    /// What the daemon has recorded about the log of the last writer that it has seen.
    pub fn writer_log(self) -> Option<&'a WriterLog> {
        self.op().writer_log.as_deref()
    }

    pub fn region(self, id: ServerId) -> &'a str {
        &self.op().nodes[id].region
    }

    /// What operators call a server.
    pub fn name(self, id: ServerId) -> String {
        if self
            .op()
            .patroni()
            .is_some_and(|patroni| !patroni.spans_regions)
        {
            self.region(id).to_owned()
        } else {
            self.op().name_of(&self.op().nodes[id])
        }
    }

    /// The name of a server in hazards. Under Patroni this is the region, because any of its
    /// servers may be the leader.
    pub fn address(self, id: ServerId) -> String {
        match self.op().patroni() {
            Some(_) => self.region(id).to_owned(),
            None => self.op().nodes[id].target.address.to_string(),
        }
    }

    /// Whether a server is in the region that the call is about.
    pub fn is_in_requested_region(self, id: ServerId) -> bool {
        self.region(id) == self.op().region
    }

    /// Whether this execution has written a record.
    pub fn is_from_this_execution(self, record: &FenceRecord) -> bool {
        record.is_of(self.request.key)
    }

    /// Whether this attempt has performed a step that fences the server.
    pub fn attempt_has_fenced(self, id: ServerId) -> bool {
        let is_its_fence =
            |step: &Step| matches!(step, Step::Fence { server, .. } if *server == id);
        self.request.done.iter().any(is_its_fence)
    }

    pub fn all_answer(self) -> bool {
        self.snapshot.absent().next().is_none()
    }

    /// All other servers that answer.
    pub fn others(self, id: ServerId) -> impl Iterator<Item = Reachable<'a>> + Clone {
        self.snapshot
            .reachable()
            .filter(move |(other, _)| *other != id)
    }

    /// The server to promote: the one that the plan has fixed, or the one that Patroni has chosen
    /// in the region.
    pub fn candidate(self) -> Result<Reachable<'a>, Obstacle> {
        let op = self.op();
        let is_meant = |id: ServerId| {
            self.is_in_requested_region(id)
                && (op.patroni().is_some() || op.candidate() == Some(&op.nodes[id]))
        };
        if let Some((id, absence)) = self.snapshot.absent().find(|(id, _)| is_meant(*id)) {
            return Err(self.unreachable(id, absence));
        }

        let answering = self.snapshot.reachable().filter(|(id, _)| is_meant(*id));
        answering
            .max_by_key(|(id, state)| {
                (
                    state.is_primary(),
                    state.timeline(),
                    state.log.position(),
                    Reverse(*id),
                )
            })
            .ok_or_else(|| {
                Obstacle::refuse(
                    format!("{} has no server that answers", op.region),
                    RetryAdvice::Backoff,
                )
            })
    }

    /// The refusal if a server that the call is about does not answer.
    pub fn unreachable(self, id: ServerId, absence: &Absence) -> Obstacle {
        let why = format!("{}: {}", self.name(id), absence.why);
        if absence.denied || absence.garbled {
            Obstacle::refuse(why, RetryAdvice::Backoff)
        } else {
            Obstacle::Unreachable(why)
        }
    }

    /// Whether the daemon has recorded a writer that came after this server's history.
    pub fn is_outdated(self, state: &ReportedState) -> bool {
        let op = self.op();
        op.promoted
            .is_some_and(|promotion| state.predates(promotion))
            || op.writer_log.as_ref().is_some_and(|log| {
                let claims_role = state.role == WriteRole::Writer || self.has_fenced_writer(state);
                log.timeline > state.timeline()
                    || (claims_role
                        && log.timeline == state.timeline()
                        && log.is_of_other_than(&state.names))
            })
    }

    /// Whether an operator has yet to accept any of these hazards.
    pub fn needs_approval(self, hazards: &[Hazard]) -> bool {
        !hazards
            .iter()
            .all(|hazard| self.request.approval.covers(hazard))
    }

    /// The defects of a server with any of these concerns.
    pub fn refusals_for(
        self,
        (id, state): Reachable<'_>,
        concerns: &[Concern],
    ) -> Vec<ChangeRefusal> {
        let defects = state
            .defects
            .iter()
            .filter(|defect| concerns.contains(&defect.concern));
        defects.map(|defect| self.refusal(id, defect)).collect()
    }

    /// A defect of a server, with the server on which to fix it.
    pub fn refusal(self, id: ServerId, defect: &Defect) -> ChangeRefusal {
        let op = self.op();
        let writer = if defect.fix_on_writer {
            crate::compare_histories::newest_primary(self.snapshot)
        } else {
            None
        };
        let at = &op.nodes[writer.map_or(id, |(writer, _)| writer)];
        let statement = |sql: &String| Statement {
            region: at.region.clone(),
            address: at.target.address.to_string(),
            // A privilege may concern this server's own database.
            database: if op.properties().statements_name_database {
                op.nodes[id].target.database.clone()
            } else {
                String::new()
            },
            sql: sql.clone(),
            redis: op.properties().uses_redis_commands,
        };

        let on_subscribers = defect
            .fix_on_subscribers
            .iter()
            .map(|sql| Statement::on_subscribers(&at.target.database, sql));
        ChangeRefusal {
            what: defect.what.clone(),
            fix: on_subscribers
                .chain(defect.fix.iter().map(statement))
                .collect(),
            retry: defect.retry,
        }
    }
}

/// Refuses if the list is not empty.
pub(super) fn refuse_if_any(refusals: Vec<ChangeRefusal>) -> Result<(), Obstacle> {
    if refusals.is_empty() {
        Ok(())
    } else {
        Err(Obstacle::Refuse(refusals))
    }
}

impl Case<'_> {
    /// The standby at which the log of `primary` fails to reach `standby`, and why; `None` if none
    /// is known.
    pub fn replication_break(
        self,
        standby: Reachable<'_>,
        primary: ServerId,
    ) -> Option<(ServerId, String)> {
        let mut chain = self.snapshot.chain(standby);
        if let Some(stalled) = chain.find_map(|(id, state)| Some((id, state.stalled.clone()?))) {
            return Some(stalled);
        }
        let (id, last) = self.snapshot.chain(standby).last()?;
        let is_circle = self.snapshot.upstream(last).is_some();
        (is_circle || (last.is_primary() && id != primary))
            .then(|| (standby.0, format!("it gets its log from {}", self.name(id))))
    }

    /// Whether this execution has fenced a primary while it was the current writer.
    pub fn has_fenced_writer(self, state: &ReportedState) -> bool {
        let fence = state
            .record
            .as_ref()
            .filter(|record| record.is_fence() && self.is_from_this_execution(record));
        state.is_primary() && fence.is_some_and(|fence| fence.notes.was_writer != Some(false))
    }

    /// Whether the newest record of a server is the fence of a move whose end this execution cannot
    /// know.
    pub fn has_foreign_fence(self, state: &ReportedState) -> bool {
        let fence = state.record.as_ref().filter(|record| record.is_fence());
        fence.is_some_and(|fence| {
            !self.is_from_this_execution(fence) || fence.notes.was_writer == Some(false)
        })
    }

    /// Whether a server that does not answer, and is not in `region`, was the last one that the
    /// daemon saw accept writes.
    pub fn has_lost_writer_outside(self, region: &str) -> bool {
        let Some(last) = self.op().writer_log.as_ref().and_then(|log| log.server()) else {
            return false;
        };

        // An operation reorders the servers of its own region.
        let may_be_last = |id: ServerId| {
            id == last
                || (self.is_in_requested_region(id)
                    && self
                        .op()
                        .nodes
                        .get(last)
                        .is_some_and(|it| it.region == self.region(id)))
        };

        self.snapshot
            .absent()
            .any(|(id, _)| self.region(id) != region && may_be_last(id))
    }

    /// Whether a server accepts writes while the daemon knows of another writer, and no promotion
    /// decides between them.
    pub fn is_usurper(self, (id, state): Reachable<'_>) -> bool {
        let is_recorded = state.record.as_ref().is_some_and(|record| {
            !record.is_fence()
                && record.region == self.region(id)
                && record.timeline == state.timeline()
        });
        let knows_another = self.op().writer_log.as_ref().is_some_and(|log| {
            if is_recorded {
                // The server that this promotion replaced is no reason for doubt, but a server that
                // has accepted writes since then is.
                log.has_rival() && log.was_rewound()
            } else {
                {
                    // An operation reorders servers only within their region.
                    let node = log.server().and_then(|server| self.op().nodes.get(server));
                    log.has_rival()
                        || log.timeline != state.timeline()
                        || log.is_of_other_than(&state.names)
                        || node.is_some_and(|node| node.region != self.region(id))
                }
            }
        });

        // The checks miss a promoted server that becomes unreachable at once.
        let misses_promoted = state.record.as_ref().is_some_and(|record| {
            let is_absent = self
                .snapshot
                .absent()
                .any(|(absent, _)| self.region(absent) == record.region);
            !record.is_fence() && record.region != self.region(id) && is_absent
        });
        state.role == WriteRole::Writer && (knows_another || misses_promoted)
    }

    /// Whether a primary is the current writer, or was until this execution fenced it. If so, the
    /// servers that do not answer are its standbys.
    pub fn is_current_writer(self, (id, state): Reachable<'_>) -> bool {
        let undisputed = self.all_answer()
            || !(self.is_outdated(state)
                || self.has_foreign_fence(state)
                || self.is_usurper((id, state)));
        undisputed && (state.role == WriteRole::Writer || self.is_last_fenced((id, state)))
    }

    /// Whether this execution has fenced a primary as the current writer, and no unreachable server
    /// has written since.
    pub fn is_last_fenced(self, (id, state): Reachable<'_>) -> bool {
        self.has_fenced_writer(state) && !self.has_lost_writer_outside(self.region(id))
    }
}

impl<'a> Case<'a> {
    /// What the provider declares for a server, if that is known.
    pub fn declaration(self, id: ServerId) -> Option<&'a Declaration> {
        self.snapshot.declarations.get(id)?.as_ref().ok()
    }

    /// That declaration, or why it cannot be changed.
    pub fn changeable_declaration(self, id: ServerId) -> Result<&'a Declaration, String> {
        let declared = self
            .snapshot
            .declarations
            .get(id)
            .ok_or("the provider was not asked")?
            .as_ref()?;
        declared.unchangeable.clone().map_or(Ok(declared), Err)
    }

    /// The step that has the provider fence a server, if that is needed and possible.
    pub fn provider_fence_step(self, id: ServerId, writer: Option<ServerId>) -> Option<Step> {
        // A demotion that was overtaken by a forced promotion has left a source that the server
        // must not follow.
        let is_primary = self
            .snapshot
            .state(id)
            .is_some_and(ReportedState::is_primary);
        let own = self
            .changeable_declaration(id)
            .ok()
            .filter(|own| own.is_primary() || (is_primary && !own.is_fenced()))?;

        // Any other name fences the server, so the writer's API need not answer.
        let successor = writer
            .and_then(|writer| self.declaration(writer))
            .map(|it| &it.name);
        let name = own
            .peers
            .iter()
            .filter(|peer| **peer != own.name)
            .max_by_key(|peer| Some(*peer) == successor)?;
        Some(Step::Provider(id, ProviderChange::Fence(name.clone())))
    }
}
