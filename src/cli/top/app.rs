//! The state of `top`, and what keys and new data do to it.

use pointsman_base::{Now, Timestamp};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::fit::one_line;
use super::freshness::Freshness;
use super::listing::{Listing, PROBLEMS, Row, Section};

/// The overview shows this many rows of each table, so that a long table does not hide the next.
const OVERVIEW_ROWS: usize = 10;
/// The longest filter, in bytes.
const FILTER_MAX: usize = 256;

/// What a key asks of the terminal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Quit,
    Suspend,
    Repaint,
}

/// A line of the list. The numbers are positions in [`Listing::sections`] and [`Section::rows`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Item {
    Blank,
    Headings(usize),
    Row(usize, usize),
    /// A section, and how many of its rows the overview leaves out.
    More(usize, usize),
}

/// A row in full. It is a copy, so that a command does not change while an operator reads or copies
/// it.
pub(super) struct Details {
    pub headings: &'static [&'static str],
    pub row: Row,
    pub at: Timestamp,
    pub offset: usize,
}

#[derive(Default)]
pub(super) struct App {
    pub listing: Option<Listing>,
    /// Why the newest request failed.
    error: Option<String>,
    /// The section that is shown alone; `None` for the overview.
    pub view: Option<usize>,
    pub filter: String,
    /// Keys edit the filter.
    pub is_typing: bool,
    pub details: Option<Details>,
    /// How many rows of each section match the filter.
    pub matches: Vec<usize>,
    pub items: Vec<Item>,
    /// The positions in `items` that can be selected.
    pub selectable: Vec<usize>,
    /// A position in `selectable`.
    pub selected: usize,
    /// The first visible item.
    offset: usize,
    /// How many lines the list had in the last frame.
    page: usize,
}

impl App {
    pub(super) fn freshness(&self, now: Now) -> Freshness<'_> {
        Freshness::of(
            self.listing.as_ref().map(|listing| listing.received),
            self.error.as_deref(),
            now,
        )
    }

    pub(super) fn sections(&self) -> &[Section] {
        self.listing
            .as_ref()
            .map_or(&[], |listing| &listing.sections)
    }

    /// Takes the result of a request. After an error the previous data stays.
    pub(super) fn update(&mut self, fetched: Result<Listing, String>) {
        let listing = match fetched {
            Ok(listing) => listing,
            Err(why) => {
                self.error = Some(one_line(&why.trim_end().replace('\n', "; ")));
                return;
            }
        };

        let title = self.view.map(|view| self.sections()[view].title);

        // The selection follows its row, except on the first row: new problems appear there, and
        // must be seen.
        let followed = if self.selected > 0 {
            self.row_at(self.selected)
        } else {
            None
        };
        let followed = followed.map(|(section, row)| (section.title, row.name().to_owned()));
        self.view = listing
            .sections
            .iter()
            .position(|section| Some(section.title) == title);
        self.listing = Some(listing);
        self.error = None;
        self.list();
        if let Some((title, name)) = followed {
            let is_it =
                |(section, row): (&Section, &Row)| section.title == title && row.name() == name;
            let found = (0..self.selectable.len()).filter(|at| self.row_at(*at).is_some_and(is_it));
            self.selected = found
                .min_by_key(|at| at.abs_diff(self.selected))
                .unwrap_or(self.selected);
        }
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> Option<Effect> {
        match (key.code, key.modifiers.contains(KeyModifiers::CONTROL)) {
            (KeyCode::Char('c'), true) => return Some(Effect::Quit),
            (KeyCode::Char('z'), true) => return Some(Effect::Suspend),
            (KeyCode::Char('l'), true) => return Some(Effect::Repaint),
            // Some terminals send Ctrl-H for Backspace.
            (KeyCode::Char('h'), true) if self.is_typing => self.type_key(KeyCode::Backspace),
            (_, true) => {}
            (code, _) if self.is_typing => self.type_key(code),
            (KeyCode::Char('q'), _) => return Some(Effect::Quit),
            (KeyCode::Esc | KeyCode::Enter, _) if self.details.is_some() => self.details = None,
            (code, _) => self.navigate(code),
        }
        None
    }

    fn type_key(&mut self, code: KeyCode) {
        match code {
            KeyCode::Char(char) if self.filter.len() < FILTER_MAX => self.filter.push(char),
            KeyCode::Backspace => {
                self.filter.pop();
            }
            KeyCode::Esc => {
                self.filter = String::new();
                self.is_typing = false;
            }
            KeyCode::Enter => {
                self.is_typing = false;
                return;
            }
            KeyCode::Char(_) => return,
            _ => return self.navigate(code),
        }
        self.open(self.view);
    }

    fn navigate(&mut self, code: KeyCode) {
        let page = self.page.max(1);
        let count = self.sections().len();
        match code {
            KeyCode::Down | KeyCode::Char('j') => self.go(|at| at.saturating_add(1)),
            KeyCode::Up | KeyCode::Char('k') => self.go(|at| at.saturating_sub(1)),
            KeyCode::PageDown | KeyCode::Char(' ') => self.go(|at| at.saturating_add(page)),
            KeyCode::PageUp => self.go(|at| at.saturating_sub(page)),
            KeyCode::Home | KeyCode::Char('g') => self.go(|_| 0),
            KeyCode::End | KeyCode::Char('G') => self.go(|_| usize::MAX),
            KeyCode::Tab | KeyCode::Right => {
                self.open(Some(self.view.map_or(0, |view| view + 1)).filter(|next| *next < count));
            }
            KeyCode::BackTab | KeyCode::Left => {
                self.open(self.view.unwrap_or(count).checked_sub(1));
            }
            KeyCode::Char('p') if count > 0 => self.open(Some(PROBLEMS)),
            KeyCode::Char('/') => {
                self.is_typing = true;
                self.details = None;
            }
            KeyCode::Enter => self.open_selected(),
            KeyCode::Esc if self.filter.is_empty() => self.open(None),
            KeyCode::Esc => {
                self.filter.clear();
                self.open(self.view);
            }
            _ => {}
        }
    }

    fn go(&mut self, to: impl Fn(usize) -> usize) {
        match &mut self.details {
            Some(details) => details.offset = to(details.offset),
            None => self.selected = to(self.selected).min(self.selectable.len().saturating_sub(1)),
        }
    }

    fn open(&mut self, view: Option<usize>) {
        self.view = view;
        self.details = None;
        self.selected = 0;
        self.offset = 0;
        self.list();
    }

    fn open_selected(&mut self) {
        if let Some(Item::More(section, _)) = self.item_at(self.selected) {
            return self.open(Some(section));
        }

        let selected = self.row_at(self.selected).zip(self.listing.as_ref());
        self.details = selected.map(|((section, row), listing)| Details {
            headings: section.headings,
            row: row.clone(),
            at: listing.at,
            offset: 0,
        });
    }

    fn item_at(&self, selected: usize) -> Option<Item> {
        self.selectable.get(selected).map(|at| self.items[*at])
    }

    fn row_at(&self, selected: usize) -> Option<(&Section, &Row)> {
        let Item::Row(section, row) = self.item_at(selected)? else {
            return None;
        };
        let section = &self.sections()[section];
        Some((section, &section.rows[row]))
    }

    /// Lists the rows of the view that contain every word of the filter.
    fn list(&mut self) {
        let filter = self.filter.to_lowercase();
        let is_match = |row: &Row| {
            filter
                .split_whitespace()
                .all(|word| row.searched.contains(word))
        };
        let mut items = Vec::new();
        let mut matches = Vec::new();
        for (at, section) in self.sections().iter().enumerate() {
            let rows: Vec<_> = (0..section.rows.len())
                .filter(|row| is_match(&section.rows[*row]))
                .collect();
            matches.push(rows.len());
            if self.view == Some(at) {
                items.extend(rows.iter().map(|row| Item::Row(at, *row)));
            } else if self.view.is_none() && at != PROBLEMS && !rows.is_empty() {
                items.extend((!items.is_empty()).then_some(Item::Blank));
                items.push(Item::Headings(at));
                items.extend(
                    rows.iter()
                        .take(OVERVIEW_ROWS)
                        .map(|row| Item::Row(at, *row)),
                );
                let more = rows.len().saturating_sub(OVERVIEW_ROWS);
                items.extend((more > 0).then_some(Item::More(at, more)));
            }
        }

        self.selectable = (0..items.len())
            .filter(|at| matches!(items[*at], Item::Row(..) | Item::More(..)))
            .collect();
        self.selected = self.selected.min(self.selectable.len().saturating_sub(1));
        self.items = items;
        self.matches = matches;
    }

    /// Scrolls as little as possible to show the selection in `height` lines. Returns the first
    /// visible item.
    pub(super) fn scroll(&mut self, height: usize) -> usize {
        let at = self
            .selectable
            .get(self.selected)
            .copied()
            .unwrap_or_default();

        // The line above the selection may hold its headings.
        let latest = at
            .saturating_sub(1)
            .min(self.items.len().saturating_sub(height));
        self.offset = self
            .offset
            .min(latest)
            .max((at + 1).saturating_sub(height.max(1)));
        self.page = height;
        self.offset
    }

    /// The same for details that have `lines` lines.
    pub(super) fn scroll_details(&mut self, lines: usize, height: usize) -> usize {
        self.page = height;
        self.details.as_mut().map_or(0, |details| {
            details.offset = details.offset.min(lines.saturating_sub(height));
            details.offset
        })
    }
}
