//! Dynamic updates (RFC 2136) from real clients, compared with BIND, which gets the same updates.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use pointsman_wire::RecordType;

use crate::common::daemon::Daemon;
use crate::common::unbound::Unbound;
use crate::common::until;
use crate::dnssec::resolvers::{is_secure, resolve};
use crate::primaries::Primary;
use crate::transfer::world::{SECRET, configuration, fetch, tool, with_key, write_key};

const ZONE: &str = "\
$TTL 300
@ IN SOA ns1 admin 1 3600 600 86400 60
@ IN NS ns1
@ IN NS ns2
@ IN MX 10 mail
ns1 IN A 192.0.2.53
ns2 IN A 192.0.2.54
www IN A 192.0.2.80
www IN A 192.0.2.81
www IN TXT \"one\"
alias IN CNAME www
sub IN NS ns1.sub
ns1.sub IN A 192.0.2.99
* IN A 192.0.2.1
";
const EVERYTHING: &str = "{key: transfer-key, types: [A, AAAA, TXT, CNAME, NS, MX, SOA, SRV]}";

fn prepare(name: &str, allow: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    write_key(&daemon);
    daemon.write("a.zone", ZONE);
    let zones = format!(
        "  - {{name: a.test, file: a.zone, transfer: {{allow: [{{prefix: 127.0.0.0/8}}]}}, \
         updates: {{allow: [{allow}]}}}}\n"
    );
    daemon.write("pointsman.yaml", &configuration(&zones, ""));
    daemon
}

/// An update of a signed zone is signed, and the zone has a new serial.
#[test]
fn a_signed_zone_stays_signed() {
    let mut daemon = Daemon::prepare("updates-signed");
    write_key(&daemon);
    daemon.write("a.zone", ZONE);
    let zones = format!(
        "  - {{name: signed.example.com, file: a.zone, dnssec: {{dnskey_ttl: 1s}}, updates: \
         {{allow: [{EVERYTHING}]}}}}\n"
    );
    daemon.write("pointsman.yaml", &configuration(&zones, ""));
    daemon.start();
    let keys = resolve(daemon.dns(), "signed.example.com", RecordType::DNSKEY);
    let keys = keys.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    let unbound = Unbound::validating("signed.example.com", daemon.dns(), &anchors);
    let output = nsupdate(
        daemon.dns(),
        "signed.example.com",
        false,
        "update add new.signed.example.com 60 TXT fresh",
    );
    assert_eq!(output, "", "{}", daemon.log());
    let answer = resolve(unbound.address, "new.signed.example.com", RecordType::TXT);
    assert!(
        is_secure(&answer) && !answer.sections[0].is_empty(),
        "{answer}\n{}",
        daemon.log()
    );
    let soa = resolve(unbound.address, "signed.example.com", RecordType::SOA);
    assert!(
        is_secure(&soa) && soa.sections[0][0].to_string().contains(" 2 3600"),
        "{soa}"
    );
}

/// Sends an update by nsupdate. Returns its output, which is empty on success.
pub fn nsupdate(server: SocketAddr, zone: &str, tcp: bool, lines: &str) -> String {
    let mut command = tool("nsupdate", "bind9-dnsutils");
    command.args([
        "-t",
        "5",
        "-r",
        "1",
        "-y",
        &with_key("transfer-key", "hmac-sha256", SECRET),
    ]);
    if tcp {
        command.arg("-v");
    }

    let mut client = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let text = format!(
        "server {} {}\nzone {zone}\n{lines}\nsend\n",
        server.ip(),
        server.port()
    );
    client
        .stdin
        .take()
        .unwrap()
        .write_all(text.as_bytes())
        .unwrap();
    let output = client.wait_with_output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// The records of the zone without its serial.
fn records(server: SocketAddr) -> BTreeSet<String> {
    let (_, records) = fetch(server, "a.test", &[]).unwrap();
    records
        .into_iter()
        .filter(|record| !record.contains(" SOA "))
        .collect()
}

#[test]
fn an_acknowledged_update_is_served_at_once_and_survives_restarts() {
    let mut daemon = prepare(
        "updates",
        "{key: transfer-key, names: [\"_acme-challenge.*\"], types: [TXT]}",
    );
    daemon.start();
    let add = "update add _acme-challenge.www.a.test 60 TXT \"token\"";
    let output = nsupdate(daemon.dns(), "a.test", false, add);
    assert_eq!(output, "", "{}", daemon.log());
    let token = |daemon: &Daemon| {
        records(daemon.dns())
            .iter()
            .any(|record| record.contains("\"token\""))
    };
    assert!(token(&daemon), "served when it is answered");
    for refused in [
        "update add www.a.test 60 TXT \"x\"",
        "update add _acme-challenge.a.test 60 SRV 0 0 1 www.a.test.",
    ] {
        let output = nsupdate(daemon.dns(), "a.test", true, refused);
        assert!(output.contains("REFUSED"), "{refused}: {output}");
    }

    daemon.kill();
    daemon.start();
    assert!(token(&daemon), "{}", daemon.log());

    // A changed zone file does not undo the update. The log reports record sets that both the file
    // and an update define.
    daemon.write(
        "a.zone",
        &format!("{ZONE}_acme-challenge.www IN TXT \"file\"\nnew IN A 192.0.2.7\n"),
    );
    let reloaded = daemon.cli(&["reload"]);
    assert!(reloaded.succeeded(), "{reloaded}");
    assert!(
        token(&daemon)
            && records(daemon.dns())
                .iter()
                .any(|record| record.contains("192.0.2.7"))
    );
    let fix = "zone reset a.test. _acme-challenge.www.a.test. TXT";
    assert!(
        daemon
            .log()
            .lines()
            .any(|line| line.contains(fix) && line.contains("transfer-key.")),
        "{}",
        daemon.log()
    );
    let export = daemon.cli(&["zone", "export", "a.test"]);
    assert!(
        export.out.contains("\"token\"") && export.out.contains("transfer-key."),
        "{export}"
    );
    let reset = daemon.cli(&["zone", "reset", "a.test", "--reason", "the file has it"]);
    assert!(reset.succeeded(), "{reset}");
    until(
        "the file's record to be served",
        Duration::from_secs(5),
        || {
            records(daemon.dns())
                .iter()
                .any(|record| record.contains("\"file\""))
                && !token(&daemon)
        },
    );
}

/// The same updates to BIND and to the daemon leave the same zones, and are refused for the same
/// reasons.
#[test]
fn updates_have_the_same_effect_as_in_bind() {
    let mut daemon = prepare("updates-beside-bind", EVERYTHING);
    daemon.start();
    let bind = Primary::bind(ZONE);
    let same = |lines: &str| {
        for tcp in [false, true] {
            let theirs = nsupdate(bind.address, "a.test", tcp, lines);
            let ours = nsupdate(daemon.dns(), "a.test", tcp, lines);
            assert_eq!(ours, theirs, "{lines}\n{}", daemon.log());
            assert_eq!(records(daemon.dns()), records(bind.address), "{lines}");
        }
    };

    for lines in [
        "update add host.a.test 60 A 192.0.2.9\nupdate add host.a.test 60 A 192.0.2.10",
        "update delete host.a.test A 192.0.2.9",
        "prereq yxrrset www.a.test A\nupdate add one.a.test 60 TXT yes",
        "prereq nxrrset www.a.test A\nupdate add two.a.test 60 TXT no",
        "prereq yxrrset www.a.test A 192.0.2.80\nupdate add three.a.test 60 TXT no",
        "prereq yxrrset www.a.test A 192.0.2.80\nprereq yxrrset www.a.test A 192.0.2.81\n\
         update add four.a.test 60 TXT yes",
        "prereq yxrrset alias.a.test A\nupdate add five.a.test 60 TXT no",
        "prereq nxdomain unknown.a.test\nupdate add six.a.test 60 TXT yes",
        "prereq yxdomain unknown.a.test\nupdate add seven.a.test 60 TXT no",
        "update add www.a.test 60 CNAME host",
        "update add alias.a.test 60 TXT no",
        "update add alias.a.test 60 CNAME host.a.test.",
        "update delete www.a.test A 192.0.2.80\nupdate delete www.a.test A 192.0.2.81\n\
         update delete www.a.test TXT\nupdate add www.a.test 60 CNAME host.a.test.",
        "update delete a.test",
        "update delete a.test NS",
        "update delete a.test NS ns1.a.test.\nupdate delete a.test NS ns2.a.test.",
        "update delete sub.a.test NS ns1.sub.a.test.",
        "update add www.elsewhere.test 60 A 192.0.2.1",
        "update add host.a.test 120 A 192.0.2.10",
        "update add host.a.test 180 A 192.0.2.11",
        "update add host.a.test 240 A 192.0.2.10",
        "update add a.test 240 SOA ns1.a.test. other.a.test. 1000 1 2 3 4",
        "update add low.a.test 240 SOA ns1.a.test. other.a.test. 1000 1 2 3 4",
        "update delete host.a.test",
    ] {
        same(lines);
    }
}
