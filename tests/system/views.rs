//! Views with the shipped binary: their files, the lists of networks, and signatures.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::net::UdpSocket;
use std::time::Duration;

use pointsman_wire::{Message, Name, RecordType, ask};

use crate::common::daemon::Daemon;
use crate::common::unbound::Unbound;
use crate::common::until;
use crate::dnssec::resolvers::{is_secure, resolve};

const PATIENCE: Duration = Duration::from_secs(20);
const CONFIG: &str = "\
version: 1
mode: answer
site: {name: fra1}
listen: {dns: [\"127.0.0.1:0\"], control: control.sock}
store: {embedded: {path: state}}
geo: {networks: [networks.txt], check_every: 100ms}
zones:
  - {name: signed.example.com, file: a.zone, views: {office: office.zone}, follow: true, dnssec: {dnskey_ttl: 1s}}
regions: {eu: {}, us: {}}
services:
  www:
    names: [www.signed.example.com]
    policy: {all: [eu, us]}
    answers: {eu: {a: [192.0.2.10]}, us: {a: [192.0.2.11]}}
";
const ZONE: &str = "\
$TTL 60
@ SOA ns h 1 3600 600 86400 60
@ NS ns
ns A 192.0.2.53
host A 192.0.2.1
host TXT both
";

fn prepare(name: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    daemon.write("pointsman.yaml", CONFIG);
    daemon.write("a.zone", ZONE);
    daemon.write(
        "office.zone",
        "$TTL 60\nhost A 10.0.0.1\nintranet A 10.0.0.2\nwww TXT inside\n",
    );
    daemon.write("networks.txt", "127.0.0.1/32 office\n");
    daemon
}

/// What a client outside the view gets.
fn outside(daemon: &Daemon, name: &str) -> String {
    let socket = UdpSocket::bind("127.0.0.9:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let name = Name::parse(name).unwrap();
    socket
        .send_to(&ask(1, &name, RecordType::A, Some(1232)), daemon.dns())
        .unwrap();
    let mut answer = [0; 1232];
    let octets = socket.recv(&mut answer).unwrap();
    Message::read(&answer[..octets]).unwrap().to_string()
}

#[test]
fn a_changed_view_is_applied_and_a_broken_one_is_not() {
    let mut daemon = prepare("views");
    daemon.start();
    assert_eq!(daemon.addresses("host.signed.example.com"), ["10.0.0.1"]);
    assert!(outside(&daemon, "host.signed.example.com").contains("192.0.2.1"));
    assert!(outside(&daemon, "intranet.signed.example.com").contains("NXDOMAIN"));
    let asked = daemon.cli(&[
        "query",
        "host.signed.example.com",
        "A",
        "--client",
        "127.0.0.1",
    ]);
    assert!(
        asked.succeeded() && asked.out.contains("10.0.0.1"),
        "{asked}"
    );

    daemon.write("office.zone", "$TTL 60\nhost A 10.0.0.7\n");
    until("the view's file to be followed", PATIENCE, || {
        daemon.addresses("host.signed.example.com") == ["10.0.0.7"]
    });
    until("the view to be kept", PATIENCE, || {
        let kept = daemon
            .directory()
            .join("state/zones/signed.example.com@office");
        std::fs::read_to_string(kept).is_ok_and(|text| text.contains("10.0.0.7"))
    });
    daemon.stop();
    daemon.write("office.zone", "$TTL 60\nhost A 10.0.0.700\n");
    daemon.start();
    assert_eq!(
        daemon.addresses("host.signed.example.com"),
        ["10.0.0.7"],
        "as it was served last"
    );
    let refused = daemon.status().zones[0].refused.clone().unwrap();
    assert!(
        refused.contains("office.zone:2:8: `10.0.0.700`"),
        "{refused}"
    );

    daemon.write("networks.txt", "127.0.0.9/32 office\n");
    until("the networks to be followed", PATIENCE, || {
        daemon.addresses("host.signed.example.com") == ["192.0.2.1"]
    });
    assert!(outside(&daemon, "host.signed.example.com").contains("10.0.0.7"));
    daemon.stop();
}

#[test]
fn views_of_a_signed_zone_are_signed() {
    let mut daemon = prepare("views-signed");
    daemon.start();
    let keys = resolve(daemon.dns(), "signed.example.com", RecordType::DNSKEY);
    let keys = keys.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    let unbound = Unbound::validating("signed.example.com", daemon.dns(), &anchors);
    for (name, rtype, expected) in [
        ("host", RecordType::A, "10.0.0.1"),
        ("host", RecordType::TXT, "both"),
        ("host", RecordType::AAAA, ""),
        ("intranet", RecordType::A, "10.0.0.2"),
        ("intranet", RecordType::TXT, ""),
        ("nothing", RecordType::A, ""),
        ("www", RecordType::TXT, "inside"),
        ("www", RecordType::A, "192.0.2.10"),
    ] {
        let answer = resolve(
            unbound.address,
            &format!("{name}.signed.example.com"),
            rtype,
        );
        assert!(
            is_secure(&answer),
            "{name} {rtype}: {answer}\n{}",
            daemon.log()
        );
        assert!(
            answer.to_string().contains(expected),
            "{name} {rtype}: {answer}"
        );
    }
}
