//! Drains of sites that share a store.

use rustix::process::Signal;

use super::site::{
    PATIENCE, SITES, Successor, advice, assert_says, drain, release, sharing, signal, until_advice,
    until_all_announce,
};
use crate::common::daemon::{Daemon, command_of};
use crate::common::etcd::Etcd;
use crate::common::until;
use crate::sites::first_release;

const DNS: &str = "dns: {announce_after: 0s, shutdown_delay: 5m}\n";

fn pair(name: &str, etcd: &Etcd) -> [Daemon; 2] {
    let mut sites = [0, 1].map(|site| sharing(name, site, etcd, DNS));
    sites.iter_mut().for_each(Daemon::start);
    until_all_announce(&sites);
    sites
}

fn leader(site: &Daemon) -> Option<usize> {
    site.status().sites.iter().position(|site| site.leads)
}

#[test]
fn of_two_drains_at_once_one_is_refused() {
    let etcd = Etcd::start(1);
    let sites = pair("drain-race", &etcd);
    for round in 0..6 {
        let output = std::thread::scope(|scope| {
            let orders = [0, 1].map(|site| {
                let at = &sites[(site + round) % 2];
                scope.spawn(move || drain(at, SITES[site], &[]))
            });
            orders.map(|order| order.join().unwrap())
        });
        let drained = usize::from(output[1].succeeded());
        assert_says(&output[drained], 0, "is drained until");
        assert_says(
            &output[1 - drained],
            1,
            &format!("{} is drained", SITES[drained]),
        );
        until_advice(&sites[drained], "withdraw drained");
        assert_eq!(advice(&sites[1 - drained]), "announce serving");
        assert_says(
            &release(&sites[round % 2], SITES[drained]),
            0,
            "is released",
        );
        until_all_announce(&sites);
    }

    for site in &sites {
        until("every site to list the orders", PATIENCE, || {
            let history = site.cli(&["history"]).out;
            (
                history.matches("ada").count(),
                history.matches("bob").count(),
            ) == (6, 6)
        });
    }
}

#[test]
fn a_drain_survives_restarts_and_yields_when_no_other_site_is_left() {
    let mut etcd = Etcd::start(1);
    let [mut ams, mut fra] = pair("drain-last", &etcd);
    assert_says(&drain(&ams, "fra1", &[]), 0, "in force at ams1, fra1");
    fra.kill();
    fra.start();
    until_advice(&fra, "withdraw drained");
    let _successor = Successor::of(&fra);
    ams.kill();
    until_advice(&fra, "last_resort drain_suspended");
    until("the remaining site to lead", PATIENCE, || {
        leader(&fra) == Some(1)
    });
    assert_says(&drain(&fra, "fra1", &[]), 1, "ams1 is disconnected");
    ams.start();
    until_advice(&fra, "withdraw drained");
    etcd.kill(0);
    until_advice(&fra, "last_resort drain_suspended");
    until_advice(&ams, "last_resort alone");
    assert_says(
        &drain(&ams, "ams1", &["--even-if-last"]),
        1,
        "needs the shared store",
    );
}

#[test]
fn a_stopping_leader_hands_over_and_cannot_cover_a_drain() {
    let etcd = Etcd::start(1);
    let sites = pair("stop-leader", &etcd);
    let (old, new) = leader(&sites[0]).map(|old| (old, 1 - old)).unwrap();
    signal(sites[old].pid(), Signal::TERM);
    until("the other site to lead", PATIENCE, || {
        sites.iter().all(|site| leader(site) == Some(new))
    });
    assert_says(
        &drain(&sites[old], SITES[new], &[]),
        1,
        &format!("{} is stopping", SITES[old]),
    );
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn sites_of_the_first_release_are_not_drained_or_relied_on() {
    let first = first_release();
    let etcd = Etcd::start(1);
    let mut old = sharing("drain-old", 0, &etcd, "");
    let mut new = sharing("drain-old", 1, &etcd, "");
    let until_leader = |site: &Daemon, expected| {
        until("both sites to be connected", PATIENCE, || {
            leader(site) == Some(expected) && site.status().sites.iter().all(|site| site.connected)
        });
    };
    old.start_by(command_of(&first));
    until("the old site to lead", PATIENCE, || leader(&old) == Some(0));
    new.start();
    until_leader(&new, 0);
    assert_says(&old.cli(&["site", "anycast"]), 3, "too old");
    assert_says(&drain(&old, "ams1", &[]), 3, "too old");
    assert_says(
        &drain(&new, "fra1", &["--even-if-last"]),
        1,
        "the leader site ams1 runs a release that is too old",
    );
    old.stop();
    until("the new site to lead", PATIENCE, || leader(&new) == Some(1));
    old.start_by(command_of(&first));
    until_leader(&new, 1);
    assert_says(
        &drain(&new, "ams1", &["--even-if-last"]),
        1,
        "ams1 runs a release that is too old",
    );
    assert_says(
        &drain(&new, "fra1", &[]),
        1,
        "ams1 runs a release that does not report its state",
    );
    assert_says(&drain(&new, "fra1", &["--even-if-last"]), 0, "is drained");

    // The first release leads with the drain in the store, and opens the state directory of the
    // drained site.
    new.stop();
    new.start_by(command_of(&first));
    until_leader(&new, 0);
    assert_says(
        &new.cli(&["automation", "off", "--expires", "1h", "--reason", "test"]),
        0,
        "in force at ams1, fra1",
    );
    new.stop();
    new.start();
    until_advice(&new, "withdraw drained");
}
