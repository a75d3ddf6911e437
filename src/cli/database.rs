//! `database status`: shows a row for each server of a database.

use pointsman_base::{no_such, rounded_span};
use pointsman_config::Lag;
use pointsman_decide::view::{DatabaseStatus, GuardState, ServerRole, ServerState, ServerStatus};

use super::args::{Common, Output};
use super::client;
use super::exit::{Done, Exit};
use super::text::{self, Cell, Paint, Table, painted, print, print_json};

const HEADINGS: [&str; 9] = [
    "DATABASE", "REGION", "ADDRESS", "ROLE", "STATE", "UPSTREAM", "LAG", "BEHIND", "GUARD",
];

pub(super) fn status(common: &Common, name: Option<&str>) -> Done {
    let mut databases: Vec<DatabaseStatus> = client::get(common, "/v1/databases", &[])?;

    if let Some(name) = name {
        let names: Vec<&str> = databases.iter().map(|known| known.name.as_str()).collect();
        if !names.contains(&name) {
            return Err(Exit::No(no_such("database", name, &names)));
        }
        databases.retain(|database| database.name == name);
    }

    match common.output {
        Output::Json => print_json(&databases),
        Output::Text => print(&show(&databases)),
    }
    Ok(())
}

fn show(databases: &[DatabaseStatus]) -> String {
    if databases.is_empty() {
        return "no cluster is a database with one primary and servers under `across`\n".to_owned();
    }

    let mut rows = Vec::new();
    let mut notes = String::new();
    for database in databases {
        if database.probed.is_none() {
            notes += &format!("{} has not been probed yet\n", database.name);
        }

        for server in &database.servers {
            rows.push(row(&database.name, server));
            if let Some(detail) = &server.detail {
                notes += &format!("{}: {detail}\n", server.address);
            }
        }
    }

    Table::new(&HEADINGS, rows).with_notes(notes).to_string()
}

fn row(database: &str, server: &ServerStatus) -> Vec<Cell> {
    let or_dash = |value: Option<String>| Cell::from(value.unwrap_or_else(|| "-".to_owned()));

    let role = match server.role {
        ServerRole::Primary => "primary",
        ServerRole::Standby => "standby",
        ServerRole::Unknown => "-",
    };
    let lag = match (server.lag_bytes, server.lag_transactions) {
        (Some(bytes), _) => Some(Lag::Bytes(bytes).to_string()),
        (None, Some(count)) => Some(text::count(count as usize, "transaction")),
        (None, None) => None,
    };
    let behind = server
        .lag_seconds
        .and_then(|seconds| std::time::Duration::try_from_secs_f64(seconds).ok())
        .map(|span| rounded_span(span).to_string());

    vec![
        database.into(),
        server.region.as_str().into(),
        server.address.as_str().into(),
        role.into(),
        state(server.state),
        or_dash(server.upstream.clone()),
        or_dash(lag),
        or_dash(behind),
        guard(server.guard),
    ]
}

fn state(state: ServerState) -> Cell {
    match state {
        ServerState::Writing => painted("writing", Paint::Good),
        ServerState::ReadOnly => painted("read-only", Paint::Bad),
        ServerState::NotCommitting => painted("not committing", Paint::Bad),
        ServerState::Fenced => painted("fenced", Paint::Warn),
        ServerState::Streaming => painted("streaming", Paint::Good),
        ServerState::Delayed => painted("delayed", Paint::Plain),
        ServerState::NotStreaming => painted("not streaming", Paint::Warn),
        ServerState::FollowsFormerWriter => painted("follows former primary", Paint::Warn),
        ServerState::Diverged => painted("diverged", Paint::Bad),
        ServerState::Down => painted("down", Paint::Bad),
        ServerState::Silent => painted("silent", Paint::Bad),
        ServerState::Unknown => painted("unknown", Paint::Warn),
    }
}

fn guard(guard: Option<GuardState>) -> Cell {
    match guard {
        None => "-".into(),
        Some(GuardState::Active) => painted("active", Paint::Good),
        Some(GuardState::Barred) => painted("barred", Paint::Plain),
        Some(GuardState::NoLease) => painted("no lease", Paint::Warn),
        Some(GuardState::StoodDown) => painted("stood down", Paint::Warn),
        Some(GuardState::Incomplete) => painted("incomplete", Paint::Warn),
        Some(GuardState::Mismatched) => painted("mismatched", Paint::Bad),
        Some(GuardState::Unknown) => painted("unknown", Paint::Warn),
    }
}
