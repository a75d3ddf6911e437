//! Addresses and regions that the configuration takes out of service.

use super::assert_finds;
use crate::common::deployment::{Deployment, SHOP};
use crate::common::{PATIENCE, until};

const CART: &str = "cart.gtm.example.com";

/// The arguments are the entries of `disabled`. A workflow switches `cart`.
fn configuration(of_pool: &str, of_shop: &str, of_cart: &str) -> String {
    format!(
        "reload_guard: {{enforce: true}}
pools:
  web:
    addresses: [192.0.2.11, 192.0.2.12]
    disabled: [{of_pool}]
    check: {{http: {{url: \"http://<eu>/healthz\", connect: \"<eu>\", headers: {{x-for: '${{address}}'}}}}}}
services:
  shop:
    names: [{SHOP}]
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{pool: web}}, us: 192.0.2.2}}
    failback: manual
    disabled: [{of_shop}]
  cart:
    names: [{CART}]
    policy: {{failover: [eu, us]}}
    answers: {{eu: 192.0.2.3, us: 192.0.2.4}}
    switched_by: workflow
    disabled: [{of_cart}]
"
    )
}

fn start() -> Deployment {
    let mut site = Deployment::new("disabled", &["eu", "us"]);
    site.configure(&configuration("", "", ""));
    site.start();
    until_answer(&site, &["192.0.2.11", "192.0.2.12"]);
    site.daemon.until_health("us", "healthy");
    site
}

#[track_caller]
fn until_answer(site: &Deployment, addresses: &[&str]) {
    until(&format!("{addresses:?}"), PATIENCE, || {
        site.daemon.addresses(SHOP) == addresses
    });
}

#[test]
fn they_are_out_for_as_long_as_the_file_says_so() {
    let mut site = start();
    let reload = |site: &Deployment, of_pool, of_shop| {
        site.configure(&configuration(of_pool, of_shop, ""));
        site.daemon.run(&["reload"]);
    };

    reload(&site, "192.0.2.11", "");
    until_answer(&site, &["192.0.2.12"]);
    site.daemon.stop();
    site.start();
    until_answer(&site, &["192.0.2.12"]);
    let status = site.daemon.run(&["status"]);
    assert!(
        status.out.contains("`disabled` in the configuration"),
        "{status}"
    );

    // An order neither overrules the file, nor takes the address that is left.
    let drain = [
        "address",
        "drain",
        "192.0.2.12",
        "--expires",
        "1h",
        "--reason",
        "test",
    ];
    assert!(!site.daemon.cli(&drain).succeeded());
    reload(&site, "", "eu");
    site.daemon
        .order(&["region", "force", "eu", "--expires", "1h"]);
    until_answer(&site, &["192.0.2.2"]);
    assert_eq!(site.daemon.addresses(CART), ["192.0.2.3"]);
    site.daemon.order(&["region", "release", "eu"]);
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.2"]);

    // The region has not failed, so it does not wait for a manual failback.
    reload(&site, "", "");
    until_answer(&site, &["192.0.2.11", "192.0.2.12"]);
}

#[test]
fn the_reload_guard_keeps_what_clients_need() {
    let site = start();
    site.daemon.order(&["dial", "cart", "us=100"]);
    for (changed, objection) in [
        (configuration("", "eu, us", ""), "the last region of shop"),
        (
            configuration("192.0.2.11, 192.0.2.12", "", ""),
            "address of the pool web",
        ),
        (configuration("", "", "us"), "us, to which cart is dialled"),
    ] {
        site.configure(&changed);
        let output = site.daemon.cli(&["reload"]);
        assert!(
            !output.succeeded() && output.to_string().contains(objection),
            "{output}"
        );
    }

    site.configure(&configuration("", "", "eu"));
    site.daemon.run(&["reload"]);
    let output = site
        .daemon
        .cli(&["dial", "cart", "eu=100", "--reason", "test"]);
    assert!(
        !output.succeeded() && output.err.contains("`disabled`"),
        "{output}"
    );
    assert_eq!(site.daemon.addresses(CART), ["192.0.2.4"]);
}

#[test]
fn only_members_can_be_disabled() {
    let site = Deployment::new("disabled-typo", &["eu", "us"]);
    assert_finds(
        &site,
        &configuration("192.0.2.13", "", ""),
        "not an address of the pool",
    );
    assert_finds(&site, &configuration("", "ap", ""), "the policy has eu, us");
}

#[test]
fn status_names_a_disabled_region_that_would_end_an_outage() {
    let site = start();
    site.configure(&configuration("", "eu", ""));
    site.daemon.run(&["reload"]);
    let status = site.daemon.cli(&["status"]);
    assert!(status.out.contains("; eu is disabled"), "{status}");

    site.target("us").set_healthy(false);
    until("the choice to enable eu", PATIENCE, || {
        let status = site.daemon.cli(&["status"]);
        status.out.contains("Remove it from `disabled` of shop")
    });
}
