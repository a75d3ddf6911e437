//! What the listeners answer.

use serde_json::json;

use super::*;
use crate::common::net::Host;
use crate::common::web_server::WebServer;
use crate::common::{ports, until};

#[test]
fn answers_follow_orders_health_and_all_down() {
    let strict = service(
        "strict",
        &format!("publish: both, all_down: servfail, {FAILOVER}"),
    );
    let site = running(
        &(strict
            + &service(
                "db",
                &format!("publish: both, switched_by: workflow, {FAILOVER}"),
            )),
    );
    assert_eq!(both(&site, "shop"), [SERVING, IDLE]);
    assert_eq!(both(&site, "db"), [SERVING, DOWN]);

    // No DNS answer changes when a standby fails.
    site.fail("us-east");
    assert_eq!(both(&site, "shop"), [SERVING, DOWN]);
    site.fail("eu-west");
    assert_eq!(both(&site, "shop"), [SERVING, SERVING]);
    assert_eq!(
        get(site.address("serving"), "/v1/serving/shop/us-east").1["all_down"],
        true
    );
    assert_eq!(both(&site, "strict"), [DOWN, DOWN]);
    site.recover("us-east");
    assert_eq!(both(&site, "shop"), [DOWN, SERVING]);
    assert_eq!(both(&site, "db"), [SERVING, DOWN]);
    site.recover("eu-west");
    site.daemon
        .order(&["dial", "shop", "eu-west=999", "us-east=1"]);
    assert_eq!(both(&site, "shop"), [SERVING, "200 up ready 1%"]);
    assert_eq!(
        get(site.address("serving"), "/v1/serving/shop/us-east").1["share"],
        0.001
    );
}

#[test]
fn a_policy_by_client_is_answered_for_one_client_or_for_any() {
    let policy = "policy: {geo: {rules: [{networks: [office], to: us-east}], default: eu-west}}";
    let mut site = prepare(
        &(service("geo", &format!("publish: both, {policy}")) + "geo: {networks: [networks.txt]}"),
    );
    site.write("networks.txt", "10.0.0.0/8 office\nfd00::/8 office\n");
    site.start();
    assert_eq!(both(&site, "geo"), [SERVING, SERVING]);
    for (client, expected) in [
        ("10.1.1.1", SERVING),
        ("fd00%3A%3A1", SERVING),
        ("11.1.1.1", IDLE),
        ("x", "400"),
    ] {
        assert_eq!(
            ask(&site, &format!("geo/us-east?client={client}")),
            expected,
            "{client}"
        );
    }
}

#[test]
fn only_published_services_are_revealed() {
    let site = running(&service("secret", FAILOVER));
    let listener = site.address("serving");
    assert_eq!(ask(&site, "secret/eu-west"), "404");
    assert_eq!(
        get(listener, "/v1/serving/secret/eu-west"),
        get(listener, "/v1/serving/absent/eu-west")
    );
    let counted =
        "pointsman_serving_questions_total{listener=\"agent_check\",result=\"not_found\"}";
    assert_eq!(site.daemon.metric(counted), Some(1.0));
    let regions = json!({
        "eu-west": {"state": "serving", "share": 1.0, "addresses": ["192.0.2.1"]},
        "us-east": {"state": "idle", "share": 0.0, "addresses": []},
    });
    assert_eq!(
        get(listener, "/v1/serving").1["services"],
        json!({"shop": {"regions": regions}})
    );
    for path in ["/", "/v1/status", "/metrics"] {
        assert_eq!(get(listener, path).0, 404, "{path}");
    }

    // Health checkers differ in their method, and some send no `Host`.
    for (method, status) in [("HEAD", "200"), ("OPTIONS", "200"), ("POST", "405")] {
        let response = exchange(
            listener,
            &format!("{method} /v1/serving/shop/eu-west HTTP/1.0\r\n\r\n"),
        );
        assert!(
            response.split(' ').nth(1) == Some(status) && response.contains("no-store"),
            "{response}"
        );
    }
}

#[test]
fn each_address_of_a_pool_has_a_state() {
    let port = ports::free();
    let servers = (1..=4).map(|last| WebServer::start(&Host::loopback(last), &[(port, "")], ""));
    let mut servers = servers.collect::<Vec<_>>();
    let site = running(&format!(
        "  web: {{names: [web.example.org], publish: serving, {FAILOVER}, answers: {{eu-west: {{pool: web}}, us-east: 127.0.0.9}}}}
pools: {{web: {{addresses: [127.0.0.1, 127.0.0.2, 127.0.0.3, 127.0.0.4], at_least: 1, check: {{tcp: '${{address}}:{port}'}}}}}}"
    ));
    let of = |last: u8| ask(&site, &format!("web/eu-west/127.0.0.{last}"));
    until("all addresses to serve", PATIENCE, || {
        of(1) == "200 up ready 25%"
    });
    site.daemon
        .order(&["address", "drain", "127.0.0.2", "--expires", "1h"]);
    servers[2].kill();
    until("the address to fail", PATIENCE, || of(3) == DOWN);
    assert_eq!(
        [1, 2, 5].map(of),
        ["200 up ready 50%", IDLE, "404 down ready 0%"]
    );
    let (_, all) = get(site.address("serving"), "/v1/serving");
    assert_eq!(
        all["services"]["web"]["regions"]["eu-west"]["addresses"],
        json!(["127.0.0.1", "127.0.0.4"])
    );
    servers[1].kill();
    until("the drained address to fail", PATIENCE, || {
        site.daemon.log().contains("127.0.0.2 has failed")
    });
    assert_eq!(of(2), IDLE);
    site.daemon.order(&["address", "release", "127.0.0.2"]);
    assert_eq!(of(2), DOWN);
}

#[test]
fn oversized_and_unfinished_requests_are_refused_and_keep_nobody_out() {
    let site = running("");
    let [http, agent] = ["serving", "agent"].map(|name| site.address(name));
    let _silent: Vec<_> = (0..400)
        .flat_map(|_| [http, agent])
        .map(|it| TcpStream::connect(it).unwrap())
        .collect();
    assert_eq!(
        (ask(&site, "shop/eu-west").as_str(), site.answer()),
        (SERVING, "eu-west")
    );
    let start = "GET /v1/serving/shop/eu-west HTTP/1.1\r\nx: x";
    let padding = " ".repeat(40_000);
    for request in [format!("{start}{padding}\r\n\r\n"), start.to_owned()] {
        assert!(!exchange(http, &request).contains("200 OK"));
    }

    for line in [
        format!("shop/eu-west{padding}\n"),
        "shop/eu-west".to_owned(),
    ] {
        assert!(!exchange(agent, &line).contains('%'));
    }
}

#[test]
fn the_weights_of_many_addresses_add_up_to_the_dial() {
    let [eu, us] =
        [1, 2].map(|net| Vec::from_iter((1..=20).map(|last| format!("10.0.{net}.{last}"))));
    let site = running(&format!(
        "  web: {{names: [web.example.org], publish: serving, {FAILOVER}, answers: {{eu-west: {{a: \
         {eu:?}}}, us-east: {{a: {us:?}}}}}}}"
    ));
    let weight = |region: &str, addresses: &[String]| -> f64 {
        let replies = addresses
            .iter()
            .map(|it| agent_check(site.address("agent"), &format!("web/{region}/{it}")));
        replies
            .map(|it| {
                it.trim_start_matches("up ready ")
                    .trim_end_matches('%')
                    .parse::<f64>()
                    .unwrap()
            })
            .sum()
    };

    for share in [1, 5, 25, 50, 99] {
        site.daemon.order(&[
            "dial",
            "web",
            &format!("eu-west={}", 100 - share),
            &format!("us-east={share}"),
        ]);
        let west = weight("eu-west", &eu);
        let east = weight("us-east", &us);
        assert!(
            (100.0 * east / (west + east) - f64::from(share)).abs() < 0.5,
            "{share}: {west} and {east}"
        );
    }
}
