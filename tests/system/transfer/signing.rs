//! Signed zones and secondary servers: such a zone is transferred only without its signatures, to a
//! server that signs it itself. A real Knot does so, and `delv` validates its answers.

use std::net::SocketAddr;
use std::time::Duration;

use crate::common::daemon::Daemon;
use crate::common::{Scratch, ports, until};
use crate::transfer::secondaries::{Secondary, knot_zones};
use crate::transfer::world::{SECRET, configuration, dig, fetch, tool, with_key, write_key, zone};

const SYNC: Duration = Duration::from_secs(40);

/// Two signed zones for clients with the key; one of them may be transferred without its
/// signatures.
fn start(name: &str, own: u16, secondary: u16) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    write_key(&daemon);
    daemon.write("a.zone", &zone("a.test", 1, 10, ""));
    daemon.write("b.zone", &zone("b.test", 1, 10, ""));
    let transfer = format!(
        "allow: [{{key: transfer-key}}], notify: [{{address: \"127.0.0.1:{secondary}\", key: \
         transfer-key}}]"
    );
    let zones = format!(
        "  - {{name: a.test, file: a.zone, dnssec: {{parent: {{servers: []}}}}, transfer: {{{transfer}, unsigned: true}}}}
  - {{name: b.test, file: b.zone, dnssec: {{parent: {{servers: []}}}}, transfer: {{{transfer}}}}}
"
    );
    let text = configuration(&zones, "").replace("127.0.0.1:0", &format!("127.0.0.1:{own}"));
    daemon.write("pointsman.yaml", &text);
    daemon.start();
    daemon
}

/// One key signs everything, so that a single trust anchor is enough.
const POLICY: &str = "\
policy:
  - id: one-key
    algorithm: ecdsap256sha256
    single-type-signing: on
";
const SIGNED: &str = "    dnssec-signing: on\n    dnssec-policy: one-key\n";

#[test]
fn a_signed_zone_is_transferred_unsigned_or_not_at_all() {
    let own = ports::free_for_both();
    let peer = ports::free_for_both();
    let daemon = start("signed-out", own, peer);
    let key = with_key("transfer-key", "hmac-sha256", SECRET);
    let output = dig(daemon.dns(), &["b.test", "AXFR", "-y", &key]);
    assert!(
        output.contains("Transfer failed") && !output.contains("host1"),
        "{output}"
    );
    assert!(
        daemon.log().contains("`unsigned: true`"),
        "{}",
        daemon.log()
    );
    let output = dig(daemon.dns(), &["b.test", "SOA", "+dnssec"]);
    assert!(output.contains("RRSIG"), "it is signed: {output}");

    let (serial, records) = fetch(daemon.dns(), "a.test", &["-y", &key]).unwrap();
    assert_eq!((serial, records.len()), (1, 13), "{records:?}");
    let made = |record: &&String| {
        ["DNSKEY", "RRSIG", "NSEC", "CDS"]
            .iter()
            .any(|word| record.contains(word))
    };
    assert_eq!(records.iter().find(made), None);
}

#[test]
fn knot_signs_a_zone_transferred_without_signatures() {
    let own = ports::free_for_both();
    let peer = ports::free_for_both();
    let there = SocketAddr::from(([127, 0, 0, 1], peer));
    let _ = tool("delv", "bind9-dnsutils");
    let daemon = start("signed-there", own, peer);
    let secondary = Secondary::knot(peer, |at| {
        knot_zones(at, peer, own, POLICY, [("a.test", SIGNED)])
    });
    let short = |name: &str, rtype: &str| dig(there, &["+short", name, rtype]);
    until("Knot to have signed the zone", SYNC, || {
        short("a.test", "DNSKEY").starts_with("257 3 13 ")
    });

    let scratch = Scratch::new("anchors");
    let anchors = scratch.path().join("anchors");
    let dnskey = short("a.test", "DNSKEY");
    let public: String = dnskey.split_whitespace().skip(3).collect();
    let trusted = format!("trust-anchors {{ a.test. static-key 257 3 13 \"{public}\"; }};\n");
    std::fs::write(&anchors, trusted).unwrap();
    let validated = |name: &str, words: &str| {
        let mut delv = tool("delv", "bind9-dnsutils");
        delv.args(["@127.0.0.1", "-p", &peer.to_string(), "-a"])
            .arg(&anchors);
        let output = delv.args(["+root=a.test", name, "A"]).output().unwrap();
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            printed.contains("fully validated") && printed.contains(words),
            "{printed}\n{}",
            secondary.log()
        );
    };

    validated("host9.a.test", "198.18.0.9");
    validated("host10.a.test", "negative response");

    // The next version arrives as an incremental transfer, and is signed too.
    daemon.write("a.zone", &zone("a.test", 2, 11, ""));
    let printed = daemon.cli(&["reload", "--zone", "a.test"]);
    assert!(printed.succeeded(), "{printed}");
    until("the next version", SYNC, || {
        short("host10.a.test", "A").trim() == "198.18.0.10"
    });
    validated("host10.a.test", "198.18.0.10");
    assert_eq!(
        daemon.metric("pointsman_query_events_total{event=\"transfer_refused\"}"),
        Some(0.0)
    );
}
