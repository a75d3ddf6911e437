//! Three sites under continuous flips, reloads, orders and updates must level off.
#![allow(clippy::print_stdout, reason = "the figures are the result")]

use std::net::SocketAddr;
use std::time::Duration;

use super::trio::{NAMES, Trio, ZONE};
use crate::common::daemon::Daemon;
use crate::common::now;
use crate::updates::nsupdate;

const PARTS: u32 = 12;
/// With reasons of this length, the journal reaches its limit within the first half hour.
const REASON_BYTES: usize = 60_000;

/// Anonymous memory in MB, descriptors, and the state directory in MB.
fn measure(site: &Daemon) -> [u64; 3] {
    let status = std::fs::read_to_string(format!("/proc/{}/status", site.pid())).unwrap();
    let memory: u64 = status
        .split_once("RssAnon:")
        .unwrap()
        .1
        .split_whitespace()
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let descriptors = std::fs::read_dir(format!("/proc/{}/fd", site.pid()))
        .unwrap()
        .count();
    let files = std::fs::read_dir(site.directory().join("state"))
        .unwrap()
        .flatten();
    [
        memory >> 10,
        descriptors as u64,
        files
            .filter_map(|file| file.metadata().ok())
            .map(|it| it.len())
            .sum::<u64>()
            >> 20,
    ]
}

/// Returns whether everything was accepted.
fn play(trio: &Trio, dns: [SocketAddr; 3], round: usize) -> bool {
    let site = &trio.sites[round % 3];
    trio.eu.set_healthy(round % 10 < 6);
    let shares = format!("us={}", 1 + round % 100);
    let is_dialled = site
        .cli(&[
            "dial",
            "www",
            "eu=50",
            &shares,
            "--reason",
            &"r".repeat(REASON_BYTES),
        ])
        .succeeded();
    let update = format!(
        "update add n{}.{ZONE} 60 A 192.0.2.9\nupdate delete n{round}.{ZONE}",
        round + 10
    );
    let is_updated = nsupdate(dns[round % 3], ZONE, true, &update)
        .trim()
        .is_empty();
    trio.edit(
        round % 3,
        &format!("spare-{}.", round / 3),
        &format!("spare-{}.", round / 3 + 1),
    );
    if round.is_multiple_of(50) {
        trio.etcd
            .ctl(0, &["compact", &trio.etcd.revision(0).to_string()]);
    }

    site.cli(&["reload"]).succeeded() && is_dialled && is_updated
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes an hour: `make soak`"]
async fn memory_descriptors_and_stores_level_off() {
    let mut trio = Trio::prepare();
    trio.edit_all("lease: 2s", "lease: 10s");
    trio.edit_all("names: [www.", &format!("names: [spare-0.{ZONE}, www."));
    trio.start_all();

    // This reads the logs, which become large.
    let dns = trio.sites.each_ref().map(Daemon::dns);
    let began = now();
    let mut rounds: Vec<bool> = Vec::new();
    println!("memory (MB), descriptors and store (MB) of {NAMES:?}; keys in etcd");
    let samples = Vec::from_iter((1..=PARTS).map(|part| {
        while now() - began < Duration::from_secs(3600) / PARTS * part {
            rounds.push(play(&trio, dns, rounds.len()));
            std::thread::sleep(Duration::from_millis(400));
        }

        let keys = trio
            .etcdctl(&["get", "", "--prefix", "--keys-only"])
            .split_whitespace()
            .count();
        let sample: Vec<u64> = trio
            .sites
            .iter()
            .flat_map(measure)
            .chain([keys as u64])
            .collect();
        println!(
            "{} rounds, {} with a refusal: {sample:?}",
            rounds.len(),
            rounds.iter().filter(|it| !**it).count()
        );
        sample
    }));
    assert!(rounds.iter().filter(|it| **it).count() > rounds.len() * 9 / 10);
    let (earlier, last) = samples.split_at(samples.len() * 2 / 3);
    for column in 0..samples[0].len() {
        let [before, after] =
            [earlier, last].map(|part| part.iter().map(|sample| sample[column]).max().unwrap());
        assert!(
            after <= before * 115 / 100 + 3,
            "column {column} has grown from {before} to {after}"
        );
    }
}
