//! Agent calls in flight.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::{Mono, rounded_span};
use pointsman_config::Config;
use pointsman_io::Clock;
use pointsman_log::{error, info};
use pointsman_workflow::{Act, Call, Outcome, RetryAdvice};
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};

use super::pending_upgrade::RunningStage;
use super::telemetry;

/// Agent calls, each in a task of its own so that none waits for another.
pub(super) struct Calls {
    agents: Agents,
    tasks: JoinSet<Outcome>,
    under_way: HashMap<Id, UnderWay>,
}

struct UnderWay {
    call: Call,
    began: Mono,
    task: AbortHandle,
    /// Dropping this sender cancels the call.
    cancel_on_drop: Option<oneshot::Sender<()>>,
    is_withdrawn: Arc<AtomicBool>,
}

impl Calls {
    pub(super) fn new(agents: Agents) -> Self {
        Self {
            agents,
            tasks: JoinSet::new(),
            under_way: HashMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.tasks.len()
    }

    /// The stages whose calls another process could not simply repeat.
    pub(super) fn running_stages(&self) -> Vec<RunningStage> {
        self.under_way
            .values()
            .filter_map(|under_way| RunningStage::of_call(&under_way.call))
            .collect()
    }

    pub(super) fn perform(&mut self, call: Call, config: &Config) {
        let what = match call.act {
            Act::Apply => "is performed",
            Act::Observe => "is observed",
        };
        info!(
            event = "workflow.call",
            execution = %call.execution,
            stage = %call.stage,
            attempt = call.attempt,
            token = %call.token,
            "{}/{} {what} (attempt {})",
            call.execution,
            call.stage,
            call.attempt
        );
        let is_withdrawn = Arc::default();
        let agents = self
            .agents
            .with_proxy_of(config)
            .withdrawn_by(Arc::clone(&is_withdrawn));
        let task_call = call.clone();
        let (cancel_on_drop, called_off) = oneshot::channel::<()>();
        let task = self.tasks.spawn(async move {
            tokio::select! {
                outcome = within(task_call.aborted_after(), agents.perform(&task_call)) => outcome,
                _ = called_off => {
                    let reason = "the wait was broken off".to_owned();
                    Outcome::not_applied(reason, RetryAdvice::Never)
                }
            }
        });
        self.under_way.insert(
            task.id(),
            UnderWay {
                call,
                began: Clock.mono(),
                task,
                cancel_on_drop: Some(cancel_on_drop),
                is_withdrawn,
            },
        );
    }

    /// Cancels the calls that nobody needs any more.
    pub(super) fn call_off(&mut self, is_obsolete: impl Fn(&Call) -> bool) {
        for under_way in self
            .under_way
            .values_mut()
            .filter(|under_way| is_obsolete(&under_way.call))
        {
            under_way.cancel_on_drop = None;
        }
    }

    /// Tells the calls that change roles whether to yield instead of making their first change.
    pub(super) fn withdraw(&self, is_withdrawn: impl Fn(&Call) -> bool) {
        for under_way in self
            .under_way
            .values()
            .filter(|it| it.call.op.database().is_some())
        {
            under_way
                .is_withdrawn
                .store(is_withdrawn(&under_way.call), Ordering::Relaxed);
        }
    }

    /// Waits until a call has ended, and returns all that have: each decision examines every
    /// execution, so thousands of outcomes must share one. `None` if none is in flight.
    /// Cancel-safe.
    pub(super) async fn ended(&mut self) -> Option<Vec<(Call, Outcome)>> {
        let first = self.tasks.join_next_with_id().await?;
        let mut ended = Vec::from_iter(self.end(first));
        while let Some(next) = self.tasks.try_join_next_with_id() {
            ended.extend(self.end(next));
        }
        Some(ended)
    }

    /// `None` for a call that was broken off.
    fn end(&mut self, joined: Result<(Id, Outcome), JoinError>) -> Option<(Call, Outcome)> {
        let (id, outcome) = match joined {
            Ok(ended) => ended,
            Err(broken) if !self.under_way.contains_key(&broken.id()) => return None,
            Err(broken) => {
                // The agent panicked, perhaps after it had changed its target: the outcome is
                // unknown.
                let reason = format!("the agent panicked: {broken}");
                error!(%reason, "an agent panicked");
                (broken.id(), Outcome::Unknown { reason, shut: None })
            }
        };

        let UnderWay { call, began, .. } = self.under_way.remove(&id)?;
        let (kind, description) = outcome.kind_and_text();
        let took = Clock.mono().since(began);
        telemetry::call(workflow_of(&call), &call.stage, kind, took);
        info!(
            event = "workflow.outcome",
            execution = %call.execution,
            stage = %call.stage,
            attempt = call.attempt,
            outcome = kind,
            "{}/{}: {kind} after {}: {description}",
            call.execution,
            call.stage,
            rounded_span(took)
        );
        Some((call, outcome))
    }

    /// Aborts and forgets the calls that the next leader repeats.
    pub(super) fn break_off(&mut self) {
        let repeated = self
            .under_way
            .extract_if(|_, under_way| !under_way.call.outlasts_leadership());
        repeated.for_each(|(_, under_way)| under_way.task.abort());
    }

    /// Aborts all calls at once, whatever they are doing.
    pub(super) fn abort(&mut self) {
        self.tasks.abort_all();
    }
}

/// Limits how long an agent may run; past `span` the outcome is unknown.
async fn within(span: Duration, performed: impl Future<Output = Outcome>) -> Outcome {
    let reason = || "the agent did not end in time, and was broken off".to_owned();
    tokio::time::timeout(span, performed)
        .await
        .unwrap_or_else(|_| Outcome::Unknown {
            reason: reason(),
            shut: None,
        })
}

fn workflow_of(call: &Call) -> &str {
    // An execution's id is the workflow's name, a number and a tag, joined by `-`.
    call.execution.0.rsplitn(3, '-').last().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_agent_that_does_not_end_is_broken_off() {
        let outcome = within(Duration::from_millis(10), std::future::pending()).await;
        assert!(
            matches!(outcome, Outcome::Unknown { reason, .. } if reason.contains("broken off"))
        );
    }
}
