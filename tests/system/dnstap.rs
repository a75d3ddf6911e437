//! Copies of answers, as real dnstap programs receive and read them.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::common::daemon::{Daemon, complete};
use crate::common::{Program, find, until};

const PATIENCE: Duration = Duration::from_secs(20);

#[test]
fn answers_are_sampled_and_the_receiver_may_reconnect() {
    let capture = find("fstrm_capture", "fstrm-bin", &[]);
    let read = find("dnstap-read", "bind9-dnsutils", &[]);
    let mut daemon = Daemon::prepare("dnstap");
    let text = "\
site: {name: fra1}
regions: {here: {layers: {reach: [{tcp: {address: \"127.0.0.1:9\"}}]}}}
dns: {open_after: 100ms, dnstap: {socket: tap.sock, one_in: 2}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {all: [here]}
    answers: {here: {a: [192.0.2.1]}}
    all_down: serve_all
";
    daemon.write("pointsman.yaml", &complete(text));
    daemon.start();
    let ask = |times: usize, how: &str| {
        for _ in 0..times {
            let server = daemon.dns().ip();
            let port = daemon.dns().port().to_string();
            let mut dig = Command::new("dig");
            dig.args([
                &format!("@{server}"),
                "-p",
                &port,
                how,
                "+short",
                "shop.gtm.example.com",
                "A",
            ]);
            assert_eq!(
                String::from_utf8(dig.output().unwrap().stdout).unwrap(),
                "192.0.2.1\n"
            );
        }
    };

    let counted = |what: &str| {
        let wanted = format!("\"{what}\"");
        let metrics = daemon.metrics();
        let line = metrics
            .lines()
            .find(|line| line.contains(&wanted) && !line.starts_with('#'));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .unwrap_or_default()
    };

    ask(4, "+notcp");
    until(
        "copies to be counted as lost while nobody receives",
        PATIENCE,
        || counted("dnstap_lost") >= 1.0,
    );

    let socket = daemon.directory().join("tap.sock");
    let file = daemon.directory().join("answers.fstrm");
    let mut command = Command::new(capture);
    command
        .args(["-t", "protobuf:dnstap.Dnstap", "-u"])
        .arg(&socket)
        .arg("-w")
        .arg(&file);
    let capture = Program::start(
        &mut command,
        "fstrm_capture",
        &daemon.directory().join("capture.log"),
    );

    // The level of the newest log line about the socket.
    let level = || {
        let log = daemon.log();
        let mut lines = log
            .lines()
            .rev()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines
            .find(|line| line["path"] == socket.to_str().unwrap())
            .unwrap_or_default()["level"]
            .clone()
    };

    until("the daemon to find the receiver", PATIENCE, || {
        level() == "INFO"
    });
    ask(6, "+notcp");
    ask(2, "+tcp");
    until("copies to be taken", PATIENCE, || {
        counted("dnstap_taken") >= 3.0
    });

    // The receiver writes its file when it ends.
    capture.signal(rustix::process::Signal::TERM);
    until("the daemon to miss the receiver", PATIENCE, || {
        ask(1, "+notcp");
        level() == "WARN"
    });
    let output = Command::new(read).arg("-y").arg(&file).output().unwrap();
    let copies = String::from_utf8(output.stdout).unwrap();
    let lines = |what: &str| copies.lines().filter(|line| line.trim() == what).count();
    assert!(lines("type: AUTH_RESPONSE") >= 3, "{copies}");
    assert!(lines("socket_protocol: UDP") >= 2, "{copies}");
    assert!(
        copies.contains("identity: fra1") && copies.contains("192.0.2.1"),
        "{copies}"
    );
    assert!(copies.contains(r#"query_address: "127.0.0.1""#), "{copies}");
}
