//! Limits and routine operations of etcd: quota, request size, compaction, authentication and
//! reconnects.

use super::link::LinkState;
use super::trio::{ADDED, EU, SITE_LIST, Trio, US, ZONE, answer, is_store_healthy, throughout};
use super::world::{LEASE, PATIENCE};
use crate::common::daemon::Daemon;
use crate::common::etcd::Etcd;
use crate::common::until;
use crate::updates::nsupdate;

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_out_of_quota_counts_as_lost() {
    let mut trio = Trio::prepare_with(Etcd::start_small);
    trio.start_all();
    let filler = "x".repeat(120_000);
    until("etcd to run out of space", PATIENCE, || {
        (0..10).any(|_| !trio.etcd.ctl(0, &["put", "/other", &filler]).0)
            && trio.etcdctl(&["alarm", "list"]).contains("NOSPACE")
    });

    trio.eu.set_healthy(false);
    trio.until_answer("www", US);
    until("every site to report the store", PATIENCE, || {
        !trio.live().any(is_store_healthy)
    });
    trio.order(1, "region force eu --expires 1h");
    assert_eq!(
        answer(&trio.sites[1], "www"),
        EU,
        "the order is in force where it was given"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_is_an_incident_until_somebody_makes_room() {
    const IMPACT: &str = "No failover can start, because etcd is full.";

    let mut trio = Trio::prepare_with(Etcd::start_small);
    let channel = format!(
        "channels: {{pager: {{webhook: '{}'}}}}\n",
        trio.us.url("/told")
    );
    trio.edit_all("regions:\n", &format!("{channel}regions:\n"));
    trio.start_all();
    let page = |stage: &str| {
        let mut told = trio.us.told().into_iter();
        told.find(|it| it["execution"] == "etcd-space" && it["stage"] == stage)
    };
    let is_shown = |site: &Daemon| site.cli(&["status"]).out.contains(IMPACT);

    let filler = "x".repeat(120_000);
    until("etcd to run out of space", PATIENCE, || {
        (0..10).any(|_| !trio.etcd.ctl(0, &["put", "/other", &filler]).0)
    });
    until("the incident", PATIENCE, || trio.live().all(is_shown));

    // No site can lead, and a site without a leader waits 30 s before it notifies the channels.
    until("the page", 2 * PATIENCE, || page("full").is_some());
    assert!(page("full").unwrap()["text"].to_string().contains(IMPACT));

    trio.etcdctl(&["del", "/other"]);
    trio.etcdctl(&["compact", "--physical", &trio.etcd.revision(0).to_string()]);
    trio.etcdctl(&["defrag"]);
    trio.etcdctl(&["alarm", "disarm"]);
    until("the resolution", PATIENCE, || page("resolved").is_some());
    until("the end of the incident", PATIENCE, || {
        !trio.live().any(is_shown)
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_is_cut_twice_skips_no_event() {
    let mut trio = Trio::prepare();

    // A site whose lease has ended reads everything again, which would hide a skipped event.
    trio.edit_all("lease: 2s", "lease: 15s");
    trio.start_all();
    trio.links[1].set(LinkState::Cut);
    trio.order(0, "region drain eu --expires 1h");
    assert_eq!(answer(&trio.sites[1], "www"), EU);

    // etcd confirms the new watch with its current revision, and sends the missed events
    // afterwards.
    trio.links[1].set(LinkState::CutBefore("override/eu"));
    until("the second cut", PATIENCE, || {
        trio.links[1].state() == LinkState::Open
    });
    trio.until_in_step();
    trio.assert_answers(&[("www", US)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_larger_than_one_request_is_seeded() {
    const OTHER: &str = "other.example.com";
    let mut trio = Trio::prepare();
    let zone = format!(
        "zones:\n  - {{name: {OTHER}, file: other, updates: {{allow: [{{key: transfer-key}}]}}}}\n"
    );
    trio.edit_all("zones:\n", &zone);
    for site in &trio.sites {
        site.write(
            "other",
            "$TTL 60\n@ SOA ns1 admin 1 60 60 600 60\n@ NS ns1\nns1 A 192.0.2.53\n",
        );
    }

    trio.edit(
        0,
        &format!("{SITE_LIST}{}", trio.store_line(0)),
        "store: {embedded: {path: state}}\n",
    );
    trio.sites[0].start();

    // 800 records of 1.1 kB in each zone, and an address to ask for.
    let text = format!(" {}", "x".repeat(250)).repeat(4);
    for zone in [ZONE, OTHER] {
        for message in 0..16 {
            let records =
                (0..50).map(|nth| format!("update add t{message}-{nth}.{zone} 60 TXT{text}\n"));
            let lines =
                records.collect::<String>() + &format!("update add a{message}.{zone} 60 A {ADDED}");
            assert_eq!(nsupdate(trio.sites[0].dns(), zone, true, &lines), "");
        }
    }

    trio.sites[0].stop();

    trio.edit(
        0,
        "store: {embedded: {path: state}}\n",
        &format!("{SITE_LIST}{}", trio.store_line(0)),
    );
    trio.start_all();
    until("all sites to have both zones", PATIENCE, || {
        trio.live().all(|site| {
            [ZONE, OTHER]
                .iter()
                .all(|zone| site.addresses(&format!("a15.{zone}")) == [ADDED])
        })
    });
    trio.order(1, "workflow run move --from eu --to us");
    trio.until_answer("shop", US);
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_are_accepted_before_authentication_is_enabled() {
    let mut trio = Trio::prepare();
    trio.sites
        .iter()
        .for_each(|site| site.write("password", "points"));
    trio.edit_all(
        "lease: 2s",
        "lease: 2s, username: gtm, password: {file: password}",
    );
    trio.start_all();
    trio.order(1, "dial shop us=100");
    trio.until_answer("shop", US);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_is_compacted_only_if_the_configuration_allows_it() {
    let mut trio = Trio::running();
    let revision = trio.etcd.revision(0).to_string();
    let is_compacted = |trio: &Trio| {
        let (found, output) = trio.etcd.ctl(0, &["get", "/other", "--rev", &revision]);
        assert!(found || output.contains("compacted"), "{output}");
        !found
    };
    trio.add(1, "new");
    throughout("the history to remain", LEASE * 2, || !is_compacted(&trio));

    trio.edit_all("lease: 2s", "lease: 2s, compaction: {retain: 2s}");
    for site in &mut trio.sites {
        site.stop();
        site.start();
    }

    until("the history to be compacted", PATIENCE, || {
        is_compacted(&trio)
    });
    trio.until_in_step();
    trio.assert_answers(&[("new", ADDED)]);
}
