//! Output for people: tables, ages, and colour on terminals only.

use std::fmt;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::OnceLock;
use std::time::Duration;

use pointsman_base::{Timestamp, rounded_span};
use pointsman_wire::{Name, to_unicode};
use serde::Serialize;

use super::args::Output;
use super::progress;

/// Why some of the standard output was lost.
static OUTPUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Prints to standard output. An error does not interrupt the command; see [`finish_output`].
pub(super) fn print(text: &str) {
    print_raw(&harmless(text, colour(false)));
}

/// Prints a text whose control characters are our own.
fn print_raw(text: &str) {
    progress::interrupt(text.is_empty() || text.ends_with('\n'), || {
        remember_error(io::stdout().write_all(text.as_bytes()));
    });
}

fn remember_error(written: io::Result<()>) {
    // A reader that stops early, such as `head`, has all that it wants.
    if let Err(why) = written
        && why.kind() != io::ErrorKind::BrokenPipe
    {
        OUTPUT_ERROR.get_or_init(|| why);
    }
}

/// Returns why the output is incomplete, for example in a file on a full disk.
pub(super) fn finish_output() -> Option<&'static io::Error> {
    remember_error(io::stdout().flush());
    OUTPUT_ERROR.get()
}

/// Prints a value as JSON.
pub(super) fn print_json(value: &impl Serialize) {
    let text = serde_json::to_string_pretty(value).expect("all keys of a view are strings");
    print_raw(&format!("{text}\n"));
}

/// Prints a result that is only a message.
pub(super) fn print_message(output: Output, message: &str) {
    match output {
        Output::Json => print_json(&serde_json::json!({"message": message})),
        Output::Text => print(&format!("{message}\n")),
    }
}

/// The text with all control characters written out, except line breaks, tabs and, if they are
/// wanted, colours. Much of what is printed was written by others: reasons, the output of programs,
/// the answers of servers.
pub(super) fn harmless(text: &str, colours: bool) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        let codes = if colours && char == '\x1b' {
            chars.as_str().strip_prefix('[')
        } else {
            None
        };
        let is_colour = codes.is_some_and(|codes| {
            codes
                .trim_start_matches(|char: char| char.is_ascii_digit() || char == ';')
                .starts_with('m')
        });
        if is_colour || matches!(char, '\n' | '\t') {
            out.push(char);
        } else {
            pointsman_base::push_escaped(char, &mut out);
        }
    }

    out
}

/// Prints to standard error.
pub(super) fn complain(message: &str) {
    if !message.is_empty() {
        let text = harmless(message.trim_end(), colour(true));
        progress::interrupt(true, || drop(writeln!(io::stderr(), "{text}")));
    }
}

/// Whether standard output, or standard error, may be coloured.
pub(super) fn colour(error: bool) -> bool {
    let terminal = if error {
        io::stderr().is_terminal()
    } else {
        io::stdout().is_terminal()
    };
    terminal && std::env::var_os("NO_COLOR").is_none()
}

/// Meaning of a text, which decides its colour.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Paint {
    #[default]
    Plain,
    Good,
    Warn,
    Bad,
    Dim,
}

/// A cell of a table.
#[derive(Clone, Debug)]
pub(super) struct Cell {
    pub text: String,
    pub paint: Paint,
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self {
            text: text.into(),
            paint: Paint::Plain,
        }
    }
}

pub(super) fn painted(text: impl Into<String>, paint: Paint) -> Cell {
    Cell {
        text: text.into(),
        paint,
    }
}

/// A table that is not formatted yet, so that `top` can fit it to the window.
pub(super) struct Table {
    pub headings: &'static [&'static str],
    pub rows: Vec<Vec<Cell>>,
    /// Lines below the rows.
    pub notes: String,
}

impl Table {
    pub(super) fn new(headings: &'static [&'static str], rows: Vec<Vec<Cell>>) -> Self {
        Self {
            headings,
            rows,
            notes: String::new(),
        }
    }

    pub(super) fn with_notes(self, notes: String) -> Self {
        Self { notes, ..self }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.rows.is_empty() && !self.notes.is_empty() {
            return f.write_str(&self.notes);
        }
        write!(f, "{}{}", table(self.headings, &self.rows), self.notes)
    }
}

/// Formats rows as columns under headings. The last column is not padded.
pub(super) fn table(headings: &[&str], rows: &[Vec<Cell>]) -> String {
    let mut widths: Vec<usize> = headings
        .iter()
        .map(|heading| heading.chars().count())
        .collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.text.chars().count());
        }
    }

    let colour = colour(false);
    let mut out = String::new();
    let headings: Vec<Cell> = headings
        .iter()
        .map(|heading| painted(*heading, Paint::Dim))
        .collect();
    for row in std::iter::once(&headings).chain(rows) {
        let last = row.len().saturating_sub(1);
        for (column, cell) in row.iter().enumerate() {
            let pad = if column == last {
                0
            } else {
                widths[column] - cell.text.chars().count() + 2
            };
            out.push_str(&paint(&cell.text, cell.paint, colour));
            out.push_str(&" ".repeat(pad));
        }

        out.push('\n');
    }

    out
}

pub(super) fn paint(text: &str, paint: Paint, colour: bool) -> String {
    let code = match paint {
        Paint::Good => "32",
        Paint::Warn => "33",
        Paint::Bad => "31;1",
        Paint::Dim => "2",
        Paint::Plain => "",
    };
    if colour && !code.is_empty() {
        format!("\x1b[{code}m{text}\x1b[0m")
    } else {
        text.to_owned()
    }
}

/// A number with its noun: `1 zone`, `2 zones`.
pub(super) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// A name as it is queried, followed by its Unicode form if that differs.
pub(super) fn both_ways(name: &str) -> String {
    let read = Name::parse(name)
        .ok()
        .and_then(|name| to_unicode(name.as_wire()));
    read.map_or_else(
        || name.to_owned(),
        |read| format!("{name} ({})", read.trim_end_matches('.')),
    )
}

/// Time since `then`, in whole seconds or coarser.
pub(super) fn ago(then: Timestamp, now: Timestamp) -> String {
    rounded_span(Duration::from_secs(
        now.duration_since(then).as_secs().max(0).unsigned_abs(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up() {
        let rows = [
            vec!["a".into(), "x".into()],
            vec!["longer".into(), "y".into()],
        ];
        assert_eq!(
            table(&["NAME", "WHAT"], &rows),
            "NAME    WHAT\na       x\nlonger  y\n"
        );
    }

    #[test]
    fn ages_are_short() {
        let now = Timestamp::from_second(1_000_000).unwrap();
        let ago = |seconds: i64| ago(Timestamp::from_second(1_000_000 - seconds).unwrap(), now);
        assert_eq!(
            [ago(5), ago(75), ago(3725), ago(90_061), ago(-3)],
            ["5 s", "1 min 15 s", "1 h 2 min", "1 d 1 h", "0 s"]
        );
    }
}
