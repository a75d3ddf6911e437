//! The stores in `tests/released/0.4.0`. `first_steps::released` tests the directory of `init` and
//! its bundles.

use std::collections::BTreeMap;
use std::fs;

use pointsman_store_protocol::guards::{GuardPosition, RecordSeries, WriterRecord};

use super::open_incident::{opens_whole, replay_transcript, values_with_a_guard};
use super::sample::{Release, Store, is_recording};

const RELEASE: Release = Release {
    name: "0.4.0",
    network: "127.0.39",
};

#[test]
fn configurations_are_still_accepted() {
    RELEASE.assert_shipped_files_are_accepted();
}

#[test]
fn the_embedded_store_loads_completely() {
    opens_whole(RELEASE, Store::Embedded);
}

#[test]
fn the_etcd_store_loads_completely() {
    opens_whole(RELEASE, Store::Etcd);
}

#[test]
fn transcript() {
    replay_transcript(RELEASE);
}

/// A guard treats what it cannot parse as absent, so a changed format would fail no other test.
#[test]
fn the_recorded_primary_and_its_position_are_still_read() {
    const RECORD: &str = "writers/db";
    const POSITION: &str = "guards/db/fra/position/db1";

    let file = RELEASE.folder().join("guarded.json");
    if is_recording() {
        let values = values_with_a_guard(RELEASE, &[RECORD, POSITION, "head"]);
        fs::write(&file, serde_json::to_string_pretty(&values).unwrap()).unwrap();
    }
    let values: BTreeMap<String, String> =
        serde_json::from_slice(&fs::read(file).unwrap()).unwrap();

    let series = RecordSeries::of_head(&values["head"]).unwrap();
    let record = WriterRecord::read(&values[RECORD], series).unwrap();
    assert_eq!(record.region, "fra");

    let position: GuardPosition = serde_json::from_str(&values[POSITION]).unwrap();
    let log = position.log.unwrap();
    assert_eq!((log.system, log.timeline), (11_001, 1));
    assert!(log.position > 0);
}
