//! `latency build` and the daemon that follows its map, as an operator uses them.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::fs;
use std::io::Read;
use std::process::Command;
use std::time::Duration;

use flate2::Compression;
use flate2::read::GzEncoder;
use pointsman_io::Clock;
use serde_json::Value;

use crate::common::daemon::{CommandOutput, Daemon, complete};
use crate::common::{find, until};

pub const PATIENCE: Duration = Duration::from_secs(20);
pub const NAME: &str = "shop.gtm.example.com";
pub const EU: &str = "192.0.2.1";
pub const US: &str = "192.0.2.2";

/// A daemon that sends unmeasured clients to eu-west.
pub fn prepare(name: &str, more: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    let config = format!(
        "geo: {{networks: [networks.txt], latency: latency.map, check_every: 100ms}}
regions:
  eu-west: {{location: {{latitude: 53, longitude: -6}}}}
  us-east: {{location: {{latitude: 39, longitude: -77}}}}
services:
  shop:
    names: [{NAME}]
    policy: {{fastest: [eu-west, us-east]}}
    answers: {{eu-west: [{EU}], us-east: [{US}]}}
{more}"
    );
    daemon.write("pointsman.yaml", &complete(&config));
    daemon.write("networks.txt", "10.0.0.0/8 office\n");
    daemon
}

/// Samples from 127.0.0.0/24 and from the following networks.
fn samples(networks: u8, eu: u16, us: u16) -> String {
    let now = Clock.now().wall.as_second();
    let pair = |nth| {
        format!("{now} 127.0.{nth}.1 eu-west {eu}\n{now} 127.0.{nth}.1 us-east {us}\n").repeat(30)
    };
    (0..networks).map(pair).collect::<Vec<_>>().concat()
}

fn build(daemon: &Daemon, samples: &str, more: &[&str]) -> CommandOutput {
    daemon.write("samples", samples);
    daemon.cli(
        &[
            &[
                "latency",
                "build",
                daemon.directory().join("samples").to_str().unwrap(),
            ],
            more,
        ]
        .concat(),
    )
}

fn map(daemon: &Daemon) -> String {
    fs::read_to_string(daemon.directory().join("latency.map")).unwrap()
}

fn trouble(daemon: &Daemon) -> String {
    daemon
        .status()
        .geo
        .and_then(|geo| geo.trouble)
        .unwrap_or_default()
}

#[track_caller]
fn assert_says(output: &CommandOutput, text: &str) {
    assert!(
        output.out.contains(text) || output.err.contains(text),
        "no `{text}` in {output}"
    );
}

#[test]
fn the_daemon_follows_the_map_and_survives_a_bad_one() {
    let mut daemon = prepare("latency-follow", "");
    let explain = |daemon: &Daemon| daemon.cli(&["explain", NAME, "--client", "127.0.0.1"]);
    let checked = daemon.cli(&["check"]);
    assert!(
        checked.succeeded() && checked.err.contains("pointsman latency build"),
        "{checked}"
    );
    daemon.start();
    assert_eq!(daemon.addresses(NAME), [EU]);
    assert_says(&daemon.cli(&["status"]), "without a latency map");
    assert_says(&explain(&daemon), "no latency map is loaded");

    assert_says(&build(&daemon, &samples(1, 80, 35), &[]), "with 1 group");
    until("the map to be loaded", PATIENCE, || {
        daemon.addresses(NAME) == [US]
    });
    assert_eq!(trouble(&daemon), "");
    let reason =
        "fastest: us-east 35 ms, eu-west 80 ms (medians of 30 samples for network 127.0.0.0/24)";
    assert_says(&explain(&daemon), reason);
    assert_says(
        &daemon.cli(&[
            "query",
            NAME,
            "--client",
            "192.0.2.9",
            "--subnet",
            "127.0.0.0/24",
        ]),
        reason,
    );
    assert_says(
        &daemon.cli(&["geo", "127.0.0.1"]),
        "us-east 35 ms, eu-west 80 ms",
    );
    assert_says(&daemon.cli(&["what-if", "--lose", "us-east"]), "shop");

    // A truncated map stops neither a reload nor other geo files, and the loaded map stays.
    let good = map(&daemon);
    daemon.write("latency.map", good.trim_end_matches("end 1\n"));
    until("the truncated map to be noticed", PATIENCE, || {
        trouble(&daemon).contains("truncated")
    });
    assert_eq!(daemon.metric("pointsman_geo_reload_success"), Some(0.0));
    daemon.write("networks.txt", "10.0.0.0/8 office\n172.16.0.0/12 lab\n");
    until("the list to be loaded", PATIENCE, || {
        daemon.status().geo.unwrap().databases[0].networks == 2
    });
    assert!(daemon.cli(&["reload"]).succeeded());
    assert!(
        trouble(&daemon).contains("latency.map"),
        "{}",
        trouble(&daemon)
    );
    assert_eq!(daemon.addresses(NAME), [US]);

    let built = good.lines().nth(1).unwrap();
    daemon.write(
        "latency.map",
        &good.replace(built, "built 2020-01-01T00:00:00Z"),
    );
    until("the old map to be loaded", PATIENCE, || {
        trouble(&daemon).is_empty()
    });
    daemon.stop();
    daemon.start();
    assert_eq!(daemon.addresses(NAME), [US]);
    assert_says(&daemon.cli(&["status"]), "the latency map was built");
    assert!(
        daemon.metrics().contains("kind=\"latency\"} 1577836800"),
        "{}",
        daemon.metrics()
    );

    assert_says(&build(&daemon, &samples(1, 30, 35), &[]), "0 moved");
    assert_says(&build(&daemon, &samples(1, 20, 35), &[]), "1 moved");
    until("the client to move back", PATIENCE, || {
        daemon.addresses(NAME) == [EU]
    });
}

#[test]
fn compressed_csv_gives_the_same_map_and_seconds_give_none() {
    let daemon = prepare("latency-csv", "");
    let lines = samples(2, 80, 35);
    let now = Clock.now().wall.to_string();
    assert!(build(&daemon, &lines, &["--at", &now]).succeeded());
    let expected = map(&daemon);
    let file = daemon.directory().join("export.gz");
    let from = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        daemon.cli(&["latency", "build", file.to_str().unwrap(), "--at", &now])
    };
    let mut compressed = Vec::new();

    // Each half is a member, as after `cat a.gz b.gz`.
    for half in [&lines[..lines.len() / 2], &lines[lines.len() / 2..]] {
        let csv = format!(
            "\u{feff}time,client,region,ms\r\n{}",
            half.replace(".1 ", ".1:50000 ").replace(' ', ",")
        );
        GzEncoder::new(csv.as_bytes(), Compression::fast())
            .read_to_end(&mut compressed)
            .unwrap();
    }

    fs::remove_file(daemon.directory().join("latency.map")).unwrap();
    let output = from(&compressed);
    assert!(
        output.succeeded() && !output.err.contains("export.gz"),
        "{output}"
    );
    assert_eq!(map(&daemon), expected);

    assert_says(&from(&compressed[..compressed.len() - 20]), "cannot read");
    assert_says(
        &from(
            lines
                .replace(" 80\n", " 0.080\n")
                .replace(" 35\n", " 0.035\n")
                .as_bytes(),
        ),
        "seconds",
    );
    assert_eq!(map(&daemon), expected);
}

#[test]
fn the_reload_guard_and_diff_see_a_map_that_moves_most_clients() {
    let mut daemon = prepare("latency-guard", "reload_guard: {enforce: true}\n");
    assert!(build(&daemon, &samples(10, 80, 35), &[]).succeeded());
    daemon.write("old.map", &map(&daemon));
    daemon.start();
    assert!(build(&daemon, &samples(8, 35, 80), &[]).succeeded());
    until("the map to be refused", PATIENCE, || {
        trouble(&daemon).contains("--accept")
    });

    // It removes 2 groups of clients and moves 8.
    assert!(
        [" 2 ", " 8 "]
            .iter()
            .all(|count| trouble(&daemon).contains(count)),
        "{}",
        trouble(&daemon)
    );
    assert_eq!(daemon.addresses(NAME), [US]);
    let old = daemon.directory().join("old.yaml");
    let new = daemon.config();
    daemon.write(
        "old.yaml",
        &fs::read_to_string(&new)
            .unwrap()
            .replace("latency.map", "old.map"),
    );
    assert_says(
        &daemon.cli(&["diff", old.to_str().unwrap(), new.to_str().unwrap()]),
        "such as 127.0.0.0/21",
    );
    let refusal = trouble(&daemon);
    let hash = refusal
        .split("--accept ")
        .nth(1)
        .unwrap()
        .split('`')
        .next()
        .unwrap();
    let output = daemon.cli(&["reload", "--accept", hash]);
    assert!(output.succeeded(), "{output}");
    until("the map to be used", PATIENCE, || {
        daemon.addresses(NAME) == [EU]
    });
}

#[test]
fn answers_of_a_signed_zone_validate_with_each_map() {
    let dig = find("dig", "bind9-dnsutils", &[]);
    let delv = find("delv", "bind9-dnsutils", &[]);
    let zones = "zones: [{name: gtm.example.com, file: gtm.example.com.zone, dnssec: {parent: \
                 {servers: []}}}]\n";
    let mut daemon = prepare("latency-signed", zones);
    daemon.start();
    let ask = |program, arguments: &[&str]| {
        let mut command = Command::new(program);
        command
            .args(["@127.0.0.1", "-p", &daemon.dns().port().to_string()])
            .args(arguments);
        CommandOutput::from(command.output().unwrap())
    };

    let keys = ask(&dig, &["gtm.example.com", "DNSKEY", "+short"]).out;
    let key = keys
        .lines()
        .find(|key| key.starts_with("257 "))
        .unwrap()
        .splitn(4, ' ')
        .collect::<Vec<_>>();
    let anchor = format!(
        "trust-anchors {{ gtm.example.com. static-key {} \"{}\"; }};",
        key[..3].join(" "),
        key[3]
    );
    daemon.write("anchor", &anchor);
    let anchor = daemon.directory().join("anchor");
    for (eu, us, address) in [(80, 35, US), (35, 80, EU)] {
        assert!(build(&daemon, &samples(1, eu, us), &[]).succeeded());
        until("the map to be loaded", PATIENCE, || {
            daemon.addresses(NAME) == [address]
        });
        let output = ask(
            &delv,
            &[
                "-a",
                anchor.to_str().unwrap(),
                "+root=gtm.example.com",
                NAME,
            ],
        );
        assert!(
            output.out.contains("fully validated") && output.out.contains(address),
            "{output}"
        );
        let scope = if address == US {
            "127.0.0.0/24/24"
        } else {
            "127.0.0.0/24/0"
        };
        assert_says(
            &ask(&dig, &[NAME, "+dnssec", "+subnet=127.0.0.0/24"]),
            scope,
        );
    }
}

#[test]
fn bad_input_is_reported_and_never_replaces_the_map() {
    let daemon = prepare("latency-input", "");
    let now = Clock.now().wall.as_second();
    let bad = format!(
        "nonsense\n{}\n{now} 127.0.0.1 mars 5\n1 127.0.0.1 eu-west 5\n",
        "x".repeat(50_000)
    );
    let output = build(&daemon, &(bad + &samples(1, 80, 35)), &["-o", "json"]);
    assert_says(&output, "samples:3: the configuration has no region `mars`");
    let report: Value = serde_json::from_str(&output.out).unwrap();
    let counts =
        ["valid", "malformed", "outside_window"].map(|key| report["lines"][key].as_u64().unwrap());
    assert_eq!(
        (counts, &report["fastest"]["us-east"]),
        ([60, 3, 1], &Value::from(1))
    );

    let before = map(&daemon);
    let other = samples(1, 35, 80);
    let config = daemon.config();
    for (samples, more, code, text) in [
        (
            other.clone() + &"nonsense\n".repeat(61),
            &[][..],
            1,
            "61 of 121 lines are malformed",
        ),
        (String::new(), &[], 1, "no sample is from the last 7 d"),
        (
            other.clone(),
            &["--at", "2020-01-01T00:00:00Z", "-o", "json"],
            1,
            "\"outside_window\": 60",
        ),
        (
            other.clone(),
            &["--min-samples", "64"],
            1,
            "no group of clients has 64 samples",
        ),
        (
            other.clone(),
            &["--to", config.to_str().unwrap()],
            1,
            "is not a latency map, so it is not replaced",
        ),
        (
            other.clone(),
            &["missing.log"],
            3,
            "cannot read missing.log",
        ),
        (other.clone(), &["--dry-run"], 0, "would write"),
    ] {
        let output = build(&daemon, &samples, more);
        assert_says(&output, text);
        assert_eq!(
            (output.code, map(&daemon)),
            (Some(code), before.clone()),
            "{output}"
        );
    }
}
