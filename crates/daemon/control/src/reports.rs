//! Reads the journal for the report on an execution.

use std::path::Path;

use pointsman_base::{Now, Timestamp};
use pointsman_decide::load::stored_drain;
use pointsman_report::{Report, report, report_begins};
use pointsman_store::{self as store, Reader};
use pointsman_workflow::ExecutionView;

/// How many records are read at a time.
const CHUNK: usize = 2000;
/// Most records that are searched.
const RECORDS_MAX: usize = 100_000;

/// The report on an execution, and on the `other` move if it is part of a drill. Blocks while it
/// reads.
///
/// # Errors
/// Why the journal cannot be read.
pub fn report_on(
    execution: ExecutionView,
    other: Option<ExecutionView>,
    journal: Option<&Reader>,
) -> Result<Report, String> {
    Ok(report_on_one(execution, journal)?
        .with_drill(other.map(|it| report_on_one(it, journal)).transpose()?))
}

fn report_on_one(execution: ExecutionView, journal: Option<&Reader>) -> Result<Report, String> {
    let records = match journal {
        Some(journal) => {
            since(journal, report_begins(&execution)).map_err(|why| why.to_string())?
        }
        None => Vec::new(),
    };
    let written = records
        .iter()
        .map(|record| (record.at, record.kind.as_str(), record.body.as_str()));
    Ok(report(execution, written))
}

/// The report on an execution from the journal of a daemon that does not run. `which`: its id or
/// its workflow; by default the newest execution.
///
/// # Errors
/// Why the journal cannot be read, or that it has no such execution.
pub fn report_on_disk(directory: &Path, which: Option<&str>, now: Now) -> Result<Report, String> {
    let views = super::restore::executions_on_disk(directory, now)?;
    let is_meant = |view: &ExecutionView| {
        which.is_none_or(|which| view.id.0 == which || view.workflow == which)
    };
    let view = views
        .iter()
        .rfind(|it| is_meant(it))
        .ok_or("the journal has no such execution")?
        .clone();
    let other = views.into_iter().rfind(|it| it.shares_drill_with(&view));
    let journal = Reader::open(directory).map_err(|why| why.to_string())?;
    let state = journal.state().map_err(|why| why.to_string())?.into_iter();
    let state = state.filter_map(|(key, text)| Some((key, serde_json::from_str(&text).ok()?)));
    Ok(Report {
        drain: stored_drain(&state.collect(), &view),
        ..report_on(view, other, Some(&journal))?
    })
}

/// The records from this moment on, in order, and perhaps some before it.
fn since(
    journal: &Reader,
    begin: Timestamp,
) -> Result<Vec<store::StoredRecord>, store::StoreError> {
    let mut from = journal.head()?.next;
    let mut chunks = Vec::new();

    // Backwards, because most reports are about the newest execution.
    while from > 0 && chunks.len() * CHUNK < RECORDS_MAX {
        let most = CHUNK.min(usize::try_from(from).unwrap_or(CHUNK));
        from -= most as u64;
        let chunk = journal.records(from, most)?;
        let is_old = chunk.first().is_none_or(|first| first.at < begin);
        chunks.push(chunk);
        if is_old {
            break;
        }
    }

    Ok(chunks.into_iter().rev().flatten().collect())
}
