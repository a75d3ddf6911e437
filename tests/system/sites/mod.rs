//! Several sites that agree through a real etcd: orders reach all of them, one of them runs the
//! workflows, and each keeps answering without the others.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

mod backup;
mod certificates;
mod emptied;
mod interrupted;
pub(crate) mod link;
mod lost_store;
mod maintenance;
mod members;
mod missed_promotion;
mod mixed;
mod orders;
mod owner;
mod parted;
mod repeats;
mod reports;
mod rollover;
mod secrets;
mod single;
mod soak;
mod stalls;
mod store;
mod trio;
mod updates;
mod world;
mod zones;

use std::time::Duration;

use pointsman_workflow::State;

pub(crate) use self::trio::first_release;
use self::world::{LEASE, MOVE, PATIENCE, SITES, World};
use crate::common::daemon::Daemon;
use crate::common::{now, until};

#[tokio::test(flavor = "multi_thread")]
async fn an_order_reaches_all_sites_and_those_that_return() {
    let mut world = World::new("sites-orders", MOVE);
    let leader = world.leader().unwrap();
    let follower = (leader + 1) % 3;
    let output = world.sites[follower].cli(&[
        "region",
        "drain",
        "eu",
        "--expires",
        "1h",
        "--reason",
        "works",
    ]);
    let all_sites = SITES[..3].join(", ");
    assert!(output.out.contains(&all_sites), "{output}");
    assert_eq!(
        world.answers("shop"),
        ["us"; 3],
        "in force when it is answered"
    );
    let explain = |name: &str| world.sites[follower].cli(&["explain", name]).out;
    assert!(
        explain("shop").contains("by its own checks"),
        "{}",
        explain("shop")
    );
    assert!(
        explain("store-front").contains("for all sites"),
        "{}",
        explain("store-front")
    );

    // A site that was down applies the changes that it missed before it answers.
    let away = (leader + 2) % 3;
    world.sites[away].kill();
    until("the site to be missed", PATIENCE, || {
        !world.sites[leader].status().sites[away].connected
    });
    let output = world.sites[leader].cli(&["region", "release", "eu", "--reason", "done"]);
    assert!(
        output.out.contains(SITES[away]) && !output.out.contains(&all_sites),
        "{output}"
    );
    world.start(away);
    assert_ne!(world.sites[away].region("eu")["duty"], "drained");
    until("all sites to answer eu", PATIENCE, || {
        world.answers("shop") == ["eu"; 3]
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn one_flip_starts_one_execution_and_another_site_ends_it() {
    let mut world = World::new("sites-flip", MOVE);
    let owner = world.leader().unwrap();
    world.eu.set_healthy(false);
    let running = |site: &Daemon| {
        site.executions()
            .iter()
            .any(|view| view.state == State::Running)
    };
    until("the workflow to start", PATIENCE, || {
        running(&world.sites[owner])
    });
    world.sites[owner].kill();
    let killed = now();
    until("another site to lead", PATIENCE, || {
        world.leader().is_some_and(|leader| leader != owner)
    });
    eprintln!(
        "another site leads after {:?}, with a lease of {LEASE:?}",
        now() - killed
    );
    let next = world.leader().unwrap();
    until("the workflow to end", PATIENCE, || {
        world.sites[next]
            .executions()
            .iter()
            .any(|view| view.state == State::Succeeded)
    });
    for site in world.running() {
        let executions = site.executions();
        assert_eq!(executions.len(), 1, "{executions:#?}");
        assert_eq!(executions[0].owner.as_deref(), Some(SITES[next]));
    }

    assert_eq!(world.answers("store-front"), ["us"; 2]);
    world.start(owner);
    assert_eq!(
        world.answers("store-front"),
        ["us"; 3],
        "the site that was killed knows what the others did"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_store_each_site_answers_and_none_starts_anything() {
    let mut world = World::new("sites-alone", MOVE);
    (0..3).for_each(|member| world.etcd.kill(member));
    until("the sites to know that they are alone", PATIENCE, || {
        world
            .sites
            .iter()
            .all(|site| site.status().sites.iter().all(|site| !site.leads))
    });
    assert!(
        world.sites[1]
            .status()
            .sites
            .iter()
            .all(|site| !site.connected),
        "old reports are not shown"
    );
    let drain = [
        "region",
        "drain",
        "us",
        "--expires",
        "1h",
        "--reason",
        "alone",
        "--even-if-empty",
    ];
    assert!(world.sites[1].expect_kind(&drain, "local").contains("fra1"));
    world.sites[1].cli(&["region", "release", "us", "--reason", "back"]);
    world.eu.set_healthy(false);
    until("every site to answer by its own checks", PATIENCE, || {
        world.answers("shop") == ["us"; 3]
    });
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(
        world.answers("store-front"),
        ["eu"; 3],
        "roles need the store"
    );
    assert!(world.sites.iter().all(|site| site.executions().is_empty()));
    (0..3).for_each(|member| world.etcd.start_member(member));
    until(
        "the workflow to run once the sites agree again",
        PATIENCE,
        || world.answers("store-front") == ["us"; 3],
    );
    assert_eq!(world.sites[0].executions().len(), 1);
}
