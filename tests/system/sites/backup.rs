//! `backup` and `restore`, as the manual describes them.

use std::os::unix::fs::PermissionsExt as _;

use super::emptied::lose_disk;
use super::rollover::{published, roll, sign};
use super::trio::{ADDED, EU, SITE_LIST, Trio, US, serial};
use super::world::PATIENCE;
use crate::common::daemon::Daemon;
use crate::common::until;

fn back_up(site: &Daemon) -> String {
    let file = site.directory().join("backup.tar.gz").display().to_string();
    let output = site.cli(&["backup", &file]);
    assert!(output.succeeded(), "{output}");
    file
}

#[track_caller]
fn restore(site: &mut Daemon, file: &str) {
    let output = site.cli(&["restore", file]);
    assert!(output.succeeded(), "{output}");
    site.start();
}

/// Follows "After a total loss" in `docs/operations/backup.md`.
#[tokio::test(flavor = "multi_thread")]
async fn one_backup_restores_all_sites_and_etcd() {
    let mut trio = Trio::prepare();
    sign(&trio);
    trio.start_all();
    trio.order(0, "workflow run move --from eu --to us");
    trio.until_succeeded(1);
    let keys = published(&trio.sites[0]);
    until("all sites to have the keys", PATIENCE, || {
        trio.live().all(|site| published(site) == keys)
    });
    trio.add(0, "host");
    let before = serial(&trio.sites[1]);
    let file = back_up(&trio.sites[1]);
    trio.sites.iter_mut().for_each(lose_disk);
    trio.etcd.replace_data(None);

    restore(&mut trio.sites[0], &file);
    trio.assert_answers(&[("host", ADDED), ("shop", US)]);
    trio.order(0, "store adopt --from ams1");
    trio.sites[1..].iter_mut().for_each(Daemon::start);
    trio.assert_answers(&[("host", ADDED), ("shop", US)]);
    assert!(
        trio.live()
            .all(|site| published(site) == keys && serial(site) >= before)
    );
    trio.until_in_step();
    trio.until_succeeded(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_destroys_nothing_and_chooses_the_keys_that_resolvers_trust() {
    let mut trio = Trio::prepare();
    trio.edit(
        0,
        &format!("{SITE_LIST}{}", trio.store_line(0)),
        "store: {embedded: {path: state}}\n",
    );
    trio.edit(
        0,
        "updates:",
        "dnssec: {keys: ksk_zsk, directory: elsewhere, parent: {servers: []}}, updates:",
    );
    trio.sites[0].start();
    trio.order(0, "dial shop us=1");
    let original = published(&trio.sites[0]);
    let file = back_up(&trio.sites[0]);
    assert_eq!(
        std::fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    trio.order(0, "dial shop eu=1");
    let site = &mut trio.sites[0];
    roll(site);
    until("a third key", PATIENCE, || published(site).len() == 3);
    assert_eq!(
        site.cli(&[
            "backup",
            site.directory()
                .join("state/pointsman.redb")
                .to_str()
                .unwrap()
        ])
        .code,
        Some(1)
    );
    assert_eq!(
        site.cli(&["restore", &file]).code,
        Some(1),
        "the daemon runs"
    );
    site.stop();
    let whole = std::fs::read(&file).unwrap();
    for length in [0, whole.len() / 2, whole.len() - 1] {
        std::fs::write(format!("{file}.cut"), &whole[..length]).unwrap();
        assert_eq!(
            site.cli(&["restore", &format!("{file}.cut")]).code,
            Some(1),
            "cut after {length} bytes"
        );
    }

    restore(site, &file);
    assert_eq!(published(site).len(), 3, "newer keys stay");
    trio.assert_answers(&[("shop", US)]);

    // The state that was set aside still works.
    let site = &mut trio.sites[0];
    site.stop();
    let state = site.directory().join("state");
    let mut stores = std::fs::read_dir(&state)
        .unwrap()
        .map(|entry| entry.unwrap().path().join("pointsman.redb"));
    std::fs::rename(
        stores.find(|store| store.exists()).unwrap(),
        state.join("pointsman.redb"),
    )
    .unwrap();
    site.start();
    trio.assert_answers(&[("shop", EU)]);

    // A start on an empty disk generates keys that are newer, and wrong.
    let site = &mut trio.sites[0];
    lose_disk(site);
    std::fs::remove_dir_all(site.directory().join("elsewhere")).unwrap();
    site.start();
    site.stop();
    restore(site, &file);
    assert_eq!(published(site), original);
}
