//! Reads the journal for the report on an execution.

use std::path::Path;

use pointsman_base::{Now, Timestamp};
use pointsman_decide::load::stored_drain;
use pointsman_report::{Report, report, report_begins};
use pointsman_store::{self as store, Reader};
use pointsman_workflow::ExecutionView;

/// How many records are read at a time.
const CHUNK_RECORDS: usize = 2000;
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
    let report = report_on_one(execution, journal)?;
    let other_report = match other {
        Some(other) => Some(report_on_one(other, journal)?),
        None => None,
    };
    Ok(report.with_drill(other_report))
}

fn report_on_one(execution: ExecutionView, journal: Option<&Reader>) -> Result<Report, String> {
    let records = match journal {
        Some(journal) => {
            records_since(journal, report_begins(&execution)).map_err(|why| why.to_string())?
        }
        None => Vec::new(),
    };

    let entries = records
        .iter()
        .map(|record| (record.at, record.kind.as_str(), record.body.as_str()));
    Ok(report(execution, entries))
}

/// The report on an execution, from the journal of a daemon that is not running. `selector` is the
/// id of the execution or the name of its workflow. The newest execution that matches is chosen.
///
/// # Errors
/// Why the journal cannot be read, or that it has no such execution.
pub fn report_on_disk(
    directory: &Path,
    selector: Option<&str>,
    now: Now,
) -> Result<Report, String> {
    let views = super::restore::executions_on_disk(directory, now)?;
    let newest_match = views.iter().rfind(|view| match selector {
        Some(selector) => view.id.0 == selector || view.workflow == selector,
        None => true,
    });
    let execution = newest_match
        .ok_or("the journal has no such execution")?
        .clone();
    let other_move = views
        .into_iter()
        .rfind(|view| view.shares_drill_with(&execution));

    let journal = Reader::open(directory).map_err(|why| why.to_string())?;
    let state = journal
        .state()
        .map_err(|why| why.to_string())?
        .into_iter()
        .filter_map(|(key, text)| Some((key, serde_json::from_str(&text).ok()?)))
        .collect();
    let drain = stored_drain(&state, &execution);

    let report = report_on(execution, other_move, Some(&journal))?;
    Ok(Report { drain, ..report })
}

/// The records from the time `since` on, oldest first. The result may begin with older records,
/// and is limited to the newest [`RECORDS_MAX`].
fn records_since(
    journal: &Reader,
    since: Timestamp,
) -> Result<Vec<store::StoredRecord>, store::StoreError> {
    let mut index = journal.head()?.next;
    let mut chunks = Vec::new();

    // Read backwards, because most reports are about the newest execution.
    while index > 0 && chunks.len() * CHUNK_RECORDS < RECORDS_MAX {
        let count = CHUNK_RECORDS.min(usize::try_from(index).unwrap_or(CHUNK_RECORDS));
        index -= count as u64;

        let chunk = journal.records(index, count)?;
        let has_read_enough = chunk.first().is_none_or(|oldest| oldest.at < since);
        chunks.push(chunk);
        if has_read_enough {
            break;
        }
    }

    Ok(chunks.into_iter().rev().flatten().collect())
}
