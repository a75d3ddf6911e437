//! Hands one call to the agents of several servers, and combines their outcomes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_io::Deadline;
use pointsman_workflow::{AWAITED_UPSTREAM, Act, Call, Outcome, RemoteOp, RetryAdvice};
use tokio::sync::watch;

use crate::{Agents, not_applied, unknown};

/// How long the other agents wait for the first. A standby that replicates from the first server
/// follows the writer through it afterwards, and is then left as it is.
const HEAD_START: Duration = Duration::from_secs(30);

impl Agents {
    pub(super) async fn dispatch_to_all(
        &self,
        call: &Call,
        op: &RemoteOp,
        deadline: Deadline,
    ) -> Outcome {
        let ops = op.split();
        let (first_ended, _) = watch::channel(false);
        let first_ended = &first_ended;
        let head_start = deadline.within(HEAD_START.min(call.timeout / 4));
        let each = ops.iter().enumerate().map(|(nth, one)| async move {
            if nth > 0 {
                let _ = head_start
                    .bound(async { first_ended.subscribe().wait_for(|it| *it).await.is_ok() })
                    .await;
            }

            let outcome = self
                .dispatch_to_one(
                    &Call {
                        timeout: deadline.left(),
                        ..call.clone()
                    },
                    one,
                    deadline,
                )
                .await;
            first_ended.send_replace(true);
            outcome
        });
        let mut outcomes = join_all(each).await;

        let is_applied = |outcome: &Outcome| matches!(outcome, Outcome::Applied { .. });
        if call.act == Act::Apply && outcomes.iter().all(is_applied) {
            self.restore_cascades(call, &ops, &mut outcomes, deadline)
                .await;
        }

        combined(outcomes)
    }

    /// Calls the agents again whose standby has rejoined before the server that it is to follow.
    async fn restore_cascades(
        &self,
        call: &Call,
        ops: &[RemoteOp],
        outcomes: &mut [Outcome],
        deadline: Deadline,
    ) {
        for (op, outcome) in ops.iter().zip(outcomes) {
            let Outcome::Applied {
                detail, outputs, ..
            } = outcome
            else {
                continue;
            };
            if outputs.remove(AWAITED_UPSTREAM).is_none() {
                continue;
            }

            // An agent never repeats a stage that it has applied, so this call has its own name.
            let again = Call {
                stage: format!("{}.upstream", call.stage),
                timeout: deadline.left(),
                ..call.clone()
            };
            match self.dispatch_to_one(&again, op, deadline).await {
                Outcome::Applied {
                    detail: later_detail,
                    outputs: mut later_outputs,
                    ..
                } => {
                    *detail = format!("{detail}. Afterwards, {later_detail}");
                    outputs.extend(later_outputs.remove_entry(AWAITED_UPSTREAM));
                }
                failure => *outcome = failure,
            }
        }
    }
}

/// The outcome of the stage. An agent that has completed its part answers the next attempt from its
/// ledger.
fn combined(outcomes: Vec<Outcome>) -> Outcome {
    let text = outcomes
        .iter()
        .map(|it| it.kind_and_text().1.trim_end_matches('.'))
        .collect::<Vec<_>>()
        .join(". ");
    let mut outputs = BTreeMap::new();
    let mut asked = None;
    let mut retries = Vec::new();
    let mut is_unknown = false;
    for outcome in outcomes {
        match outcome {
            Outcome::Applied { outputs: own, .. } => {
                own.into_iter()
                    .for_each(|(name, value)| add(&mut outputs, name, value));
            }
            Outcome::Ask { hazards, .. } => asked.get_or_insert_with(Vec::new).extend(hazards),
            Outcome::Stale { .. } => return Outcome::Stale { reason: text },
            Outcome::Unknown { .. } => is_unknown = true,
            Outcome::Unreachable { .. } => retries.push(RetryAdvice::Backoff),
            Outcome::NotApplied { retry, .. } => retries.push(retry),
        }
    }

    match asked {
        Some(hazards) => Outcome::Ask {
            question: text,
            hazards,
            shut: None,
        },
        None if is_unknown => unknown(text),
        None if retries.is_empty() => Outcome::applied_owing(text, outputs, Vec::new()),
        None => not_applied(
            text,
            retries
                .into_iter()
                .find(|retry| *retry != RetryAdvice::Never)
                .unwrap_or(RetryAdvice::Never),
        ),
    }
}

/// Texts are listed. Of counts the highest stays, because the servers of a region have mostly the
/// same commits.
fn add(outputs: &mut BTreeMap<String, String>, name: String, value: String) {
    let merged = match outputs.remove(&name).filter(|earlier| *earlier != value) {
        None => value,
        Some(earlier) => match (earlier.parse::<u64>(), value.parse::<u64>()) {
            (Ok(earlier), Ok(value)) => earlier.max(value).to_string(),
            _ => format!("{earlier}, {value}"),
        },
    };
    outputs.insert(name, merged);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::applied;

    #[test]
    fn the_stage_is_done_only_if_every_agent_is() {
        let ask = || Outcome::Ask {
            question: "b?".to_owned(),
            hazards: Vec::new(),
            shut: None,
        };
        let never = || not_applied("b", RetryAdvice::Never);
        for (outcomes, expected) in [
            (vec![applied("a"), applied("b")], applied("a. b")),
            (
                vec![applied("a"), never()],
                not_applied("a. b", RetryAdvice::Never),
            ),
            (
                vec![not_applied("a", RetryAdvice::Backoff), never()],
                not_applied("a. b", RetryAdvice::Backoff),
            ),
            (vec![unknown("a"), never()], unknown("a. b")),
            (
                vec![unknown("a"), ask()],
                Outcome::Ask {
                    question: "a. b?".to_owned(),
                    hazards: Vec::new(),
                    shut: None,
                },
            ),
        ] {
            assert_eq!(combined(outcomes), expected);
        }
    }
}
