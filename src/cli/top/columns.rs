//! Draws the lines of tables, and a row in full.

use ratatui::style::{Style, Stylize as _};
use ratatui::text::{Line, Span};

use super::app::{Details, Item};
use super::fit::{cut, pad, wrap, wrap_command};
use super::listing::Section;
use crate::cli::text::Paint;

/// The spaces between two columns.
const GAP: usize = 2;
/// The width down to which columns are narrowed in favour of the last one.
const NARROWEST: usize = 12;
/// The width that the last column, which holds the reason, gets if possible.
const LAST_MIN: usize = 16;

/// Only the terminal's own colours are used, so that they suit light and dark themes.
pub(super) fn style(paint: Paint) -> Style {
    match paint {
        Paint::Plain => Style::new(),
        Paint::Good => Style::new().green(),
        Paint::Warn => Style::new().yellow(),
        Paint::Bad => Style::new().red().bold(),
        Paint::Dim => Style::new().dim(),
    }
}

pub(super) fn line(
    sections: &[Section],
    item: Item,
    room: usize,
    is_selected: bool,
) -> Line<'static> {
    // The mark shows the selection on terminals without reverse video.
    let mut spans = vec![Span::raw(if is_selected { ">" } else { " " })];
    let room = room.saturating_sub(1);
    match item {
        Item::Blank => {}
        Item::Headings(section) => {
            let section = &sections[section];
            spans.extend(cells(
                section,
                section.headings.iter().map(|it| (*it, Style::new().bold())),
                room,
            ));
        }
        Item::Row(section, row) => {
            match (&sections[section], &sections[section].rows[row].cells[..]) {
                (_, [note]) => spans.push(Span::raw(pad(&note.text, room))),
                (section, row) => {
                    spans.extend(cells(
                        section,
                        row.iter().map(|it| (it.text.as_str(), style(it.paint))),
                        room,
                    ));
                }
            }
        }
        Item::More(section, count) => {
            spans.push(
                pad(
                    &format!("… {count} more in {}", sections[section].title),
                    room,
                )
                .dim(),
            );
        }
    }

    Line::from(spans).style(if is_selected {
        Style::new().reversed()
    } else {
        Style::new()
    })
}

fn cells<'a>(
    section: &Section,
    cells: impl Iterator<Item = (&'a str, Style)>,
    room: usize,
) -> Vec<Span<'static>> {
    let widths = widths(section, room);
    let mut left = room;
    let mut spans = Vec::new();
    for (column, (text, style)) in cells.enumerate() {
        let width = widths.get(column).map_or(left, |width| left.min(*width));
        let gap = GAP.min(left - width);
        spans.extend([
            Span::styled(pad(text, width), style),
            Span::raw(" ".repeat(gap)),
        ]);
        left -= width + gap;
    }

    spans
}

/// The widths of all columns but the last. The widest columns are narrowed first.
fn widths(section: &Section, room: usize) -> Vec<usize> {
    let Some((last, others)) = section.widths.split_last() else {
        return Vec::new();
    };

    let total = |cap: usize| {
        others
            .iter()
            .map(|width| cap.min(*width) + GAP)
            .sum::<usize>()
    };
    let cap = (NARROWEST..=room)
        .rev()
        .find(|cap| total(*cap) + LAST_MIN.min(*last) <= room);
    others
        .iter()
        .map(|width| cap.unwrap_or(NARROWEST).min(*width))
        .collect()
}

/// One field below the other, then the commands.
pub(super) fn details(Details { headings, row, .. }: &Details, room: usize) -> Vec<Line<'static>> {
    let headings: &[&str] = if row.cells.len() == 1 {
        &["NOTE"]
    } else {
        headings
    };
    let indent = (headings
        .iter()
        .map(|heading| heading.len())
        .max()
        .unwrap_or_default()
        + 3)
    .min(room / 2);
    let mut lines = Vec::new();
    for (heading, cell) in headings.iter().zip(&row.cells) {
        for (index, text) in wrap(cell.text.trim_start(), room - indent)
            .into_iter()
            .enumerate()
        {
            let label = if index == 0 {
                cut(heading, indent.saturating_sub(2))
            } else {
                String::new()
            };
            let text = Span::styled(text.to_owned(), style(cell.paint));
            lines.push(Line::from(vec![
                pad(&format!(" {label}"), indent).bold(),
                text,
            ]));
        }
    }

    for command in &row.commands {
        lines.push(Line::default());
        lines.extend(
            wrap_command(command, room)
                .into_iter()
                .map(|line| Line::from(line.cyan())),
        );
    }

    lines
}
