//! Operators' orders while sites are isolated, have wrong clocks, or have different configurations.

use std::time::Duration;

use super::link::LinkState;
use super::trio::{EU, NAMES, REACTION, TRIGGER, Trio, US, answer, leader_at, throughout, try_add};
use super::world::{LEASE, PATIENCE};
use crate::common::daemon::{CommandOutput, at_time, tested};
use crate::common::until;
use crate::history::{ASKING_WORKFLOW, history, owners, run_and_approve};

/// The sites at which a reply says that the order is in force, and the sites that it names as
/// exceptions.
#[track_caller]
fn sites_named(reply: &CommandOutput) -> (Vec<&'static str>, Vec<&'static str>) {
    let (_, rest) = reply
        .out
        .split_once("in force at ")
        .unwrap_or_else(|| panic!("{reply}"));
    let (in_force, exceptions) = rest.split_once(';').unwrap_or((rest, ""));
    let named = |text: &str| {
        NAMES
            .into_iter()
            .filter(|name| text.contains(name))
            .collect()
    };
    (named(in_force), named(exceptions))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_later_of_two_isolated_orders_wins() {
    let trio = Trio::running();
    trio.links.iter().for_each(|link| link.set(LinkState::Cut));
    trio.until_alone();
    trio.order(0, "dial shop eu=100");

    // The orders must be further apart than the uncertainty of the sites' clocks.
    std::thread::sleep(Duration::from_secs(3));
    trio.order(2, "dial shop us=100");

    // The older order reaches the store first.
    trio.links[0].set(LinkState::Open);
    until("the first site to write again", PATIENCE, || {
        try_add(&trio.sites[0], "back").is_empty()
    });
    trio.links.iter().for_each(|link| link.set(LinkState::Open));
    trio.until_in_step();
    trio.until_answer("shop", US);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_order_is_in_force_at_all_sites() {
    let trio = Trio::running();
    for _ in 0..3 {
        let reply = trio.order(0, "dial shop us=100");
        assert_eq!(sites_named(&reply), (NAMES.to_vec(), vec![]), "{reply}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_fast_clock_does_not_end_a_drain() {
    let mut trio = Trio::prepare();
    let in_two_hours = pointsman_io::Clock.now().wall + Duration::from_secs(7200);
    let fast = at_time(&tested(), in_two_hours);
    trio.sites[0].start();
    trio.until_connected();
    trio.sites[1].start_by(fast);
    trio.until_connected();
    trio.order(0, "region drain eu --expires 1h");
    trio.until_answer("www", US);

    trio.sites[0].stop();
    until("the fast site to lead", PATIENCE, || {
        trio.leader() == Some(1)
    });
    throughout("eu to stay drained", REACTION, || {
        trio.all_answer("www", US)
    });
    trio.sites[0].start();
    trio.until_connected();
    trio.assert_answers(&[("www", US)]);
    until("status to report the skew", PATIENCE, || {
        trio.live()
            .all(|site| site.cli(&["status"]).out.contains("clock"))
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_that_lacks_the_region_keeps_its_last_dial() {
    const AP: &str = "192.0.2.3";
    let mut trio = Trio::prepare();
    let region = format!(
        "  ap: {{layers: {{service: [{{http: {{url: \"{}\"}}}}]}}}}\n",
        trio.us.url("/healthz")
    );
    for site in 0..2 {
        trio.edit(site, "services:\n", &format!("{region}services:\n"));
        trio.edit(
            site,
            "[eu, us]}, answers: {",
            &format!("[eu, us, ap]}}, answers: {{ap: {{a: [{AP}]}}, "),
        );
        trio.edit(site, TRIGGER, "");
    }

    trio.edit(2, TRIGGER, "");
    trio.start_all();
    until("ap to be healthy", PATIENCE, || {
        trio.sites[0].health("ap") == "healthy"
    });
    trio.order(0, "dial shop us=100");
    trio.until_answer("shop", US);

    let reply = trio.order(0, "dial shop ap=100");
    trio.until_in_step();
    assert_eq!(
        trio.sites.each_ref().map(|site| answer(site, "shop")),
        [AP, AP, US]
    );
    assert_eq!(
        sites_named(&reply),
        (NAMES[..2].to_vec(), vec![NAMES[2]]),
        "{reply}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_service_keeps_its_dial() {
    let mut trio = Trio::prepare();
    trio.edit_all(TRIGGER, "");
    trio.start_all();
    trio.order(0, "dial shop us=100");
    let keeps_the_dial = |trio: &Trio| {
        trio.assert_answers(&[("shop", US)]);
        trio.until_in_step();
        trio.assert_answers(&[("shop", US)]);
    };

    // The leader gets the new name by a reload, and the second site by a restart. The third keeps
    // the old name.
    (0..2).for_each(|site| trio.edit(site, "  shop: ", "  store: "));
    let reloaded = trio.sites[0].cli(&["reload"]);
    assert!(reloaded.succeeded(), "{reloaded}");
    keeps_the_dial(&trio);
    trio.sites[1].stop();
    trio.sites[1].start();
    keeps_the_dial(&trio);

    // The site with the old name leads, and the others return.
    trio.sites[..2].iter_mut().for_each(|site| site.stop());
    until("the third site to lead", PATIENCE, || {
        leader_at(&trio.sites[2]) == Some(2)
    });
    trio.sites[..2].iter_mut().for_each(|site| site.start());
    keeps_the_dial(&trio);
    throughout("the dial to stay", LEASE, || trio.all_answer("shop", US));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_order_does_not_override_a_workflows_dial() {
    let trio = Trio::running();
    trio.links[2].set(LinkState::Cut);
    until("the third site to be alone", PATIENCE, || {
        leader_at(&trio.sites[2]).is_none()
    });
    trio.order(0, "workflow run move --from eu --to us");
    until("the workflow to dial", PATIENCE, || {
        answer(&trio.sites[0], "shop") == US
    });

    // This order is the later one by a clear margin.
    std::thread::sleep(Duration::from_secs(2));
    trio.order(2, "dial shop eu=100");
    trio.links[2].set(LinkState::Open);
    until("the order to be reported as dropped", PATIENCE, || {
        trio.sites[2].log().contains("site.order_dropped")
    });
    trio.until_in_step();
    trio.assert_answers(&[("shop", US)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_site_has_the_history_of_orders_and_executions() {
    let mut trio = Trio::prepare();
    trio.sites
        .iter()
        .for_each(|site| site.write("move.yaml", ASKING_WORKFLOW));
    trio.start_all();
    for (site, command) in [
        (1, "region drain eu --expires 1h --owner ada"),
        (2, "region release eu --owner bob"),
        (0, "dial www us=100 --owner cid"),
        (1, "dial www --release --owner ada"),
        (2, "automation off --expires 1h --owner bob"),
        (0, "automation on --owner cid"),
    ] {
        trio.order(site, command);
    }

    run_and_approve(&trio.sites[1]);
    trio.until_succeeded(1);
    trio.sites[2].stop();
    trio.sites[2].start();
    for site in &trio.sites {
        let orders = owners(&history(site, "--kind order"));
        assert_eq!(orders[..6], ["ada test", "bob test", "cid test"].repeat(2));
        assert_eq!((&*orders[6], orders.len()), ("eve agreed", 8), "{orders:?}");
        let executions = history(site, "--kind execution --service shop");
        assert_eq!(
            (executions.entries.len(), owners(&executions)),
            (2, vec!["dan moving".to_owned()])
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_lets_a_changed_policy_move_a_service() {
    let mut trio = Trio::running();
    trio.until_in_step();
    let leader = trio.leader().unwrap();
    let [reloaded, restarted] = [1, 2].map(|nth| (leader + nth) % 3);
    trio.edit_all("[eu, us]", "[us, eu]");
    assert!(trio.sites[reloaded].cli(&["reload"]).succeeded());
    trio.sites[restarted].stop();
    trio.sites[restarted].start();
    trio.until_health("us", "healthy");
    trio.assert_answers(&[("shop", EU)]);
    assert!(trio.sites[leader].cli(&["reload"]).succeeded());
    trio.until_answer("shop", US);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_drain_of_one_service_reaches_all_sites_from_an_isolated_one() {
    let trio = Trio::running();
    let switched = trio.sites[0].cli(&[
        "region",
        "drain",
        "eu",
        "--service",
        "shop",
        "--expires",
        "1h",
        "--reason",
        "test",
    ]);
    assert_eq!(switched.code, Some(1));
    trio.links[2].set(LinkState::Cut);
    until("the site to be alone", PATIENCE, || {
        leader_at(&trio.sites[2]).is_none()
    });
    trio.order(2, "region drain eu --service www --expires 1h");
    trio.links[2].set(LinkState::Open);
    trio.until_answer("www", US);
    trio.until_in_step();
    trio.order(1, "region release eu --service www");
    trio.until_answer("www", EU);
}
