//! Failed logins, and clients that send too much or too slowly.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use super::site::{PATIENCE, SHOP, Site};

const ALICE: [(&str, &str); 1] = [("alice", "{allow: [read, dial]}")];

#[test]
fn failed_logins_are_limited_and_lock_nobody_out() {
    let site = Site::start("api-guesses", &ALICE, "");
    let wrong = format!("authorization: Bearer pointsman_{}\r\n", "0".repeat(64));
    let statuses: Vec<_> = (0..50)
        .map(|_| site.connect().ask("GET /v1/status", &wrong, "").status)
        .collect();
    assert_eq!(statuses, [[401].repeat(10), [429].repeat(40)].concat());
    assert_eq!(
        site.connect()
            .ask("GET /v1/status", &site.bearer("alice"), "")
            .status,
        200
    );
    assert_eq!(
        site.connect()
            .ask("POST /v1/reload", &site.bearer("alice"), "")
            .status,
        403
    );
    let log = site.daemon.log();
    assert_eq!(log.matches("api.denied").count(), 31, "{log}");
    assert!(
        log.contains("\"unlogged\":20") && !log.contains("pointsman_0000"),
        "{log}"
    );
    assert!(
        site.daemon
            .metrics()
            .contains("pointsman_api_denied_total{why=\"throttled\"} 40")
    );
}

#[test]
fn a_visit_to_the_console_before_signing_in_is_not_logged() {
    let site = Site::start("api-visit", &ALICE, "");
    let wrong = format!("authorization: Bearer pointsman_{}\r\n", "0".repeat(64));
    for (path, headers, lines) in [
        ("page/overview", "", 0),
        ("page/overview", &*wrong, 1),
        ("status", "", 2),
    ] {
        assert_eq!(
            site.connect()
                .ask(&format!("GET /v1/{path}"), headers, "")
                .status,
            401
        );
        assert_eq!(
            site.daemon.log().matches("api.denied").count(),
            lines,
            "{path}"
        );
    }
}

#[test]
fn oversized_and_slow_requests_are_refused_and_delay_nobody() {
    let site = Site::start("api-slow", &ALICE, "");
    let post = |headers: &str, length: usize| {
        let mut client = site.connect();
        client.send(&format!(
            "POST /v1/orders HTTP/1.1\r\nhost: a\r\n{headers}content-length: {length}\r\n\r\n"
        ));
        client
    };

    // No body is sent, so these answers cannot wait for one.
    assert_eq!(
        post(&site.bearer("alice"), 1 << 30)
            .answer()
            .unwrap()
            .status,
        413
    );
    assert_eq!(post("", 100).answer().unwrap().status, 401);
    let mut large = site.connect();
    large.send(&format!(
        "GET /healthz HTTP/1.1\r\nx: {}",
        "x".repeat(40_000)
    ));
    assert!(large.answer().is_none_or(|answer| answer.status == 431));

    let mut no_body = post(&site.bearer("alice"), 100);
    let mut half_a_header = site.connect();
    half_a_header.send("GET /healthz HTTP/1.1\r\n");

    // More handshakes than the listener keeps, each stopped after the header of its first record.
    let stall = |_| {
        let mut stream = TcpStream::connect(&site.api).unwrap();
        stream.write_all(&[22, 3, 1, 1, 0]).unwrap();
        stream
    };
    let stalled: Vec<_> = (0..200).map(stall).collect();
    assert_eq!(
        site.connect()
            .ask("GET /v1/status", &site.bearer("alice"), "")
            .status,
        200
    );
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);
    assert_eq!(
        site.daemon
            .control_request("GET", "/healthz", "")
            .unwrap()
            .0,
        200
    );
    assert_eq!(no_body.answer().unwrap().status, 408);
    assert!(
        half_a_header
            .answer()
            .is_none_or(|answer| answer.status == 408)
    );
    for mut stream in stalled {
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let read = stream.read_to_end(&mut Vec::new());
        assert!(
            !read.is_err_and(|why| why.kind() == std::io::ErrorKind::WouldBlock),
            "the handshake is ended"
        );
    }
}
