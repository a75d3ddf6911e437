//! Reads the report on an execution from the journal.

use pointsman_control::{self as control, Handle};
use pointsman_report::Report;
use tokio::task::spawn_blocking;

use super::problem::{Problem, within};

/// `id` may also be the name of a workflow, which selects its newest execution.
pub(super) async fn read(handle: &Handle, id: &str) -> Result<Report, Problem> {
    let asked = id.to_owned();
    let query = handle.query(move |daemon, running| {
        let view = daemon.execution(&asked, running.now)?;
        let other = view.drill.as_ref().and_then(|_| {
            let open = daemon
                .engine()
                .executions(running.now)
                .find(|it| it.shares_drill_with(&view));
            let other = open.as_ref().or_else(|| {
                daemon
                    .engine()
                    .settled()
                    .rfind(|it| it.shares_drill_with(&view))
            })?;
            daemon.execution(&other.id.0, running.now)
        });
        Some((
            daemon.drains().drain_of(&view),
            view,
            other,
            running.journal.clone(),
        ))
    });
    let (drain, view, other, journal) = within(query)
        .await?
        .ok_or_else(|| Problem::NotFound(format!("there is no execution `{id}`")))?;
    let read = spawn_blocking(move || control::report_on(view, other, journal.as_ref())).await;
    let report = read
        .map_err(|why| why.to_string())
        .flatten()
        .map(|report| Report { drain, ..report });
    report.map_err(|why| Problem::Broken(format!("the journal cannot be read: {why}")))
}
