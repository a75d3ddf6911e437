//! The promotion's side of a pause. Whatever the agents answer, the move continues.

use std::time::Duration;

use futures_util::future::join_all;
use pointsman_base::Token;
use pointsman_config::Reached;
use pointsman_io::{Clock, Deadline, Net};
use pointsman_workflow::{PlannedAgent, ReadinessFinding};

use super::{PoolerAnswer, PoolerOrder};
use crate::remote::{self, Place};
use crate::web::unexpected;

const CHECK_WAIT: Duration = Duration::from_secs(3);
/// Includes the time that an agent gives to open transactions.
const PAUSE_WAIT: Duration = Duration::from_secs(5);

/// Pauses all PgBouncers that can be paused. Returns a remark about each, for the stage's outcome.
pub(crate) async fn pause(
    net: &Net,
    agents: &[PlannedAgent],
    token: Token,
    until: Deadline,
) -> Vec<String> {
    // The fence needs the rest of the time.
    let until = until.within(until.left() / 2);

    // An agent that does not answer must be found before the others make applications wait.
    let checked = check(net, agents, until.within(until.left() / 2)).await;
    let each = agents
        .iter()
        .zip(checked)
        .map(|(agent, checked)| async move {
            let answer = match checked {
                PoolerAnswer::Done => {
                    ask(
                        net,
                        agent,
                        PoolerOrder::Pause(token),
                        until.within(PAUSE_WAIT),
                    )
                    .await
                }
                other => Ok(other),
            };

            let what = match answer {
                Ok(PoolerAnswer::Done) => "was paused".to_owned(),
                Ok(PoolerAnswer::Busy) => {
                    "was paused, but its long transactions were not waited for".to_owned()
                }
                Ok(PoolerAnswer::Refused(why)) => format!("was not paused ({why})"),
                Err(why) => {
                    format!("may stay paused until you start its agent or run RESUME there ({why})")
                }
            };

            format!("the PgBouncer of `{}` {what}", agent.name)
        });
    join_all(each).await
}

/// Ends the pauses after an attempt that has left the writer where it was. The outcome does not
/// wait for this, because an agent that misses it has its deadline.
pub(crate) fn resume(net: &Net, agents: &[PlannedAgent], token: Token) {
    for agent in agents {
        let net = net.clone();
        let agent = agent.clone();
        tokio::spawn(async move {
            ask(
                &net,
                &agent,
                PoolerOrder::Resume(token),
                Clock.deadline(PAUSE_WAIT),
            )
            .await
        });
    }
}

/// Advice about each PgBouncer that a move would not pause.
pub(crate) async fn ready(
    net: &Net,
    agents: &[PlannedAgent],
    until: Deadline,
) -> Vec<ReadinessFinding> {
    let answers = check(net, agents, until).await;
    let each = agents
        .iter()
        .zip(answers)
        .filter_map(|(PlannedAgent { name, .. }, answer)| {
            let PoolerAnswer::Refused(why) = answer else {
                return None;
            };
            Some(ReadinessFinding::advice(format!(
                "a planned move would not pause the PgBouncer of `{name}`: {why}"
            )))
        });
    each.collect()
}

async fn check(net: &Net, agents: &[PlannedAgent], until: Deadline) -> Vec<PoolerAnswer> {
    let each = agents
        .iter()
        .map(|agent| ask(net, agent, PoolerOrder::Check, until.within(CHECK_WAIT)));
    join_all(each)
        .await
        .into_iter()
        .map(|answer| answer.unwrap_or_else(PoolerAnswer::Refused))
        .collect()
}

/// An error means that the agent may or may not have carried the order out.
async fn ask(
    net: &Net,
    agent: &PlannedAgent,
    order: PoolerOrder,
    until: Deadline,
) -> Result<PoolerAnswer, String> {
    let Reached::Http { url, token, ca } = &agent.reached else {
        return Ok(PoolerAnswer::Refused(
            "its agent takes calls only over Kafka".to_owned(),
        ));
    };

    let place = Place {
        url,
        token,
        ca: ca.as_deref(),
    };
    let failure = match remote::ask(
        net,
        &agent.name,
        place,
        "v1/pooler",
        &serde_json::json!(order),
        until,
    )
    .await
    {
        Ok(answer) if answer.status.is_success() => {
            let invalid = |why| format!("its agent sent an invalid response: {why}");
            return serde_json::from_str(&answer.body).map_err(invalid);
        }
        Ok(answer) => unexpected(&answer, 1),
        Err(outcome) => outcome,
    };

    Err(failure.kind_and_text().1.to_owned())
}
