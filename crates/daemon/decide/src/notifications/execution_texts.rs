//! The messages about executions: an incident, followed by the execution's own account as details.

use pointsman_base::Now;
use pointsman_workflow::{Cause, Decision, ExecutionId, ExecutionView};

use crate::view::IncidentChoice;
use crate::workflows::planner::Planner;
use crate::workflows::schedule::SCHEDULE;

pub(super) fn question(
    planner: Planner<'_>,
    view: &ExecutionView,
    decision: &Decision,
    now: Now,
) -> String {
    let mut text = planner.explain_decision(view, decision, now);
    if let Some(console) = &planner.situation.setup.config.console_url {
        let link = link(console, &view.id, decision);
        let choice = IncidentChoice::with_command("Or decide in the console:", link);
        text.choices.push(choice);
    }

    let about = decision.stage.as_deref().unwrap_or("the execution");
    let waits = format!("waits for an operator: {about} is {}", decision.describe());
    text.details = details(view, &waits);
    text.to_string()
}

pub(super) fn end(planner: Planner<'_>, view: &ExecutionView, now: Now) -> String {
    let mut ended = format!("has ended, {}", view.state.describe());
    if let Some(why) = &view.why {
        ended += &format!(": {why}");
    }

    let mut text = planner.explain_end(view, now);
    text.details = details(view, &ended);
    text.to_string()
}

/// `state`: a predicate about the execution.
fn details(view: &ExecutionView, state: &str) -> Vec<String> {
    let mut lines = vec![format!(
        "{} (from {} to {}) {state}",
        view.id, view.deactivate, view.activate
    )];
    lines.extend(cause(view));
    if !view.headline.is_empty() {
        lines.push(view.headline.clone());
    }
    lines
}

/// A line that says why a trigger or a schedule has started the execution.
fn cause(view: &ExecutionView) -> Option<String> {
    match &view.cause {
        Cause::Flip {
            region,
            health,
            why,
            ..
        } => Some(format!(
            "It started because {region} turned {health}: {why}"
        )),
        Cause::Person(by) if by.who == SCHEDULE => Some(format!("It started because {}", by.why)),
        Cause::Person(_) => None,
    }
}

/// The page of an execution. All of it is after `#`, so a chat program that fetches the link
/// requests only the page.
fn link(console: &str, execution: &ExecutionId, decision: &Decision) -> String {
    let encoded = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02X}")
        }
    };

    let execution: String = execution.0.bytes().map(encoded).collect();
    let question = decision
        .question
        .as_ref()
        .map_or_else(String::new, |id| format!("?question={id}"));
    format!("{console}#/executions/{execution}{question}")
}
