//! Zone transfers and other queries by `dig`.

use std::time::Duration;

use crate::common::daemon::Daemon;
use crate::common::until;
use crate::transfer::world::{
    BELOW, ODD, SECRET, WRONG, configuration, dig, fetch, tool, with_key, write_key, zone,
};

fn key() -> String {
    with_key("transfer-key", "hmac-sha256", SECRET)
}

/// A daemon with a zone that clients with the key may transfer, and a child zone that nobody may.
fn start(name: &str, hosts: usize, more: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    write_key(&daemon);
    daemon.write("a.zone", &zone("a.test", 1, hosts, more));
    daemon.write("child.zone", &zone("child.a.test", 7, 3, ""));
    let zones = "  - {name: a.test, file: a.zone, transfer: {allow: [{key: transfer-key}, {prefix: 192.0.2.0/24}, {key: strong-key}]}}
  - {name: child.a.test, file: child.zone}
";
    daemon.write("pointsman.yaml", &configuration(zones, ""));
    daemon.start();
    daemon
}

/// A transfer carries every record in the file: all types, glue, hidden names, and the cut to a
/// child zone served here. `named-checkzone` reads the same file for comparison.
#[test]
fn a_transfer_matches_the_zone_file() {
    let cut = "child IN NS ns.child\nns.child IN A 192.0.2.99\n";
    let daemon = start("whole", 2000, &format!("{ODD}{BELOW}{cut}"));
    let (serial, got) = fetch(daemon.dns(), "a.test", &["-y", &key()]).unwrap();
    assert_eq!(serial, 1);
    let mut check = tool("named-checkzone", "bind9-utils");
    let file = daemon.directory().join("a.zone");
    let out = daemon.directory().join("a.canonical");
    let checked = check
        .args(["-i", "none", "-k", "ignore", "-o"])
        .arg(&out)
        .args(["-D", "a.test"])
        .arg(file)
        .output()
        .unwrap();
    assert!(
        checked.status.success(),
        "{}",
        String::from_utf8_lossy(&checked.stdout)
    );
    let canonical = std::fs::read_to_string(out).unwrap();
    let (_, expected) = crate::transfer::world::records(&canonical).unwrap();
    let lower = |lines: &std::collections::BTreeSet<String>| -> Vec<String> {
        // The daemon's owner names are in lower case, those in the file keep their case.
        let mut lines: Vec<_> = lines
            .iter()
            .map(|line| {
                let (owner, rest) = line.split_once(' ').unwrap();
                format!("{} {rest}", owner.to_lowercase())
            })
            .collect();
        lines.sort();
        lines
    };

    pretty(&lower(&got), &lower(&expected));

    // The number of messages shows that the transfer was split; each message is signed.
    let output = dig(daemon.dns(), &["a.test", "AXFR", "-y", &key()]);
    let messages: usize = output
        .split("messages ")
        .nth(1)
        .and_then(|rest| rest.split(',').next())
        .unwrap()
        .parse()
        .unwrap();
    assert!((2..20).contains(&messages), "{messages}");
    assert!(!output.contains("Couldn't verify"), "{output}");
}

/// The copy of a zone that is kept for a start with a broken file is complete, whatever record
/// types it has.
#[test]
fn a_restart_with_a_broken_file_serves_the_complete_saved_zone() {
    let mut daemon = start(
        "kept",
        10,
        &format!("{ODD}{BELOW}child IN NS ns.child\nns.child IN A 192.0.2.99\n"),
    );
    let get = |daemon: &Daemon| fetch(daemon.dns(), "a.test", &["-y", &key()]);
    let (serial, before) = get(&daemon).unwrap();
    let kept = daemon.directory().join("state/zones/child.a.test");
    until("the zones to be kept", Duration::from_secs(20), || {
        kept.is_file()
    });
    daemon.stop();
    daemon.write("a.zone", "rubbish");
    daemon.start();
    let (same_serial, after) = get(&daemon).unwrap();
    assert_eq!(serial, same_serial);
    pretty(&Vec::from_iter(after), &Vec::from_iter(before));
    daemon.stop();
}

fn pretty(got: &[String], expected: &[String]) {
    let missing: Vec<_> = expected.iter().filter(|line| !got.contains(line)).collect();
    let surplus: Vec<_> = got.iter().filter(|line| !expected.contains(line)).collect();
    assert!(
        missing.is_empty() && surplus.is_empty(),
        "missing {missing:#?}\nsurplus {surplus:#?}"
    );
}

#[test]
fn only_listed_clients_may_transfer_a_zone() {
    let daemon = start("listed", 10, "");
    let dns = daemon.dns();
    let output = dig(dns, &["a.test", "AXFR"]);
    assert!(output.contains("Transfer failed"), "{output}");
    let refused = |arguments: &[&str]| dig(dns, arguments);
    let wrong = with_key("transfer-key", "hmac-sha256", WRONG);
    assert!(
        refused(&["a.test", "AXFR", "-y", &wrong]).contains("BADSIG"),
        "wrong secret"
    );
    let strange = with_key("strange-key", "hmac-sha256", SECRET);
    assert!(
        refused(&["a.test", "AXFR", "-y", &strange]).contains("BADKEY"),
        "unknown key"
    );
    let other = with_key("transfer-key", "hmac-sha512", SECRET);
    assert!(
        refused(&["a.test", "AXFR", "-y", &other]).contains("BADKEY"),
        "another algorithm"
    );
    let strong = with_key("strong-key", "hmac-sha512", SECRET);
    assert!(
        fetch(dns, "a.test", &["-y", &strong]).is_some(),
        "hmac-sha512"
    );
    assert!(
        fetch(dns, "a.test", &["-y", &key()]).is_some(),
        "hmac-sha256"
    );

    // The child zone has its own list of permissions, which is empty. A zone that is not served
    // here is refused too.
    let child = refused(&["child.a.test", "AXFR", "-y", &key()]);
    assert!(child.contains("Transfer failed"), "{child}");
    let metric = |event: &str| {
        daemon.metric(&format!(
            "pointsman_query_events_total{{event=\"{event}\"}}"
        ))
    };
    assert_eq!(metric("transfer_refused"), Some(5.0));
    assert_eq!(metric("transfer_axfr"), Some(2.0));
    let logged = daemon.until_event("transfer.refused");
    assert!(
        logged["zone"].as_str().unwrap().starts_with("a.test"),
        "{logged}"
    );
}

/// Signed queries get signed answers (RFC 8945 §5.3), over UDP and TCP.
#[test]
fn signed_queries_get_signed_answers() {
    let daemon = start("signed", 10, "");
    let dns = daemon.dns();
    for transport in ["+notcp", "+tcp"] {
        let output = dig(dns, &["host1.a.test", "A", transport, "-y", &key()]);
        assert!(
            output.contains("198.18.0.1") && output.contains("TSIG"),
            "{output}"
        );
        assert!(
            !output.contains("Couldn't verify") && output.contains("NOERROR"),
            "{output}"
        );
        let wrong = with_key("transfer-key", "hmac-sha256", WRONG);
        let output = dig(dns, &["host1.a.test", "A", transport, "-y", &wrong]);
        assert!(
            output.contains("BADSIG")
                && output.contains("NOTAUTH")
                && !output.contains("198.18.0.1"),
            "{output}"
        );
    }

    let mut kdig = tool("kdig", "knot-dnsutils");
    let port = dns.port().to_string();
    let output = kdig
        .args(["@127.0.0.1", "-p", &port, "-y", &key(), "a.test", "AXFR"])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.contains("host9.a.test.") && !output.contains(";; ERROR"),
        "{output}"
    );
}

/// A NOTIFY for a zone that is not a secondary here still gets an answer (RFC 1996 §3.10).
#[test]
fn a_notify_gets_an_answer() {
    let daemon = start("notice", 1, "");
    let port = daemon.dns().port().to_string();
    let mut kdig = tool("kdig", "knot-dnsutils");
    let output = kdig
        .args(["@127.0.0.1", "-p", &port, "a.test", "NOTIFY=7"])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.contains("opcode: NOTIFY; status: REFUSED"),
        "{output}"
    );
    let mut kdig = tool("kdig", "knot-dnsutils");
    let output = kdig
        .args(["@127.0.0.1", "-p", &port, "b.test", "NOTIFY=7"])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.contains("opcode: NOTIFY; status: NOTAUTH"),
        "{output}"
    );
}

/// One zone is reloaded although another one's file is broken.
#[test]
fn a_single_zone_can_be_reloaded() {
    let daemon = start("reload", 3, "");
    daemon.write("a.zone", &zone("a.test", 2, 4, ""));
    daemon.write("child.zone", "rubbish");
    let output = daemon.cli(&["reload", "--zone", "a.test"]);
    assert!(
        output.succeeded() && output.out.contains("a.test"),
        "{output}"
    );
    assert_eq!(daemon.addresses("host3.a.test"), ["198.18.0.3"]);
    assert_eq!(
        daemon.addresses("host2.child.a.test"),
        ["198.18.0.2"],
        "served from what was read before"
    );
    let output = daemon.cli(&["reload", "--zone", "child.a.test"]);
    assert!(
        !output.succeeded() && output.err.contains("child.zone:1:"),
        "{output}"
    );
    assert_eq!(daemon.addresses("host2.child.a.test"), ["198.18.0.2"]);
    let output = daemon.cli(&["reload", "--zone", "b.test"]);
    assert!(
        !output.succeeded() && output.err.contains("b.test") && output.err.contains("child.a.test"),
        "{output}"
    );
    let status = daemon.status();
    let shown: Vec<_> = status
        .zones
        .iter()
        .map(|zone| (zone.name.as_str(), zone.serial, zone.records))
        .collect();
    assert_eq!(shown, [("a.test.", 2, 7), ("child.a.test.", 7, 6)]);

    // Changed content under the same serial is applied, with a warning that secondaries will not
    // fetch it.
    daemon.write("a.zone", &zone("a.test", 2, 5, ""));
    let output = daemon.cli(&["reload", "--zone", "a.test"]);
    assert!(output.succeeded(), "{output}");
    let doubt = "the serial in its file is 2, which is not newer than 2: secondary servers will \
                 not fetch the change";
    assert!(output.out.contains(doubt), "{output}");

    // Reading the unchanged file again gives no warning.
    let output = daemon.cli(&["reload", "--zone", "a.test"]);
    assert!(
        output.succeeded() && !output.out.contains("not newer"),
        "{output}"
    );
    assert_eq!(daemon.addresses("host4.a.test"), ["198.18.0.4"]);
    assert!(
        daemon
            .log()
            .contains("secondary servers will not fetch the change"),
        "{}",
        daemon.log()
    );
}
