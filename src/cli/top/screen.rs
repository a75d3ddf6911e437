//! Draws a frame: the site, the problems, the views, the list and the keys, from top to bottom.

use pointsman_base::{Now, Timestamp, rounded_span};
use ratatui::Frame;
use ratatui::style::{Color, Modifier, Style, Stylize as _};
use ratatui::text::{Line, Span};

use super::app::{App, Item};
use super::fit::{cut, one_line, pad, width, wrap};
use super::freshness::Freshness;
use super::listing::{Listing, PROBLEMS};
use super::{columns, pane};

/// In fewer lines than this, only the problems are shown.
const LIST_MIN: usize = 7;

pub(super) fn draw(frame: &mut Frame, app: &mut App, now: Now, colour: bool) {
    let area = frame.area();
    let room = usize::from(area.width);
    let height = usize::from(area.height);
    let is_current = app.freshness(now) == Freshness::Current;
    let mut lines = heading(app, now, room, height);
    let left = height.saturating_sub(lines.len());
    let mut list_from = height;
    if let Some(listing) = &app.listing {
        // Where the problems are the list, or a row is being read, their counts suffice.
        let is_listed = app.view == Some(PROBLEMS) || app.details.is_some();
        let pane_height = match (left < LIST_MIN, is_listed) {
            (_, true) => 0,
            (true, false) => left.saturating_sub(1),
            (false, false) => left / 2 - 1,
        };
        lines.push(pane::counts(listing.tally, is_current));
        lines.extend(pane::lines(&listing.problems, room, pane_height));

        // Two lines are for the views and the keys.
        if let Some(list_height @ 1..) = height.checked_sub(lines.len() + 2) {
            lines.push(views(app, room));
            list_from = lines.len();
            lines.extend(list(app, room, list_height));
        }
    }

    if lines.len() < height {
        lines.resize(height - 1, Line::default());
        lines.push(keys(app, room));
    }

    let buffer = frame.buffer_mut();
    for (y, line) in (0..area.height).zip(&lines) {
        buffer.set_line(0, y, line, area.width);
    }

    for (at, cell) in buffer.content.iter_mut().enumerate() {
        // Nothing looks healthy on stale data.
        if !colour || (!is_current && cell.fg == Color::Green) {
            cell.fg = Color::Reset;
        }
        if !is_current && (list_from..height - 1).contains(&(at / room)) {
            cell.modifier.insert(Modifier::DIM);
        }
    }
}

fn clock(time: Timestamp) -> String {
    time.strftime("%H:%M:%S UTC").to_string()
}

/// The site, below a banner if the data is not current.
fn heading(app: &App, now: Now, room: usize, height: usize) -> Vec<Line<'static>> {
    let at = app
        .listing
        .as_ref()
        .map(|listing| clock(listing.at))
        .unwrap_or_default();
    let (title, why) = match app.freshness(now) {
        Freshness::Current => return app.listing.iter().map(|it| site(it, true, room)).collect(),
        Freshness::NoData { why } => ("NO DATA".to_owned(), why),
        Freshness::Stale { age, why } => {
            let age = rounded_span(std::time::Duration::from_secs(age.as_secs()));
            (format!("STALE since {at} ({age} ago)"), why)
        }
    };

    let mut lines = vec![Line::from(
        pad(&format!(" {title}"), room).red().bold().reversed(),
    )];
    let why_height = if app.listing.is_some() {
        height / 8
    } else {
        height
    };
    let why = wrap(why, room.saturating_sub(1))
        .into_iter()
        .take(why_height);
    lines.extend(why.map(|why| Line::from(format!(" {why}").red())));
    lines.extend(app.listing.iter().map(|it| site(it, false, room)));
    lines
}

fn site(listing: &Listing, is_current: bool, room: usize) -> Line<'static> {
    let serving = match (listing.serving, is_current) {
        (true, true) => "serving".green().bold(),
        (false, true) => "not serving".yellow().bold(),
        (true, false) => "was serving".into(),
        (false, false) => "was not serving".into(),
    };
    let spans = vec![
        " site ".dim(),
        cut(&listing.site, room / 3).bold(),
        "  ".into(),
        serving,
        "  mode ".dim(),
        listing.mode.clone().into(),
        "  table ".dim(),
        listing.generation.clone().into(),
    ];
    with_right(spans, &clock(listing.at), room)
}

/// Adds a text at the right edge, if there is room.
fn with_right(mut spans: Vec<Span<'static>>, right: &str, room: usize) -> Line<'static> {
    let used = spans.iter().map(|span| width(&span.content)).sum::<usize>() + width(right) + 1;
    if used < room {
        spans.push(format!("{}{right}", " ".repeat(room - used)).into());
    }
    Line::from(spans)
}

/// A rule with the names of the views. It scrolls to the current view.
fn views(app: &App, room: usize) -> Line<'static> {
    let titles = app
        .sections()
        .iter()
        .zip(&app.matches)
        .map(|(section, matches)| {
            if app.filter.is_empty() {
                section.title.to_owned()
            } else {
                format!("{} {matches}", section.title)
            }
        });
    let titles: Vec<_> = std::iter::once("Overview".to_owned())
        .chain(titles)
        .collect();
    let current = app.view.map_or(0, |view| view + 1);
    let fits =
        |titles: &[String]| titles.iter().map(|title| title.len() + 2).sum::<usize>() + 2 <= room;
    let first = (0..current)
        .find(|first| fits(&titles[*first..=current]))
        .unwrap_or(current);
    let last = (current..titles.len())
        .rfind(|last| fits(&titles[first..=*last]))
        .unwrap_or(current);
    let mut spans = vec![if first > 0 { "<".cyan() } else { "─".cyan() }];
    spans.extend((first..=last).map(|at| {
        if at == current {
            format!("[{}]", titles[at]).cyan().bold().reversed()
        } else {
            format!(" {} ", titles[at]).cyan()
        }
    }));
    spans.extend((last + 1 < titles.len()).then(|| ">".cyan()));
    spans.push("─".repeat(room).cyan());
    Line::from(spans)
}

fn list(app: &mut App, room: usize, height: usize) -> Vec<Line<'static>> {
    if let Some(details) = &app.details {
        let lines = columns::details(details, room);
        let offset = app.scroll_details(lines.len(), height);
        let has_more = lines.len() > offset + height;
        let mut lines: Vec<_> = lines.into_iter().skip(offset).take(height).collect();
        if let (true, [_, .., last]) = (has_more, &mut lines[..]) {
            *last = Line::from(" … ↓ shows more".dim());
        }
        return lines;
    }

    if app.items.is_empty() {
        let text = if app.filter.is_empty() {
            " Nothing to list."
        } else {
            " Nothing matches the filter."
        };
        return vec![Line::from(text)];
    }

    // The headings of a single table do not scroll.
    let headings = if height > 1 {
        app.view.map(Item::Headings)
    } else {
        None
    };
    let height = height - usize::from(headings.is_some());
    let offset = app.scroll(height);
    let selected = app.selectable.get(app.selected).copied();
    let items = app.items.iter().enumerate().skip(offset).take(height);
    let items = items.map(|(at, item)| (*item, Some(at) == selected));
    let items = headings
        .map(|headings| (headings, false))
        .into_iter()
        .chain(items);
    items
        .map(|(item, is_selected)| columns::line(app.sections(), item, room, is_selected))
        .collect()
}

/// The last line: the filter, the keys that work now, and the position.
fn keys(app: &App, room: usize) -> Line<'static> {
    let keys: &[(&str, &str)] = match (app.is_typing, &app.details) {
        (true, _) => &[("Enter", "keep"), ("Esc", "clear")],
        _ if app.listing.is_none() => &[("q", "quit")],
        (_, Some(_)) => &[("q", "quit"), ("Esc", "back"), ("↑↓", "scroll")],
        _ if !app.filter.is_empty() => &[
            ("q", "quit"),
            ("Esc", "clear"),
            ("Tab", "view"),
            ("Enter", "details"),
        ],
        _ => &[
            ("q", "quit"),
            ("/", "filter"),
            ("p", "problems"),
            ("Tab", "view"),
            ("↑↓", "select"),
            ("Enter", "details"),
        ],
    };

    let mut spans = Vec::new();
    if app.is_typing || !app.filter.is_empty() {
        let filter = cut(&one_line(&app.filter), room / 2);
        let cursor = if app.is_typing { "_" } else { "" };
        spans.push(Span::styled(
            format!(" Filter: {filter}{cursor} "),
            Style::new().yellow().bold(),
        ));
    }

    let mut used = spans.iter().map(|span| width(&span.content)).sum::<usize>();
    for (key, action) in keys {
        used += width(key) + action.len() + 3;
        if used <= room + 1 {
            spans.extend([
                format!(" {key}").cyan().bold(),
                format!(" {action} ").into(),
            ]);
        }
    }

    let position = match (&app.details, app.selectable.len()) {
        (Some(details), _) => format!("as of {}", clock(details.at)),
        (None, 0) => String::new(),
        (None, rows) => format!("{}/{rows}", app.selected + 1),
    };
    with_right(spans, &position, room)
}
