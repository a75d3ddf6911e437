//! How quickly workflows start when a region that they all watch fails, and how that affects query
//! latency.
//!
//! One daemon has a workflow for each of many services. Each workflow sends a request to a server
//! in this process, which records the arrival of each workflow's first request. Meanwhile one
//! client sends queries sequentially.
//!
//! `cargo bench --bench executions -- [WORKFLOWS]`
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a bench prints what it measured"
)]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]

use std::collections::HashSet;
use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

mod common;

const WORKFLOWS: usize = 5000;
/// The hold-down before workflows start. It is subtracted from the results.
const HOLD: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(120);
/// For how long queries are measured before the region fails.
const BEFORE: Duration = Duration::from_secs(5);

type Heard = Arc<Mutex<HashSet<String>>>;

fn main() {
    let wanted = std::env::args().find_map(|argument| argument.parse().ok());
    let workflows: usize = wanted.unwrap_or(WORKFLOWS);
    let heard = Heard::default();
    let hook = listen(&heard);

    // The region is healthy while this listener accepts connections.
    let region = TcpListener::bind("127.0.0.1:0").unwrap();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let daemon = Daemon::start(
        workflows,
        hook,
        [&region, &other].map(|at| at.local_addr().unwrap()),
    );

    let fails = Arc::new(AtomicBool::new(false));
    let asking = {
        let fails = Arc::clone(&fails);
        let dns = daemon.dns;
        std::thread::spawn(move || ask(dns, workflows, &fails))
    };
    std::thread::sleep(BEFORE);
    drop(region);
    fails.store(true, Ordering::Relaxed);
    let failed = Instant::now();
    let mut half = None;
    let all = loop {
        let count = heard.lock().unwrap().len();
        if count * 2 >= workflows {
            half.get_or_insert(failed.elapsed());
        }
        if count == workflows {
            break failed.elapsed();
        }

        assert!(
            failed.elapsed() < PATIENCE,
            "only {count} of {workflows} have started"
        );
        std::thread::sleep(Duration::from_millis(5));
    };

    fails.store(false, Ordering::Relaxed);
    let [before, during] = asking.join().unwrap();
    let seconds = |span: Duration| span.saturating_sub(HOLD).as_secs_f64();
    println!(
        "\n| workflows | half have called | all have | queries before, median and 99 % | queries \
         meanwhile |"
    );
    println!("|---|---|---|---|---|");
    println!(
        "| {workflows} | {:.1} s | {:.1} s | {} | {} |",
        seconds(half.unwrap_or_default()),
        seconds(all),
        shown(before),
        shown(during)
    );
    println!(
        "\nFrom the region's failure, which takes up to 1 s to be noticed; its hold-down is taken \
         off."
    );
}

/// Starts a server that records its callers, and returns its address.
fn listen(heard: &Heard) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let heard = Arc::clone(heard);
    listener.set_nonblocking(true).unwrap();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            loop {
                let Ok((mut stream, _)) = listener.accept().await else {
                    continue;
                };

                let heard = Arc::clone(&heard);
                tokio::spawn(async move {
                    let mut request = vec![0; 4096];
                    let read = stream.read(&mut request).await.unwrap_or_default();
                    let line = String::from_utf8_lossy(&request[..read]);
                    if let Some(path) = line.split(' ').nth(1) {
                        heard.lock().unwrap().insert(path.to_owned());
                    }

                    let answer =
                        b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
                    let _ = stream.write_all(answer).await;
                });
            }
        });
    });
    address
}

/// Asks for one name after the other; returns how long each answer took, before and while the
/// region is failing.
fn ask(dns: SocketAddr, workflows: usize, fails: &AtomicBool) -> [Vec<Duration>; 2] {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(dns).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(2)))
        .unwrap();
    let mut took = [Vec::new(), Vec::new()];
    let mut answer = [0; 512];
    for n in 0.. {
        let now = usize::from(fails.load(Ordering::Relaxed));
        if now == 0 && !took[1].is_empty() {
            break;
        }

        let name = format!("s{}", n % workflows);
        let mut query = vec![1, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in [name.as_str(), "gtm", "example", "com", ""] {
            query.push(label.len() as u8);
            query.extend_from_slice(label.as_bytes());
        }

        query.extend_from_slice(&[0, 1, 0, 1]);
        let sent = Instant::now();
        socket.send(&query).unwrap();
        socket.recv(&mut answer).unwrap();
        took[now].push(sent.elapsed());
    }

    took
}

fn shown(mut took: Vec<Duration>) -> String {
    took.sort();
    let at = |part: usize| {
        took.get(took.len() * part / 100)
            .copied()
            .unwrap_or_default()
            .as_micros()
    };
    format!("{} µs, {} µs", at(50), at(99))
}

struct Daemon {
    process: Child,
    directory: std::path::PathBuf,
    dns: SocketAddr,
}

impl Daemon {
    fn start(workflows: usize, hook: SocketAddr, [region, other]: [SocketAddr; 2]) -> Self {
        let directory =
            std::env::temp_dir().join(format!("pointsman-bench-{}", std::process::id()));
        fs::create_dir_all(directory.join("w")).unwrap();
        let dns = UdpSocket::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let mut services = String::new();
        let mut starts = String::new();
        for n in 0..workflows {
            let names = format!("names: [s{n}.gtm.example.com], policy: {{failover: [eu, us]}}");
            let answers = "switched_by: workflow, answers: {eu: 192.0.2.1, us: 192.0.2.2}";
            writeln!(services, "  s{n}: {{{names}, {answers}}}").unwrap();
            let when = "when: {region: eu, turns: [unreachable], for: 1s}";
            writeln!(starts, "  - {{file: w/{n}.yaml, {when}}}").unwrap();
            let call =
                format!("{{agent: http, spec: {{url: \"http://{hook}/{n}\", idempotent: true}}}}");
            let dial = format!("{{agent: dial, spec: {{service: s{n}}}}}");
            let text = format!("version: 1\nname: w{n}\nstages: {{call: {call}, dial: {dial}}}\n");
            fs::write(directory.join(format!("w/{n}.yaml")), text).unwrap();
        }

        let check = "defaults: {check: {interval: 1s, timeout: 900ms, fall: 1, rise: 1}}";
        let reach =
            |at: SocketAddr| format!("{{layers: {{reach: [{{tcp: {{address: \"{at}\"}}}}]}}}}");
        let text = format!(
            "version: 1\nmode: act\nsite: {{name: bench}}\n\
             listen: {{dns: [\"{dns}\"], control: control.sock}}\n\
             zones: [{{name: gtm.example.com, file: zone}}]\nstore: {{embedded: {{path: state}}}}\n\
             {check}\n\
             regions:\n  eu: {}\n  us: {}\nservices:\n{services}workflows:\n{starts}",
            reach(region),
            reach(other)
        );
        fs::write(directory.join("pointsman.yaml"), text).unwrap();
        fs::write(
            directory.join("zone"),
            "$TTL 60\n@ SOA ns1 h 1 60 60 600 5\n@ NS ns1\nns1 A 192.0.2.53\n",
        )
        .unwrap();
        let log = fs::File::create(directory.join("log")).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_pointsman"));
        command
            .args(["serve", "--log", "json", "--config"])
            .arg(directory.join("pointsman.yaml"));
        let process = command
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let daemon = Self {
            process,
            directory,
            dns,
        };
        let start = Instant::now();
        let serves = || {
            fs::read_to_string(daemon.directory.join("log"))
                .unwrap()
                .contains("daemon.serving")
        };
        while !serves() {
            assert!(
                start.elapsed() < PATIENCE,
                "{}",
                fs::read_to_string(daemon.directory.join("log")).unwrap()
            );
            std::thread::sleep(Duration::from_millis(50));
        }

        // Wait until the checks have found both regions healthy.
        std::thread::sleep(Duration::from_secs(2));
        assert!(TcpStream::connect(other).is_ok());
        daemon
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
        let _ = fs::remove_dir_all(&self.directory);
    }
}
