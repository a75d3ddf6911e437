//! The problems that `top` lists. No other file of `top` knows where their rules are.

use pointsman_decide::view::Status;
use pointsman_workflow::{ExecutionView, ObligationView};

use super::fit::one_line;
use super::snapshot::{Level, Problem};
use crate::cli::args::Common;
use crate::cli::paste::pasted;
use crate::cli::status_problems;
use crate::cli::text::{Paint, always_painted, paint};

/// Executions and obligations. Both outlive a reload that removes their workflow or region.
pub(super) struct Work {
    pub executions: Vec<ExecutionView>,
    pub obligations: Vec<ObligationView>,
}

/// All problems, the most urgent first.
pub(super) fn list(common: &Common, status: &Status, work: Result<&Work, &str>) -> Vec<Problem> {
    let mut problems = of_status(status, work.map_or(&[], |work| &work.obligations));
    match work {
        Ok(work) => problems.extend(work.executions.iter().flat_map(of_execution)),
        Err(why) => problems.push(problem(Level::Critical, format!("pending approvals are unknown: {why}"))),
    }
    for problem in &mut problems {
        for text in std::iter::once(&mut problem.text).chain(&mut problem.commands) {
            *text = one_line(&pasted(common, text));
        }
    }
    problems.sort_by_key(|problem| problem.level);
    problems
}

fn problem(level: Level, text: String) -> Problem {
    Problem { level, text, commands: Vec::new() }
}

/// The problems that `status` prints.
fn of_status(status: &Status, obligations: &[ObligationView]) -> Vec<Problem> {
    let mut problems = parse(&always_painted(|| status_problems::summary(status)));
    let is_shown = |owed: &ObligationView| status.regions.iter().any(|region| region.name == owed.place());
    problems.extend(obligations.iter().filter(|owed| !is_shown(owed)).map(|owed| {
        let (id, region, what) = (owed.id, owed.place(), &owed.what);
        let text = format!("{region} is no longer configured, but obligation {id} is open ({what})");
        Problem { level: Level::Warning, text, commands: vec!["pointsman workflow list".to_owned()] }
    }));
    problems
}

/// In the summary, a problem is painted by its severity, and its commands follow unpainted.
fn parse(mut summary: &str) -> Vec<Problem> {
    let marks = [(Level::Critical, Paint::Bad), (Level::Warning, Paint::Warn)]
        .map(|(level, colour)| (level, paint("\0", colour, true) + "\n"));
    let mut problems: Vec<Problem> = Vec::new();
    while !summary.is_empty() {
        let painted = marks.iter().find_map(|(level, marks)| {
            let (start, end) = marks.split_once('\0')?;
            Some((*level, summary.strip_prefix(start)?.split_once(end)?))
        });
        if let Some((level, (text, rest))) = painted {
            problems.push(problem(level, text.to_owned()));
            summary = rest;
            continue;
        }
        let (line, rest) = summary.split_once('\n').unwrap_or((summary, ""));
        match (line.strip_prefix("  "), problems.last_mut()) {
            (Some(command), Some(last)) => last.commands.push(command.to_owned()),
            _ => problems.push(problem(Level::Warning, line.to_owned())),
        }
        summary = rest;
    }
    problems
}

/// The questions of an execution that is not over, and what it means for clients.
fn of_execution(view: &ExecutionView) -> Vec<Problem> {
    if view.state.is_over() {
        return Vec::new();
    }
    let id = &view.id;
    let questions = view.decisions.iter().map(|decision| {
        let about = decision.stage.as_deref().unwrap_or("the whole execution");
        let text = format!("{id} waits for an operator: {about} is {}", decision.what);
        Problem { level: Level::Action, text, commands: decision.commands.clone() }
    });
    let progress = match (view.headline.as_str(), view.decisions.is_empty()) {
        ("", false) => None,
        ("", true) => Some(format!("{id}: {}", view.state.describe())),
        (headline, _) => Some(format!("{id}: {headline}")),
    };
    questions.chain(progress.map(|text| problem(Level::Warning, text))).collect()
}
