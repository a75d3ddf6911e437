//! Time from the death of one of eight web servers in a pool until a signed zone answers without
//! it, with the default checks.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use crate::common::deployment::{Deployment, SHOP};
use crate::common::net::Host;
use crate::common::web_server::WebServer;
use crate::common::{PATIENCE, client, now, ports};
use crate::rounds::{print_row, random_point};

/// Pointsman's default `interval`.
const INTERVAL: Duration = Duration::from_secs(5);
const SERVERS: u8 = 8;

pub fn run(rounds: usize) {
    let times =
        (0..rounds).map(|round| one_death(INTERVAL + random_point(INTERVAL, round, rounds)));
    let times = times.collect();
    println!("\n| | median | least | most |\n|---|---|---|---|");
    print_row("until the answer lacks the server", times);
}

fn one_death(lead: Duration) -> f64 {
    let port = ports::free();
    let hosts = Vec::from_iter((1..=SERVERS).map(Host::loopback));
    let mut servers: Vec<_> = hosts
        .iter()
        .map(|host| WebServer::start(host, &[(port, "")], ""))
        .collect();
    let mut addresses = Vec::from_iter(hosts.into_iter().map(|host| host.address));
    let mut site = Deployment::new("pool", &["eu"]);
    site.configure(&format!(
        "defaults: {{}}
zones: [{{name: gtm.example.com, file: gtm.example.com.zone, dnssec: {{parent: {{servers: []}}}}}}]
pools: {{web: {{addresses: {addresses:?}, check: {{http: 'http://${{host}}:{port}/'}}}}}}
services: {{shop: {{names: [{SHOP}], policy: eu, answers: {{eu: {{pool: web}}}}}}}}
"
    ));
    site.start();
    sleep(lead);
    let killed = now();
    servers[0].kill();
    addresses.remove(0);
    let answer = || BTreeSet::from_iter(client::addresses(site.address("dns"), SHOP));
    while !answer().iter().eq(&addresses) {
        assert!(now() - killed < PATIENCE, "the answer is {:?}", answer());
        sleep(Duration::from_millis(5));
    }

    (now() - killed).as_secs_f64()
}
