//! A real nginx that dies, is reloaded, or is restarted.

use std::fmt::Write as _;
use std::time::Duration;

use super::{HOURLY, PATIENCE, daemon, flips, hints, until_health, until_held};
use crate::common::net::Host;
use crate::common::servers::certificates;
use crate::common::web_server::WebServer;
use crate::common::{Scratch, ports, until};

fn plain() -> (WebServer, u16) {
    let port = ports::free();
    (WebServer::start(&Host::here(), &[(port, "")], ""), port)
}

fn region(name: &str, check: &str) -> String {
    format!("  {name}: {{layers: {{service: [{{http: {{{check}}}}}]}}}}\n")
}

#[test]
fn a_killed_server_is_noticed_over_every_protocol() {
    let cases = [
        ("", "http", "/", ""),
        ("", "http", "/chunked", ""),
        ("", "http", "/", ", method: HEAD"),
        ("", "http", "/", ", method: POST, body: x"),
        ("", "http", "/chunked", ", expect: {body: ok}"),
        ("http2", "http", "/", ", version: \"2\""),
        ("ssl", "https", "/", ", ca: CA"),
        ("ssl http2", "https", "/", ", ca: CA"),
        ("ssl http2", "https", "/", ", ca: CA, expect: {body: ok}"),
    ];
    let scratch = Scratch::new("hints");
    let files = certificates(scratch.path());
    let listeners = cases.map(|(listen, ..)| (ports::free(), listen));
    let tls = format!(
        "ssl_certificate {}; ssl_certificate_key {};",
        files.server.0.display(),
        files.server.1.display()
    );
    let mut server = WebServer::start(&Host::here(), &listeners, &tls);
    let mut text = format!("{HOURLY}regions:\n");
    for ((_, scheme, path, keys), (port, _)) in cases.iter().zip(listeners) {
        let keys = keys.replace("CA", &files.ca.display().to_string());
        text += &region(
            &format!("r{port}"),
            &format!("url: \"{scheme}://127.0.0.1:{port}{path}\"{keys}"),
        );
    }

    let daemon = daemon(&text);

    // The first probe, and the test of whether the server has room.
    until("two requests per port", PATIENCE, || {
        server.requests("pointsman") == 2 * cases.len()
    });
    until_held(&daemon, cases.len() as u32);

    // A restart is noticed too, and so is the next death.
    for _ in 0..2 {
        // A connection that closes right after the probe is no hint.
        std::thread::sleep(Duration::from_millis(500));
        server.kill();
        listeners
            .iter()
            .for_each(|(port, _)| until_health(&daemon, &format!("r{port}"), "unreachable"));
        until_held(&daemon, 0);
        server.start_again();
        listeners
            .iter()
            .for_each(|(port, _)| until_health(&daemon, &format!("r{port}"), "healthy"));
        until_held(&daemon, cases.len() as u32);
    }
}

#[test]
fn one_connection_serves_all_checks_of_a_server() {
    let (mut server, port) = plain();
    let mut text = format!("{HOURLY}regions:\n");
    (0..30).for_each(|n| {
        text += &region(
            &format!("r{n}"),
            &format!("url: \"http://127.0.0.1:{port}/{n}\""),
        );
    });

    // These checks have chosen to wait for their turn.
    text += &region(
        "off",
        &format!("url: \"http://127.0.0.1:{port}/off\", hold_connection: false"),
    );
    text += &region(
        "slow",
        &format!("url: \"http://127.0.0.1:{port}/slow\", fall: 1"),
    );
    let daemon = daemon(&text);
    until("the first probes and one test", PATIENCE, || {
        server.requests("pointsman") == 33
    });
    until_held(&daemon, 1);
    server.kill();
    (0..30).for_each(|n| until_health(&daemon, &format!("r{n}"), "unreachable"));
    assert_eq!(
        [daemon.health("off"), daemon.health("slow")],
        ["healthy"; 2]
    );
}

#[test]
fn graceful_reloads_flip_nothing_and_cause_a_bounded_number_of_probes() {
    let (server, port) = plain();
    let daemon = daemon(&format!(
        "{HOURLY}regions:\n{}",
        region("eu", &format!("url: \"http://127.0.0.1:{port}/\""))
    ));
    until("the first probe and the test", PATIENCE, || {
        server.requests("pointsman") == 2
    });
    server.reload();
    until("a probe after the reload", PATIENCE, || {
        server.requests("pointsman") == 3
    });
    for _ in 0..8 {
        std::thread::sleep(Duration::from_millis(250));
        server.reload();
    }

    until_held(&daemon, 0);
    assert!(
        hints(&daemon) >= 1.0 && server.requests("pointsman") <= 5,
        "{}",
        server.requests("pointsman")
    );
    assert_eq!(
        (
            daemon.health("eu").as_str(),
            flips(&daemon, "eu", "unreachable")
        ),
        ("healthy", 0.0)
    );
}

#[test]
fn a_rolling_restart_flips_nothing() {
    let one = plain();
    let other = plain();
    let mut servers = [one, other];
    let mut checks = String::new();
    for (_, port) in &servers {
        let _ = write!(checks, "{{http: {{url: \"http://127.0.0.1:{port}/\"}}}}, ");
    }

    let daemon = daemon(&format!(
        "{HOURLY}regions:\n  eu: {{layers: {{service: {{any: [{checks}]}}}}}}\n"
    ));
    until("two requests each", PATIENCE, || {
        servers.iter().all(|(it, _)| it.requests("pointsman") == 2)
    });
    let failed = || {
        let region = daemon.region("eu");
        let checks = region["checks"].as_array().unwrap().iter().enumerate();
        checks
            .filter(|(_, check)| check["verdict"] == "fail")
            .map(|(n, _)| n)
            .collect::<Vec<_>>()
    };

    // Each server stops as soon as the other one is back, and before a probe has seen that.
    for (n, (server, _)) in servers.iter_mut().enumerate() {
        server.stop();
        until("its check to fail, and the other to pass", PATIENCE, || {
            failed() == [n]
        });
        server.start_again();
    }

    assert_eq!(
        (
            daemon.health("eu").as_str(),
            flips(&daemon, "eu", "unreachable")
        ),
        ("healthy", 0.0)
    );
}

#[test]
fn a_reload_turns_holding_off_and_on_and_the_server_sees_no_reset() {
    let (mut server, port) = plain();
    let check = format!("url: \"http://127.0.0.1:{port}/\", interval: 1s");
    let daemon = daemon(&format!("regions:\n{}", region("eu", &check)));
    until_held(&daemon, 1);
    let reload = |keys: &str| {
        let text = format!("regions:\n{}", region("eu", &format!("{check}{keys}")));
        daemon.write("pointsman.yaml", &crate::common::daemon::complete(&text));
        assert!(daemon.cli(&["reload"]).succeeded());
    };
    reload(", hold_connection: false");
    let before = server.requests("pointsman");
    until("two more probes", PATIENCE, || {
        server.requests("pointsman") >= before + 2
    });
    assert_eq!(daemon.metric("pointsman_held_connections"), Some(0.0));
    reload("");
    until_held(&daemon, 1);
    let log = server.error_log();
    assert!(
        log.contains("closed keepalive connection") && !log.contains("reset by peer"),
        "{log}"
    );
    server.kill();
    until_health(&daemon, "eu", "unreachable");
}
