//! The store of the sites under common operating conditions: each version of etcd, with
//! certificates and users, members that are lost, and disks that hang.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_workflow::State;

use super::world::{LEASE, MEMBERS, MOVE, PATIENCE, SITES, World};
use crate::common::etcd::Etcd;
use crate::common::{find, find_foreign, now, until};

#[tokio::test(flavor = "multi_thread")]
async fn with_certificates_and_users() {
    let binary = find("etcd", "etcd-server", &[]);
    endures(binary);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn with_later_versions_of_etcd() {
    for version in ["etcd-3.5", "etcd-3.6", "etcd-3.7"] {
        let binary = find_foreign(version, version);
        eprintln!("{version}");
        endures(binary);
    }
}

/// Sites with an etcd that requires certificates and passwords keep working whatever happens to its
/// members.
fn endures(binary: PathBuf) {
    let etcd = Etcd::start_tls_of(3, binary);
    etcd.enable_auth(&["gtm:points"], "readwrite", "/none");
    root(
        &etcd,
        0,
        &[
            "role",
            "grant-permission",
            "pointsman",
            "readwrite",
            "/gtm/",
            "--prefix=true",
        ],
    );
    let tls = etcd.tls().unwrap().clone();
    let password = tls.ca.with_file_name("password");
    std::fs::write(&password, "points").unwrap();
    let login = format!(
        ", prefix: /gtm/, username: gtm, password: {{file: \"{}\"}}, tls: {{ca: \"{}\", cert: \
         \"{}\", key: \"{}\"}}",
        password.display(),
        tls.ca.display(),
        tls.client.0.display(),
        tls.client.1.display()
    );
    let mut world = World::with("sites-store", etcd, &login, MOVE);

    goes_on(&mut world, "a compaction", |world, what| {
        // A site is frozen and its etcd member is down, while etcd compacts history that the site
        // has not seen.
        let away = (world.etcd.leader() + 1) % MEMBERS;
        let there = (away + 1) % MEMBERS;
        let before = world.etcd.revision(there);
        world.sites[away].pause();
        world.etcd.kill(away);
        std::thread::scope(|scope| {
            scope.spawn(|| order(world, there, what));
            until("the order to be written", PATIENCE, || {
                world.etcd.revision(there) > before + 1
            });
            root(
                &world.etcd,
                there,
                &["compact", &world.etcd.revision(there).to_string()],
            );
            world.sites[away].resume();
        });
        world.etcd.start_member(away);
        there
    });
    goes_on(&mut world, "another leader of etcd", |world, what| {
        let leader = world.etcd.leader();
        world.etcd.kill(leader);
        order(world, leader, what);
        world.etcd.start_member(leader);
        leader
    });
    goes_on(&mut world, "a lost quorum", |world, what| {
        (0..2).for_each(|member| world.etcd.kill(member));
        until("the sites to know that they are alone", PATIENCE, || {
            world
                .sites
                .iter()
                .all(|site| site.status().sites.iter().all(|site| !site.leads))
        });
        order(world, 1, what);
        (0..2).for_each(|member| world.etcd.start_member(member));
        1
    });

    // A site whose password is wrong reports the error, and keeps serving from its local copy.
    std::fs::write(&password, "apples").unwrap();
    world.sites[0].stop();
    world.start(0);
    let status = world.sites[0].cli(&["status"]);
    assert!(status.out.contains("authentication failed"), "{status}");
    assert_eq!(
        world.answers("store-front")[0],
        world.answers("store-front")[1]
    );
}

fn root(etcd: &Etcd, member: usize, order: &[&str]) {
    let (done, output) = etcd.ctl(member, &[&["--user", "root:secret"], order].concat());
    assert!(done, "{order:?}: {output}");
}

fn order(world: &World, site: usize, what: &str) {
    let output = world.dial_own(site, what);
    assert!(output.succeeded(), "{what}: {output}");
}

/// Causes a fault while a workflow runs. Afterwards all sites must agree and have the order that
/// one of them gave meanwhile, and the workflow must have ended. `trouble` gives the order, and
/// returns the site at which it did.
fn goes_on(world: &mut World, what: &str, trouble: impl FnOnce(&mut World, &str) -> usize) {
    let before = world.sites[0].executions().len();
    let (from, to) = if before.is_multiple_of(2) {
        ("eu", "us")
    } else {
        ("us", "eu")
    };
    let run = [
        "workflow", "run", "move", "--from", from, "--to", to, "--reason", what,
    ];
    let output = world.sites[before % MEMBERS].cli(&run);
    assert!(output.succeeded(), "{what}: {output}");
    let site = trouble(world, what);
    let over = now();
    until(
        &format!("all sites to go on after {what}"),
        PATIENCE,
        || {
            world.agree().is_some_and(|agreed| {
                agreed.dials[SITES[site]].contains(what)
                    && agreed.executions.len() == before + 1
                    && agreed
                        .executions
                        .iter()
                        .all(|(_, state, _)| *state == State::Succeeded)
            })
        },
    );
    eprintln!(
        "after {what}, all sites agree within {:.1} s",
        (now() - over).as_secs_f32()
    );
    assert_eq!(world.answers("store-front"), [to; MEMBERS]);
}

/// The disks of etcd's members block writes: first repeatedly for a second, then for much longer
/// than a lease. A member whose disk hangs still renews leases, so only write timeouts reveal the
/// fault.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn with_disks_that_hang() {
    let etcd = Etcd::start_with_disks(MEMBERS);
    let mut world = World::with("sites-disks", etcd, "", MOVE);
    goes_on(&mut world, "slow disks", |world, what| {
        for nth in 0..MEMBERS {
            std::thread::scope(|scope| {
                scope.spawn(|| world.etcd.hold_disk(nth, Duration::from_secs(1)));
                order(world, nth, what);
            });
        }
        MEMBERS - 1
    });
    goes_on(&mut world, "a disk that hangs", |world, what| {
        let member = world.leader().unwrap();
        std::thread::scope(|scope| {
            let held = scope.spawn(|| world.etcd.hold_disk(member, LEASE * 8));
            order(world, member, what);
            until("all sites to have the order", PATIENCE, || {
                world
                    .agree()
                    .is_some_and(|agreed| agreed.dials[SITES[member]].contains(what))
            });
            assert!(
                !held.is_finished(),
                "the sites wait for the disk of one member"
            );
        });
        member
    });
}
