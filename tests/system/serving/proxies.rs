//! The recipes for HAProxy and nginx.

use std::thread::sleep;
use std::time::Duration;

use super::*;
use crate::common::attempts::{during, failures};
use crate::common::net::Host;
use crate::common::proxies::Proxy;
use crate::common::web_server::WebServer;
use crate::common::{ports, until};

/// A site whose regions have web servers on one port. They return `eu` and `us`, and are not what
/// the site checks.
fn with_servers() -> (Deployment, [WebServer; 2], [SocketAddr; 2]) {
    let port = ports::free();
    let server = |last, name: &str| {
        WebServer::start(
            &Host::loopback(last),
            &[(port, "")],
            &format!("location /who {{ return 200 {name}; }}"),
        )
    };

    let servers = [server(1, "eu"), server(2, "us")];
    let mut site = prepare("");
    site.daemon.edit("192.0.2.", "127.0.0.");
    site.daemon
        .edit("publish: both", "publish: both\n    ttl: 1h");
    site.start();
    (
        site,
        servers,
        [1, 2].map(|last| ([127, 0, 0, last], port).into()),
    )
}

#[track_caller]
fn until_only(proxy: &Proxy, region: &str) {
    until(&format!("all requests to reach {region}"), PATIENCE, || {
        (0..10).all(|_| proxy.get("/who").as_deref() == Some(region))
    });
}

#[track_caller]
fn until_weights(proxy: &Proxy, weights: [&str; 2]) {
    until(&format!("the weights {weights:?}"), PATIENCE, || {
        ["eu-west", "us-east"].map(|server| proxy.stat(server, "weight")) == weights
    });
}

/// Whether a connection that stays open still leads to `eu`.
fn reaches_eu(connection: &mut TcpStream) -> bool {
    let mut response = [0; 1024];
    let _ = connection.write_all(b"GET /who HTTP/1.1\r\nhost: shop\r\n\r\n");
    connection
        .read(&mut response)
        .is_ok_and(|length| response[..length].ends_with(b"eu"))
}

#[test]
fn haproxy_follows_dials_without_an_error_and_outlives_the_daemon() {
    let (mut site, mut servers, addresses) = with_servers();
    let proxy = Proxy::with_agent_check(site.address("agent"), addresses, |it| it);
    until_weights(&proxy, ["100", "0"]);
    let requests = during(
        4,
        || proxy.get("/who").ok_or("failed".to_owned()),
        || {
            for [eu, us] in [["0", "100"], ["100", "0"]]
                .repeat(3)
                .into_iter()
                .chain([["70", "30"]])
            {
                site.daemon.order(&[
                    "dial",
                    "shop",
                    &format!("eu-west={eu}"),
                    &format!("us-east={us}"),
                ]);
                until_weights(&proxy, [eu, us]);
            }
        },
    );
    assert_eq!(failures(&requests), [""; 0]);
    let in_us = (0..200)
        .map(|_| proxy.get("/who").unwrap())
        .filter(|region| region == "us")
        .count();
    assert!((45..=75).contains(&in_us), "{in_us}");
    site.daemon.order(&DRAIN);
    until_weights(&proxy, ["0", "100"]);

    // Neither a reply without a state nor a dead daemon undoes the drain.
    let keeps_its_state = || {
        sleep(Duration::from_secs(1));
        assert!(
            proxy.stat("eu-west", "status").starts_with("DRAIN")
                && proxy.stat("us-east", "status") == "UP"
        );
        until_only(&proxy, "us");
    };

    site.daemon.edit("publish: both", "publish: dns");
    site.daemon.run(&["reload"]);
    keeps_its_state();
    site.daemon.kill();
    keeps_its_state();
    servers[1].kill();
    until_only(&proxy, "eu");
}

#[test]
fn haproxy_keeps_connections_in_a_drain_and_closes_them_in_a_failure() {
    let (site, mut servers, addresses) = with_servers();

    // The manual offers `shutdown-sessions` for long connections.
    let tcp = |text: String| {
        let text = text.replace(
            "weight 100 check",
            "weight 100 check on-marked-down shutdown-sessions",
        );
        text.replace("mode http", "mode tcp")
    };

    let proxy = Proxy::with_agent_check(site.address("agent"), addresses, tcp);
    until_weights(&proxy, ["100", "0"]);
    let mut connection = TcpStream::connect(proxy.address).unwrap();
    assert!(reaches_eu(&mut connection));
    site.daemon.order(&DRAIN);
    until_only(&proxy, "us");
    assert!(reaches_eu(&mut connection));
    site.fail("eu-west");
    until("HAProxy to mark the server", PATIENCE, || {
        proxy.stat("eu-west", "status").starts_with("DOWN")
    });
    assert!(!reaches_eu(&mut connection));
    site.recover("eu-west");
    site.daemon.order(&["region", "release", "eu-west"]);
    until("the server to return", PATIENCE, || {
        proxy.stat("eu-west", "status") == "UP"
    });
    until_only(&proxy, "eu");

    // An agent's `up` must not overrule HAProxy's own check.
    servers[0].kill();
    until_only(&proxy, "us");
}

fn resolving_proxies_follow(outage: Duration) {
    let (mut site, _servers, [address, _]) = with_servers();
    let dns = site.address("dns");
    let port = address.port();
    let proxies = [
        Proxy::with_resolvers(dns, port, |it| it),
        Proxy::nginx(dns, port),
    ];
    let [haproxy, nginx] = &proxies;
    let until_both = |region| {
        [haproxy, nginx]
            .into_iter()
            .for_each(|proxy| until_only(proxy, region));
    };
    until_both("eu");
    let mut connections = [haproxy, nginx].map(|proxy| TcpStream::connect(proxy.address).unwrap());
    assert_eq!(connections.each_mut().map(reaches_eu), [true, true]);
    site.daemon.order(&DRAIN);
    until_both("us");
    assert_eq!(connections.each_mut().map(reaches_eu), [true, false]);
    site.daemon.kill();
    until("nginx to fail", PATIENCE, || nginx.get("/who").is_none());
    sleep(outage);
    assert_eq!(haproxy.get("/who").unwrap(), "us");
    site.start();
    site.daemon.order(&["region", "release", "eu-west"]);
    until_both("eu");
}

#[test]
fn resolving_proxies_ignore_the_ttl_and_recover_with_the_daemon() {
    resolving_proxies_follow(Duration::ZERO);
}

#[test]
#[ignore = "long"]
fn haproxy_keeps_its_address_beyond_its_default_hold() {
    resolving_proxies_follow(Duration::from_secs(40));
}
