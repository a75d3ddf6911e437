//! The first screen: whether clients are served, what is wrong, and what waits for an operator.

use std::collections::BTreeMap;

use pointsman_report::console::ConsoleState;
use pointsman_report::problems::{Condition, Problem, ProblemKind};
use serde_json::{Value, json};

use super::paging::Page;
use super::source::{Answer, Source};
use super::viewer::Viewer;

/// Rows of each list on the first screen.
const ROWS: usize = 8;
/// Problems that wait for an operator take more room, because of their commands.
const WAITING_ROWS: usize = 4;
const REGION_ROWS: usize = 24;

pub(super) async fn overview(source: Source) -> Answer {
    source
        .answer(|snapshot, viewer| Ok(select(snapshot, viewer)))
        .await
}

fn select(snapshot: &ConsoleState, viewer: &Viewer) -> Value {
    let mut conditions: BTreeMap<Condition, usize> = BTreeMap::new();
    for row in &snapshot.services {
        *conditions.entry(row.routing.condition).or_default() += 1;
    }

    let (waiting, others): (Vec<_>, Vec<_>) = snapshot
        .items
        .iter()
        .partition(|problem| problem.needs_operator);
    let open = snapshot
        .executions
        .iter()
        .filter(|row| !row.state.is_over());
    let actionable = |problem| viewer.actionable(problem, &snapshot.offers);
    let is_cause = |problem: &&Problem| {
        problem.kind == ProblemKind::Incident
            || (!problem.affects_clients && !problem.blocks_recovery)
    };
    let cause = snapshot.items.iter().find(is_cause);
    json!({
        "conditions": conditions,
        "blind": snapshot.status.blind.is_some(),
        "serving": snapshot.status.serving,
        "affecting_clients": snapshot.items.iter().find(|problem| problem.affects_clients),
        "worst": cause.or(snapshot.items.first()),
        "waiting": Page::first(WAITING_ROWS, waiting).map(actionable),
        "problems": Page::first(ROWS, others).map(actionable),
        "picture": snapshot.picture,
        "regions": Page::first(REGION_ROWS, &snapshot.regions),
        "services": Page::first(ROWS, &snapshot.services),
        "executions": Page::first(WAITING_ROWS, open),
        "timeline": Page::first(ROWS, &snapshot.timeline),
        "sites": snapshot.sites,
    })
}
