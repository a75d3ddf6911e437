//! A site without etcd learns of a promotion from the database.

use super::owner::PROMOTE;
use super::world::{MEMBERS, PATIENCE, SITES, World};
use crate::common::until;

#[tokio::test(flavor = "multi_thread")]
async fn its_command_restores_the_answers_that_it_has_withdrawn() {
    let world = World::apart("sites-missed", PROMOTE);
    let cut = if world.leader() == Some(4) { 3 } else { 4 };
    let connected = &world.sites[0];
    let isolated = &world.sites[cut];
    (0..MEMBERS).for_each(|member| world.net().cut(cut, member));
    until("readiness to name the site", PATIENCE, || {
        connected
            .cli(&["workflow", "ready"])
            .out
            .contains(&format!("after a move: {}", SITES[cut]))
    });
    assert_eq!(world.ask(cut, "store-front"), ["192.0.1.1"]);

    let started = connected.run(&[
        "workflow", "run", "move", "--from", "eu", "--to", "us", "--reason", "test",
    ]);
    assert!(started.err.contains(SITES[cut]));
    until("the site to withdraw its answer", PATIENCE, || {
        !isolated.status().site_faults.is_empty()
    });
    assert!(world.ask(cut, "store-front").is_empty());
    assert_eq!(world.ask(cut, "shop"), ["192.0.0.1"]);

    assert!(
        isolated
            .cli(&["status"])
            .out
            .contains("dial store-front us=100")
    );
    let why = isolated.status().site_faults.remove(0).why;
    isolated.run(&Vec::from_iter(
        why.lines().last().unwrap().split(' ').skip(1),
    ));
    assert_eq!(world.ask(cut, "store-front"), ["192.0.1.2"]);
}
