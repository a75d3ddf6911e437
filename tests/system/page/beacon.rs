//! The shipped beacon, with the manual's configuration of nginx: from a browser's measurements to
//! the daemon's answer.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, thread};

use pointsman_test_support::repository;

use super::chromium::Browser;
use crate::common::{Program, find, ports, until};
use crate::latency::{EU, NAME, PATIENCE, US, prepare};

const VISITS: usize = 3;
/// The beacon's fetches from one region in one visit.
const FETCHES: usize = 4;

/// Starts a region that answers after a delay. Returns its URL and its count of requests.
fn region(delay: Duration) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/ping", listener.local_addr().unwrap());
    let requests = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&requests);
    thread::spawn(move || {
        for stream in listener.incoming().take(100).flatten() {
            let counted = Arc::clone(&counted);
            thread::spawn(move || {
                for _ in BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .filter(String::is_empty)
                {
                    counted.fetch_add(1, Ordering::Relaxed);
                    thread::sleep(delay);
                    let _ = (&stream).write_all(b"HTTP/1.1 204 No Content\r\n\r\n");
                }
            });
        }
    });
    (url, requests)
}

/// The manual's parts for the beacon and for TCP round-trip times, in one server.
fn nginx_configuration(home: &str, port: u16) -> String {
    let manual = fs::read_to_string(repository().join("docs/how-to/steer-by-latency.md")).unwrap();
    let manual = manual.replace("/var/log/nginx", home);
    let blocks: Vec<_> = manual
        .split("```nginx")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .collect();
    let [http, server, rtt] = blocks[..] else {
        panic!("{blocks:?}")
    };

    format!(
        "daemon off; master_process off; pid {home}/pid; error_log {home}/error.log; events {{}}
http {{
    client_body_temp_path {home}/t1; proxy_temp_path {home}/t2; fastcgi_temp_path {home}/t3;
    uwsgi_temp_path {home}/t4; scgi_temp_path {home}/t5;
    {http} {rtt}
    server {{ listen 127.0.0.1:{port}; root {home}; types {{ text/html html; text/javascript js; }} {server} }}
}}"
    )
}

#[test]
fn a_browser_s_measurements_move_its_network() {
    let nginx = find("nginx", "nginx", &["/usr/sbin"]);
    let mut browser = Browser::start("beacon");
    let mut daemon = prepare("beacon", "");
    daemon.start();
    assert_eq!(daemon.addresses(NAME), [EU]);

    let home = daemon.directory().to_str().unwrap();
    let port = ports::free();
    let (eu, eu_requests) = region(Duration::from_millis(250));
    let (us, _) = region(Duration::ZERO);
    fs::copy(
        repository().join("config/beacon/beacon.js"),
        format!("{home}/beacon.js"),
    )
    .unwrap();
    for (page, settings) in [
        ("always", "data-sample=1 data-rest-hours=0"),
        ("resting", "data-sample=1"),
        ("unsampled", "data-sample=0 data-rest-hours=0"),
    ] {
        let script = format!(
            "src=beacon.js data-report=/latency/report data-regions='eu-west={eu} us-east={us}'"
        );
        daemon.write(
            &format!("{page}.html"),
            &format!("<main><h1>Shop</h1></main><script {script} {settings}></script>"),
        );
    }

    daemon.write("nginx.conf", &nginx_configuration(home, port));
    let mut command = Command::new(nginx);
    command.args(["-c", &format!("{home}/nginx.conf"), "-p", home]);
    let _nginx = Program::start(&mut command, "nginx", &daemon.directory().join("nginx.out"));
    until("nginx", PATIENCE, || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });

    let log = format!("{home}/latency.log");
    for visit in 1..=VISITS {
        browser.open_url(&format!("http://127.0.0.1:{port}/always.html"));
        until("the reports", PATIENCE, || {
            fs::read_to_string(&log).unwrap().lines().count() == visit * 2
        });
    }

    // A turn would be noted in the storage before the page has finished loading.
    let last_turn = browser.evaluate("localStorage.getItem('pointsman-beacon')");
    for page in ["resting", "unsampled"] {
        browser.open_url(&format!("http://127.0.0.1:{port}/{page}.html"));
        browser.wait_until("performance.getEntriesByType('navigation')[0].loadEventEnd > 0");
        assert_eq!(
            browser.evaluate("localStorage.getItem('pointsman-beacon')"),
            last_turn,
            "{page}"
        );
    }

    assert_eq!(eu_requests.load(Ordering::Relaxed), VISITS * FETCHES);

    let output = daemon.cli(&[
        "latency",
        "build",
        &log,
        &format!("{home}/rtt.log"),
        "--dry-run",
        "--min-samples",
        "1",
    ]);
    assert!(
        output.out.contains(" 0 malformed") && !output.out.contains(" 6 valid"),
        "{output}"
    );
    let output = daemon.cli(&[
        "latency",
        "build",
        &log,
        "--min-samples",
        &VISITS.to_string(),
    ]);
    assert!(output.out.contains(" 6 valid"), "{output}");
    until("the daemon to follow the map", PATIENCE, || {
        daemon.addresses(NAME) == [US]
    });
}
