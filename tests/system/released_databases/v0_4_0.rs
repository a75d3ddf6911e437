//! The stores in `tests/released/0.4.0`. `first_steps::released` tests the directory of `init` and
//! its bundles.

use pointsman_store_protocol::guards::{GuardPosition, RecordSeries, WriterRecord};

use super::open_incident::{opens_whole, replay_transcript};
use super::sample::{Release, Sample, Store};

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
    let mut sample = Sample::prepare(RELEASE, Store::Etcd);
    sample.unpack();
    let get =
        |key: &str| sample.etcdctl(&["get", "--print-value-only", &format!("/pointsman/{key}")]);

    let series = RecordSeries::of_head(&get("head")).unwrap();
    let record = WriterRecord::read(&get("writers/db"), series).unwrap();
    assert_eq!(record.region, "fra");

    let position: GuardPosition = serde_json::from_str(&get("guards/db/fra/position/db1")).unwrap();
    let log = position.log.unwrap();
    assert_eq!((log.system, log.timeline), (11_001, 1));
    assert!(log.position > 0);
}
