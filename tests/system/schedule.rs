//! The schedule of probes: never two at once for one target, none longer than its timeout, and on
//! time through reloads and while the control loop is busy.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use pointsman_base::{CheckId, SourceText};
use pointsman_check::Finding;
use pointsman_config::{Config, Environment};
use pointsman_io::Net;
use pointsman_probe::{ProbeReport, Probes};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use crate::common;
use crate::common::servers::Server;
use crate::common::{now, ports, until_async};

/// A configuration with one region whose reach layer has these checks.
fn config(checks: &[String]) -> Arc<Config> {
    common::config(&text(checks))
}

fn text(checks: &[String]) -> String {
    let mut text = "version: 1\nmode: observe\nsite: {name: here}\nsites: [here]\n\
                    listen: {dns: [\"127.0.0.1:5353\"]}\nstore: {embedded: {path: /tmp/none}}\n\
                    regions:\n  here:\n    layers:\n      reach:\n"
        .to_owned();
    for check in checks {
        let _ = writeln!(text, "        - {check}");
    }
    text
}

fn tcp(port: u16, interval: &str, timeout: &str) -> String {
    format!("tcp: {{address: \"127.0.0.1:{port}\", interval: {interval}, timeout: {timeout}}}")
}

fn http(port: u16, interval: &str, timeout: &str) -> String {
    format!("http: {{url: \"http://127.0.0.1:{port}/\", interval: {interval}, timeout: {timeout}}}")
}

async fn sample(reports: &mut mpsc::Receiver<ProbeReport>) -> (CheckId, Finding) {
    let report = tokio::time::timeout(Duration::from_secs(10), reports.recv())
        .await
        .unwrap();
    match report.unwrap() {
        ProbeReport::Sample(sample) => (sample.check, sample.finding),
        other => panic!("{other:?}"),
    }
}

/// A server that records when each connection came, and how many were open at once at most.
struct Counting {
    server: Server,
    most: Arc<AtomicUsize>,
    times: Arc<Mutex<Vec<Instant>>>,
}

impl Counting {
    async fn start() -> Self {
        let open = Arc::new(AtomicUsize::new(0));
        let most = Arc::new(AtomicUsize::new(0));
        let times = Arc::new(Mutex::new(Vec::new()));
        let peak = Arc::clone(&most);
        let came = Arc::clone(&times);

        // It accepts connections and sends nothing, so that every probe takes its whole timeout.
        let server = Server::start(move |mut stream: TcpStream| {
            let open = Arc::clone(&open);
            let peak = Arc::clone(&peak);
            came.lock().unwrap().push(now());
            async move {
                peak.fetch_max(open.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                while stream.read(&mut [0; 1024]).await.is_ok_and(|n| n > 0) {}
                open.fetch_sub(1, Ordering::SeqCst);
            }
        })
        .await;
        Self {
            server,
            most,
            times,
        }
    }

    fn times(&self) -> Vec<Instant> {
        self.times.lock().unwrap().clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_probe_of_a_target_at_a_time_each_at_its_interval() {
    let target = Counting::start().await;
    let (probes, mut reports) = Probes::start(
        &Net::new(),
        &config(&[http(target.server.port(), "600ms", "400ms")]),
    );
    let started = now();
    for _ in 0..10 {
        let (_, finding) = sample(&mut reports).await;
        assert!(
            matches!(&finding, Finding::Fail(why) if why.contains("400ms")),
            "{finding:?}"
        );
    }

    assert_eq!(target.most.load(Ordering::SeqCst), 1, "never two at once");
    let times = target.times();
    for pair in times.windows(2).skip(1) {
        let gap = pair[1] - pair[0];
        // Up to 5 % shorter than the interval. How much longer depends on the machine.
        assert!(
            gap > Duration::from_millis(540) && gap < Duration::from_millis(1200),
            "{gap:?}"
        );
    }

    assert!(now() - started > Duration::from_millis(4800));
    probes.stop().await;
    let count = target.times().len();
    tokio::time::sleep(Duration::from_millis(700)).await;
    assert_eq!(target.times().len(), count, "stopped is stopped");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_more_probes_at_once_than_the_site_allows() {
    let target = Counting::start().await;
    let checks: Vec<String> = (0..60)
        .map(|_| http(target.server.port(), "200ms", "200ms"))
        .collect();
    let text = text(&checks).replace("{name: here}", "{name: here, probes_max: 7}");
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let (config, warnings) =
        pointsman_config::parse(&SourceText::new("c.yaml", text), &around).unwrap();
    let warnings = warnings.render(false);
    assert!(
        warnings.contains("`probes_max`") && warnings.contains(" 60 "),
        "{warnings}"
    );
    let (probes, mut reports) = Probes::start(&Net::new(), &Arc::new(config));
    let mut seen = BTreeSet::new();

    // Waiting probes get their turn before others get their next.
    for _ in 0..120 {
        seen.insert(sample(&mut reports).await.0);
    }

    assert_eq!(seen.len(), 60);

    // The target sees a connection end slightly after the next probe may begin.
    let most = target.most.load(Ordering::SeqCst);
    assert!((7..30).contains(&most), "{most} at once");
    probes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_round_is_over_soon() {
    let server = Server::start(|_| async {}).await;
    let dead = ports::free();
    let checks: Vec<String> = (0..500)
        .map(|n| tcp(if n % 5 == 0 { dead } else { server.port() }, "1h", "2s"))
        .collect();
    let config = config(&checks);
    let (_probes, mut reports) = Probes::start(&Net::new(), &config);
    let started = now();
    let mut seen = BTreeMap::new();
    while seen.len() < 500 {
        let (id, finding) = sample(&mut reports).await;
        assert_eq!(
            seen.insert(id, matches!(finding, Finding::Pass(_))),
            None,
            "one each"
        );
    }

    assert!(
        now() - started < Duration::from_secs(3),
        "{:?}",
        now() - started
    );
    assert_eq!(seen.values().filter(|pass| **pass).count(), 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_keeps_the_schedule_and_probes_new_targets_at_once() {
    let kept = Counting::start().await;
    let gone = Counting::start().await;
    let new = Counting::start().await;

    // A short timeout, so that few probes are in flight when a reload aborts and restarts them.
    let check = |target: &Counting| http(target.server.port(), "2s", "10ms");
    let old = config(&[check(&gone), check(&kept)]);
    let (probes, mut reports) = Probes::start(&Net::new(), &old);
    for _ in 0..2 {
        sample(&mut reports).await;
    }

    // Repeated reloads neither delay nor hasten the checks of a target that is kept.
    let changed = config(&[check(&kept), check(&new)]);
    let started = now();
    let mut probes = probes;
    let mut latest = reports;
    while now() - started < Duration::from_millis(4500) {
        (probes, latest) = probes.replace(&changed).await;
        tokio::time::sleep(Duration::from_millis(150)).await;
    }

    drop((probes, latest));
    assert_eq!(
        gone.times().len(),
        1,
        "what is no longer there is no longer probed"
    );
    let times = kept.times();

    // Three are due. On a busy machine a reload may abort each of them a few times; one for each
    // reload would be 30.
    assert!(
        (2..=12).contains(&times.len()),
        "{} probes in 4.5 s at 2 s",
        times.len()
    );
    assert!(
        new.times().len() >= 2 && new.times()[0] - started < Duration::from_millis(500),
        "new ones start at once"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stalled_receiver_stops_no_probe() {
    let server = Counting::start().await;

    // More checks than the report channel can hold.
    let checks: Vec<String> = (0..5000)
        .map(|_| tcp(server.server.port(), "1s", "900ms"))
        .collect();
    let (probes, mut reports) = Probes::start(&Net::new(), &config(&checks));

    // Checks that waited for room in the channel would fill it, and then probe once more each.
    until_async("probing to go on", Duration::from_secs(60), async || {
        server.times().len() > 12_000
    })
    .await;

    // Once the receiver listens again, new results arrive at once.
    let mut last = BTreeMap::new();
    for _ in 0..8000 {
        let (id, finding) = sample(&mut reports).await;
        last.insert(id, finding);
    }

    assert!(last.len() > 3000);
    tokio::time::timeout(Duration::from_secs(5), probes.stop())
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_the_probes_ends_them() {
    let target = Counting::start().await;
    let (probes, mut reports) = Probes::start(
        &Net::new(),
        &config(&[http(target.server.port(), "100ms", "50ms")]),
    );
    sample(&mut reports).await;
    drop(probes);
    while tokio::time::timeout(Duration::from_secs(5), reports.recv())
        .await
        .unwrap()
        .is_some()
    {}
}

/// Cost of 30 000 TCP checks every ten seconds. Run it alone, in release mode: `cargo test
/// --release --test system schedule -- --ignored --nocapture`.
#[test]
#[ignore = "a measurement: takes a minute and wants the machine for itself"]
fn carries_30_000_tcp_checks() {
    const CHECKS: usize = 30_000;
    const LISTENERS: usize = 64;
    if std::env::var_os("POINTSMAN_TEST_LISTEN").is_some() {
        return listen(LISTENERS);
    }

    // The targets run in a process of their own, so that only the cost of the checks is measured.
    let mut child = std::process::Command::new(std::env::current_exe().unwrap());
    child.args([
        "--exact",
        "schedule::carries_30_000_tcp_checks",
        "--ignored",
        "--nocapture",
    ]);
    child
        .env("POINTSMAN_TEST_LISTEN", "1")
        .stdout(std::process::Stdio::null());
    let mut child = child.stderr(std::process::Stdio::piped()).spawn().unwrap();
    let mut ports = Vec::new();
    let mut told = String::new();
    let stderr = child.stderr.as_mut().unwrap();
    while ports.len() < LISTENERS {
        let mut byte = [0];
        stderr.read_exact(&mut byte).unwrap();
        match byte[0] {
            b'\n' => ports.extend(
                std::mem::take(&mut told)
                    .strip_prefix("port ")
                    .map(|port| port.parse::<u16>().unwrap()),
            ),
            byte => told.push(byte.into()),
        }
    }

    let checks: Vec<String> = (0..CHECKS)
        .map(|n| tcp(ports[n % LISTENERS], "10s", "2s"))
        .collect();
    let config = config(&checks);
    let memory_before = memory();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let (probes, mut reports) = Probes::start(&Net::new(), &config);
        let count = Arc::new(AtomicUsize::new(0));
        let failed = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&count);
        let failures = Arc::clone(&failed);
        tokio::spawn(async move {
            while let Some(ProbeReport::Sample(sample)) = reports.recv().await {
                counter.fetch_add(1, Ordering::Relaxed);
                if !matches!(sample.finding, Finding::Pass(_)) {
                    failures.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        tokio::time::sleep(Duration::from_secs(20)).await;
        let cpu = cpu();
        let probes_before = count.load(Ordering::Relaxed);
        let started = now();
        tokio::time::sleep(Duration::from_secs(30)).await;
        let spent = self::cpu() - cpu;
        let done = count.load(Ordering::Relaxed) - probes_before;
        let took = (now() - started).as_secs_f64();
        eprintln!(
            "{CHECKS} checks: {:.0}/s, {:.1} % of one core, {:.1} µs each, {:.0} MB resident \
             (+{:.0} MB), {} did not pass",
            done as f64 / took,
            100.0 * spent / took,
            1e6 * spent / done as f64,
            memory(),
            memory() - memory_before,
            failed.load(Ordering::Relaxed),
        );
        probes.stop().await;
        assert!(done as f64 / took > 0.98 * CHECKS as f64 / 10.0);
        assert_eq!(failed.load(Ordering::Relaxed), 0);
    });
    child.kill().unwrap();
    child.wait().unwrap();
}

fn listen(listeners: usize) {
    let threads = (0..listeners).map(|_| {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        eprintln!("port {}", listener.local_addr().unwrap().port());
        std::thread::spawn(move || listener.incoming().for_each(drop))
    });
    for thread in threads.collect::<Vec<_>>() {
        thread.join().unwrap();
    }
}

/// CPU time that this process has used, in seconds.
fn cpu() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = stat
        .rsplit(')')
        .next()
        .unwrap()
        .split_whitespace()
        .collect();
    (fields[11].parse::<f64>().unwrap() + fields[12].parse::<f64>().unwrap()) / 100.0
}

/// Resident memory in megabytes.
fn memory() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmRSS"))
        .unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<f64>()
        .unwrap()
        / 1024.0
}
