//! Servers that a held connection could harm.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pointsman_check::Finding;
use pointsman_io::Net;
use pointsman_probe::{ProbeReport, Probes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::{HOURLY, PATIENCE};
use crate::common::daemon::{Daemon, complete};
use crate::common::servers::Server;
use crate::common::{self, until_async};

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

/// A server that answers every request on a connection, until the connection is closed or idle.
struct Patient {
    server: Server,
    open: Arc<AtomicUsize>,
}

impl Patient {
    async fn start(answer: &'static str, workers: usize, idle: Duration) -> Self {
        let open = Arc::new(AtomicUsize::new(0));
        let workers = Arc::new(Semaphore::new(workers));
        let counted = Arc::clone(&open);
        let server = Server::start(move |mut stream: TcpStream| {
            let open = Arc::clone(&counted);
            let workers = Arc::clone(&workers);
            async move {
                open.fetch_add(1, Ordering::SeqCst);
                let _worker = workers.acquire().await;
                let mut wait = Duration::MAX;
                while let Ok(Ok(1..)) = timeout(wait, stream.read(&mut [0; 1024])).await {
                    let _ = stream.write_all(answer.as_bytes()).await;
                    wait = idle;
                }
                open.fetch_sub(1, Ordering::SeqCst);
            }
        });
        Self {
            server: server.await,
            open,
        }
    }

    fn check(&self, keys: &str) -> String {
        format!("http: {{url: \"{}\", {keys}}}", self.server.url("/"))
    }

    fn open(&self) -> usize {
        self.open.load(Ordering::SeqCst)
    }
}

fn text(site: &str, checks: &[String]) -> String {
    let mut text = format!("{HOURLY}site: {{name: here{site}}}\nregions:\n");
    for (n, check) in checks.iter().enumerate() {
        let _ = writeln!(text, "  r{n}: {{layers: {{service: [{{{check}}}]}}}}");
    }
    complete(&text)
}

fn probes(site: &str, checks: &[String]) -> (Probes, mpsc::Receiver<ProbeReport>) {
    Probes::start(&Net::new(), &common::config(&text(site, checks)))
}

/// Waits for this many passes, and returns the number of hints among them.
async fn passes(reports: &mut mpsc::Receiver<ProbeReport>, mut passes: usize) -> usize {
    let mut hints = 0;
    while passes > 0 {
        match timeout(PATIENCE, reports.recv()).await.unwrap().unwrap() {
            ProbeReport::Sample(sample) => {
                passes -= usize::from(matches!(sample.finding, Finding::Pass(_)));
            }
            _ => hints += 1,
        }
    }

    hints
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_worker_of_a_server_is_left_to_its_clients() {
    let target = Patient::start(OK, 2, Duration::MAX).await;

    // Three sites compete for two workers.
    let mut sites = Vec::new();
    for _ in 0..3 {
        let mut site = probes("", &[target.check("timeout: 8s")]);
        passes(&mut site.1, 1).await;
        sites.push(site);
    }

    until_async("a free worker", PATIENCE, async || {
        target.server.connections() == 6 && target.open() <= 1
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_gets_the_worker_of_the_held_connection_if_no_other_is_free() {
    let target = Patient::start(OK, 2, Duration::MAX).await;
    let (_probes, mut reports) = probes("", &[target.check("interval: 3s, timeout: 3s")]);
    passes(&mut reports, 2).await;
    let _client = TcpStream::connect(target.server.address).await.unwrap();
    let Some(ProbeReport::Sample(sample)) = reports.recv().await else {
        panic!("no sample")
    };
    assert!(matches!(sample.finding, Finding::Pass(_)), "{sample:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_timeout_is_no_hint_for_long() {
    let target = Patient::start(OK, 9, Duration::from_millis(250)).await;
    let (_probes, mut reports) = probes(
        "",
        &[target.check("interval: 500ms, retry_interval: 100ms")],
    );
    let hints = passes(&mut reports, 16).await;
    assert!(hints <= 3, "{hints}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_connection_stays_open_without_a_complete_answer_and_consent() {
    let cases = [
        (
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
            "",
        ),
        ("HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n", ""),
        ("HTTP/1.1 200 OK\r\n\r\n", ""),
        ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nok", ""),
        (
            "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nok",
            "method: POST, body: x",
        ),
        (
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nok\r\n",
            "",
        ),
        (OK, "hold_connection: false"),
        (OK, "fall: 2"),
        (OK, "headers: {Connection: close}"),
    ];
    let mut targets = Vec::new();
    let mut checks = Vec::new();
    for (answer, keys) in cases {
        let target = Patient::start(answer, 9, Duration::MAX).await;
        checks.push(target.check(keys));
        targets.push(target);
    }

    let (_probes, mut reports) = probes("", &checks);
    assert_eq!(passes(&mut reports, cases.len()).await, 0);
    for (target, case) in targets.iter().zip(cases) {
        until_async(&format!("{case:?} to be closed"), PATIENCE, async || {
            target.open() == 0
        })
        .await;
    }

    assert!(
        reports.try_recv().is_err(),
        "closing a connection ourselves is no hint"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn held_connections_are_limited_and_end_with_the_probes() {
    let mut targets = Vec::new();
    for _ in 0..5 {
        targets.push(Patient::start(OK, 9, Duration::MAX).await);
    }

    let checks: Vec<String> = targets.iter().map(|target| target.check("")).collect();
    let (probes, mut reports) = probes(", probes_max: 16", &checks);
    passes(&mut reports, checks.len()).await;
    let open = || targets.iter().map(Patient::open).sum::<usize>();
    let tested = || {
        targets
            .iter()
            .map(|target| target.server.connections())
            .sum::<usize>()
            == 7
    };

    until_async("two held connections", PATIENCE, async || {
        tested() && open() == 2
    })
    .await;
    probes.stop().await;
    until_async("all to be closed", PATIENCE, async || open() == 0).await;
}

#[test]
fn a_key_without_effect_is_an_error() {
    for (check, error) in [
        (
            "tcp: {address: \"127.0.0.1:1\", hold_connection: true}",
            "`tcp` cannot hold a connection",
        ),
        (
            "http: {url: \"http://127.0.0.1:1/\", fall: 3, hold_connection: true}",
            "set a `retry_interval`",
        ),
    ] {
        let daemon = Daemon::prepare("hints");
        daemon.write("pointsman.yaml", &text("", &[check.to_owned()]));
        let output = daemon.cli(&["check"]);
        assert!(
            !output.succeeded() && output.err.contains(error),
            "{}",
            output.err
        );
    }
}
