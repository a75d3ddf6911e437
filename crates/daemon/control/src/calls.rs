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
    in_flight: HashMap<Id, InFlight>,
}

/// A call whose task has not been joined yet.
struct InFlight {
    call: Call,
    began: Mono,
    task: AbortHandle,
    /// Dropping this sender cancels the call.
    cancel_on_drop: Option<oneshot::Sender<()>>,
    /// Shared with the agent: see [`Calls::withdraw`].
    is_withdrawn: Arc<AtomicBool>,
}

impl Calls {
    pub(super) fn new(agents: Agents) -> Self {
        Self {
            agents,
            tasks: JoinSet::new(),
            in_flight: HashMap::new(),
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
        self.in_flight
            .values()
            .filter_map(|in_flight| RunningStage::of_call(&in_flight.call))
            .collect()
    }

    /// Starts a call in a new task.
    pub(super) fn perform(&mut self, call: Call, config: &Config) {
        log_start(&call);

        let is_withdrawn = Arc::default();
        let agents = self
            .agents
            .with_proxy_of(config)
            .withdrawn_by(Arc::clone(&is_withdrawn));

        let task_call = call.clone();
        let (cancel_on_drop, cancelled) = oneshot::channel::<()>();
        let task = self.tasks.spawn(async move {
            let limit = task_call.aborted_after();
            tokio::select! {
                outcome = with_time_limit(limit, agents.perform(&task_call)) => outcome,
                _ = cancelled => {
                    let reason = "the wait was broken off".to_owned();
                    Outcome::not_applied(reason, RetryAdvice::Never)
                }
            }
        });

        self.in_flight.insert(
            task.id(),
            InFlight {
                call,
                began: Clock.mono(),
                task,
                cancel_on_drop: Some(cancel_on_drop),
                is_withdrawn,
            },
        );
    }

    /// Cancels the calls whose results are no longer needed. They end as "not applied".
    pub(super) fn cancel_obsolete(&mut self, is_obsolete: impl Fn(&Call) -> bool) {
        for in_flight in self.in_flight.values_mut() {
            if is_obsolete(&in_flight.call) {
                in_flight.cancel_on_drop = None;
            }
        }
    }

    /// Sets or clears the `is_withdrawn` flag of each call that changes the roles of a database. An
    /// agent that finds the flag set gives up instead of making its first change.
    pub(super) fn withdraw(&self, is_withdrawn: impl Fn(&Call) -> bool) {
        for in_flight in self.in_flight.values() {
            let call = &in_flight.call;
            if call.op.database().is_some() {
                in_flight
                    .is_withdrawn
                    .store(is_withdrawn(call), Ordering::Relaxed);
            }
        }
    }

    /// Waits until a call has ended, and returns all calls that have ended. `None` if no call is in
    /// flight. Cancel-safe.
    ///
    /// Outcomes are returned in batches because each decision examines every execution. Thousands
    /// of outcomes must not cause one decision each.
    pub(super) async fn ended(&mut self) -> Option<Vec<(Call, Outcome)>> {
        let first = self.tasks.join_next_with_id().await?;
        let mut ended = Vec::from_iter(self.finish(first));
        while let Some(next) = self.tasks.try_join_next_with_id() {
            ended.extend(self.finish(next));
        }

        Some(ended)
    }

    /// Removes the call of a joined task, and logs its outcome. `None` if the call was forgotten
    /// because this site lost leadership.
    fn finish(&mut self, joined: Result<(Id, Outcome), JoinError>) -> Option<(Call, Outcome)> {
        let (id, outcome) = match joined {
            Ok(ended) => ended,
            Err(error) if !self.in_flight.contains_key(&error.id()) => return None,
            Err(error) => {
                // The agent panicked, perhaps after it had changed its target: the outcome is
                // unknown.
                let reason = format!("the agent panicked: {error}");
                error!(%reason, "an agent panicked");
                (error.id(), Outcome::Unknown { reason, shut: None })
            }
        };

        let InFlight { call, began, .. } = self.in_flight.remove(&id)?;
        record_outcome(&call, &outcome, Clock.mono().since(began));
        Some((call, outcome))
    }

    /// Aborts and forgets the calls that the next leader will repeat. The other calls continue: see
    /// [`Call::outlasts_leadership`].
    pub(super) fn abort_repeatable(&mut self) {
        let repeatable = self
            .in_flight
            .extract_if(|_, in_flight| !in_flight.call.outlasts_leadership());
        for (_, in_flight) in repeatable {
            in_flight.task.abort();
        }
    }

    /// Aborts all calls at once, whatever they are doing.
    pub(super) fn abort(&mut self) {
        self.tasks.abort_all();
    }
}

fn log_start(call: &Call) {
    let action = match call.act {
        Act::Apply => "is performed",
        Act::Observe => "is observed",
    };
    info!(
        event = "workflow.call",
        execution = %call.execution,
        stage = %call.stage,
        attempt = call.attempt,
        token = %call.token,
        "{}/{} {action} (attempt {})",
        call.execution,
        call.stage,
        call.attempt
    );
}

/// Adds the outcome of a call to the metrics and to the log.
fn record_outcome(call: &Call, outcome: &Outcome, duration: Duration) {
    let (kind, description) = outcome.kind_and_text();
    telemetry::call(workflow_of(call), &call.stage, kind, duration);
    info!(
        event = "workflow.outcome",
        execution = %call.execution,
        stage = %call.stage,
        attempt = call.attempt,
        outcome = kind,
        "{}/{}: {kind} after {}: {description}",
        call.execution,
        call.stage,
        rounded_span(duration)
    );
}

/// Limits how long an agent may run. If it takes longer, the outcome is unknown.
async fn with_time_limit(limit: Duration, agent: impl Future<Output = Outcome>) -> Outcome {
    match tokio::time::timeout(limit, agent).await {
        Ok(outcome) => outcome,
        Err(_) => Outcome::Unknown {
            reason: "the agent did not end in time, and was broken off".to_owned(),
            shut: None,
        },
    }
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
        let outcome = with_time_limit(Duration::from_millis(10), std::future::pending()).await;
        assert!(
            matches!(outcome, Outcome::Unknown { reason, .. } if reason.contains("broken off"))
        );
    }
}
