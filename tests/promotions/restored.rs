//! A MariaDB writer that was restored gives the GTIDs of its lost commits to other commits. Random
//! rounds rarely reach the rejoin of a replica that has the lost ones.

use fastrand::Rng;

use crate::cluster::{Cluster, Models, PATIENCE};
use crate::judge::{Flag, History};
use crate::layout::{Layout, Product, ReaderStage};
use crate::operator::sole_writer;
use crate::rejoin;
use crate::server::Server;
use crate::story::{Story, within};

const LAYOUT: Layout = Layout {
    product: Product::Mariadb,
    regions: 2,
    sites: 1,
    guards: false,
    unattended: false,
    reader: ReaderStage::Absent,
    waives_approval: false,
    sentinels: false,
    slots: false,
    semi_sync: false,
};

/// Commits one row for each number. The applications' rows are lower.
fn commit(server: &Server, numbers: std::ops::Range<u64>) {
    let inserts: Vec<_> = numbers
        .map(|n| format!("INSERT INTO shop.orders VALUES ({})", 1_000_000 + n))
        .collect();
    server
        .sql(&inserts.iter().map(String::as_str).collect::<Vec<_>>())
        .unwrap();
}

/// The writer loses `lost` commits and then makes `new` ones, while the daemon is down.
fn rejoin_after_restore(lost: u64, new: u64) -> Result<bool, Flag> {
    let models = Models::create();
    let story = Story::new(lost);
    let mut cluster = Cluster::start(LAYOUT, &models, &story);
    cluster.sites.kill_leader();
    let writer = &cluster.servers[0];
    let replica = &cluster.servers[1];
    writer.take_snapshot();
    commit(writer, 0..lost);
    assert!(within(PATIENCE, || cluster.follows(1, 0)
        && replica.has(1_000_000 + lost - 1)));
    writer.load(&writer.snapshot());
    writer.start();
    let is_refused =
        |status: Vec<Vec<String>>| status[0][10] == "No" && status[0].contains(&"1236".to_owned());
    assert!(within(PATIENCE, || replica
        .sql(&["SHOW SLAVE STATUS"])
        .is_ok_and(is_refused)));
    writer.sql(&["SET GLOBAL read_only = OFF"]).unwrap();
    commit(writer, lost..lost + new);
    cluster.sites.start();
    assert!(within(PATIENCE, || sole_writer(&cluster) == Some(0)));
    rejoin::run(
        &mut cluster,
        &mut History::default(),
        &mut Rng::with_seed(1),
        (1, 0),
    )
}

#[test]
#[ignore = "long: starts a cluster of its own"]
fn a_replica_that_is_ahead_does_not_count_too_few_commits() {
    assert!(rejoin_after_restore(1000, 100).unwrap());
}

#[test]
#[ignore = "long: starts a cluster of its own"]
fn a_replica_that_the_writer_has_overtaken_is_not_repointed() {
    assert!(rejoin_after_restore(10, 200).unwrap());
}
