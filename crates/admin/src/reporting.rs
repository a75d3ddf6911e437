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
        Some((daemon.drains().drain_of(&view), view, running.journal.clone()))
    });
    let (drain, view, journal) =
        within(query).await?.ok_or_else(|| Problem::NotFound(format!("there is no execution `{id}`")))?;
    let read = spawn_blocking(move || control::report_on(view, journal.as_ref())).await;
    let report = read.map_err(|why| why.to_string()).flatten().map(|report| Report { drain, ..report });
    report.map_err(|why| Problem::Broken(format!("the journal cannot be read: {why}")))
}
