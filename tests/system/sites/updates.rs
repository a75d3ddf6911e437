//! Dynamic updates at sites that share an etcd.

use std::sync::atomic::{AtomicBool, Ordering};

use pointsman_wire::Rcode;
use rustix::process::{Pid, Signal, kill_process};

use super::trio::{ADDED, Trio, ZONE, answer, first_release, serial};
use super::world::PATIENCE;
use crate::common::daemon::command_of;
use crate::common::until;
use crate::common::update::Update;
use crate::transfer::world::fetch;
use crate::update_cases::client;

fn adding(names: impl IntoIterator<Item = String>) -> Update {
    names.into_iter().fold(Update::of(ZONE), |update, name| {
        update.with(&format!("{name} 60 A {ADDED}"))
    })
}

fn named(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |nth| format!("{prefix}-{nth}"))
}

/// The values of the keys in etcd that hold updates.
fn stored(trio: &Trio, kind: &str) -> String {
    let keys = trio.etcdctl(&["get", "--prefix", "--keys-only", ""]);
    let prefix = keys
        .lines()
        .find_map(|key| key.strip_suffix("head"))
        .unwrap()
        .to_owned();
    trio.etcdctl(&[
        "get",
        "--prefix",
        "--print-value-only",
        &format!("{prefix}state/{kind}/"),
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answered_update_is_served_everywhere_and_writes_only_its_sets() {
    let mut trio = Trio::prepare();
    trio.edit_all(
        "updates: {",
        "transfer: {allow: [{prefix: 127.0.0.0/8}], dynamic_names: leave_out}, updates: {",
    );
    trio.start_all();
    let mut clients = trio.sites.each_ref().map(client);

    // Too many sets for one transaction of etcd.
    assert_eq!(
        clients[0].send(&adding(named("bulk", 1500))),
        Rcode::NOERROR
    );
    assert!(trio.all_answer("bulk-0", ADDED) && trio.all_answer("bulk-1499", ADDED));
    let first = serial(&trio.sites[0]);
    for (nth, name) in named("one", 12).enumerate() {
        assert_eq!(
            clients[nth % 3].send(&adding([name.clone()])),
            Rcode::NOERROR
        );
        assert!(trio.all_answer(&name, ADDED), "{name}");
        assert_eq!(
            trio.sites.each_ref().map(serial),
            [first + 1 + nth as u32; 3]
        );
    }

    assert!(
        stored(&trio, "update").len() < 200,
        "{}",
        stored(&trio, "update")
    );
    assert_eq!(stored(&trio, "records").matches(ADDED).count(), 1512);

    // An edit of the file gets a higher serial, although the file's own has not changed.
    for site in &trio.sites {
        let file = format!("{ZONE}.zone");
        site.write(
            &file,
            &(std::fs::read_to_string(site.directory().join(&file)).unwrap()
                + "edited 60 A 192.0.2.8\n"),
        );
        assert!(site.cli(&["reload"]).succeeded());
    }

    until("all sites to hand out the edited zone", PATIENCE, || {
        let zones = trio
            .sites
            .each_ref()
            .map(|site| fetch(site.dns(), ZONE, &[]));
        zones.iter().all(|zone| {
            *zone == zones[0]
                && zone
                    .as_ref()
                    .is_some_and(|(serial, _)| *serial == first + 13)
        })
    });
    trio.order(1, &format!("zone reset {ZONE}"));
    assert!(trio.all_answer("one-3", "") && trio.all_answer("bulk-7", ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_waits_for_a_connected_site_until_its_lease_has_ended() {
    let trio = Trio::running();
    let leader = trio.leader().unwrap();
    let slow = &trio.sites[(leader + 1) % 3];
    let is_resumed = AtomicBool::new(false);
    slow.pause();
    std::thread::scope(|scope| {
        let mut client = client(&trio.sites[leader]);
        let is_resumed = &is_resumed;
        let answered = scope.spawn(move || {
            let code = client.send(&adding(["late".to_owned()]));
            (code, is_resumed.load(Ordering::SeqCst))
        });
        std::thread::sleep(std::time::Duration::from_millis(600));
        is_resumed.store(true, Ordering::SeqCst);
        slow.resume();
        assert_eq!(answered.join().unwrap(), (Rcode::NOERROR, true));
    });
    assert_eq!(answer(slow, "late"), ADDED);
    slow.pause();
    assert_eq!(
        client(&trio.sites[leader]).send(&adding(["later".to_owned()])),
        Rcode::NOERROR
    );
    slow.resume();
    trio.until_answer("later", ADDED);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_that_a_leader_accepted_is_answered_when_its_term_ends() {
    let mut trio = Trio::prepare();

    // So long that the client gives up before any timeout of the daemon.
    trio.edit_all("lease: 2s", "lease: 60s");
    trio.start_all();
    let leader = trio.leader().unwrap();
    let slow = &trio.sites[(leader + 1) % 3];
    let asked = &trio.sites[(leader + 2) % 3];
    slow.pause();
    let mut client = client(asked);
    let answered = std::thread::spawn(move || client.try_send(&adding(["open".to_owned()])));
    until("the update to be stored", PATIENCE, || {
        answer(asked, "open") == ADDED
    });
    let upgraded = trio.sites[leader].cli(&["upgrade"]);
    assert!(upgraded.succeeded(), "{upgraded}");
    let answer = answered.join().unwrap();

    // The successor is no child of this test, so nothing else would end it.
    let successor = upgraded
        .out
        .split(' ')
        .nth(1)
        .and_then(|pid| Pid::from_raw(pid.parse().ok()?))
        .unwrap();
    kill_process(successor, Signal::KILL).unwrap();
    assert_eq!(answer, Some(Rcode::SERVFAIL));
    slow.resume();
}

#[tokio::test(flavor = "multi_thread")]
async fn updates_stay_atomic_when_the_leader_dies() {
    let mut trio = Trio::running();
    let leader = trio.leader().unwrap();
    let other = (leader + 1) % 3;
    let mut client = client(&trio.sites[(leader + 1) % 3]);
    let sender = std::thread::spawn(move || {
        Vec::from_iter((0..8).map(|nth| client.send(&adding(named(&format!("m{nth}"), 300)))))
    });
    until("the second message", PATIENCE, || {
        answer(&trio.sites[other], "m1-0") == ADDED
    });
    trio.sites[leader].kill();
    let codes = sender.join().unwrap();
    trio.sites[leader].start();
    trio.add(leader, "last");
    for site in &trio.sites {
        let export = site.cli(&["zone", "export", ZONE]).out;
        for (nth, code) in codes.iter().enumerate() {
            let count = export.matches(&format!("\nm{nth}-")).count();
            assert!(
                count == 300 || (count == 0 && *code != Rcode::NOERROR),
                "message {nth}: {code}, {count} records"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn updates_get_keys_of_their_own_only_after_the_last_site_is_upgraded() {
    let old = first_release();
    let mut trio = Trio::prepare();
    trio.start_all_by(|| command_of(&old));
    assert_eq!(
        client(&trio.sites[0]).send(&adding(named("old", 300))),
        Rcode::NOERROR
    );
    for site in 0..3 {
        assert_eq!(stored(&trio, "records"), "");
        trio.sites[site].stop();
        trio.sites[site].start();
        trio.until_connected();
        until("a leader", PATIENCE, || trio.leader().is_some());
        (0..3).for_each(|at| trio.add(at, &format!("new-{site}-{at}")));
        until("the same serial", PATIENCE, || {
            trio.sites
                .iter()
                .all(|it| serial(it) == serial(&trio.sites[0]))
        });
    }

    assert_eq!(stored(&trio, "records").matches(ADDED).count(), 309);
    assert!(trio.all_answer("old-299", ADDED));
}
