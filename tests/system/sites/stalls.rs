//! A lost region starts its workflow exactly once, or the sites report why it does not start.

use std::time::Duration;

use super::trio::{EU, REACTION, SITE_LIST, TRIGGER, Trio, US, is_store_healthy, throughout};
use super::world::PATIENCE;
use crate::common::daemon::Daemon;
use crate::common::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_cloned_site_does_not_become_a_second_leader() {
    let trio = Trio::running();
    let mut clone = Daemon::prepare("trio-clone");
    trio.write_files(0, &clone);
    let store = |site: &Daemon| site.directory().join("state/pointsman.redb");
    std::fs::create_dir(clone.directory().join("state")).unwrap();

    // Paused, so that the copy is consistent, like a snapshot of the disk.
    trio.sites[0].pause();
    std::fs::copy(store(&trio.sites[0]), store(&clone)).unwrap();
    trio.sites[0].resume();

    clone.start();
    until("the clone to report its store", PATIENCE, || {
        !is_store_healthy(&clone)
    });
    trio.eu.set_healthy(false);
    trio.until_succeeded(1);
    throughout("the original to lead alone", REACTION, || {
        trio.leader() == Some(0) && !is_store_healthy(&clone) && trio.program_runs() == 1
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_the_workflow_yields_to_a_site_that_has_it() {
    let mut trio = Trio::prepare();
    trio.edit(0, TRIGGER, "");
    trio.start_all();

    trio.eu.set_healthy(false);
    trio.until_answer("shop", US);
    trio.until_connected();
    let leader = trio.leader();
    throughout("one leader and one run", REACTION, || {
        trio.leader() == leader && trio.program_runs() == 1
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_with_too_few_sites_is_blocked_and_reported() {
    const STALLED: &str = "pointsman_failover_stalled{workflow=\"move\",region=\"eu\"}";
    const BLOCKED: &str = "pointsman_trigger{workflow=\"move\",state=\"blocked\"}";
    let mut trio = Trio::prepare();
    let channel = format!(
        "channels: {{chat: {{webhook: {{url: \"{}\"}}}}}}\n",
        trio.us.url("/told")
    );
    trio.edit_all(
        SITE_LIST,
        &format!("sites: {{ams1: {{}}, fra1: {{region: eu}}, nyc1: {{region: us}}}}\n{channel}"),
    );
    trio.start_all();

    // The site in eu has no vote on eu, so only one of the two required votes is left.
    trio.sites[2].stop();
    trio.until_connected();
    assert_eq!(trio.sites[0].metric(BLOCKED), Some(0.0));
    assert_eq!(trio.sites[0].metric(STALLED), Some(0.0));
    let check = trio.sites[0].cli(&["check"]);
    assert!(
        check
            .out
            .contains("it can lose no site outside that region"),
        "{check}"
    );
    until("`workflow ready` to fail", Duration::from_secs(20), || {
        let ready = trio.sites[0].cli(&["workflow", "ready"]);
        !ready.succeeded() && ready.out.contains("the loss of eu would start nothing")
    });

    trio.eu.set_healthy(false);
    trio.until_health("eu", "unreachable");
    let earlier = trio.us.told().len();
    until("the trigger to be blocked", Duration::from_secs(20), || {
        trio.sites[0].metric(BLOCKED) == Some(1.0)
    });
    until("the stall to be reported", Duration::from_secs(20), || {
        trio.sites[0].metric(STALLED) == Some(1.0)
    });
    let list = trio.sites[0].cli(&["workflow", "list"]);
    assert!(
        list.out
            .lines()
            .any(|line| line.contains("move") && line.contains("blocked")),
        "{list}"
    );
    until(
        "the channel to be notified",
        Duration::from_secs(40),
        || {
            trio.us.told()[earlier..]
                .iter()
                .any(|message| message.to_string().contains("move"))
        },
    );
    trio.assert_answers(&[("shop", EU)]);
}
