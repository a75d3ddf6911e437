//! An old writer returns from a copy that is older than the promotion, and gives its commits the
//! ids of transactions that the new writer has.

use std::path::Path;

use pointsman_workflow::CountedLoss;

use crate::common::mysql_pair::{Kind, Server};
use crate::common::postgres::Postgres;
use crate::common::replicated::{Replicated, Setup, insert, obligations, postgres};
use crate::common::{PATIENCE, Scratch, copy_directory, until};

/// The commits that only the copy lacks.
const REPLICATED: usize = 6;
/// The commits of the restored server.
const STRAY: usize = 13;

fn triggered() -> Setup<'static> {
    Setup {
        triggers: &["fra"],
        ..Setup::default()
    }
}

fn fail_over(world: &Replicated) {
    world.asks();
    world.order(&["workflow", "approve"]);
    world.succeeds("ams");
}

fn replace_data(data: &Path, copy: &Scratch) {
    std::fs::remove_dir_all(data).unwrap();
    copy_directory(&copy.path().join("data"), data);
}

/// Waits until this many counts are stored, and returns the last.
fn until_counted(world: &Replicated, number: usize) -> CountedLoss {
    let mut counts = Vec::new();
    until("the count", PATIENCE, || {
        let executions = world.daemon.executions().into_iter();
        counts = executions.flat_map(|view| view.losses).collect();
        counts.len() == number && obligations(&world.daemon).is_empty()
    });
    counts.pop().unwrap()
}

#[track_caller]
fn is_reported_as(world: &Replicated, words: &str) {
    let report = world.describe("report");
    assert!(report.contains(words), "{report}");
    until("the channel to get the count", PATIENCE, || {
        world.messages().concat().contains(words)
    });
}

/// Copies the data of `fra` after `stop`, and replaces it by `ams`, which has more.
fn replaced_postgresql(stop: fn(&mut Postgres)) -> (Replicated, [Postgres; 2], Scratch) {
    let [mut fra, ams] = postgres(&["autovacuum = off"]);
    let copy = Scratch::new("copy");
    stop(&mut fra);
    copy_directory(fra.data(), &copy.path().join("data"));
    fra.start();
    for _ in 0..REPLICATED {
        insert(&fra, 1).unwrap();
    }
    fra.wait_for(&ams);

    let world = Replicated::postgres(&[&fra, &ams], triggered());
    fra.kill();
    fail_over(&world);
    (world, [fra, ams], copy)
}

/// The daemon is paused, so that no fence ends the commits early.
fn restore_postgresql(world: &Replicated, fra: &mut Postgres, copy: &Scratch, restarts: bool) {
    world.daemon.pause();
    replace_data(fra.data(), copy);
    fra.start();
    for _ in 0..STRAY {
        insert(fra, 1).unwrap();
    }

    if restarts {
        fra.sql("SELECT pg_switch_wal()");
        fra.shut_down();
        fra.start();
    }
    world.daemon.resume();
}

#[test]
fn all_commits_of_a_restored_postgresql_are_counted() {
    let (world, [mut fra, _ams], copy) = replaced_postgresql(Postgres::shut_down);
    restore_postgresql(&world, &mut fra, &copy, false);

    let count = until_counted(&world, 1);
    assert_eq!((count.transactions, count.at_least), (13, true));
    is_reported_as(&world, "At least 13 transactions");
}

#[test]
fn a_postgresql_that_is_restored_after_its_fence_never_gets_an_exact_count() {
    let (world, [mut fra, _ams], copy) = replaced_postgresql(Postgres::kill);
    fra.start();
    let count = until_counted(&world, 1);
    assert_eq!((count.transactions, count.at_least), (0, false));

    fra.kill();
    restore_postgresql(&world, &mut fra, &copy, false);
    let count = until_counted(&world, 2);
    assert_eq!((count.transactions, count.at_least), (13, true));

    // After one more restart, the server no longer shows where its copy ended.
    fra.kill();
    restore_postgresql(&world, &mut fra, &copy, true);
    let count = until_counted(&world, 3);
    assert!(count.at_least && count.transactions <= 13, "{count:?}");
}

/// Restores a replaced MariaDB server, which then accepts this many commits.
fn count_of_restored_mariadb(stray: usize) -> (Replicated, CountedLoss) {
    const ORDER: &str = "INSERT INTO shop.orders (note) VALUES (UUID());";
    let [mut fra, ams] = Server::pair(&Kind::mariadb());
    let copy = Scratch::new("copy");
    fra.pause();
    copy_directory(fra.data(), &copy.path().join("data"));
    fra.resume();
    fra.sql(&ORDER.repeat(REPLICATED));
    fra.wait_for(&ams);

    let world = Replicated::mariadb(&[&fra, &ams], triggered());
    fra.kill();
    fail_over(&world);

    world.daemon.pause();
    replace_data(fra.data(), &copy);
    fra.start_writable();
    fra.start();
    fra.sql(&ORDER.repeat(stray));
    world.daemon.resume();

    let count = until_counted(&world, 1);
    (world, count)
}

#[test]
fn the_count_of_a_restored_mariadb_is_a_lower_bound() {
    let (world, count) = count_of_restored_mariadb(STRAY);
    assert!(count.at_least, "{count:?}");
    is_reported_as(&world, "At least 7 transactions");
}

#[test]
fn a_restored_mariadb_that_is_still_behind_is_not_said_to_have_lost_nothing() {
    let (world, count) = count_of_restored_mariadb(2);
    assert!(count.at_least, "{count:?}");
    is_reported_as(&world, "An unknown number of transactions");
}
