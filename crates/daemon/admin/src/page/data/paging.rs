//! Selects one page of a list, and matches search texts.

use serde::{Deserialize, Serialize};

/// Rows on a page of a list.
pub(super) const ROWS_MAX: usize = 50;

/// Some consecutive rows of a list.
#[derive(Serialize)]
pub(super) struct Page<T> {
    /// How many rows the list has.
    total: usize,
    /// How many rows come before these.
    offset: usize,
    /// How many rows a full page has.
    size: usize,
    rows: Vec<T>,
}

impl<T> Page<T> {
    /// The first rows.
    pub(super) fn first(size: usize, rows: impl IntoIterator<Item = T>) -> Self {
        Self::at(0, size, rows)
    }

    /// The rows from `offset` on. If the list has become shorter than that, this is its last page.
    pub(super) fn at(offset: usize, size: usize, rows: impl IntoIterator<Item = T>) -> Self {
        let rows = Vec::from_iter(rows);
        let total = rows.len();
        let offset = if offset < total {
            offset
        } else {
            total.saturating_sub(1) / size * size
        };
        Self {
            total,
            offset,
            size,
            rows: rows.into_iter().skip(offset).take(size).collect(),
        }
    }

    /// Converts the rows of this page only.
    pub(super) fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        let Self {
            total,
            offset,
            size,
            rows,
        } = self;
        Page {
            total,
            offset,
            size,
            rows: rows.into_iter().map(convert).collect(),
        }
    }
}

/// A text to search for, in lower case. The empty text matches everything.
#[derive(Default, Deserialize)]
#[serde(from = "String")]
pub(super) struct Search(String);

impl From<String> for Search {
    fn from(text: String) -> Self {
        Self(text.trim().to_lowercase())
    }
}

impl Search {
    /// Whether the search is `team:NAME` for this team.
    pub(super) fn is_for_team(&self, team: &str) -> bool {
        self.0
            .strip_prefix("team:")
            .is_some_and(|it| it.trim() == team.to_lowercase())
    }

    /// Whether one of the texts contains it.
    pub(super) fn matches<'a>(&self, texts: impl IntoIterator<Item = &'a String>) -> bool {
        self.0.is_empty()
            || texts
                .into_iter()
                .any(|text| text.to_lowercase().contains(&self.0))
    }
}
