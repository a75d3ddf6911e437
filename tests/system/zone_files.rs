//! Zone files with errors, with the shipped binary: a broken file never replaces a good version,
//! neither in a running daemon nor at a start, and affects no other zone.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may")]

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::os::unix::fs::symlink;
use std::time::Duration;

use crate::common::daemon::{Daemon, binary};
use crate::common::{Scratch, until};
use pointsman_sys::load_zone;
use pointsman_wire::{Message, Name, Rcode, RecordType, ask};

/// Timeout for everything that a test waits for, on a slow machine.
const PATIENCE: Duration = Duration::from_secs(20);

const CONFIG: &str = "\
version: 1
mode: answer
site: {name: fra1}
listen: {dns: [\"127.0.0.1:0\"], control: control.sock}
store: {embedded: {path: state}}
zones:
  - {name: a.test, file: a.zone}
  - {name: b.test, file: b.zone}
regions: {eu-west: {}}
services:
  www:
    names: [www.b.test]
    policy: {failover: [eu-west]}
    answers: {eu-west: {a: [192.0.2.10]}}
";

/// A zone whose host has this address, with additional lines.
fn zone(address: &str, more: &str) -> String {
    format!(
        "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\nhost A {address}\n\
         {more}\n"
    )
}

fn prepare(name: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    daemon.write("pointsman.yaml", CONFIG);
    daemon.write("a.zone", &zone("192.0.2.1", ""));
    daemon.write("b.zone", &zone("192.0.2.1", ""));
    daemon
}

fn refused(daemon: &Daemon) -> Vec<(String, Option<String>)> {
    daemon
        .status()
        .zones
        .into_iter()
        .map(|zone| (zone.name, zone.refused))
        .collect()
}

fn is_kept(daemon: &Daemon, zone: &str) -> bool {
    daemon.directory().join("state/zones").join(zone).is_file()
}

fn until_kept(daemon: &Daemon) {
    until("the zones to be kept", PATIENCE, || {
        ["a.test", "b.test"]
            .iter()
            .all(|zone| is_kept(daemon, zone))
    });
}

#[test]
fn a_start_serves_the_last_valid_version_of_a_broken_file() {
    let mut daemon = prepare("start");

    // The zone includes a second file, so that its main file alone is not the whole zone.
    daemon.write(
        "a.zone",
        &zone("192.0.2.1", "$INCLUDE more\ntext TXT \"a\\\"b\" \\200"),
    );
    daemon.write("more", "more A 192.0.2.7\n");
    daemon.start();
    until_kept(&daemon);
    daemon.stop();
    std::fs::remove_file(daemon.directory().join("more")).unwrap();
    daemon.write("a.zone", &zone("192.0.2.300", ""));
    daemon.write("b.zone", &zone("192.0.2.2", ""));
    daemon.start();
    assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.1"]);
    assert_eq!(daemon.addresses("more.a.test"), ["192.0.2.7"]);
    assert_eq!(
        daemon.addresses("host.b.test"),
        ["192.0.2.2"],
        "a sound file is taken as ever"
    );
    until("the log to tell", PATIENCE, || {
        daemon
            .event("zone.refused")
            .to_string()
            .contains("a.zone:5:8")
    });
    let [(_, why), (_, none)] = &refused(&daemon)[..] else {
        panic!("{:?}", refused(&daemon))
    };

    assert!(why.as_ref().unwrap().contains("a.zone:5:8: `192.0.2.300`") && none.is_none());
    assert_eq!(
        daemon.metric("pointsman_zone_refused{zone=\"a.test.\"}"),
        Some(1.0)
    );
    assert_eq!(
        daemon.metric("pointsman_zone_refused{zone=\"b.test.\"}"),
        Some(0.0)
    );
    assert!(!daemon.status().zones[0].vacant);
    daemon.until_problem("not_loaded", Some("a.test."));
    let output = daemon.cli(&["check"]);
    assert!(
        !output.succeeded() && output.err.contains("a.zone:5:8"),
        "{output}"
    );

    // The old version survives the next start too, and is replaced by the first valid file.
    daemon.stop();
    daemon.start();
    assert_eq!(daemon.addresses("more.a.test"), ["192.0.2.7"]);
    daemon.write("a.zone", &zone("192.0.2.3", ""));
    let output = daemon.cli(&["reload", "--zone", "a.test"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.3"]);
    assert!(refused(&daemon).iter().all(|(_, why)| why.is_none()));
    daemon.stop();
}

/// Response code of an answer, and its extended error code if there is one.
fn told(daemon: &Daemon, name: &str, rtype: RecordType) -> (Rcode, Option<u16>) {
    let mut stream = TcpStream::connect(daemon.dns()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let question = ask(7, &Name::parse(name).unwrap(), rtype, Some(1232));
    stream
        .write_all(&[&(question.len() as u16).to_be_bytes(), &question[..]].concat())
        .unwrap();
    let mut length = [0; 2];
    stream.read_exact(&mut length).unwrap();
    let mut message = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut message).unwrap();
    let message = Message::read(&message).unwrap();
    let options = message.opt.into_iter().flat_map(|opt| opt.options);
    let error = options.into_iter().find(|(code, _)| *code == 15);
    (
        Rcode(message.flags & 15),
        error.map(|(_, value)| u16::from_be_bytes([value[0], value[1]])),
    )
}

/// On a new machine, or for a new zone, there is no version from before the error.
#[test]
fn a_start_without_an_older_version_serves_the_other_zones() {
    const DARK: (Rcode, Option<u16>) = (Rcode::SERVFAIL, Some(24));
    let mut daemon = prepare("vacant");
    let config = CONFIG
        .replace("regions:", "  - {name: c.b.test, file: c.zone}\nregions:")
        .replace(
            "file: b.zone}",
            "file: b.zone, serial: increment, transfer: {allow: [{prefix: 127.0.0.1/32}], \
             dynamic_names: current_answer}}",
        );
    daemon.write("pointsman.yaml", &config);
    daemon.write("b.zone", &zone("192.0.2.300", ""));
    daemon.write("c.zone", &zone("192.0.2.1", ""));

    // `check` reports every error, and no part of a broken zone is served.
    let output = daemon.cli(&["check"]);
    assert!(
        !output.succeeded() && output.err.contains("b.zone:5:8"),
        "{output}"
    );
    daemon.start();
    assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.1"]);
    assert_eq!(daemon.addresses("host.c.b.test"), ["192.0.2.1"]);
    for (name, rtype) in [
        ("b.test", RecordType::SOA),
        ("host.b.test", RecordType::A),
        ("x.y.b.test", RecordType::A),
        ("www.b.test", RecordType::A),
        // A DS query for the child zone belongs to this zone, so it fails too.
        ("c.b.test", RecordType::DS),
    ] {
        assert_eq!(told(&daemon, name, rtype), DARK, "{name} {rtype}");
    }

    assert_eq!(
        told(&daemon, "b.test", RecordType::AXFR),
        (Rcode::REFUSED, None)
    );
    assert_eq!(
        told(&daemon, "nowhere.test", RecordType::A).0,
        Rcode::REFUSED
    );

    until("the log to tell", PATIENCE, || {
        daemon
            .event("zone.refused")
            .to_string()
            .contains("b.zone:5:8")
    });
    let zones = daemon.status().zones;
    assert_eq!(
        zones.iter().map(|zone| zone.vacant).collect::<Vec<_>>(),
        [false, true, false]
    );
    assert!(
        zones[1].refused.as_ref().unwrap().contains("b.zone:5:8") && zones[1].withheld.is_some()
    );
    assert_eq!(
        daemon.metric("pointsman_zone_refused{zone=\"b.test.\"}"),
        Some(1.0)
    );
    assert_eq!(
        daemon.metric("pointsman_zone_records{zone=\"b.test.\"}"),
        Some(0.0)
    );
    let output = daemon.cli(&["status"]);
    assert!(
        output
            .out
            .lines()
            .any(|line| line.contains("b.test.") && line.contains("SERVFAIL")),
        "{output}"
    );

    // The broken zone does not block reloads of the others, and a zone that breaks now keeps its
    // served version.
    daemon.write("a.zone", &zone("192.0.2.2", ""));
    daemon.write("c.zone", &zone("192.0.2.400", ""));
    let output = daemon.cli(&["reload"]);
    assert!(
        !output.succeeded() && output.err.contains("b.zone:5:8") && output.err.contains("SERVFAIL"),
        "{output}"
    );
    assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.2"]);
    assert_eq!(daemon.addresses("host.c.b.test"), ["192.0.2.1"]);
    assert_eq!(told(&daemon, "host.b.test", RecordType::A), DARK);

    // A configuration with a new zone that is broken is refused as a whole, so that nothing served
    // is lost.
    daemon.write(
        "pointsman.yaml",
        &config.replace("regions:", "  - {name: d.test, file: d.zone}\nregions:"),
    );
    let output = daemon.cli(&["reload"]);
    assert!(
        output.code == Some(1) && output.err.contains("d.zone"),
        "{output}"
    );
    assert_eq!(daemon.status().zones.len(), zones.len());
    daemon.until_problem("not_loaded", None);
    daemon.write("pointsman.yaml", &config);

    daemon.write("b.zone", &zone("192.0.2.3", "c NS ns.c"));
    let output = daemon.cli(&["reload", "--zone", "b.test"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(daemon.addresses("host.b.test"), ["192.0.2.3"]);
    assert_eq!(daemon.addresses("www.b.test"), ["192.0.2.10"]);
    assert_eq!(
        told(&daemon, "x.y.b.test", RecordType::A),
        (Rcode::NXDOMAIN, None)
    );
    assert_eq!(
        told(&daemon, "b.test", RecordType::AXFR),
        (Rcode::NOERROR, None)
    );
    let zones = daemon.status().zones;
    assert!(zones[1].refused.is_none() && !zones[1].vacant && zones[1].withheld.is_none());
    assert_eq!(
        zones[1].serial, 2,
        "above that in the file, which others may have with other contents"
    );
    daemon.stop();
}

/// If a zone and a service conflict, neither is served, but all others are. An error that no change
/// to a zone file could fix is a configuration error, and stops the start.
#[test]
fn a_start_distinguishes_zone_conflicts_from_configuration_errors() {
    let mut daemon = prepare("clash");
    daemon.write("b.zone", &zone("192.0.2.1", "www A 192.0.2.66"));
    for is_kept in [false, true] {
        // The saved version of the zone has the same conflict.
        if is_kept {
            daemon.write(
                "pointsman.yaml",
                &CONFIG.replace("www.b.test", "shop.b.test"),
            );
            daemon.start();
            until_kept(&daemon);
            daemon.stop();
            daemon.write("pointsman.yaml", CONFIG);
        }

        daemon.start();
        assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.1"]);
        assert_eq!(
            told(&daemon, "www.b.test", RecordType::A).0,
            Rcode::SERVFAIL
        );
        let refused = refused(&daemon);
        let why = refused[1].1.as_ref().unwrap();
        assert!(why.contains("www.b.test."), "{refused:?}");
        daemon.stop();
    }

    let config = CONFIG
        .replace("[www.b.test]", "[b.test]")
        .replace("a: [192.0.2.10]", "cname: x.example");
    daemon.write("pointsman.yaml", &config);
    std::fs::remove_dir_all(daemon.directory().join("state/configuration")).unwrap();
    daemon.launch(binary());
    assert!(!daemon.ends_well());
    assert!(
        daemon.log().contains("pointsman.yaml:12:13"),
        "{}",
        daemon.log()
    );
}

/// A parent zone is served even if its child zone is broken, or new and in conflict with it.
#[test]
fn a_start_serves_a_parent_zone_whose_child_is_broken() {
    const SIGNED: &str = ", dnssec: {max_ttl: 3h, parent: {servers: []}}";
    let nested = |upper: &str, lower: &str| {
        let config = CONFIG
            .replace("b.test", "b.a.test")
            .replace("a.zone}", &format!("a.zone{upper}}}"));
        config.replace("b.zone}", &format!("b.zone{lower}}}"))
    };
    let lower_alone = nested("", &SIGNED.replace("3h", "1h"));
    let without = nested(SIGNED, "").replace("  - {name: b.a.test, file: b.zone}\n", "");
    for (before, after, cut, expected) in [
        // With these settings a TTL of two hours is too long.
        (
            Some(nested("", SIGNED)),
            lower_alone,
            "b NS ns.b\nns.b A 192.0.2.53",
            "192.0.2.2",
        ),
        // The signed parent zone proves that the child does not exist, and did so before.
        (Some(without), nested(SIGNED, ""), "", "192.0.2.1"),
        // The same without an earlier version.
        (None, nested(SIGNED, ""), "", "192.0.2.2"),
    ] {
        let mut daemon = prepare("nested-start");
        daemon.write("b.zone", &zone("192.0.2.1", "long 7200 A 192.0.2.1"));
        if let Some(before) = before {
            daemon.write("pointsman.yaml", &before);
            daemon.write("a.zone", &zone("192.0.2.1", cut));
            daemon.start();
            until("the upper zone to be kept", PATIENCE, || {
                is_kept(&daemon, "a.test")
            });
            until("the lower zone to be kept", PATIENCE, || {
                is_kept(&daemon, "b.a.test") || !before.contains("b.zone")
            });
            daemon.stop();
        }

        daemon.write("pointsman.yaml", &after);
        daemon.write("a.zone", &zone("192.0.2.2", cut));
        daemon.start();
        assert_eq!(daemon.addresses("host.a.test"), [expected], "{after}");
        assert_eq!(
            told(&daemon, "host.b.a.test", RecordType::A).0,
            Rcode::SERVFAIL,
            "{after}"
        );
        daemon.stop();
    }
}

/// A successor that finds a zone file broken has only the saved version.
#[test]
fn no_upgrade_begins_before_all_served_zones_are_saved() {
    let mut daemon = prepare("not-kept");
    daemon.start();
    until_kept(&daemon);
    let kept = daemon.directory().join("state/zones");

    // Even root cannot write a file in place of a directory.
    std::fs::remove_file(kept.join("a.test")).unwrap();
    std::fs::create_dir(kept.join("a.test")).unwrap();
    std::fs::write(kept.join("gone.test"), "").unwrap();
    daemon.write("a.zone", &zone("192.0.2.2", ""));
    daemon.write("b.zone", &zone("192.0.2.2", ""));
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");

    // The other zones are saved, and the file of a zone that was removed is deleted.
    assert!(
        std::fs::read_to_string(kept.join("b.test"))
            .unwrap()
            .contains("host.b.test. 60 A 192.0.2.2\n")
    );
    assert!(!kept.join("gone.test").exists());
    let output = daemon.cli(&["upgrade"]);
    assert!(
        !output.succeeded() && output.err.contains("state/zones/a.test"),
        "{output}"
    );
    daemon.until_event("daemon.upgrade_failed");
    assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.2"]);
    daemon.stop();
}

/// If no zone can be served the daemon does not start, because that is noticed sooner than a server
/// without answers.
#[test]
fn the_daemon_does_not_start_if_no_zone_can_be_served() {
    let mut daemon = prepare("all-broken");
    daemon.write("a.zone", &zone("192.0.2.300", ""));
    std::fs::remove_file(daemon.directory().join("b.zone")).unwrap();
    daemon.launch(binary());
    assert!(!daemon.ends_well());
    assert!(
        daemon.log().contains("a.zone:5:8") && daemon.log().contains("b.zone"),
        "{}",
        daemon.log()
    );
}

#[test]
fn a_reload_applies_all_valid_files() {
    let mut daemon = prepare("reload");
    daemon.start();
    let again = |daemon: &Daemon, expected: &str| {
        let output = daemon.cli(&["reload"]);
        assert!(
            !output.succeeded() && output.err.contains(expected),
            "{output}"
        );
    };

    // One zone file is broken, and the configuration has another answer for a service.
    daemon.write("a.zone", &zone("192.0.2.300", ""));
    daemon.write("b.zone", &zone("192.0.2.2", ""));
    daemon.write(
        "pointsman.yaml",
        &CONFIG.replace("192.0.2.10", "192.0.2.20"),
    );
    again(&daemon, "a.zone:5:8");
    let answers = |daemon: &Daemon| {
        ["host.a.test", "host.b.test", "www.b.test"].map(|name| daemon.addresses(name).join(" "))
    };
    assert_eq!(answers(&daemon), ["192.0.2.1", "192.0.2.2", "192.0.2.20"]);
    assert_eq!(
        daemon.metric("pointsman_zone_refused{zone=\"a.test.\"}"),
        Some(1.0)
    );

    // A zone file that is valid in isolation, but has records at a service's name.
    daemon.write("a.zone", &zone("192.0.2.3", ""));
    daemon.write("b.zone", &zone("192.0.2.4", "www A 192.0.2.66"));
    again(&daemon, "b.zone:6:1");
    assert_eq!(answers(&daemon), ["192.0.2.3", "192.0.2.2", "192.0.2.20"]);
    assert!(refused(&daemon)[0].1.is_none() && refused(&daemon)[1].1.is_some());

    // An error in the configuration belongs to no zone: nothing is applied, neither by a reload nor
    // at a start.
    daemon.write("a.zone", &zone("192.0.2.5", ""));
    daemon.write(
        "pointsman.yaml",
        &CONFIG.replace("[www.b.test]", "[www.c.test]"),
    );
    let output = daemon.cli(&["reload"]);
    assert!(
        output.err.contains("www.c.test")
            && output.err.contains("`zones:`")
            && output.err.contains("is unchanged"),
        "{output}"
    );
    assert_eq!(answers(&daemon), ["192.0.2.3", "192.0.2.2", "192.0.2.20"]);

    daemon.write("pointsman.yaml", CONFIG);
    daemon.write("b.zone", &zone("192.0.2.4", ""));
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(answers(&daemon), ["192.0.2.5", "192.0.2.4", "192.0.2.10"]);
    assert!(refused(&daemon).iter().all(|(_, why)| why.is_none()));

    // The served version of a zone is saved before the reload reports success.
    let kept = std::fs::read_to_string(daemon.directory().join("state/zones/b.test")).unwrap();
    assert!(kept.contains("host.b.test. 60 A 192.0.2.4\n"), "{kept}");
    daemon.stop();
}

/// Each file is valid in isolation, but the parent zone no longer delegates the child, or redirects
/// it with a DNAME.
#[test]
fn a_zone_change_that_would_hide_a_child_zone_is_not_applied() {
    for (dnssec, more, expected) in [
        (
            ", dnssec: {parent: {servers: []}}",
            "",
            "has no NS record at b.c.a.test",
        ),
        ("", "c DNAME x.example.", "lies below the DNAME at c.a.test"),
    ] {
        let mut daemon = prepare("nested");
        let config = CONFIG
            .replace("b.test", "b.c.a.test")
            .replace("a.zone}", &format!("a.zone{dnssec}}}"));
        daemon.write("pointsman.yaml", &config);
        let cut = "b.c NS ns.b.c\nns.b.c A 192.0.2.53";
        daemon.write("a.zone", &zone("192.0.2.1", cut));
        daemon.start();
        daemon.write("a.zone", &zone("192.0.2.2", more));
        let output = daemon.cli(&["reload"]);
        assert!(
            !output.succeeded() && output.err.contains(expected),
            "{output}"
        );
        assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.1"], "{output}");
        assert!(refused(&daemon)[0].1.is_some(), "{output}");
        assert_eq!(
            daemon.addresses("www.b.c.a.test"),
            ["192.0.2.10"],
            "{output}"
        );
        daemon.write("a.zone", &zone("192.0.2.2", cut));
        let output = daemon.cli(&["reload"]);
        assert!(output.succeeded(), "{output}");
        assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.2"]);
        daemon.stop();
    }
}

#[test]
fn octets_of_another_encoding_reach_the_wire() {
    let mut daemon = prepare("latin");
    let mut octets = zone("192.0.2.1", "").into_bytes();
    octets.extend(b"text TXT \"gr\xfc\xdfe\" ; f\xfcr alle\n");
    std::fs::write(daemon.directory().join("a.zone"), octets).unwrap();
    daemon.start();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let question = ask(
        7,
        &Name::parse("text.a.test").unwrap(),
        RecordType::TXT,
        None,
    );
    socket.send_to(&question, daemon.dns()).unwrap();
    let mut buffer = [0; 512];
    let length = socket.recv(&mut buffer).unwrap();
    let message = Message::read(&buffer[..length]).unwrap();
    assert_eq!(message.sections[0][0].rdata, b"\x05gr\xfc\xdfe");

    // A configuration file that is not valid UTF-8.
    let mut config = CONFIG.as_bytes().to_vec();
    config.extend(b"# f\xfcr alle\n");
    std::fs::write(daemon.config(), config).unwrap();
    let output = daemon.cli(&["check"]);
    let place = format!("pointsman.yaml:{}:4", CONFIG.lines().count() + 1);
    assert!(
        output.err.contains("UTF-8") && output.err.contains(&place),
        "{output}"
    );
    daemon.stop();
}

#[test]
fn an_include_cannot_escape_the_directory_through_a_symlink() {
    let home = Scratch::new("home");
    let elsewhere = Scratch::new("elsewhere");
    let file = |name: &str| home.path().join(name);
    std::fs::write(elsewhere.path().join("secret"), "x A 192.0.2.66\n").unwrap();
    std::fs::write(file("hosts"), "x A 192.0.2.7\n").unwrap();
    std::fs::write(file("zone"), zone("192.0.2.1", "$INCLUDE link")).unwrap();
    let load = || load_zone(&file("zone"), &Name::parse("a.test").unwrap());
    symlink("hosts", file("link")).unwrap();
    assert_eq!(
        load().unwrap().0.len(),
        5,
        "one that stays inside is followed"
    );
    for target in [elsewhere.path().join("secret"), elsewhere.path().to_owned()] {
        std::fs::remove_file(file("link")).unwrap();
        symlink(&target, file("link")).unwrap();
        std::fs::write(
            file("zone"),
            zone(
                "192.0.2.1",
                if target.is_dir() {
                    "$INCLUDE link/secret"
                } else {
                    "$INCLUDE link"
                },
            ),
        )
        .unwrap();
        let told = load().unwrap_err().to_string();
        assert!(
            told.contains("zone:6:10") && told.contains("leads out of"),
            "{told}"
        );
    }
}

#[test]
fn an_include_is_found_beside_a_zone_that_is_named_without_a_directory() {
    let daemon = prepare("bare");
    daemon.write("a.zone", &zone("192.0.2.1", "$INCLUDE more"));
    daemon.write("more", "x A 192.0.2.7\n");
    for place in ["pointsman.yaml", "./pointsman.yaml"] {
        let output = binary()
            .current_dir(daemon.directory())
            .args(["check", place])
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{place}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

/// By default SIGHUP ends a process, and reading big zones at the start takes a while.
#[test]
fn a_reload_requested_during_startup_runs_afterwards() {
    let mut daemon = prepare("early");
    let hosts: String = (0..100_000)
        .map(|n| format!("h{n} A 192.0.2.1\n"))
        .collect();
    daemon.write("a.zone", &zone("192.0.2.1", &hosts));
    daemon.launch(binary());
    until("the daemon to listen for signals", PATIENCE, || {
        let status = std::fs::read_to_string(format!("/proc/{}/status", daemon.pid())).unwrap();
        let caught = status
            .lines()
            .find_map(|line| line.strip_prefix("SigCgt:"))
            .unwrap()
            .trim();
        u64::from_str_radix(caught, 16).unwrap() & 1 == 1
    });
    assert!(
        daemon.event("daemon.serving").is_null(),
        "it listens only when all is read"
    );
    daemon.hang_up();
    for event in ["daemon.reloading", "daemon.serving"] {
        until(event, PATIENCE, || !daemon.event(event).is_null());
    }

    daemon.stop();
}

#[test]
fn internationalised_names_are_shown_in_punycode_and_unicode() {
    let mut daemon = prepare("letters");
    let config = CONFIG.replace("names: [www.b.test]", "names: [bücher.b.test]");
    daemon.write("pointsman.yaml", &config);
    daemon.start();
    let output = daemon.cli(&["explain", "bücher.b.test"]);
    assert!(
        output.out.contains("xn--bcher-kva.b.test. (bücher.b.test)"),
        "{output}"
    );
}

/// A secondary that verifies the zone's digest (ZONEMD) would refuse a zone whose serial has
/// changed since.
#[test]
fn a_zonemd_digest_is_transferred_only_with_the_unchanged_zone() {
    let daemon = prepare("digest");
    let digest = format!("@ ZONEMD 1 1 1 {}", "ab".repeat(48));
    daemon.write("a.zone", &zone("192.0.2.1", &digest));
    let digests = || {
        daemon
            .cli(&["query", "a.test", "ZONEMD"])
            .out
            .matches("IN\tZONEMD\t1 1 1")
            .count()
    };

    let output = daemon.cli(&["check"]);
    assert!(
        output.succeeded() && !output.err.contains("ZONEMD"),
        "{output}"
    );
    assert_eq!(digests(), 1);
    daemon.write(
        "pointsman.yaml",
        &CONFIG.replace("file: a.zone", "file: a.zone, serial: increment"),
    );
    let output = daemon.cli(&["check"]);
    assert!(
        output.succeeded() && output.err.contains("`serial: keep`"),
        "{output}"
    );
    assert!(output.err.contains("a.zone:6:1"), "{output}");
    assert_eq!(digests(), 0);
    let others = daemon.cli(&["query", "host.a.test", "A"]);
    assert!(others.out.contains("192.0.2.1"), "{others}");
}

/// A zone that is followed needs no reload; a broken file changes nothing, and the repaired file is
/// applied.
#[test]
fn a_followed_zone_is_reloaded_when_its_files_change() {
    let mut daemon = prepare("followed");
    daemon.write(
        "pointsman.yaml",
        &CONFIG.replace("file: a.zone", "file: a.zone, follow: true"),
    );
    daemon.write("a.zone", &zone("192.0.2.1", "$INCLUDE more"));
    daemon.write("more", "more A 192.0.2.7\n");
    daemon.start();
    let answers = |name: &str, address: &str| daemon.addresses(name) == [address];
    daemon.write("b.zone", &zone("192.0.2.2", ""));
    daemon.write("more", "more A 192.0.2.8\n");
    until("the included file to be served", PATIENCE, || {
        answers("more.a.test", "192.0.2.8")
    });
    assert_eq!(
        daemon.addresses("host.b.test"),
        ["192.0.2.1"],
        "nobody asked for this one"
    );
    daemon.write("a.zone", &zone("192.0.2.300", "$INCLUDE more"));
    until("the mistake to be told", PATIENCE, || {
        daemon
            .event("daemon.reload_failed")
            .to_string()
            .contains("a.zone:5:8")
    });
    assert_eq!(daemon.addresses("host.a.test"), ["192.0.2.1"]);
    daemon.write("a.zone", &zone("192.0.2.3", "$INCLUDE new"));
    daemon.write("new", "new A 192.0.2.9\n");
    until("the mended file to be served", PATIENCE, || {
        answers("host.a.test", "192.0.2.3")
    });
    daemon.write("new", "new A 192.0.2.10\n");
    until("the newly included file to be followed", PATIENCE, || {
        answers("new.a.test", "192.0.2.10")
    });
    daemon.stop();
}
