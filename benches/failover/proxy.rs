//! Time from the death of a web server to the last failed request behind HAProxy.
//!
//! Three proxies watch the same death: the two recipes in `config/proxies`, and HAProxy with only
//! its own checks at their default timing. Retries are off, because they would hide when a proxy
//! stops using the dead server.

use std::net::SocketAddr;
use std::thread::{scope, sleep};
use std::time::Duration;

use crate::common::attempts::during;
use crate::common::deployment::{Deployment, SHOP};
use crate::common::net::Host;
use crate::common::proxies::Proxy;
use crate::common::web_server::WebServer;
use crate::common::{now, ports};
use crate::rounds::{print_row, random_point};

/// Pointsman's default `interval`.
const INTERVAL: Duration = Duration::from_secs(5);

pub fn run(rounds: usize) {
    let all = (0..rounds).map(|round| one_death(INTERVAL + random_point(INTERVAL, round, rounds)));
    let all: Vec<_> = all.collect();
    println!("\n| until the last failed request | median | least | most |\n|---|---|---|---|");
    for (at, name) in ["agent check", "resolvers", "HAProxy's own checks"]
        .into_iter()
        .enumerate()
    {
        print_row(name, all.iter().map(|times| times[at]).collect());
    }
}

fn without_retries(recipe: String) -> String {
    recipe.replace("retries 3", "retries 0")
}

/// Only the `backup` servers are left, which HAProxy uses in their order.
fn without_pointsman(recipe: String) -> String {
    without_retries(recipe)
        .split_inclusive('\n')
        .filter(|line| !line.contains("agent-"))
        .collect()
}

fn one_death(lead: Duration) -> [f64; 3] {
    let port = ports::free();
    let server = |last| WebServer::start(&Host::loopback(last), &[(port, "")], "");
    let mut west = server(1);
    let _east = server(2);
    let servers = [1, 2].map(|last| SocketAddr::from(([127, 0, 0, last], port)));
    let mut site = Deployment::new("proxy", &["eu-west", "us-east"]).with_port("agent");
    site.configure(&format!(
        "listen: {{dns: ['<dns>'], agent_check: '<agent>', control: control.sock}}
defaults: {{}}
regions:
  eu-west: {{layers: {{service: [{{http: 'http://{}/'}}]}}}}
  us-east: {{layers: {{service: [{{http: 'http://{}/'}}]}}}}
services:
  shop: {{names: [{SHOP}], publish: both, policy: {{failover: [eu-west, us-east]}}, answers: {{eu-west: 127.0.0.1, us-east: 127.0.0.2}}}}
",
        servers[0], servers[1]
    ));
    site.start();
    let proxies = [
        Proxy::with_agent_check(site.address("agent"), servers, without_retries),
        Proxy::with_resolvers(site.address("dns"), port, without_retries),
        Proxy::with_agent_check(site.address("agent"), servers, without_pointsman),
    ];
    scope(|scope| {
        let clients = proxies.each_ref().map(|proxy| {
            scope.spawn(move || {
                during(
                    1,
                    || proxy.get("/").ok_or_else(String::new),
                    || sleep(lead + INTERVAL * 2),
                )
            })
        });
        sleep(lead);
        let killed = now();
        west.kill();
        clients.map(|client| {
            let attempts = client.join().unwrap();
            assert!(
                attempts.last().unwrap().result.is_ok(),
                "the proxy has not moved"
            );
            attempts
                .iter()
                .rfind(|it| it.result.is_err())
                .map_or(0.0, |last| (last.ended - killed).as_secs_f64())
        })
    })
}
