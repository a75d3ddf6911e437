//! Starts, upgrades and reloads.

use super::changes::Stream;
use super::*;
use crate::common::attempts::{during, failures};
use crate::common::daemon::binary;
use crate::common::until;

#[test]
fn a_service_needs_neither_a_zone_nor_a_dns_listener() {
    let mut site = prepare("");
    let listen = LISTEN.replace("'<dns>'", "");
    site.configure(&format!(
        "{listen}zones: []\nservices:{}\n",
        site.shop_with(&["publish: serving"])
    ));
    site.daemon.run(&["check"]);
    site.start();
    site.daemon.order(&DRAIN);
    assert_eq!(both(&site, "shop"), [IDLE, SERVING]);
    for command in [&["explain", "shop"][..], &["reload"], &["diff"]] {
        site.daemon.run(command);
    }

    site.daemon.kill();
    site.start();
    assert_eq!(both(&site, "shop"), [IDLE, SERVING]);

    // This takes longer than the interval at which the daemon checks its threads.
    site.fail("us-east");
    site.recover("us-east");
    assert_eq!(site.daemon.request("GET", "/readyz", "").unwrap().0, 200);
}

#[test]
fn nothing_is_claimed_before_the_first_checks() {
    let mut site = prepare("dns: {open_after: 1m}");
    site.daemon.edit(
        "interval: 500ms, timeout: 450ms",
        "interval: 60s, timeout: 50s",
    );
    site.target("eu-west").freeze();
    site.daemon.launch(binary());
    until("the listeners", PATIENCE, || {
        TcpStream::connect(site.address("agent")).is_ok()
    });
    assert_eq!(both(&site, "shop"), ["503", "503"]);
    assert_eq!(get(site.address("serving"), "/v1/serving").0, 503);
}

#[test]
fn an_upgrade_fails_no_poll_and_ends_the_streams() {
    let mut site = prepare("");
    site.start_for_upgrades(binary());
    site.daemon.order(&DRAIN);
    let mut stream = Stream::open(&site, "").unwrap();
    stream.event().unwrap();
    let poll = || {
        Some(ask(&site, "shop/us-east"))
            .filter(|it| it == SERVING)
            .ok_or("it does not serve".to_owned())
    };
    let polls = during(4, poll, || {
        (0..2).for_each(|_| drop(site.daemon.run(&["upgrade"])));
    });
    assert_eq!(failures(&polls), [""; 0]);
    assert!(stream.event().is_none());
    site.daemon.order(&["region", "release", "eu-west"]);
    assert_eq!(both(&site, "shop"), [SERVING, IDLE]);
}

#[test]
fn a_reload_cannot_take_a_service_away_unnoticed() {
    let site = running("reload_guard: {enforce: true}");
    for (from, to, named) in [
        ("publish: both", "publish: dns", "--accept"),
        ("  shop:", "  store:", "--accept"),
        ("publish: both", "publish: serving", "publish: both"),
        (
            "shop.gtm.example.com",
            "shop.example.org",
            "publish: serving",
        ),
    ] {
        site.daemon.edit(from, to);
        let reload = site.daemon.cli(&["reload"]);
        assert!(
            !reload.succeeded() && reload.to_string().contains(named),
            "{to}: {reload}"
        );
        assert_eq!(both(&site, "shop"), [SERVING, IDLE]);
        site.daemon.edit(to, from);
    }

    // A proxy must leave a region that the service no longer has.
    site.daemon.edit("[eu-west, us-east]", "[us-east]");
    site.daemon.edit("eu-west: 192.0.2.1, ", "");
    assert!(
        site.daemon
            .cli(&["reload"])
            .to_string()
            .contains("--accept"),
        "it still has clients"
    );
    site.daemon
        .order(&["region", "drain", "eu-west", "--expires", "1h"]);
    site.daemon.run(&["reload"]);
    until("the new policy", PATIENCE, || {
        both(&site, "shop") == ["404 down ready 0%", SERVING]
    });
}
