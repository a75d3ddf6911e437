//! Performs one attempt: observes, asks the rules, and performs their steps, until there is an
//! outcome.

mod barring;
mod cloud;
mod first_step;
mod provided;
mod undo;

use std::time::Duration;

use pointsman_base::{Late, Timestamp};
use pointsman_promotion::{
    self as promotion, Admission, AttemptPlan, AttemptVerdict, Awaited, Commits, Notes,
    ReportedState, Request, RequestTerms, ServerId, Step, WriteRole,
};
use pointsman_workflow::{
    Act, Call, DatabaseRole, Outcome, Promoted, RetryAdvice, TookOver, with_phrases,
};

use self::barring::Barring;
use super::guards::ClusterGuards;
use super::report::Report;
use super::server::{Fencing, ServerSession, WriterEntry};
use super::survey::Survey;
use crate::outcome::{CallResult, not_applied, unknown};
use crate::platform::{AttemptProgress, CallDeadline, Depth, Platform, Task};

/// How long after its deadline an attempt is aborted if a step overruns.
const GRACE: Duration = Duration::from_millis(500);
/// Time between two observations while the attempt waits.
const OBSERVE_EVERY: Duration = Duration::from_millis(150);
/// A promotion that an attempt requested just before it died shows within this time, because the
/// standby had replayed everything before the request.
const SETTLES_WITHIN: Duration = Duration::from_secs(2);
/// Part of the time limit that a wait leaves for the outcome.
const RESERVE: Duration = Duration::from_secs(2);
/// How long a promotion waits for the old writer to shut down. Applications have no writer
/// meanwhile.
const RETIRES_WITHIN: Duration = Duration::from_secs(15);

const UNDO_TIMED_OUT: &str = "the time to undo the fence has run out";

/// Performs a call with the operation `database`. It ends by the deadline, plus the call's
/// [`Call::undo_time`] and a short time for cleanup.
pub async fn perform<S: ServerSession>(task: Task<'_, S::Platform>) -> Outcome {
    let undo_time = task.call.undo_time();
    let undo_call = Call {
        timeout: task.call.timeout + undo_time,
        ..task.call.clone()
    };
    let mut attempt = Attempt::<S>::open(task).await;
    let outcome = match task.deadline.plus(GRACE).bound(attempt.run()).await {
        Ok(Ok(done)) => return done,
        Ok(Err(outcome)) => outcome,
        Err(Late) if attempt.report.requested && !attempt.report.promoted => {
            unknown("the attempt timed out in the middle of the promotion")
        }
        Err(Late) if task.call.act == Act::Observe => return unknown("the attempt timed out"),
        Err(Late) => not_applied("the attempt timed out", RetryAdvice::Backoff),
    };

    if attempt.leaves_no_writer(&outcome) {
        let undo = Task {
            call: &undo_call,
            deadline: task.deadline.plus(undo_time),
            ..task
        };
        let given_back = undo
            .deadline
            .plus(GRACE)
            .bound(attempt.give_back(undo))
            .await;
        attempt
            .report
            .gave_back(given_back.unwrap_or_else(|Late| Err(UNDO_TIMED_OUT.to_owned())));
    }

    let report = &attempt.report;
    if task.call.act == Act::Apply
        && !report.requested
        && report.fact.is_none()
        && report.demoted.is_none()
    {
        S::Platform::resume_poolers(task);
    }

    attempt.with_effect(attempt.report.unfinished(outcome))
}

/// The outcome of an attempt that does not continue after this verdict.
pub fn ended_by(verdict: AttemptVerdict) -> Outcome {
    match verdict {
        AttemptVerdict::Ask { question, hazards } => Outcome::Ask {
            question,
            hazards,
            shut: None,
        },
        AttemptVerdict::Refuse(refusals) => {
            let is_final = refusals
                .iter()
                .any(|refusal| refusal.retry == RetryAdvice::Never);
            let reasons: Vec<String> = refusals.iter().map(ToString::to_string).collect();
            not_applied(
                reasons.join(". "),
                if is_final {
                    RetryAdvice::Never
                } else {
                    RetryAdvice::Backoff
                },
            )
        }
        AttemptVerdict::Unreachable(reason) => Outcome::Unreachable { reason, shut: None },
        AttemptVerdict::Stale(reason) => Outcome::Stale { reason },
        AttemptVerdict::Wait { why, .. } => not_applied(why, RetryAdvice::Backoff),
        AttemptVerdict::Go(_) | AttemptVerdict::Already(_) => {
            not_applied("the plan was not performed", RetryAdvice::Backoff)
        }
    }
}

/// A promotion by this plan that has no record yet.
fn fact<P: Platform>(
    task: Task<'_, P>,
    plan: &AttemptPlan,
    took_over: Option<&TookOver>,
) -> Promoted {
    let unfenced = plan
        .unfenced
        .iter()
        .map(|id| task.op.nodes[*id].target.address.clone())
        .collect();
    Promoted {
        token: None,
        unfenced,
        took_over: took_over.cloned(),
        lowered: None,
    }
}

struct Attempt<'a, S: ServerSession> {
    task: Task<'a, S::Platform>,
    survey: Survey<'a, S>,
    report: Report<'a, S::Platform>,
    key: String,
    began: Timestamp,
    done: Vec<Step>,
    patient: bool,
    /// It has begun a step that is no mere preparation.
    has_acted: bool,
    /// The states of the servers that this attempt has fenced.
    fenced: Vec<(ServerId, ReportedState)>,
    took_over: Option<TookOver>,
    barring: Barring,
}

impl<'a, S: ServerSession> Attempt<'a, S> {
    async fn open(task: Task<'a, S::Platform>) -> Self {
        let began = task.now().wall;

        // Clients wait meanwhile, so servers that cannot change the outcome get one short try.
        let all_matter = task.call.act == Act::Apply && task.op.spanning_patroni().is_none();
        let survey = Survey::open(task, |id| {
            all_matter || task.op.nodes[id].region == task.op.region
        })
        .await;
        let key = task.call.idempotency_key();
        Self {
            task,
            survey,
            report: Report::new(task, S::unfence),
            key,
            began,
            done: Vec::new(),
            patient: true,
            has_acted: false,
            fenced: Vec::new(),
            took_over: None,
            barring: Barring::default(),
        }
    }

    fn request(&self) -> Request<'_> {
        let Task { call, op, .. } = self.task;
        Request {
            op,
            act: call.act,
            key: &self.key,
            token: call.token,
            approval: call.approval(),
            began: self.began,
            done: &self.done,
            patient: self.patient,
        }
    }

    /// Whether the call promotes a server itself.
    fn promotes(&self) -> bool {
        let Task { call, op, .. } = self.task;
        call.act == Act::Apply && op.role == DatabaseRole::Writer && op.spanning_patroni().is_none()
    }

    async fn run(&mut self) -> CallResult<Outcome> {
        let op = self.task.op;
        if let Some((request, terms)) = op.sent_request().zip(RequestTerms::of(op)) {
            return Box::pin(self.await_cloud(request.state, terms)).await;
        }

        loop {
            self.take_stock().await?;
            if let Some(outcome) = self.converge().await? {
                return Ok(outcome);
            }

            self.yield_if_over()?;
            self.survey.retry(Depth::State).await;
        }
    }

    /// Finds what earlier attempts have done, and which writers cannot be fenced.
    async fn take_stock(&mut self) -> CallResult<()> {
        let op = self.task.op;
        if op.role == DatabaseRole::Writer && op.spanning_patroni().is_none() {
            self.report.fact = promotion::promoted(self.survey.snapshot(), &self.request());
        }

        if self.promotes() {
            self.await_standby().await?;
            self.resume_after_earlier_attempt().await;
            let snapshot = self.survey.snapshot();
            for id in promotion::shut_out(snapshot, &self.request()) {
                self.report.found_shut(id, snapshot.state(id));
            }

            self.report.saw_writer = snapshot
                .reachable()
                .any(|(_, it)| it.role == WriteRole::Writer);
            self.report.saw_all =
                (0..self.task.op.nodes.len()).all(|id| snapshot.state(id).is_some());

            // A demoted writer shows no fence, although applications are still shut out.
            self.report.saw_all &=
                op.provider().is_none() || snapshot.reachable().any(|(_, it)| it.is_primary());
        }

        self.survey.find_hanging_writers().await;
        Ok(())
    }

    /// Waits until a writer that an earlier attempt has promoted has the synchronous standbys that
    /// are being rejoined.
    async fn await_standby(&mut self) -> CallResult<()> {
        if self.report.fact.is_none() || !self.task.op.is_plain_postgres() {
            return Ok(());
        }

        let until = self
            .task
            .deadline
            .less((RESERVE * 3).min(self.task.call.timeout / 2));
        self.survey.refresh(Depth::Defects).await;
        while let Some(why) = promotion::awaited_standby(self.survey.snapshot(), &self.request()) {
            until
                .sleep(OBSERVE_EVERY)
                .await
                .map_err(|Late| not_applied(why, RetryAdvice::Backoff))?;
            self.survey.retry(Depth::Defects).await;
        }

        Ok(())
    }

    /// Whether the attempt ends with a fence of this execution, and without a promotion that could
    /// take effect.
    fn leaves_no_writer(&self, outcome: &Outcome) -> bool {
        matches!(outcome, Outcome::NotApplied { .. } | Outcome::Ask { .. })
            && self.promotes()
            && !self.report.requested
            && self.report.demoted.is_none()
            && !self.report.shut.is_empty()
    }

    /// Follows the rules to an outcome. Returns `None` if an absent server has returned, so that
    /// the attempt must plan again.
    async fn converge(&mut self) -> CallResult<Option<Outcome>> {
        let task = self.task;
        let stream = task.catch_up();
        let settled = task.deadline.within(SETTLES_WITHIN);
        self.observe(false).await?;
        self.note_earlier_demotion();
        'assess: loop {
            self.yield_if_over()?;
            let (awaited, why) = match self.assess() {
                AttemptVerdict::Go(plan) | AttemptVerdict::Already(plan) => {
                    for step in &plan.steps {
                        task.agents
                            .note(AttemptProgress::NextStep { plan: &plan, step });

                        // The old writer may have come back while we inspected the standby. Barring
                        // it now would kill a working server whose newest commits the standby
                        // lacks.
                        if step.bars_region() && Box::pin(self.find_returned(step)).await {
                            task.agents.note(AttemptProgress::ServerReturned);
                            return Ok(None);
                        }

                        self.yield_if_over()?;
                        let had_acted = self.has_acted;
                        self.has_acted |= !step.is_preparation();
                        let performed = self.perform(&plan, step).await;
                        if let (Err(Outcome::NotApplied { .. }), Step::Fence { server, .. }) =
                            (&performed, step)
                            && self.survey.find_failing_disk(*server).await
                        {
                            self.observe(false).await?;
                            continue 'assess;
                        }

                        performed?;
                        if self.barring.take_refusal() {
                            self.has_acted = had_acted;
                            return Ok(None);
                        }
                        self.done.push(step.clone());
                    }

                    if plan.steps.last() == Some(&Step::Recheck) {
                        continue;
                    }

                    self.assume_role(&plan).await;
                    return self
                        .report
                        .finished(&plan, self.survey.snapshot())
                        .map(Some);
                }
                AttemptVerdict::Wait { awaited, why } => (awaited, why),
                // A daemon of release 0.1 sends back only the text.
                AttemptVerdict::Ask { question, hazards } if task.call.hazards.is_none() => {
                    return Err(ended_by(AttemptVerdict::Ask {
                        question: with_phrases(&question, &hazards),
                        hazards,
                    }));
                }
                verdict => return Err(ended_by(verdict)),
            };

            let waited = |until: CallDeadline<S::Platform>| async move {
                until.sleep(OBSERVE_EVERY).await.is_ok()
            };
            match awaited {
                Awaited::Stream(id) => {
                    self.survey.locked(id).await?.reconnect(task).await?;
                    if !waited(stream).await {
                        return Err(not_applied(why, RetryAdvice::Backoff));
                    }
                }
                Awaited::SignOfLife => self.patient = waited(task.before_promotion()).await,
                Awaited::Disconnect(left) => {
                    if left > task.before_promotion().left()
                        || !waited(task.before_promotion()).await
                    {
                        return Err(not_applied(
                            why,
                            RetryAdvice::After(left + Duration::from_secs(1)),
                        ));
                    }
                }
                Awaited::Provider => self.await_provider(why).await?,
                Awaited::Patroni | Awaited::EarlierAttempt => {
                    let was_patient = std::mem::replace(&mut self.patient, !settled.over());
                    if !waited(task.deadline.less(RESERVE)).await {
                        match awaited {
                            Awaited::Patroni => return Err(not_applied(why, RetryAdvice::Backoff)),
                            _ if was_patient && !self.patient => {}
                            _ => return Err(unknown(why)),
                        }
                    }
                }
            }

            self.observe(!matches!(
                awaited,
                Awaited::Stream(_) | Awaited::EarlierAttempt
            ))
            .await?;
        }
    }

    fn assess(&self) -> AttemptVerdict {
        let verdict = promotion::assess(self.survey.snapshot(), &self.request());
        self.task.agents.note(AttemptProgress::Assessed(&verdict));
        verdict
    }

    /// Takes a snapshot that the rules can rely on. `retry`: servers that have not answered are
    /// tried again.
    async fn observe(&mut self, retry: bool) -> CallResult<()> {
        self.observe_to(Depth::Defects, retry).await
    }

    async fn observe_to(&mut self, depth: Depth, mut retry: bool) -> CallResult<()> {
        loop {
            // Without the lock, the candidate may show the middle of another attempt.
            if let Some(id) = self.unlocked_candidate() {
                self.survey.locked(id).await?;
            }

            if std::mem::take(&mut retry) {
                self.survey.retry(depth).await;
            } else {
                self.survey.refresh(depth).await;
            }

            // A fence is on the server's disk before the standby can replay it, so it holds even if
            // the session ends.
            for (id, state) in &self.fenced {
                self.survey.assume(*id, state);
            }

            if self.unlocked_candidate().is_none() {
                return Ok(());
            }
        }
    }

    fn unlocked_candidate(&self) -> Option<ServerId> {
        let snapshot = self.survey.snapshot();
        let request = self.request();
        let may_lock = self.promotes() && promotion::superseded(snapshot, &request).is_none();
        promotion::candidate(snapshot, &request)
            .filter(|id| may_lock && !self.survey.is_locked(*id))
    }

    async fn perform(&mut self, plan: &AttemptPlan, step: &Step) -> CallResult<()> {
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

    fn promoted(&mut self, plan: &AttemptPlan, cut: TookOver) {
        self.report.took_over(&cut);
        self.report.fact = Some(fact(self.task, plan, Some(&cut)));
        self.took_over = Some(cut);
    }

    async fn replay(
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

    async fn fence(&mut self, id: ServerId, fencing: Fencing) -> CallResult<()> {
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

    async fn retire(&mut self, id: ServerId, successor: ServerId) -> CallResult<()> {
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

    async fn admit(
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
    async fn count(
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
        if is_nothing || has_branched || self.task.op.is_redis() {
            self.follow(plan, id).await;
        }

        Ok(())
    }

    async fn assume_role(&mut self, plan: &AttemptPlan) {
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

    async fn follow(&mut self, plan: &AttemptPlan, id: ServerId) {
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
