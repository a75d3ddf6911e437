//! A site answers only what it knows.

use pointsman_wire::{Rcode, RecordType};

use super::link::LinkState;
use super::trio::{ADDED, EU, Trio, US, ZONE, answer, serial};
use super::world::PATIENCE;
use crate::common::daemon::{Daemon, binary};
use crate::common::{ports, until};
use crate::dnssec::resolvers::resolve;
use crate::serving::{agent_check, get};

pub fn lose_disk(site: &mut Daemon) {
    site.kill();
    std::fs::remove_dir_all(site.directory().join("state")).unwrap();
}

/// Starts a site that will not become ready.
pub fn start_unready(site: &mut Daemon) {
    site.launch(binary());
    until(
        "the site to serve without the shared state",
        PATIENCE,
        || !site.event("site.state_missing").is_null(),
    );
}

pub fn fails(site: &Daemon, name: &str) -> bool {
    resolve(site.dns(), &format!("{name}.{ZONE}"), RecordType::A).rcode() == Rcode::SERVFAIL
}

/// The condition of a site, which its status, its metrics and `/readyz` must agree on.
fn condition(site: &Daemon) -> &'static str {
    let condition = site.status().shared_state.unwrap().as_str();
    assert_eq!(
        site.metric(&format!(
            "pointsman_shared_state{{condition=\"{condition}\"}}"
        )),
        Some(1.0)
    );
    assert_eq!(
        site.request("GET", "/readyz", "").unwrap().0 == 503,
        condition == "none"
    );
    condition
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_site_denies_no_update_and_recovers_with_its_link() {
    let mut trio = Trio::with_three_members();
    trio.start_all();
    trio.add(0, "host");
    trio.order(0, "dial shop us=1");
    lose_disk(&mut trio.sites[2]);
    trio.links[2].set(LinkState::Cut);
    start_unready(&mut trio.sites[2]);

    // The state directory is no longer new at the second start.
    trio.sites[2].stop();
    start_unready(&mut trio.sites[2]);
    let site = &trio.sites[2];
    assert!(fails(site, "host") && fails(site, "shop"));
    assert_eq!(condition(site), "none");
    let advice = site.get("/v1/anycast");
    assert_eq!(
        [&advice["state"], &advice["cause"]],
        ["last_resort", "no_shared_state"]
    );
    assert!(site.cli(&["status"]).out.contains("store start-empty"));
    assert!(!site.cli(&["zone", "export", ZONE]).succeeded());
    assert!(!site.cli(&["backup", "-"]).succeeded());
    trio.links[2].set(LinkState::Open);
    until("the site to answer", PATIENCE, || !fails(site, "host"));
    trio.assert_answers(&[("host", ADDED), ("shop", US)]);
    assert_eq!(
        (condition(site), serial(site)),
        ("current", serial(&trio.sites[0]))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_site_follows_health_and_guesses_a_dial_only_by_order() {
    let mut trio = Trio::prepare();
    trio.edit_all(", updates: {allow: [{key: transfer-key}]}", "");
    trio.start_all();
    trio.order(0, "dial shop us=1");
    lose_disk(&mut trio.sites[2]);
    trio.links[2].set(LinkState::Cut);
    start_unready(&mut trio.sites[2]);
    assert!(trio.sites[2].cli(&["reload"]).succeeded());
    assert!(fails(&trio.sites[2], "shop"));
    assert_eq!(answer(&trio.sites[2], "www"), EU);
    trio.order(2, "store start-empty");
    trio.sites[2].kill();
    trio.sites[2].start();
    assert_eq!(
        (
            condition(&trio.sites[2]),
            answer(&trio.sites[2], "shop").as_str()
        ),
        ("older", EU)
    );
    assert!(
        trio.sites[2]
            .get("/v1/history")
            .to_string()
            .contains("waiver")
    );
    trio.links[2].set(LinkState::Open);
    trio.until_answer("shop", US);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_never_lowers_the_serial() {
    let mut trio = Trio::prepare();
    let counted = "serial: increment, transfer: {allow: [{prefix: 127.0.0.0/8}], dynamic_names: \
                   current_answer}";
    trio.edit_all("updates: {allow: [{key: transfer-key}]}", counted);
    trio.start_all();
    let first = serial(&trio.sites[2]);
    trio.order(0, "dial shop us=1");
    until("the next serial", PATIENCE, || {
        serial(&trio.sites[2]) > first
    });
    let published = serial(&trio.sites[2]);
    trio.sites[2].stop();
    trio.links[2].set(LinkState::Cut);

    // Its records now differ from those that the sites have counted.
    trio.edit(2, US, ADDED);
    trio.sites[2].start();
    assert!(serial(&trio.sites[2]) >= published);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_site_tells_pollers_nothing_about_a_switched_service() {
    let mut trio = Trio::prepare();
    let [http, agent] =
        [(); 2].map(|()| std::net::SocketAddr::from(([127, 0, 0, 1], ports::free())));
    (0..3).for_each(|site| trio.edit(site, "policy:", "publish: both, policy:"));
    trio.edit(
        2,
        "listen: {",
        &format!("listen: {{serving: '{http}', agent_check: '{agent}', "),
    );
    trio.start_all();
    trio.order(0, "dial shop us=1");
    lose_disk(&mut trio.sites[2]);
    trio.links[2].set(LinkState::Cut);
    start_unready(&mut trio.sites[2]);
    let ask = |question: &str| {
        let (status, body) = get(http, &format!("/v1/serving/{question}"));
        format!(
            "{status} {} {}",
            body["shared_state"].as_str().unwrap(),
            agent_check(agent, question)
        )
    };

    assert_eq!(
        ["shop/eu", "shop/us", "www/eu"].map(ask),
        ["503 none ", "503 none ", "200 none up ready 100%"]
    );
    for (link, expected) in [
        (LinkState::Open, "200 current up ready 100%"),
        (LinkState::Cut, "200 older up ready 100%"),
    ] {
        trio.links[2].set(link);
        until(expected, PATIENCE, || ask("shop/us") == expected);
    }
}
