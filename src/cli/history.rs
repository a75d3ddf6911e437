//! `history`: lists orders, flips, reloads and executions.

use std::fmt::Write as _;

use pointsman_report::history::{Entry, History, Topic, precise};
use serde::de::DeserializeOwned;

use super::args::{Common, HistoryArguments, Output};
use super::client;
use super::exit::{Done, Exit};
use super::text::{Paint, painted, print, print_json, table};

pub(super) fn run(common: &Common, arguments: HistoryArguments) -> Done {
    let HistoryArguments {
        since,
        until,
        region,
        service,
        kind,
        limit,
    } = arguments;
    let kinds: Vec<_> = kind.iter().map(|kind| kind.as_str()).collect();
    let query = [
        ("since", since.map(|when| when.to_string())),
        ("until", until.map(|when| when.to_string())),
        ("region", region),
        ("service", service),
        ("kind", (!kinds.is_empty()).then(|| kinds.join(","))),
        ("limit", Some(limit.to_string())),
    ];
    let history: History = get(common, "/v1/history", &query)?;
    match common.output {
        Output::Json => print_json(&history),
        Output::Text => print(&text(&history)),
    }

    Ok(())
}

/// Reads a route of the history, with those parameters that have a value.
pub(super) fn get<T: DeserializeOwned>(
    common: &Common,
    path: &str,
    query: &[(&str, Option<String>)],
) -> Result<T, Exit> {
    let query: Vec<_> = query
        .iter()
        .filter_map(|(name, value)| Some((*name, value.as_deref()?)))
        .collect();
    client::get(common, path, &query)
}

fn text(history: &History) -> String {
    let mut out = if history.entries.is_empty() {
        "no entries match\n".to_owned()
    } else {
        entries(&history.entries)
    };
    out.push('\n');
    if history.omitted > 0 {
        let shown = history.entries.len();
        let all = history.entries.len() + history.omitted;
        let _ = writeln!(
            out,
            "these are the newest {shown} of {all} entries; raise --limit, or use --until"
        );
    }

    let _ = match history.recorded_from.map(precise) {
        Some(from) if history.pruned => {
            writeln!(
                out,
                "the journal of {} reaches back to {from}; older records were deleted",
                history.site
            )
        }
        Some(from) => writeln!(
            out,
            "the journal of {} reaches back to {from}",
            history.site
        ),
        None => writeln!(out, "the journal of {} is empty", history.site),
    };

    for warning in &history.warnings {
        let _ = writeln!(out, "warning: {warning}");
    }

    out
}

/// A table with one line for each entry.
pub(super) fn entries(entries: &[Entry]) -> String {
    let row = |entry: &Entry| {
        let reason = entry
            .reason
            .as_ref()
            .map(|reason| format!(" ({reason})"))
            .unwrap_or_default();
        let paint = if entry.topic == Topic::ReloadRefused {
            Paint::Warn
        } else {
            Paint::Plain
        };
        vec![
            precise(entry.at).into(),
            entry.kind.as_str().into(),
            entry
                .owner
                .as_deref()
                .map_or_else(|| painted("-", Paint::Dim), |owner| one_line(owner).into()),
            painted(one_line(&format!("{}{reason}", entry.what)), paint),
        ]
    };
    table(
        &["TIME", "KIND", "OWNER", "WHAT (REASON)"],
        &entries.iter().map(row).collect::<Vec<_>>(),
    )
}

/// A reason with line breaks must not look like further entries.
pub(super) fn one_line(text: &str) -> String {
    text.lines().collect::<Vec<_>>().join("; ")
}
