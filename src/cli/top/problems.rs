//! The problems that `top` lists. No other file of `top` knows where their rules are.

use pointsman_decide::view::Status;
use pointsman_report::problems::{Regions, Routing, Severity, Tally, grouped, problems};
use pointsman_workflow::{ExecutionView, ObligationView};

use super::fit::one_line;
use super::listing::{Level, Problem};
use crate::cli::args::Common;
use crate::cli::paste::pasted;

/// Executions and obligations. Both outlive a reload that removes their workflow or region.
pub(super) struct Work {
    pub executions: Vec<ExecutionView>,
    pub obligations: Vec<ObligationView>,
}

/// All problems, the most urgent first, and how many `status` counts.
pub(super) fn list(
    common: &Common,
    status: &Status,
    work: Result<&Work, &str>,
) -> (Vec<Problem>, Tally) {
    let (mut problems, mut tally) = match work {
        Ok(work) => of_status(status, &work.executions, &work.obligations),
        Err(_) => of_status(status, &[], &[]),
    };
    tally.critical += usize::from(work.is_err());
    match work {
        Ok(work) => problems.extend(work.executions.iter().filter_map(of_execution)),
        Err(why) => problems.push(problem(
            Level::Critical,
            format!("pending approvals are unknown: {why}"),
        )),
    }

    for problem in &mut problems {
        for text in std::iter::once(&mut problem.text).chain(&mut problem.commands) {
            *text = one_line(&pasted(common, text));
        }
    }

    problems.sort_by_key(|problem| problem.level);
    (problems, tally)
}

fn problem(level: Level, text: String) -> Problem {
    Problem {
        level,
        text,
        commands: Vec::new(),
    }
}

/// The problems that `status` prints.
fn of_status(
    status: &Status,
    executions: &[ExecutionView],
    obligations: &[ObligationView],
) -> (Vec<Problem>, Tally) {
    let regions = Regions::new(&status.regions);
    let services: Vec<_> = status
        .services
        .iter()
        .map(|service| Routing::of(service, &regions))
        .collect();
    let found = problems(status, &services, executions, obligations);
    let found = grouped(status, &services, found);
    let tally = Tally::of(&found);
    let found = found.into_iter().map(|found| {
        let level = match found.severity {
            _ if found.needs_operator => Level::Action,
            Severity::Critical => Level::Critical,
            Severity::Warning => Level::Warning,
            Severity::Notice => Level::Notice,
        };
        Problem {
            level,
            text: in_one_line(&found),
            commands: found.commands,
        }
    });
    (found.collect(), tally)
}

/// The top of the screen shows only the beginning, so an incident's question precedes its cause.
fn in_one_line(problem: &pointsman_report::problems::Problem) -> String {
    let whole = problem.to_string();
    let mut lines = Vec::from_iter(whole.lines());

    let is_question = problem.incident.is_some() && problem.question.is_some();
    if is_question && lines.len() > 2 {
        lines[1..].rotate_right(1);
    }

    let sentences = lines.iter().map(|line| {
        let end = if line.ends_with(['.', '?']) { "" } else { "." };
        format!("{line}{end}")
    });
    if lines.len() == 1 {
        whole.clone()
    } else {
        Vec::from_iter(sentences).join(" ")
    }
}

/// What an execution that is not over means for clients.
fn of_execution(view: &ExecutionView) -> Option<Problem> {
    let text = match view.headline.as_str() {
        _ if view.state.is_over() => return None,
        "" if !view.decisions.is_empty() => return None,
        "" => view.state.describe(),
        headline => headline,
    };
    Some(problem(Level::Notice, format!("{}: {text}", view.id)))
}
