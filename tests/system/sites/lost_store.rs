//! etcd loses data that the sites have acknowledged. The sites restore it from their copies.

use super::link::LinkState;
use super::trio::{
    ADDED, EU, NAMES, REACTION, Trio, US, answer, is_store_healthy, serial, throughout,
};
use super::world::{LEASE, PATIENCE};
use crate::common::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_snapshot_undoes_no_failover_drain_or_update() {
    let mut trio = Trio::running();
    let snapshot = trio.etcd.snapshot();
    trio.add(1, "new");
    trio.eu.set_healthy(false);
    trio.until_succeeded(1);
    trio.order(1, "region drain eu --expires 1h");
    let serial_before = serial(&trio.sites[1]);

    trio.etcd.kill(0);
    trio.until_alone();
    trio.etcd.replace_data(Some(&snapshot));
    trio.until_in_step();

    // The region is still lost, and the snapshot does not know that its workflow has run.
    throughout("no second run of the program", REACTION, || {
        trio.program_runs() == 1
    });
    trio.assert_answers(&[("shop", US), ("new", ADDED)]);
    assert!(trio.live().all(|site| serial(site) > serial_before));
    trio.until_succeeded(1);
    trio.eu.set_healthy(true);
    trio.until_health("eu", "healthy");
    throughout("eu to stay drained", REACTION, || {
        trio.all_answer("www", US)
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_snapshot_restored_within_one_lease_is_detected() {
    let mut trio = Trio::prepare();
    trio.edit_all("lease: 2s", "lease: 15s");
    trio.start_all();
    let snapshot = trio.etcd.snapshot();

    // The sites' watches must be so far ahead that the restored etcd does not catch up with them.
    trio.add(1, "new");
    let revision = trio.etcd.revision(0);
    while trio.etcd.revision(0) < revision + 100 {
        trio.add(1, &format!("name-{}", fastrand::u32(..)));
    }

    trio.etcd.replace_data(Some(&snapshot));
    trio.eu.set_healthy(false);
    trio.until_answer("shop", US);
    trio.order(1, "region drain eu --expires 1h");
    trio.assert_answers(&[("new", ADDED)]);
    assert_eq!(trio.program_runs(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_site_does_not_seed_a_wiped_store() {
    let mut trio = Trio::running();
    trio.add(1, "old");
    trio.sites[2].stop();
    trio.add(1, "new");
    trio.order(1, "dial shop us=100");

    trio.links[..2]
        .iter()
        .for_each(|link| link.set(LinkState::Cut));
    trio.until_alone();
    trio.etcd.replace_data(None);
    trio.sites[2].start();
    until("the stale site to reach etcd", PATIENCE, || {
        trio.etcd.revision(0) > 1
    });
    throughout("the stale site to answer from its copy", LEASE, || {
        answer(&trio.sites[2], "old") == ADDED
    });
    trio.links[..2]
        .iter()
        .for_each(|link| link.set(LinkState::Open));
    trio.until_in_step();
    trio.assert_answers(&[("shop", US), ("old", ADDED), ("new", ADDED)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_prefix_is_written_back() {
    let mut trio = Trio::running();
    trio.add(1, "new");
    trio.order(1, "workflow run move --from eu --to us");
    trio.until_succeeded(1);

    trio.etcdctl(&["del", "--prefix", "/pointsman/"]);
    throughout("unchanged answers", LEASE, || {
        trio.all_answer("shop", US) && trio.all_answer("new", ADDED)
    });
    trio.until_in_step();

    // A site without a copy can get the state only from etcd.
    trio.sites[2].stop();
    std::fs::remove_dir_all(trio.sites[2].directory().join("state")).unwrap();
    trio.sites[2].start();
    trio.until_in_step();
    trio.assert_answers(&[("shop", US), ("new", ADDED)]);
    trio.until_succeeded(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_chooses_the_copy_if_a_site_is_missing() {
    let mut trio = Trio::running();
    trio.sites[2].stop();
    trio.add(1, "new");
    trio.order(1, "dial www us=100 --expires 1h");

    trio.etcd.replace_data(None);
    until("status to name the command", PATIENCE, || {
        trio.live()
            .all(|site| site.cli(&["status"]).out.contains("store adopt --from"))
    });
    trio.assert_answers(&[("www", US), ("shop", EU), ("new", ADDED)]);
    trio.eu.set_healthy(false);
    trio.until_health("eu", "unreachable");
    throughout("an unhealthy store and no workflow", REACTION, || {
        !trio.live().any(is_store_healthy) && trio.program_runs() == 0
    });

    trio.order(1, &format!("store adopt --from {}", NAMES[0]));
    trio.until_in_step();
    trio.until_succeeded(1);
    trio.sites[2].start();
    trio.until_in_step();
    trio.assert_answers(&[("www", US), ("shop", US), ("new", ADDED)]);
    assert_eq!(trio.program_runs(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn diverged_copies_wait_for_an_operator() {
    let mut trio = Trio::running();
    trio.add(1, "old");
    trio.sites[2].stop();
    let snapshot = trio.etcd.snapshot();
    ["new", "newer"]
        .into_iter()
        .for_each(|name| trio.add(1, name));
    trio.sites[..2].iter_mut().for_each(|site| site.stop());

    // The stale site cannot know that the snapshot is old, and continues from it.
    trio.etcd.replace_data(Some(&snapshot));
    trio.sites[2].start();
    trio.until_connected();
    trio.add(2, "fork");
    trio.sites[..2].iter_mut().for_each(|site| site.start());
    until("the sites to report the divergence", PATIENCE, || {
        trio.live()
            .all(|site| site.cli(&["status"]).out.contains("diverged"))
    });
    assert_eq!(
        [
            answer(&trio.sites[0], "new"),
            answer(&trio.sites[2], "fork")
        ],
        [ADDED; 2]
    );
    let copies: Vec<_> = trio.sites[0]
        .status()
        .sites
        .into_iter()
        .map(|site| site.copy.unwrap())
        .collect();
    assert!(
        copies[0].contains(NAMES[2]) && copies[2].contains(NAMES[0]),
        "each lacks the other's: {copies:?}"
    );
    let highest = trio.live().map(serial).max().unwrap();

    trio.order(0, &format!("store adopt --from {}", NAMES[2]));
    until(
        "all sites to serve the chosen copy under a higher serial",
        PATIENCE,
        || {
            trio.all_answer("fork", ADDED)
                && trio.all_answer("new", "")
                && trio.live().all(|site| serial(site) > highest)
        },
    );
    assert!(trio.sites[0].log().contains("store.copy_discarded"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_cannot_be_read_does_not_count_as_missing() {
    let trio = Trio::running();
    trio.order(0, "dial shop us=100");
    let key = "/pointsman/state/dial/shop";
    let value = trio.etcdctl(&["get", "--print-value-only", key]);
    trio.etcdctl(&["put", key, r#"{"dial": 7}"#]);
    until("the sites to name the key", PATIENCE, || {
        trio.live().all(|site| {
            !is_store_healthy(site) && site.cli(&["status"]).out.contains("state/dial/shop")
        })
    });
    trio.assert_answers(&[("shop", US)]);
    trio.etcdctl(&["put", key, value.trim()]);
    trio.until_in_step();
    trio.assert_answers(&[("shop", US)]);
}
