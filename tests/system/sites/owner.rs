//! The site that moves a real PostgreSQL writer is lost at some moment of the move: another site
//! resumes the execution, and there is one promotion.

use std::time::Duration;

use pointsman_workflow::State;

use super::world::{LEASE, PATIENCE, SITES, World};
use crate::common::{Scratch, now, until};

pub const PROMOTE: &str = "\
stages:
  promote: {agent: database, spec: {cluster: shop-db, role: writer}}
  dial: {agent: dial, spec: {service: store-front, region: us}}
";
/// More records than an execution has.
const RECORDS_MAX: usize = 50;

/// What happens to the site that runs the workflow.
#[derive(Clone, Copy, Debug)]
enum Loss {
    Killed,
    /// The site is frozen for longer than its lease, and then resumes.
    StandsStill,
    /// It reaches the databases, but no other site and no member of etcd, until another site has
    /// ended the workflow.
    CutOff,
}

/// When that happens.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// As soon as the journal has this number of records about the execution.
    Record(usize),
    /// As soon as the standby is asked to promote itself.
    Promotion,
}

#[tokio::test(flavor = "multi_thread")]
async fn one_promotion_if_the_owner_is_lost() {
    let cases = [
        (Loss::Killed, Moment::Record(1)),
        (Loss::StandsStill, Moment::Promotion),
        (Loss::CutOff, Moment::Promotion),
    ];
    let picked = pointsman_test_support::every(3, "owner");
    for (_, (loss, moment)) in cases
        .into_iter()
        .enumerate()
        .filter(|(nth, _)| picked(*nth))
    {
        assert!(moves_once(loss, moment), "{loss:?} at {moment:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn one_promotion_whenever_the_owner_is_killed() {
    whenever(Loss::Killed);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn one_promotion_whenever_the_owner_is_frozen() {
    whenever(Loss::StandsStill);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn one_promotion_whenever_the_owner_is_cut_off() {
    whenever(Loss::CutOff);
}

/// Tries each record of an execution, until there are no more.
fn whenever(loss: Loss) {
    assert!(moves_once(loss, Moment::Promotion));
    let has = |record: &usize| moves_once(loss, Moment::Record(*record));
    let records = (1..RECORDS_MAX).take_while(has).count();
    eprintln!("{loss:?}: an execution has {records} records");
    assert!((5..RECORDS_MAX - 1).contains(&records));
}

/// Loses the owner of an execution at this moment. Returns whether the execution reached that
/// moment before it ended.
fn moves_once(loss: Loss, moment: Moment) -> bool {
    let mut world = World::apart("sites-owner", PROMOTE);
    let owner = world.leader().unwrap();
    let scratch = Scratch::new("sites-owner-journal");
    let journal = scratch.path().join("journal");
    let _watch = world.etcd.watch(0, "/pointsman/", &journal);
    let journal = || std::fs::read_to_string(&journal).unwrap_or_default();
    until("the watch to begin", PATIENCE, || !journal().is_empty());
    world.eu.set_healthy(false);
    let has_come = || match moment {
        Moment::Record(count) => records(&journal()) >= count,
        Moment::Promotion => world.databases()[1].times_promoted() > 0,
    };
    let began = now();
    let mut ended = false;

    // The next record is a few milliseconds away.
    while !has_come() && !ended {
        assert!(
            now() - began < PATIENCE,
            "the workflow does not come to {moment:?}"
        );
        ended = journal()
            .lines()
            .any(|line| line.starts_with("/pointsman/ended/"));
        std::thread::sleep(Duration::from_millis(1));
    }

    let lost = now();
    match loss {
        Loss::Killed => world.sites[owner].kill(),
        Loss::StandsStill => world.sites[owner].freeze(LEASE * 2 + Duration::from_secs(1)),
        Loss::CutOff => (0..SITES.len())
            .filter(|site| *site != owner)
            .for_each(|site| world.net().cut(owner, site)),
    }

    let others = || (0..SITES.len()).filter(|site| *site != owner);
    until("the workflow to end", PATIENCE, || {
        others().all(|site| {
            world.sites[site]
                .executions()
                .iter()
                .any(|view| view.state == State::Succeeded)
        })
    });
    eprintln!(
        "{loss:?} at {moment:?}: the workflow has ended {:.1} s later",
        (now() - lost).as_secs_f32()
    );
    others().for_each(|site| assert_eq!(world.ask(site, "store-front"), ["192.0.1.2"]));
    if let Loss::Killed = loss {
        world.start(owner);
    }

    world.net().heal_all();
    let healed = now();
    until("all sites to have the same", PATIENCE, || {
        world.agree().is_some()
    });
    eprintln!(
        "all sites have the same {:.1} s after the site is back",
        (now() - healed).as_secs_f32()
    );
    let [eu, us] = world.databases();
    assert_eq!((eu.times_promoted(), us.times_promoted()), (0, 1));
    assert_eq!(us.histories(), ["00000002.history"]);
    let app_may = "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'app'";
    assert_eq!(
        (eu.sql(app_may).as_str(), us.sql(app_may).as_str()),
        ("f", "t"),
        "one of them takes writes"
    );
    assert_eq!(world.answers("store-front"), ["us"; SITES.len()]);
    assert_eq!(world.sites[owner].executions().len(), 1);
    !ended
}

/// The number of records of executions that a watch has seen. One that belongs to two threads has
/// two keys.
fn records(seen: &str) -> usize {
    let keys = seen.lines().filter(|line| {
        ["/pointsman/journal/", "/pointsman/ended/"]
            .iter()
            .any(|kind| line.starts_with(kind))
    });
    let indices = keys
        .filter_map(|key| key.rsplit('/').next())
        .filter(|index| !index.is_empty());
    indices.collect::<std::collections::BTreeSet<_>>().len()
}
