//! Pools of real web servers.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use pointsman_wire::RecordType;

use crate::common::deployment::{Deployment, SHOP};
use crate::common::net::Host;
use crate::common::unbound::Unbound;
use crate::common::web_server::WebServer;
use crate::common::{ports, until};
use crate::dnssec::resolvers::{addresses, is_secure, resolve};

const PATIENCE: Duration = Duration::from_secs(30);

/// A signed zone in which `shop` has a pool in `eu`, with an nginx at each of the first addresses
/// of the loopback.
fn start(name: &str, servers: u8, keys: &str) -> (Deployment, Vec<WebServer>) {
    let mut deployment = Deployment::new(name, &["eu", "us"]);
    let port = ports::free();
    let only_shop = format!("if ($host != {SHOP}) {{ return 421; }}");
    let nginx = (1..=servers)
        .map(|last| WebServer::start(&Host::loopback(last), &[(port, "")], &only_shop));
    let nginx = nginx.collect();
    deployment.configure(&format!(
        "zones: [{{name: gtm.example.com, file: gtm.example.com.zone, dnssec: {{parent: {{servers: []}}}}}}]
pools: {{web: {{addresses: {:?}, check: {{http: 'http://${{host}}:{port}/'}}, {keys}}}}}
services:
  shop:
    names: [{SHOP}]
    policy: {{failover: [eu, us]}}
    ttl: {{min: 1s, max: 1s}}
    answers:
      eu: {{pool: web, https: ['1 . alpn=h2 ipv4hint=127.0.0.1'], svcb: ['1 . port=8 ipv4hint=127.0.0.1']}}
      us: 127.0.0.99
",
        Vec::from_iter((1..=servers).map(|last| Host::loopback(last).address))
    ));
    deployment.start();
    (deployment, nginx)
}

fn last_octets(addresses: &[String]) -> Vec<u8> {
    let mut octets: Vec<u8> = addresses
        .iter()
        .map(|it| it.rsplit('.').next().unwrap().parse().unwrap())
        .collect();
    octets.sort_unstable();
    octets
}

#[track_caller]
fn until_answer(deployment: &Deployment, expected: &[u8]) {
    until(&format!("{expected:?}"), PATIENCE, || {
        last_octets(&deployment.daemon.addresses(SHOP)) == expected
    });
}

fn validator(Deployment { daemon, .. }: &Deployment) -> Unbound {
    let keys = resolve(daemon.dns(), "gtm.example.com", RecordType::DNSKEY);
    let keys = keys.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    Unbound::validating("gtm.example.com", daemon.dns(), &anchors)
}

#[test]
fn a_killed_server_leaves_the_signed_answers_and_the_others_stay() {
    let (mut deployment, mut nginx) = start("pool-kill", 8, "at_least: 7");
    let unbound = validator(&deployment);
    let until_validated = |expected: &[u8]| {
        until(&format!("{expected:?}"), PATIENCE, || {
            let answer = resolve(unbound.address, SHOP, RecordType::A);
            assert!(is_secure(&answer), "{answer:?}");
            last_octets(&addresses(&answer)) == expected
        });
    };

    until_validated(&[1, 2, 3, 4, 5, 6, 7, 8]);
    nginx[2].kill();
    until_validated(&[1, 2, 4, 5, 6, 7, 8]);
    deployment.daemon.stop();
    deployment.start();
    until_validated(&[1, 2, 4, 5, 6, 7, 8]);
    nginx[3].kill();
    until_validated(&[99]);
    deployment.fail("us");
    until_validated(&[1, 2, 3, 4, 5, 6, 7, 8, 99]);
    nginx[2].start_again();
    until_validated(&[1, 2, 3, 5, 6, 7, 8]);
}

#[test]
fn a_whole_pool_without_hints_is_signed() {
    let (deployment, _nginx) = start("pool-whole", 2, "");
    deployment
        .daemon
        .edit("eu: {pool: web,", "eu: {pool: web} #");
    deployment.daemon.run(&["reload"]);
    let unbound = validator(&deployment);
    let answer = resolve(unbound.address, SHOP, RecordType::A);
    assert!(
        is_secure(&answer) && last_octets(&addresses(&answer)) == [1, 2],
        "{answer:?}"
    );
}

#[test]
fn hints_and_the_additional_section_have_the_same_subset() {
    let (deployment, mut nginx) = start("pool-hints", 4, "answer_at_most: 2");
    let unbound = validator(&deployment);
    nginx[0].kill();
    let daemon = &deployment.daemon;
    until("the address to leave", PATIENCE, || {
        (0..40).all(|_| !last_octets(&daemon.addresses(SHOP)).contains(&1))
    });
    for rtype in [RecordType::HTTPS, RecordType::SVCB].repeat(10) {
        let answer = resolve(daemon.dns(), SHOP, rtype);
        let record = answer.sections[0][0].to_string();
        let hints: Vec<_> = record
            .split_once("ipv4hint=")
            .unwrap()
            .1
            .split(',')
            .map(str::to_owned)
            .collect();
        let additional = answer.sections[2]
            .iter()
            .filter(|it| it.rtype == RecordType::A)
            .map(ToString::to_string);
        assert_eq!(
            last_octets(&hints),
            last_octets(&Vec::from_iter(additional))
        );
        assert!(
            hints.len() == 2 && !last_octets(&hints).contains(&1),
            "{record}"
        );
        assert!(is_secure(&resolve(unbound.address, SHOP, rtype)));
    }
}

#[test]
fn drains_are_guarded_survive_a_crash_and_expire() {
    let (mut deployment, _nginx) = start("pool-drain", 2, "");
    let order = |deployment: &Deployment, line: &str| {
        deployment
            .daemon
            .cli(&Vec::from_iter(line.split(' ').chain(["--reason", "test"])))
    };
    assert_eq!(
        order(&deployment, "address drain 127.0.0.3 --expires 1h").code,
        Some(1)
    );
    assert!(
        order(
            &deployment,
            "address drain 127.0.0.1 --expires 1h --dry-run"
        )
        .out
        .contains("(A 127.0.0.2")
    );
    assert!(order(&deployment, "address drain 127.0.0.1 --expires 1h").succeeded());
    assert!(
        order(&deployment, "address drain 127.0.0.2 --expires 1h")
            .err
            .contains("--even-if-empty")
    );
    assert!(order(&deployment, "region drain eu --service shop --expires 1h").succeeded());
    assert!(
        order(&deployment, "region drain us --service shop --expires 1h")
            .err
            .contains("--even-if-empty")
    );
    deployment.daemon.kill();
    deployment.start();
    assert_eq!(deployment.daemon.addresses(SHOP), ["127.0.0.99"]);
    assert!(order(&deployment, "region release eu --service shop").succeeded());
    until_answer(&deployment, &[2]);
    assert!(order(&deployment, "address drain 127.0.0.1 --expires 3s").succeeded());
    until_answer(&deployment, &[1, 2]);
}
