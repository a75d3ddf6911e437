//! Performs one attempt: observes, asks the rules, and performs their steps, until there is an
//! outcome.

mod barring;
mod cloud;
mod first_step;
mod provided;
mod steps;
mod undo;

use std::time::Duration;

use pointsman_base::{Late, Timestamp};
use pointsman_promotion::{
    self as promotion, AttemptPlan, AttemptVerdict, Awaited, ReportedState, Request, RequestTerms,
    ServerId, Step, WriteRole,
};
use pointsman_workflow::{
    Act, Call, DatabaseRole, Outcome, Promoted, RetryAdvice, TookOver, with_phrases,
};

use self::barring::Barring;
use super::report::Report;
use super::server::ServerSession;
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
            let verdict = self.assess();

            // The tries at a lost writer were short, and may be seconds old. No operator should be
            // woken for a server that has returned since.
            let asks = matches!(verdict, AttemptVerdict::Ask { .. });
            if asks && self.promotes() && Box::pin(self.survey.find_returned()).await {
                task.agents.note(AttemptProgress::ServerReturned);
                return Ok(None);
            }

            let (awaited, why) = match verdict {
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
}
