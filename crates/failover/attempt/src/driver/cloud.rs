//! Asks a cloud provider for a promotion, and completes it.

use std::time::Duration;

use pointsman_promotion::{self as promotion, AttemptVerdict, RequestTerms, ServerId, Step};
use pointsman_workflow::{Outcome, RequestState, RetryAdvice, TookOver};

use super::Attempt;
use crate::outcome::{CallResult, ended_by, not_applied, unknown};
use crate::platform::{AttemptProgress, Platform};
use crate::server::ServerSession;
use crate::survey::Survey;

/// Time between two observations while the provider works.
const OBSERVE_EVERY: Duration = Duration::from_millis(500);
/// A check ends after this long, so that its progress is journaled and shown.
const CHECK_TIME_MAX: Duration = Duration::from_secs(60);

impl<S: ServerSession> Attempt<'_, S> {
    /// Ends the attempt, so that the daemon journals the request before the next attempt sends it.
    pub(super) async fn announce(
        &mut self,
        id: ServerId,
        mut terms: RequestTerms,
    ) -> CallResult<()> {
        terms.took_over = self.read_standby_position(id).await?;
        self.report
            .leave_request(Some(terms.request(RequestState::Announced)));
        Err(not_applied(
            "the next attempt asks the provider for the promotion",
            RetryAdvice::Backoff,
        ))
    }

    /// Asks the provider for the promotion, and ends the attempt. Checks then follow the progress.
    pub(super) async fn send_request(
        &mut self,
        id: ServerId,
        mut terms: RequestTerms,
    ) -> CallResult<()> {
        terms.took_over = self.read_standby_position(id).await?;
        self.task
            .agents
            .note(AttemptProgress::Promoting(&self.task.op.region));

        // The request may take effect even if this future is dropped.
        self.report
            .leave_request(Some(terms.request(RequestState::Unconfirmed)));
        match S::Platform::request_cloud(self.task, id).await {
            Ok(()) => {
                self.report
                    .leave_request(Some(terms.request(RequestState::Accepted)));
                Err(unknown(format!(
                    "the provider is promoting {}",
                    self.task.op.region
                )))
            }
            Err(doubt @ Outcome::Unknown { .. }) => Err(doubt),
            Err(refusal) => {
                self.report.leave_request(None);
                Err(refusal)
            }
        }
    }

    /// Reads how far a standby has replayed. It fails if the server was promoted meanwhile, because
    /// the position could then include commits of its own.
    async fn read_standby_position(&mut self, id: ServerId) -> CallResult<TookOver> {
        let cut = self.survey.session(id)?.cut(self.task).await?;
        if self.survey.read_state(id).await?.is_primary() {
            Err(not_applied(
                format!("{} was promoted meanwhile", self.task.op.region),
                RetryAdvice::Backoff,
            ))
        } else {
            Ok(TookOver { late: false, ..cut })
        }
    }

    /// Watches the servers until the promotion is complete. The provider may restart the candidate
    /// at any step.
    pub(super) async fn await_cloud(
        &mut self,
        state: RequestState,
        mut terms: RequestTerms,
    ) -> CallResult<Outcome> {
        let until = self
            .task
            .deadline
            .within(CHECK_TIME_MAX.min(self.task.call.timeout / 2));
        loop {
            self.took_over = Some(terms.took_over.clone());
            let failure = match self.complete_request().await {
                Err(failure) if !matches!(failure, Outcome::Stale { .. }) => failure,
                ended => return ended,
            };

            // A writer that has returned sends the replica commits that were taken for lost.
            if let Some(id) = promotion::candidate(self.survey.snapshot(), &self.request())
                && let Ok(cut) = self.read_standby_position(id).await
            {
                terms.took_over = cut;
            }

            self.report.leave_request(Some(terms.request(state)));

            // An open session would delay the restart.
            self.survey.close();
            if until.sleep(OBSERVE_EVERY).await.is_err() || self.is_resolved() {
                return Err(unknown(format!(
                    "waiting for the provider: {}",
                    failure.kind_and_text().1
                )));
            }

            self.done.clear();
            self.fenced.clear();
            self.survey = Survey::open(self.task, |_| false).await;
        }
    }

    /// Whether an operator has resolved the stage, so that nobody awaits this call.
    fn is_resolved(&self) -> bool {
        self.task.agents.is_withdrawn()
    }

    /// Performs the steps that the state of the provider's promotion allows now.
    async fn complete_request(&mut self) -> CallResult<Outcome> {
        while !self.is_resolved() {
            let plan = match self.assess() {
                AttemptVerdict::Go(plan) => plan,
                verdict => return Err(ended_by(verdict)),
            };
            for step in &plan.steps {
                // The promotion cannot be withdrawn, so a fence that fails must not stop the rest.
                match (self.perform_step(&plan, step).await, step) {
                    (Err(Outcome::NotApplied { reason, .. }), Step::Fence { .. }) => {
                        self.task.agents.note(AttemptProgress::CannotFence(&reason));
                    }
                    (performed, _) => performed?,
                }
                self.done.push(step.clone());
            }

            if plan.writer.is_some() {
                return self.report.finished(&plan, self.survey.snapshot());
            }
        }
        Err(unknown("an operator has resolved the stage"))
    }
}
