//! A listener or a background task that fails affects only itself, and is reported.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::process::Command;
use std::time::Duration;

use pointsman_control::DaemonOptions;
use pointsman_sys::Systemd;

use crate::common::daemon::{Daemon, binary, complete};
use crate::common::deployment::Deployment;
use crate::common::net::Net;
use crate::common::{find, servers, until};

const PATIENCE: Duration = Duration::from_secs(30);

fn faults(daemon: &Daemon) -> Vec<(String, bool)> {
    daemon
        .status()
        .listener_faults
        .into_iter()
        .map(|it| (it.listener, it.is_down))
        .collect()
}

fn answers(options: &[&str]) -> bool {
    let mut dig = Command::new(find("dig", "bind9-dnsutils", &[]));
    let output = dig
        .args(["+tries=1", "+time=2", "gtm.example.com", "SOA"])
        .args(options)
        .output()
        .unwrap();
    String::from_utf8_lossy(&output.stdout).contains("NOERROR")
}

#[test]
fn an_address_is_served_once_it_appears() {
    let net = Net::start(1);
    let mut daemon = Daemon::prepare("late-address");
    let listen = "listen: {dns: ['192.0.2.54:53', '[2001:db8::54]:53'], http: '192.0.2.54:8053', \
                  control: control.sock}";
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("regions: {{eu: {{}}}}\n{listen}\n")),
    );
    net.host(0).run(|| daemon.launch(binary()));
    let readiness = || daemon.control_request("GET", "/readyz", "");
    until("the site to lack listeners", PATIENCE, || {
        readiness() == Some((503, "no listener\n".to_owned()))
    });
    assert_eq!(daemon.metric("pointsman_listener_faults"), Some(3.0));

    for (address, left) in [("192.0.2.54", 1), ("2001:db8::54", 0)] {
        assert!(
            net.on(0, "ip")
                .args(["address", "add", address, "dev", "lo"])
                .status()
                .unwrap()
                .success()
        );
        until("the address to be noticed", PATIENCE, || {
            faults(&daemon).len() == left
        });
        assert_eq!(readiness().unwrap().0, 200);
        for transport in ["+notcp", "+tcp"] {
            assert!(
                net.host(0)
                    .run(|| answers(&[&format!("@{address}"), transport]))
            );
        }
    }

    daemon.edit("192.0.2.54:53", "192.0.2.55:53");
    assert!(!daemon.cli(&["upgrade"]).succeeded());
    assert!(
        daemon
            .log()
            .contains("`192.0.2.55:53` would serve no clients")
    );
}

#[test]
fn an_unusable_key_stops_only_tls() {
    let mut site = Deployment::new("unusable-key", &["west"]).with_port("tls");
    let (certificate, key) = servers::certificates(site.daemon.directory()).server;
    site.configure(&format!(
        "listen: {{dns: ['<dns>'], tls: ['<tls>'], control: control.sock}}\n\
         tls: {{certificate: {certificate:?}, key: {key:?}}}\n"
    ));
    site.start_for_upgrades(binary());
    let address = site.address("tls");
    let serves = |transport| {
        answers(&[
            &format!("@{}", address.ip()),
            "-p",
            &address.port().to_string(),
            transport,
        ])
    };

    let valid = std::fs::read(&key).unwrap();
    std::fs::write(&key, "truncated").unwrap();
    until("the key to be reported", PATIENCE, || {
        faults(&site.daemon) == [("tls".to_owned(), false)]
    });
    assert!(!site.daemon.cli(&["upgrade"]).succeeded() && serves("+tls"));

    site.daemon.kill();
    site.start();
    assert_eq!(site.answer(), "west");
    assert_eq!(faults(&site.daemon), [("tls".to_owned(), true)]);
    assert!(site.daemon.status().refused_reloads.is_empty());
    assert!(!serves("+tls") && !serves("+tcp"));

    std::fs::write(&key, valid).unwrap();
    until("the key to be loaded", PATIENCE, || {
        faults(&site.daemon).is_empty()
    });
    assert!(serves("+tls"));
}

#[test]
fn probe_shows_that_a_check_fails_only_in_the_daemon() {
    let mut daemon = Daemon::prepare("probe-differs");
    let check = "{exec: {argv: [/bin/sh, -c, 'env | grep -c ^LANG=daemon | grep -q 0']}}";
    daemon.write(
        "pointsman.yaml",
        &complete(&format!(
            "regions: {{eu: {{layers: {{service: [{check}]}}}}}}\n"
        )),
    );
    let mut command = binary();
    command.env("LANG", "daemon");
    daemon.start_by(command);
    until("probe to show both results", PATIENCE, || {
        let results: serde_json::Value = daemon.cli_json(&["probe", "eu"]);
        results[0]["finding"] == "pass" && results[0]["daemon"]["finding"] == "fail"
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_panics_is_restarted_until_the_daemon_stops() {
    let site = Daemon::prepare("task-restart");
    site.write(
        "pointsman.yaml",
        &complete("mode: observe\nregions: {eu: {}}\n"),
    );
    let setup = pointsman_sys::load(&site.config()).unwrap().0;
    let systemd = Systemd::new();
    let options = DaemonOptions {
        setup,
        signed: None,
        sockets: None,
        listener: None,
        systemd,
        succession: None,
        succeeds: false,
    };
    let (handle, daemon) = pointsman_control::start(options);
    let (starts, mut started) = tokio::sync::mpsc::unbounded_channel();
    handle.keep_running("faulty", move |_| {
        starts.send(()).unwrap();
        async { panic!("a bug") }
    });
    assert_eq!([started.recv().await, started.recv().await], [Some(()); 2]);
    handle.stop().await;
    daemon.await.unwrap();
    tokio::time::timeout(PATIENCE, async { while started.recv().await.is_some() {} })
        .await
        .unwrap();
}
