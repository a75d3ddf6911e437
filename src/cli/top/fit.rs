//! Fits text into terminal columns. A character takes up to two columns, and can consist of several
//! code points.

use ratatui::buffer::CellWidth as _;
use ratatui::style::Style;
use ratatui::text::Span;

/// The text on one line, with everything written out that a terminal would act on.
pub(super) fn one_line(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for char in text.trim_end().chars() {
        pointsman_base::push_escaped(if char == '\n' { ' ' } else { char }, &mut out);
    }
    out
}

pub(super) fn width(text: &str) -> usize {
    if text.is_ascii() {
        text.len()
    } else {
        Span::raw(text)
            .styled_graphemes(Style::new())
            .map(|it| columns(it.symbol))
            .sum()
    }
}

fn columns(character: &str) -> usize {
    usize::from(character.cell_width())
}

/// The length in bytes of the longest start of the text that fits.
fn fitting(text: &str, mut room: usize) -> usize {
    let span = Span::raw(text);
    let lengths = span.styled_graphemes(Style::new()).map_while(|character| {
        room = room.checked_sub(columns(character.symbol))?;
        Some(character.symbol.len())
    });
    lengths.sum()
}

/// The text, with `…` in place of an end that does not fit. Like [`wrap`], it takes the result of
/// [`one_line`].
pub(super) fn cut(text: &str, room: usize) -> String {
    match room {
        0 => String::new(),
        _ if fitting(text, room) == text.len() => text.to_owned(),
        _ => format!("{}…", &text[..fitting(text, room - 1)]),
    }
}

/// The text in exactly this many columns.
pub(super) fn pad(text: &str, room: usize) -> String {
    let text = cut(text, room);
    let spaces = " ".repeat(room.saturating_sub(width(&text)));
    text + &spaces
}

/// Splits the text into lines, after spaces where possible. No character is lost.
pub(super) fn wrap(mut text: &str, room: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    while let Some(first) = text.chars().next() {
        let fits = fitting(text, room).max(first.len_utf8());
        let space = if fits < text.len() {
            text[..fits].rfind(' ')
        } else {
            None
        };
        let (line, rest) = text.split_at(space.map_or(fits, |space| space + 1));
        lines.push(line);
        text = rest;
    }

    lines
}

/// Splits a command into lines that end in `\`, so that a shell never runs only its first part.
pub(super) fn wrap_command(command: &str, room: usize) -> Vec<String> {
    let lines = wrap(command, room.saturating_sub(1));
    let end = |index: usize| if index + 1 < lines.len() { "\\" } else { "" };
    lines
        .iter()
        .enumerate()
        .map(|(index, line)| format!("{line}{}", end(index)))
        .collect()
}
