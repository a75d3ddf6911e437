//! The answers that a region's page shows.

use pointsman_report::console::ConsoleState;
use serde_json::{Value, json};

use crate::answers::Counted;

/// The rate of all answers with records of the region, and the `rows` services with the most;
/// `None` if none of its services is counted. Each of `counted` must have only that region.
pub(super) fn summary(counted: &[Counted], snapshot: &ConsoleState, rows: usize) -> Option<Value> {
    let window_seconds = counted
        .iter()
        .map(|service| service.window_seconds)
        .reduce(f64::max)?;
    let mut busiest: Vec<_> = counted
        .iter()
        .filter_map(|service| Some((&*service.service, service.regions.first()?)))
        .collect();
    busiest.sort_by(|(_, one), (_, other)| other.per_second.total_cmp(&one.per_second));
    let shown = busiest.iter().take(rows).filter_map(|(name, here)| {
        let row = snapshot
            .services
            .iter()
            .find(|row| row.routing.name == *name)?;
        Some(json!({"routing": row.routing, "per_second": here.per_second, "share": here.share}))
    });
    Some(json!({
        "window_seconds": window_seconds,
        "per_second": busiest.iter().map(|(_, here)| here.per_second).sum::<f64>(),
        "services": busiest.len(),
        "busiest": shown.collect::<Vec<_>>(),
    }))
}
