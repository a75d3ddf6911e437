//! Reads all inputs of a guard's decision in one transaction.

use std::collections::BTreeMap;

use pointsman_etcd_protocol::below;
use pointsman_etcd_protocol::messages::{Done, Operation, Range, Transaction};
use pointsman_stored_state::guards::{RecordSeries, StandDownOrder, WriterRecord};
use serde::Deserialize;

use super::stored::StoredGuards;
use super::terms::GuardTerms;
use super::trust::{Doubt, Position, Reading};

/// The sites' keys, below the prefix. Every write of a leader replaces `head`.
const HEAD: &str = "head";
/// Present while a leader writes a site's copy back.
const FILLING: &str = "state/store/filling";
/// Present from the end of that until the bars are rebuilt.
const UNVERIFIED: &str = "state/store/unverified";
/// Prefix of the sites' reports, which end with the sites' leases.
const SITES: &str = "sites/";
/// A report has this field while its site has a newer copy than the store.
const COPY: &str = "copy";
/// The role in a report of a server that accepts writes.
const WRITER: &str = "writer";

/// The transaction that reads them. The sites' reports are large, and do not matter to a guard that
/// has its permission, so they are read only `with_sites`.
pub(super) fn transaction(terms: &GuardTerms, with_sites: bool, with_record: bool) -> Transaction {
    let mut ranges = keys_of_sites(&terms.store_prefix, with_sites);
    ranges.push(below(&terms.region_prefix));
    if with_record {
        ranges.push(Range::key(WriterRecord::key(
            &terms.store_prefix,
            &terms.cluster,
        )));
    }

    Transaction::of(ranges.into_iter().map(Operation::Get))
}

/// The keys of the sites that a guard reads. Its role in etcd must allow these, the record of its
/// database's writer, and its region's keys.
pub fn keys_of_sites(prefix: &str, with_reports: bool) -> Vec<Range> {
    let single = [HEAD, FILLING, UNVERIFIED].map(|name| Range::key(format!("{prefix}{name}")));
    let reports = with_reports.then(|| below(&format!("{prefix}{SITES}")));
    single.into_iter().chain(reports).collect()
}

/// Interprets the result of [`transaction`].
pub(super) fn interpret(terms: &GuardTerms, done: &Done) -> (StoredGuards, Reading) {
    let prefix = &terms.store_prefix;
    let stored = StoredGuards::read(done.pairs(), &terms.region_prefix);

    let head_key = format!("{prefix}{HEAD}");
    let head = done.pairs().find(|pair| pair.key == head_key.as_bytes());
    let position = Position {
        revision: done.revision(),
        head: head.map_or(0, |pair| pair.revision),
    };

    let keys: Vec<_> = done
        .pairs()
        .filter_map(|pair| pair.texts())
        .filter_map(|(key, text)| Some((key.strip_prefix(prefix)?, text)))
        .collect();
    let text_of = |wanted: &str| {
        let found = keys.iter().find(|(key, _)| *key == wanted);
        found.map(|(_, text)| *text)
    };
    let series = text_of(HEAD).and_then(RecordSeries::of_head);
    let record = text_of(&WriterRecord::key("", &terms.cluster)).zip(series);
    let order = stored.stand_down.as_ref().zip(series);
    let order = order.and_then(|(text, series)| StandDownOrder::read(text, series));

    let reading = Reading {
        position,
        has_series: series.is_some(),
        record: record.and_then(|(text, series)| WriterRecord::read(text, series)),
        stand_down: order.map(|order| order.why),
        writer_elsewhere: writer_elsewhere(terms, &keys),
        bar: stored.barred.clone(),
        doubt: doubt(&keys),
        overridden: stored.allowed,
    };
    (stored, reading)
}

/// The part of a site's report that has the role of each database in each region.
#[derive(Deserialize)]
struct ReportedRoles {
    #[serde(default)]
    databases: BTreeMap<String, BTreeMap<String, String>>,
}

/// A region other than the guard's in which some site sees the database accept writes.
fn writer_elsewhere(terms: &GuardTerms, keys: &[(&str, &str)]) -> Option<String> {
    let reports = keys.iter().filter(|(key, _)| key.starts_with(SITES));
    let mut roles = reports
        .filter_map(|(_, text)| serde_json::from_str::<ReportedRoles>(text).ok())
        .filter_map(|mut report| report.databases.remove(&terms.cluster))
        .flatten();
    let found = roles.find(|(region, role)| *region != terms.region && role == WRITER);
    found.map(|(region, _)| region)
}

/// The reason for doubting the store that follows from the sites' keys, if there is one.
fn doubt(keys: &[(&str, &str)]) -> Option<Doubt> {
    let has = |wanted: &str| keys.iter().any(|(key, _)| *key == wanted);
    let reports = || {
        keys.iter()
            .filter(|(key, _)| key.starts_with(SITES))
            .map(|(_, text)| *text)
    };
    let has_copy = |report: &str| {
        serde_json::from_str::<serde_json::Value>(report)
            .is_ok_and(|report| !report[COPY].is_null())
    };
    if has(FILLING) || reports().any(has_copy) {
        Some(Doubt::Restoring)
    } else if !has(HEAD) {
        Some(Doubt::Empty)
    } else if has(UNVERIFIED) {
        Some(Doubt::Unverified)
    } else {
        reports().next().is_none().then_some(Doubt::NoSite)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_phase_of_a_rollback_is_a_reason_for_doubt() {
        let head = ("head", "{}");
        let site = ("sites/a", r#"{"serving": true}"#);
        let table = [
            (vec![head, site], None),
            (vec![site], Some(Doubt::Empty)),
            (vec![head], Some(Doubt::NoSite)),
            (
                vec![head, site, ("sites/b", r#"{"copy": {}}"#)],
                Some(Doubt::Restoring),
            ),
            (
                vec![head, site, ("state/store/filling", "true")],
                Some(Doubt::Restoring),
            ),
            (
                vec![head, site, ("state/store/unverified", "true")],
                Some(Doubt::Unverified),
            ),
        ];
        for (keys, expected) in table {
            assert_eq!(doubt(&keys), expected, "{keys:?}");
        }
    }
}
