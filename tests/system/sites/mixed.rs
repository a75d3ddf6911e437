//! Sites of an earlier release and of this version share one etcd during a rolling upgrade.

use super::interrupted::overtake_unanswered_order;
use super::link::LinkState;
use super::rollover::{ROLLOVER, is_blocked_by, roll, sign, signer, until_keys_are_in_force};
use super::trio::{ADDED, EU, Trio, US};
use crate::common::daemon::command_of;
use crate::common::until;
use crate::released::release;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn orders_and_workflows_work_at_each_step_of_a_rolling_upgrade() {
    ["fe94a44", "c53c162f", "3c1bba51", "b5626cf3", "794716e1"]
        .into_iter()
        .for_each(upgrade_from);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn an_order_that_an_earlier_leader_has_not_answered_is_not_repeated() {
    let old = release("c53c162f");
    let mut trio = Trio::with_three_members();
    trio.start_all_by(|| command_of(&old));
    for site in &mut trio.sites[1..] {
        site.stop();
        site.start();
    }

    trio.until_in_step();
    let first = overtake_unanswered_order(&mut trio);
    assert!(first.out.contains("outcome_unknown"), "{first}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn a_site_of_an_earlier_release_blocks_a_rollover_only_while_it_is_cut_off() {
    let old = release("c53c162f");
    let mut trio = Trio::with_three_members();
    sign(&trio);
    trio.start_all();
    until_keys_are_in_force(&trio);
    trio.sites[2].stop();
    trio.links[2].set(LinkState::Cut);
    trio.sites[2].start_by(command_of(&old));
    let first = signer(&trio.sites[2]);
    roll(&trio.sites[0]);
    until("the rollover to be blocked", ROLLOVER, || {
        is_blocked_by(&trio.sites[0], "nyc1")
    });
    assert_eq!(signer(&trio.sites[0]), first);
    trio.links[2].set(LinkState::Open);
    until("the new key to sign", ROLLOVER, || {
        trio.live().all(|site| signer(site) != first)
    });
}

fn upgrade_from(commit: &str) {
    let old = release(commit);
    // Upgrading the leader first keeps an old site as the leader until the last step.
    for leader_first in [true, false] {
        let mut trio = Trio::prepare();
        trio.start_all_by(|| command_of(&old));
        exercise(&trio, 0);
        let mut waiting = vec![0, 1, 2];
        for step in 1..=3 {
            let leader = trio.leader();
            waiting.sort_by_key(|site| (Some(*site) == leader) == leader_first);
            let site = waiting.pop().unwrap();
            trio.sites[site].stop();
            trio.sites[site].start();
            if !leader_first && step == 2 {
                // A new site becomes the leader while an old one still follows.
                trio.sites[waiting[0]].stop();
                trio.until_connected();
                trio.sites[waiting[0]].start_by(command_of(&old));
            }

            trio.until_in_step();
            exercise(&trio, step);
        }

        trio.eu.set_healthy(false);
        trio.until_answer("shop", US);
        trio.until_succeeded(13);
    }
}

/// Checks that the earlier steps' changes are in force, then gives orders and runs a workflow at
/// every site.
fn exercise(trio: &Trio, step: usize) {
    let direction = |run: usize| {
        if run.is_multiple_of(2) {
            ("eu", "us", EU, US)
        } else {
            ("us", "eu", US, EU)
        }
    };
    for site in 0..3 {
        let run = step * 3 + site;
        let (from, to, before, after) = direction(run);
        trio.assert_answers(&[("shop", before)]);
        (0..run).for_each(|earlier| trio.assert_answers(&[(&format!("name-{earlier}"), ADDED)]));
        trio.add(site, &format!("name-{run}"));
        trio.order(site, "region drain eu --expires 1h");
        trio.until_answer("www", US);
        trio.order((site + 1) % 3, "region release eu");
        trio.until_answer("www", EU);
        trio.order(site, &format!("workflow run move --from {from} --to {to}"));
        trio.until_succeeded(run + 1);
        trio.until_answer("shop", after);
        assert_eq!(trio.program_runs(), run + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn a_drain_that_an_earlier_release_would_ignore_is_refused() {
    let old = release("c53c162f");
    let mut trio = Trio::running();
    trio.sites[2].stop();
    trio.sites[2].start_by(command_of(&old));
    trio.until_connected();
    for site in &trio.sites[..2] {
        let drain = site.cli(&[
            "region",
            "drain",
            "eu",
            "--service",
            "www",
            "--expires",
            "1h",
            "--reason",
            "test",
        ]);
        assert!(
            drain.code == Some(1) && drain.err.contains("nyc1"),
            "{drain}"
        );
    }
}
