//! Says what happens after an order on an execution, for the reply to the operator.
//!
//! The reply to [`OrderKind::Run`] is only the ID of the execution, because the command line and callers of webhooks
//! parse it.

use pointsman_workflow::{ExecutionId, OrderVerb, Subject};

use super::OrderKind;
use super::text::moment;

/// What follows from an order that the workflow engine has accepted; `None` if the reply is only an ID.
pub(super) fn describe(order: &OrderKind) -> Option<String> {
    match order {
        OrderKind::Drill { whole: true, deactivate, expires, .. } => Some(format!(
            "the drill has started. The workflow runs now, and moves back to {deactivate} at {}",
            moment(*expires)
        )),
        OrderKind::Drill { percent, expires, .. } => Some(format!(
            "the drill has started. The tested region gets {percent} % of the clients until {}",
            moment(*expires)
        )),
        OrderKind::Steer { of: Subject::Obligation(id), word, .. } => Some(match word {
            OrderVerb::Retry => format!("obligation {id} is retried now"),
            _ => format!("obligation {id} is closed, and is no longer retried"),
        }),
        OrderKind::Steer { word, .. } => Some(describe_decision(*word).to_owned()),
        _ => None,
    }
}

fn describe_decision(decision: OrderVerb) -> &'static str {
    match decision {
        OrderVerb::Approve => "approved. The stage continues once it has all required approvals",
        OrderVerb::Decline => "declined. The execution waits until you approve or skip the stage, or cancel",
        OrderVerb::Pause => "paused. No new stage starts until you resume the execution",
        OrderVerb::Resume => "resumed. The remaining stages can start",
        OrderVerb::Cancel => "cancelled. The execution ends once its running stages have finished",
        OrderVerb::Retry => "the stage is tried again",
        OrderVerb::Skip => "skipped. The execution continues without the stage",
        OrderVerb::Applied => "the stage counts as applied, and is not repeated",
        OrderVerb::NotApplied => {
            "the stage counts as not applied, and is tried again unless the execution is ending"
        }
    }
}

/// The reply to an order that is stored. `next`: the result of [`describe`].
pub(super) fn reply(execution: Option<ExecutionId>, next: Option<String>) -> String {
    match (execution, next) {
        (Some(id), Some(next)) => format!("{id}: {next}; follow it with `pointsman workflow show {id}`"),
        (Some(id), None) => id.to_string(),
        (None, next) => next.unwrap_or_else(|| "done".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EvenIf;

    #[test]
    fn a_decision_says_what_happens_next_and_a_start_returns_only_the_id() {
        let (id, even_if) = (ExecutionId("move-7-abcd".to_owned()), EvenIf::default());
        let pause = OrderKind::Steer { of: Subject::Execution(id.clone()), word: OrderVerb::Pause, even_if };
        let text = reply(Some(id.clone()), describe(&pause));
        assert!(text.starts_with("move-7-abcd: paused. No new stage starts"), "{text}");
        assert!(text.ends_with("`pointsman workflow show move-7-abcd`"), "{text}");

        let (workflow, deactivate) = ("move".to_owned(), "eu".to_owned());
        let run = OrderKind::Run { workflow, activate: None, deactivate, parameters: [].into(), even_if };
        assert_eq!(reply(Some(id), describe(&run)), "move-7-abcd");
    }
}
