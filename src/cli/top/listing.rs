//! One answer of the daemon, prepared for drawing, so that a frame costs only what it shows.

use pointsman_base::{Now, Timestamp};
use pointsman_decide::view::Status;
use pointsman_report::problems::Tally;

use super::fit::{one_line, width};
use crate::cli::status_tables::{store_copies, store_usage, titled};
use crate::cli::text::{Cell, Paint, Table, painted};

/// How urgent a problem is. The most urgent level sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Level {
    /// Pointsman waits for an operator.
    Action,
    Critical,
    Warning,
    Notice,
}

impl Level {
    pub(super) const ALL: [Self; 4] = [Self::Action, Self::Critical, Self::Warning, Self::Notice];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Action => "NEEDS YOU",
            Self::Critical => "CRITICAL",
            Self::Warning => "WARNING",
            Self::Notice => "NOTICE",
        }
    }

    pub(super) fn paint(self) -> Paint {
        match self {
            Self::Action | Self::Critical => Paint::Bad,
            Self::Warning | Self::Notice => Paint::Warn,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub level: Level,
    pub text: String,
    /// Commands that end it, the most likely one first.
    pub commands: Vec<String>,
}

/// All its texts are safe to draw.
pub(super) struct Listing {
    pub site: String,
    pub mode: String,
    pub generation: String,
    pub serving: bool,
    /// The daemon's time.
    pub at: Timestamp,
    pub received: Now,
    pub problems: Vec<Problem>,
    pub tally: Tally,
    /// The problems as a table, then the tables of `status`.
    pub sections: Vec<Section>,
}

/// The position of the problems in [`Listing::sections`].
pub(super) const PROBLEMS: usize = 0;

pub(super) struct Section {
    pub title: &'static str,
    pub headings: &'static [&'static str],
    /// The width of each column's widest text.
    pub widths: Vec<usize>,
    pub rows: Vec<Row>,
}

#[derive(Clone)]
pub(super) struct Row {
    /// A note below a table has only one cell, which spans all columns.
    pub cells: Vec<Cell>,
    pub commands: Vec<String>,
    /// What a filter searches, in lower case.
    pub searched: String,
}

impl Listing {
    pub(super) fn new(
        status: &Status,
        (problems, tally): (Vec<Problem>, Tally),
        received: Now,
    ) -> Self {
        let mut tables = titled(status, true);

        // Where clients are sent matters more than the evidence for it.
        tables.sort_by_key(|(title, _)| !matches!(*title, "Regions" | "Services"));
        let usage = store_usage(status);
        let copies = store_copies(status);
        if copies.is_some() || !usage.is_empty() {
            let table = copies.unwrap_or_else(|| Table::new(&["SHARED STORE"], Vec::new()));
            tables.push(("Store", table.with_notes(usage)));
        }

        let tables = tables
            .into_iter()
            .map(|(title, table)| Section::new(title, table));
        Self {
            site: one_line(&status.site),
            mode: format!("{:?}", status.mode).to_lowercase(),
            generation: status.generation.to_string(),
            serving: status.serving,
            at: status.at,
            tally,
            received,
            sections: std::iter::once(Section::of_problems(&problems))
                .chain(tables)
                .collect(),
            problems,
        }
    }
}

impl Section {
    fn new(
        title: &'static str,
        Table {
            headings,
            rows,
            notes,
        }: Table,
    ) -> Self {
        let mut widths: Vec<_> = headings.iter().map(|heading| heading.len()).collect();
        let mut rows: Vec<_> = rows.into_iter().map(Row::new).collect();
        let mut owner = String::new();
        for row in &mut rows {
            for (widest, cell) in widths.iter_mut().zip(&row.cells) {
                *widest = width(&cell.text).max(*widest);
            }
            // Indented rows, such as a cluster's voters, are also found by the name of the row that
            // they belong to.
            match row.name().chars().next() {
                None | Some(' ') => row.searched.push_str(&owner),
                Some(_) => owner = row.name().to_lowercase(),
            }
        }

        rows.extend(notes.lines().map(|note| Row::new(vec![note.into()])));
        Self {
            title,
            headings,
            widths,
            rows,
        }
    }

    fn of_problems(problems: &[Problem]) -> Self {
        let cells = |it: &Problem| {
            vec![
                painted(it.level.label(), it.level.paint()),
                it.text.as_str().into(),
            ]
        };
        let table = Table::new(&["LEVEL", "PROBLEM"], problems.iter().map(cells).collect());
        let mut section = Self::new("Problems", table);
        for (row, problem) in section.rows.iter_mut().zip(problems) {
            row.commands.clone_from(&problem.commands);
        }

        section
    }
}

impl Row {
    fn new(mut cells: Vec<Cell>) -> Self {
        let mut searched = String::new();
        for cell in &mut cells {
            cell.text = one_line(&cell.text);
            searched.push_str(&cell.text.to_lowercase());
            searched.push('\n');
        }

        Self {
            cells,
            commands: Vec::new(),
            searched,
        }
    }

    pub(super) fn name(&self) -> &str {
        self.cells.first().map_or("", |cell| &cell.text)
    }
}
