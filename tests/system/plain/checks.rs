//! Checks of web servers.

use std::time::Duration;

use super::{assert_clean, assert_finds};
use crate::common::deployment::{Deployment, SHOP};
use crate::common::net::Host;
use crate::common::web_server::WebServer;
use crate::common::{PATIENCE, ports, until};

fn regions(check_of_eu: &str) -> String {
    format!(
        "regions:\n  eu: {{layers: {{service: [{check_of_eu}]}}}}\n  \
         us: {{layers: {{service: [http: \"http://<us>/healthz\"]}}}}\n"
    )
}

#[test]
fn a_region_behind_a_rate_limit_returns() {
    let port = ports::free();
    let mut web = WebServer::with_rate_limit(&Host::here(), port, "2r/s");
    let mut site = Deployment::new("rate-limit", &["eu", "us"]);
    let defaults =
        "defaults: {check: {interval: 1s, timeout: 900ms, rise: 3, retry_interval: 50ms}}";
    let check = format!("http: \"http://127.0.0.1:{port}/limited\"");
    site.configure(&format!("{defaults}\n{}", regions(&check)));
    site.start();
    site.daemon.until_health("eu", "healthy");

    web.kill();
    site.daemon.until_health("eu", "unreachable");
    web.start_again();
    until("eu to return", Duration::from_secs(40), || {
        site.daemon.health("eu") == "healthy"
    });
    assert!(web.error_log().contains("limiting requests"));
}

#[test]
fn the_options_of_an_http_check_work_with_nginx() {
    let [clear, proxied] = [(); 2].map(|()| ports::free());
    let more = "add_header x-client $proxy_protocol_addr; add_header x-token $http_x_token;
        location /marked { return 200 '\u{feff}{\"ok\": true}'; }";
    let _web = WebServer::start(
        &Host::here(),
        &[(clear, ""), (proxied, "proxy_protocol")],
        more,
    );
    let site = Deployment::new("http-options", &["eu", "us"]);
    site.daemon.write("token", "s3cr3t-token\r\n\r\n");

    let client = "expect: {header: 'X-Client: 127.0.0.1'}";
    let token = "headers: {x-token: {file: token}}, expect: {header: 'x-token: s3cr3t-token'}";
    for (port, path, keys, failure) in [
        (proxied, "", &*format!("proxy_protocol: v1, {client}"), None),
        (proxied, "", &format!("proxy_protocol: v2, {client}"), None),
        (proxied, "", client, Some("127.0.0.1")),
        (clear, "", client, Some("has no header `x-client`")),
        (
            clear,
            "",
            "expect: {header: 'server: apache'}",
            Some("without `apache`"),
        ),
        (clear, "", "method: HEAD, expect: {header: server}", None),
        (clear, "", "expect: {not_in_body: maintenance}", None),
        (
            clear,
            "",
            "expect: {not_in_body: {matches: 'o.'}}",
            Some("its body has"),
        ),
        (clear, "marked", "expect: {json: {/ok: true}}", None),
        (clear, "", token, None),
    ] {
        let check = format!("http: {{url: \"http://127.0.0.1:{port}/{path}\", {keys}}}");
        site.configure(&regions(&check));
        let output = site.daemon.cli(&["probe", "eu"]);
        assert_eq!(output.succeeded(), failure.is_none(), "{keys}: {output}");
        assert!(
            output.out.contains(failure.unwrap_or("status 200")),
            "{keys}: {output}"
        );
    }

    let both = "http: {url: 'https://eu.example.com/', ca: ca.pem, insecure_skip_verify: true}";
    assert_finds(&site, &regions(both), "`ca` has no effect");
}

#[test]
fn a_check_of_the_steered_name_is_a_warning() {
    let site = Deployment::new("steered-name", &["eu", "us"]);
    for check in [
        format!("http: \"https://{SHOP}/\""),
        format!("tcp: \"{SHOP}:443\""),
    ] {
        assert_finds(&site, &regions(&check), "which Pointsman steers");
    }

    let pinned = format!("http: {{url: \"https://{SHOP}/\", connect: \"<eu>\"}}");
    assert_clean(&site, &regions(&pinned));
}

#[test]
fn a_maintenance_page_is_the_last_resort_without_a_warning() {
    let configuration = |order: &str| {
        format!(
            "regions: {{eu: {{layers: {{service: [http: \"http://<eu>/healthz\"]}}}}, sorry: {{}}}}\n\
             services: {{shop: {{names: [{SHOP}], policy: {{failover: [{order}]}}, \
             answers: {{eu: 192.0.2.1, sorry: 192.0.2.9}}}}}}\n"
        )
    };
    let mut site = Deployment::new("maintenance-page", &["eu"]);
    assert_finds(&site, &configuration("sorry, eu"), "`sorry` has no checks");
    assert_clean(&site, &configuration("eu, sorry"));

    site.start();
    site.daemon.until_health("eu", "healthy");
    let status = site.daemon.cli(&["status", "--problems"]);
    assert!(
        status.succeeded() && !status.out.contains("sorry"),
        "{status}"
    );

    site.target("eu").set_healthy(false);
    until("the page to be answered", PATIENCE, || {
        site.daemon.addresses(SHOP) == ["192.0.2.9"]
    });
    let status = site.daemon.cli(&["status"]);
    assert!(status.out.contains("get no working region"), "{status}");
}
