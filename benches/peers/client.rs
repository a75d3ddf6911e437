//! DNS clients: dnsperf for rates, and a client of our own for percentiles, which dnsperf does not
//! report.

use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use pointsman_wire::{AskEdns, Message, Name, RecordType, ask_by_edns, option_code};

use super::zone::Content;

/// The queries, as a file for dnsperf and as messages for the other clients.
pub struct Queries {
    file: PathBuf,
    /// Arguments for dnsperf that add EDNS.
    edns: Vec<&'static str>,
    messages: Vec<Vec<u8>>,
}

/// EDNS client subnet: a client in Sweden, according to the test database that all servers use
/// (family 1, source prefix length 32).
const SUBNET: &str = "8:0001200059a01471";
const SUBNET_DATA: [u8; 8] = [0, 1, 32, 0, 89, 160, 20, 113];

impl Queries {
    pub fn new(content: Content, names: usize, dnssec_ok: bool) -> Self {
        let kind = if content.is_dynamic() {
            "dynamic"
        } else {
            "plain"
        };
        let names: Vec<_> = (0..names)
            .map(|n| format!("{kind}{n}.example.com"))
            .collect();
        let mut text = String::new();
        for name in &names {
            let _ = writeln!(text, "{name} A");
        }

        let file =
            std::env::temp_dir().join(format!("pointsman-bench-{}-{kind}", std::process::id()));
        fs::write(&file, text).unwrap();
        let mut edns = vec!["-e"];
        if dnssec_ok {
            edns.push("-D");
        }
        if content.is_located() {
            edns.extend(["-E", SUBNET]);
        }

        let options = content
            .is_located()
            .then(|| (option_code::CLIENT_SUBNET, SUBNET_DATA.to_vec()));
        let asked = AskEdns {
            payload: 1232,
            dnssec_ok,
            options: options.into_iter().collect(),
        };
        let message = |(n, name): (usize, &String)| {
            ask_by_edns(
                n as u16,
                &Name::parse(name).unwrap(),
                RecordType::A,
                Some(&asked),
            )
        };

        Self {
            file,
            edns,
            messages: names.iter().enumerate().map(message).collect(),
        }
    }
}

impl Drop for Queries {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.file);
    }
}

/// Result of a measurement by one client.
#[derive(Clone, Copy)]
pub struct Load {
    pub answered: u64,
    pub lost: u64,
    pub seconds: f64,
}

/// How a client sends its queries.
#[derive(Clone, Copy)]
pub struct Pace {
    pub leg: Duration,
    /// Most queries in flight.
    pub window: u32,
    /// Number of sockets that dnsperf uses.
    pub sockets: u32,
    pub core: &'static str,
    /// Use a client that never sleeps instead of dnsperf.
    pub flood: bool,
}

/// Sends queries as fast as possible for a while.
pub fn ask_all(server: SocketAddr, queries: &Queries, pace: Pace) -> Load {
    if pace.flood {
        flood(server, queries, pace)
    } else {
        dnsperf(server, queries, pace)
    }
}

/// Generates the load with dnsperf.
fn dnsperf(server: SocketAddr, queries: &Queries, pace: Pace) -> Load {
    let output = Command::new("taskset")
        .args([
            "-c",
            pace.core,
            "dnsperf",
            "-s",
            &server.ip().to_string(),
            "-p",
            &server.port().to_string(),
        ])
        .args(["-d".as_ref(), queries.file.as_os_str()])
        .args([
            "-l",
            &pace.leg.as_secs_f64().to_string(),
            "-q",
            &pace.window.to_string(),
        ])
        .args(["-c", &pace.sockets.to_string(), "-T", "1", "-t", "1"])
        .args(&queries.edns)
        .output()
        .expect("needs dnsperf(1); --install gets it");
    let output = String::from_utf8_lossy(&output.stdout);
    let number = |key: &str| {
        let line = output
            .lines()
            .find_map(|line| line.trim().strip_prefix(key));
        let number = line.and_then(|rest| rest.split_whitespace().next()?.parse::<f64>().ok());
        number.unwrap_or_else(|| panic!("dnsperf did not say `{key}`:\n{output}"))
    };

    let codes = output
        .lines()
        .find_map(|line| line.trim().strip_prefix("Response codes:"))
        .unwrap_or_default();
    let answered = number("Queries completed:") as u64;
    assert!(answered > 0, "no answer at all:\n{output}");
    assert!(
        codes.trim_start().starts_with("NOERROR"),
        "other answers than asked for:\n{output}"
    );
    Load {
        answered,
        lost: number("Queries lost:") as u64,
        seconds: number("Run time (s):"),
    }
}

/// Sends queries as fast as possible without ever sleeping, so that the server spends no CPU time
/// on waking the client. While the server is held by its CPU quota, whole windows of queries wait
/// for it, so that its batches fill.
fn flood(server: SocketAddr, queries: &Queries, pace: Pace) -> Load {
    /// Longer than the quota holds the server at a time: an answer that has not arrived by then is
    /// lost.
    const PATIENCE: Duration = Duration::from_millis(50);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(server).unwrap();
    socket.set_nonblocking(true).unwrap();
    let mut in_flight = 0;
    let mut answered = 0;
    let mut lost = 0;
    let mut messages = queries.messages.iter().cycle();
    let mut buffer = [0; 4096];
    let began = Instant::now();
    let mut heard = Instant::now();
    while began.elapsed() < pace.leg {
        while in_flight < pace.window && socket.send(messages.next().expect("endless")).is_ok() {
            in_flight += 1;
        }

        while let Ok(octets) = socket.recv(&mut buffer) {
            assert!(
                octets > 3 && buffer[3] & 0xf == 0,
                "other answers than asked for"
            );
            in_flight = in_flight.saturating_sub(1);
            answered += 1;
            heard = Instant::now();
        }

        if heard.elapsed() > PATIENCE {
            lost += u64::from(std::mem::take(&mut in_flight));
            heard = Instant::now();
        }
    }

    assert!(answered > 0, "no answer at all");
    Load {
        answered,
        lost,
        seconds: began.elapsed().as_secs_f64(),
    }
}

/// Whether the answer for the first name has a signature if the query asks for one.
pub fn is_signed(server: SocketAddr, queries: &Queries) -> bool {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(2)))
        .unwrap();
    socket.send_to(&queries.messages[0], server).unwrap();
    let mut answer = [0; 4096];
    let octets = socket.recv(&mut answer).unwrap();
    let answer = Message::read(&answer[..octets]).expect("a well-formed answer");
    answer.sections[0]
        .iter()
        .any(|record| record.rtype == RecordType::RRSIG)
}

/// Response times.
#[derive(Clone, Default)]
pub struct Latencies {
    /// Response times in microseconds, sorted.
    micros: Vec<f32>,
    pub lost: u64,
}

impl Latencies {
    pub fn together<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut together = Self::default();
        for of in all {
            together.micros.extend(&of.micros);
            together.lost += of.lost;
        }
        together.micros.sort_by(f32::total_cmp);
        together
    }

    pub fn percentile(&self, share: f64) -> f64 {
        let at = (self.micros.len() as f64 * share) as usize;
        self.micros
            .get(at.min(self.micros.len().saturating_sub(1)))
            .copied()
            .unwrap_or_default()
            .into()
    }
}

/// Sends queries at a steady rate, however fast the answers come. Times each answer from the
/// instant at which its query was due, so that a stall counts for every query that it delayed.
/// Calls `every_second` in the middle of each second, with its number. Returns the response times
/// of each second separately.
pub fn steady(
    server: SocketAddr,
    queries: &Queries,
    per_second: u32,
    seconds: u32,
    mut every_second: impl FnMut(u32),
) -> Vec<Latencies> {
    const IDS: usize = 1 << 16;
    /// Receive buffer, as large as the system allows, so that no answer is lost while this client
    /// is delayed.
    const QUEUE_OCTETS: usize = 64 << 20;
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&socket)
        .set_recv_buffer_size(QUEUE_OCTETS)
        .unwrap();
    socket.connect(server).unwrap();
    socket.set_nonblocking(true).unwrap();
    let total = (seconds * per_second) as usize;
    let gap = Duration::from_secs(1) / per_second;
    let mut due_of = vec![None; IDS];
    let mut micros: Vec<_> = (0..seconds)
        .map(|_| Vec::with_capacity(per_second as usize))
        .collect();
    let mut sent = 0;
    let mut buffer = [0; 4096];
    let began = Instant::now();
    let mut second = 0;
    let mut message = Vec::new();

    // Wait a tenth of a second for the last answers.
    while began.elapsed() < Duration::from_secs(seconds.into()) + Duration::from_millis(100) {
        let now = began.elapsed();
        if now >= Duration::from_secs(second.into()) + Duration::from_millis(500) {
            every_second(second);
            second += 1;
        }

        let due = gap * sent as u32;
        if sent < total && now >= due {
            message.clear();
            message.extend_from_slice(&queries.messages[sent % queries.messages.len()]);
            let id = sent % IDS;
            message[..2].copy_from_slice(&(id as u16).to_be_bytes());
            due_of[id] = Some(due);
            let _ = socket.send(&message);
            sent += 1;
        }

        while let Ok(len) = socket.recv(&mut buffer) {
            let Some(id) = buffer[..len].first_chunk::<2>() else {
                continue;
            };
            if let Some(due) = due_of[usize::from(u16::from_be_bytes(*id))].take() {
                micros[due.as_secs() as usize].push((began.elapsed() - due).as_secs_f32() * 1e6);
            }
        }
    }

    let sorted = |mut micros: Vec<f32>| {
        micros.sort_by(f32::total_cmp);
        Latencies {
            lost: u64::from(per_second).saturating_sub(micros.len() as u64),
            micros,
        }
    };

    micros.into_iter().map(sorted).collect()
}
