//! Performs the steps of a plan.

use std::time::Duration;

use pointsman_promotion::{
    self as promotion, Admission, AttemptPlan, Commits, Notes, ReportedState, RequestTerms,
    ServerId, Step, WriteRole,
};
use pointsman_workflow::{Act, DatabaseRole, RetryAdvice, TookOver};

use super::{Attempt, SETTLES_WITHIN, fact};
use crate::guards::ClusterGuards;
use crate::outcome::{CallResult, not_applied};
use crate::platform::{AttemptProgress, CallDeadline, Depth, Platform};
use crate::server::{Fencing, ServerSession, WriterEntry};

/// How long a promotion waits for the old writer to shut down. Applications have no writer
/// meanwhile.
const RETIRES_WITHIN: Duration = Duration::from_secs(15);

impl<S: ServerSession> Attempt<'_, S> {
    pub(super) async fn perform(&mut self, plan: &AttemptPlan, step: &Step) -> CallResult<()> {
        let task = self.task;
        let guards = ClusterGuards::new(task.agents, &task.op.cluster);
        let region = |id: &ServerId| task.op.nodes[*id].region.as_str();
        let writer = || {
            plan.writer
                .ok_or_else(|| not_applied("the plan has no writer", RetryAdvice::Backoff))
        };
        if matches!(
            step,
            Step::Fence {
                was_writer: true,
                ..
            } | Step::Switchover { .. }
        ) && self.report.shut.is_empty()
        {
            if let Some(id) = plan.writer
                && self.promotes()
            {
                Box::pin(S::Platform::test_cloud(task, id))
                    .await
                    .map_err(|why| not_applied(why, RetryAdvice::Backoff))?;
            }

            self.report
                .remarks
                .extend(Box::pin(S::Platform::pause_poolers(task)).await);
        }

        match step {
            Step::AllowWriter => guards.open(&task.op.region, task.before_promotion()).await,
            Step::Checkpoint(id) => {
                self.survey
                    .hosts
                    .checkpoint(task, *id, task.catch_up())
                    .await;
                Ok(())
            }
            Step::Retire(id) => self.retire(*id, writer()?).await,
            Step::CatchUp(of) => self.replay(writer()?, *of, task.catch_up()).await,
            Step::Replay(of) => self.replay(writer()?, *of, task.before_promotion()).await,
            Step::Fence {
                server,
                record,
                was_writer,
            } => {
                self.fence(
                    *server,
                    Fencing {
                        record: *record,
                        was_writer: *was_writer,
                    },
                )
                .await
            }
            Step::StopByGuard(id) => Box::pin(self.stop_by_guard(*id)).await,
            Step::Bar(id) => {
                if guards.bar(region(id), &self.key).await? {
                    self.report.barred(region(id), false);
                }
                S::bar(task, region(id)).await
            }
            Step::Switchover { leader, names } => {
                self.survey.locked(*leader).await?;
                S::Platform::switch_over(task, *leader, names, &mut self.report.requested).await
            }
            Step::Provider(id, change) => Box::pin(self.ask_provider(plan, *id, change)).await,
            Step::Recheck => {
                // A guard's stop changes nothing at the other servers but their replication.
                let is_stop = |step: &Step| matches!(step, Step::StopByGuard(_));
                let depth = if plan.steps.iter().any(is_stop) && self.fenced.is_empty() {
                    Depth::Changes
                } else {
                    Depth::Defects
                };
                let retry = !plan.unfenced.is_empty() || task.op.spanning_patroni().is_some();
                self.observe_to(depth, retry).await
            }
            Step::Promote => {
                let id = writer()?;
                task.agents.note(AttemptProgress::Promoting(region(&id)));
                let cut = self
                    .survey
                    .locked(id)
                    .await?
                    .promote(task, &mut self.report.requested)
                    .await?;
                self.promoted(plan, cut);
                Ok(())
            }
            Step::Announce(terms) => {
                Box::pin(self.announce(writer()?, RequestTerms::clone(terms))).await
            }
            Step::Request(terms) => {
                Box::pin(self.send_request(writer()?, RequestTerms::clone(terms))).await
            }
            Step::Admit(admission) => self.admit(writer()?, plan, *admission).await,
            Step::Count { server, against } => self.count(plan, *server, against.as_ref()).await,
            Step::Follow(server) => {
                self.follow(plan, *server).await;
                Ok(())
            }
        }
    }

    pub(super) fn promoted(&mut self, plan: &AttemptPlan, cut: TookOver) {
        self.report.took_over(&cut);
        self.report.fact = Some(fact(self.task, plan, Some(&cut)));
        self.took_over = Some(cut);
    }

    pub(super) async fn replay(
        &mut self,
        standby: ServerId,
        of: ServerId,
        until: CallDeadline<S::Platform>,
    ) -> CallResult<()> {
        let Some(log) = self
            .survey
            .snapshot()
            .state(of)
            .map(|state| state.log.clone())
        else {
            return Ok(());
        };
        self.survey
            .session(standby)?
            .replay(self.task, &log, until)
            .await
    }

    pub(super) async fn fence(&mut self, id: ServerId, fencing: Fencing) -> CallResult<()> {
        let task = self.task;
        let mut shut = None;
        let session = self.survey.locked(id).await?;
        let began = task.now().wall;
        let fenced = session.fence(task, fencing, &mut shut).await;

        // Applications lose nothing by the fence of a server that is not their writer.
        if let Some(roles) = shut
            && (fencing.was_writer || task.op.role != DatabaseRole::Writer)
        {
            self.report.shut_out(id, roles, began);
        }

        let fence = fenced.map_err(|outcome| self.report.unfenceable(id, outcome))?;
        let state = self.survey.read_state(id).await?;
        self.report.fenced(id, fence, state);
        self.fenced.push((id, state.clone()));
        Ok(())
    }

    pub(super) async fn retire(&mut self, id: ServerId, successor: ServerId) -> CallResult<()> {
        let task = self.task;

        // The request may take effect even if this future is dropped.
        self.report.retired = Some(id);
        let until = task.before_promotion().within(RETIRES_WITHIN);
        let name = task.op.name_of(&task.op.nodes[id]);
        let remark = match self.survey.hosts.retire(task, id, until).await {
            Ok(last_record) => {
                let end = promotion::Log::wal_until(last_record + 1);
                match self
                    .survey
                    .session(successor)?
                    .replay(task, &end, until.within(SETTLES_WITHIN))
                    .await
                {
                    Ok(()) => format!("{name} was shut down cleanly, and follows without a rewind"),
                    Err(_) => format!(
                        "{name} was shut down, but its last record has not arrived, so it needs a \
                         rewind"
                    ),
                }
            }
            Err(failure) => {
                self.report.retired = failure.may_take_effect.then_some(id);
                format!(
                    "{name} was not shut down before the promotion, so it needs a rewind ({})",
                    failure.why
                )
            }
        };

        self.report.retirement = Some(remark);
        Ok(())
    }

    pub(super) async fn admit(
        &mut self,
        id: ServerId,
        plan: &AttemptPlan,
        admission: Admission,
    ) -> CallResult<()> {
        let task = self.task;
        let nodes = || plan.unfenced.iter().map(|id| &task.op.nodes[*id]);
        let owed = nodes()
            .map(|node| node.region.as_str())
            .find(|region| *region != task.op.region);
        let unfenced = Some(
            nodes()
                .map(|node| node.target.address.to_string())
                .collect(),
        );
        let mut entry = WriterEntry {
            number: None,
            owed,
            notes: Notes {
                loss: plan.loss,
                unfenced,
                ..Notes::default()
            },
        };
        match &plan.commits {
            Commits::Acknowledged => {}
            Commits::Awaited(_) => entry.notes.awaits_standby = true,
            Commits::Alone(lowered) => entry.notes.lowered = Some(lowered.clone()),
        }

        let accepted_writes = self
            .survey
            .snapshot()
            .state(id)
            .is_some_and(ReportedState::may_have_own_commits);
        let restarts = self
            .survey
            .snapshot()
            .declarations
            .get(id)
            .into_iter()
            .flatten()
            .map(|it| it.restarts)
            .sum();
        let session = self.survey.locked(id).await?;
        session.expect_restarts(restarts);
        if let Admission::New { number, after } = admission {
            let cut = match self.took_over.take() {
                Some(cut) => cut,
                None => session.cut(task).await.map(|cut| TookOver {
                    late: cut.late && accepted_writes,
                    ..cut
                })?,
            };

            self.took_over = Some(TookOver { after, ..cut });
            entry.number = Some(number);
            entry.notes.promoted = Some(task.call.token);
            entry.notes.took_over = self.took_over.clone();
        }

        self.report.requested = true;
        self.report.promoted = true;
        let fact = self
            .report
            .fact
            .get_or_insert_with(|| fact(task, plan, self.took_over.as_ref()));
        let roles = session.admit(task, &entry).await?;
        let Notes {
            promoted,
            took_over,
            lowered,
            ..
        } = entry.notes.clone();
        fact.token = promoted.or(fact.token);
        fact.took_over = took_over.or(fact.took_over.take());
        fact.lowered = lowered.or(fact.lowered.take());
        for node in nodes()
            .filter(|node| !fact.unfenced.contains(&node.target.address))
            .collect::<Vec<_>>()
        {
            fact.unfenced.push(node.target.address.clone());
        }

        if let Commits::Awaited(why) = &plan.commits {
            return Err(not_applied(why, RetryAdvice::Backoff));
        }

        let proof = session.prove(task, &entry).await?;
        self.report.admitted(&roles, proof);
        self.survey.read_state(id).await.map(drop)
    }

    /// A count that fails does not fail a stage, because clients wait for the next one. An
    /// obligation is retried.
    pub(super) async fn count(
        &mut self,
        plan: &AttemptPlan,
        id: ServerId,
        against: Option<&TookOver>,
    ) -> CallResult<()> {
        let Some(cut) = against.or(self.took_over.as_ref()) else {
            return Ok(());
        };

        let counted = match self.survey.session(id) {
            Ok(session) => session
                .count(self.task, cut)
                .await
                .map_err(|error| error.failure.description),
            Err(outcome) => Err(outcome.kind_and_text().1.to_owned()),
        };

        let counted = counted.map(|it| it.unless_diverged(self.task.op, id, plan.writer));
        if let (Err(why), Some(_)) = (&counted, &self.task.op.owed) {
            return Err(not_applied(
                format!("the lost commits cannot be counted yet: {why}"),
                RetryAdvice::Backoff,
            ));
        }

        let is_nothing = counted.as_ref().is_ok_and(|counted| counted.is_nothing());

        // The operator must learn that a server on its own timeline cannot be rewound, whatever
        // commits it holds.
        let has_branched = self.survey.snapshot().state(id).is_some_and(|state| {
            matches!(state.log, promotion::Log::Wal { timeline, .. } if cut.timeline.is_some_and(|at| at < timeline))
        });
        self.report
            .counted(id, plan, self.survey.snapshot(), counted);

        // A Redis server with data of its own saves it instead of following.
        if is_nothing || has_branched || self.task.op.properties().saves_diverged_data {
            self.follow(plan, id).await;
        }

        Ok(())
    }

    pub(super) async fn assume_role(&mut self, plan: &AttemptPlan) {
        let snapshot = self.survey.snapshot();
        let accepts_writes = |id: &ServerId| {
            snapshot
                .state(*id)
                .is_some_and(|state| state.role == WriteRole::Writer)
        };
        let Some(writer) = plan.writer.filter(accepts_writes) else {
            return;
        };
        if self.task.call.act != Act::Apply {
            return;
        }

        let expects_standby = snapshot.reachable().count() > 1;
        if let Ok(session) = self.survey.session(writer) {
            self.report
                .remarks
                .extend(session.assume_role(self.task, expects_standby).await);
        }
    }

    pub(super) async fn follow(&mut self, plan: &AttemptPlan, id: ServerId) {
        let task = self.task;
        let writer = plan
            .writer
            .and_then(|writer| Some((writer, self.survey.snapshot().state(writer)?.clone())));
        let Some((writer, state)) = writer else {
            return;
        };
        if task.call.act != Act::Apply {
            return;
        }
        if task.op.cloud().is_some() {
            return;
        }
        if task.op.provider().is_some() {
            return Box::pin(self.repoint(id, writer)).await;
        }

        let message = match self.survey.locked(id).await {
            Ok(session) => session.follow(task, (&task.op.nodes[writer], &state)).await,
            Err(outcome) => Some(outcome.kind_and_text().1.to_owned()),
        };
        self.report.remarks.extend(message);
    }
}
