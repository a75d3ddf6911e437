//! The problems at the top of the screen. Neither scrolling nor a filter hides them.

use pointsman_report::problems::Tally;
use ratatui::style::Stylize as _;
use ratatui::text::{Line, Span};

use super::columns::style;
use super::fit::{cut, pad, width, wrap};
use super::listing::{Level, Problem};

/// The width of the level's label with its margins.
const INDENT: usize = 12;

/// How many problems there are.
pub(super) fn counts(tally: Tally, is_current: bool) -> Line<'static> {
    let level = if tally.critical + tally.needs_operator > 0 {
        Level::Critical
    } else {
        Level::Warning
    };
    let counts = if tally == Tally::default() {
        "No problems".green().bold()
    } else {
        Span::styled(tally.to_string(), style(level.paint()).bold())
    };
    Line::from(vec![
        Span::raw(if is_current { " " } else { " Last known: " }),
        counts,
    ])
}

/// At most `height` lines. Each problem gets one line; the most urgent ones get the lines that
/// remain.
pub(super) fn lines(problems: &[Problem], room: usize, height: usize) -> Vec<Line<'static>> {
    let has_hint = problems.len() > height && height > Level::ALL.len();
    let shown = choose(problems, height - usize::from(has_hint));
    let mut spare = height - shown.len() - usize::from(has_hint);
    let room = room.saturating_sub(INDENT);
    let descriptions = shown.iter().map(|problem| {
        let text = text(problem, room, 1 + spare);
        spare -= text.len() - 1;
        // One line is kept for the next step. Further commands get only what no description needs.
        let has_next_step = spare > 0 && !problem.commands.is_empty();
        spare -= usize::from(has_next_step);
        (text, has_next_step)
    });
    let descriptions: Vec<_> = descriptions.collect();
    let mut lines = Vec::new();
    for (problem, (text, has_next_step)) in shown.iter().zip(descriptions) {
        let is_complete = text.concat() == problem.text;
        for (index, text) in text.into_iter().enumerate() {
            let label = if index == 0 {
                problem.level.label()
            } else {
                ""
            };
            let label = Span::styled(
                pad(&format!(" {label}"), INDENT),
                style(problem.level.paint()),
            );
            lines.push(Line::from(vec![label, Span::raw(text)]));
        }

        if !has_next_step {
            continue;
        }

        // Nobody should run half a command, or approve half a question.
        let fits = problem.commands.len() <= 1 + spare
            && problem.commands.iter().all(|it| width(it) <= room);
        let commands = if fits && is_complete {
            problem.commands.clone()
        } else {
            vec![cut(
                "For the commands, press p, select this problem, and press Enter.",
                room,
            )]
        };

        spare -= commands.len() - 1;
        lines.extend(
            commands
                .into_iter()
                .map(|it| Line::from(vec![pad("", INDENT).into(), it.cyan()])),
        );
    }

    if has_hint {
        lines.push(Line::from(format!(
            " … {} more; p lists all problems",
            problems.len() - shown.len()
        )));
    }

    lines
}

/// The levels take turns, so that a thousand questions do not hide a failed region.
fn choose(problems: &[Problem], number: usize) -> Vec<&Problem> {
    let levels = problems.chunk_by(|one, other| one.level == other.level);
    let mut chosen: Vec<_> = levels
        .flat_map(|of_level| of_level.iter().take(number).enumerate())
        .collect();
    chosen.sort_by_key(|(turn, _)| *turn);
    chosen.truncate(number);
    chosen.sort_by_key(|(_, problem)| problem.level);
    chosen.into_iter().map(|(_, problem)| problem).collect()
}

/// The description in at least one line and at most `height` lines. A long one leaves lines for
/// other problems.
fn text(problem: &Problem, room: usize, height: usize) -> Vec<String> {
    let mut rest = problem.text.as_str();
    let mut lines = Vec::new();
    for line in wrap(rest, room).into_iter().take(height.min(3) - 1) {
        if line.len() < rest.len() {
            lines.push(line.to_owned());
            rest = &rest[line.len()..];
        }
    }

    lines.push(cut(rest, room));
    lines
}
