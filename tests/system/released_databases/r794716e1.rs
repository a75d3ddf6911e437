//! The stores in `tests/released/794716e1`. `first_steps::released` tests the directory of `init`
//! and its bundles.

use super::open_incident::{opens_whole, replay_transcript};
use super::sample::{Release, Store};

const RELEASE: Release = Release {
    name: "794716e1",
    network: "127.0.38",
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
