//! A daemon that serves the zone `x.test`, and its clients.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use pointsman_wire::{Name, RecordType, ask};

const ZONE: &str = "$TTL 300\n@ SOA ns h 1 1h 10m 2w 30\n@ NS ns\nns A 192.0.2.53\n";
const PATIENCE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(1);

/// What the daemon serves: the records `h0`, `h1`… and the services `s0`, `s1`…
#[derive(Clone, Copy, Default)]
pub struct Content {
    pub records: usize,
    pub services: usize,
    /// How many of the services have [`CHANGED`] instead of [`EAST`] as their address in the first
    /// region.
    pub changed: usize,
    pub is_signed: bool,
}

pub const EAST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub const WEST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
pub const CHANGED: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);

pub struct Daemon {
    child: Child,
    files: Files,
    /// From the start of the process to its first answer.
    pub started_in: Duration,
}

struct Files {
    directory: PathBuf,
    address: SocketAddr,
}

impl Files {
    fn configure(
        &self,
        Content {
            services,
            changed,
            is_signed,
            ..
        }: Content,
    ) {
        let address = self.address;
        let dnssec = if is_signed {
            ", dnssec: {parent: {servers: []}}"
        } else {
            ""
        };
        let mut text = format!(
            "version: 1\nmode: answer\nsite: {{name: a}}\n\
             listen: {{dns: ['{address}'], control: control.sock}}\n\
             store: {{embedded: {{path: state}}}}\ndns: {{resolvers: ['127.0.0.1:9']}}\n\
             zones: [{{name: x.test, file: x.zone{dnssec}}}]\nregions: {{east: {{}}, west: {{}}}}\n\
             services:\n"
        );
        text.extend((0..services).map(|nth| {
            let east = if nth < changed { CHANGED } else { EAST };
            let answers = format!("{{east: {east}, west: {WEST}}}");
            format!(
                "  s{nth}: {{names: [s{nth}.x.test], policy: {{failover: [east, west]}}, answers: \
                 {answers}}}\n"
            )
        }));
        fs::write(self.directory.join("pointsman.yaml"), text).unwrap();
    }
}

impl Daemon {
    pub fn start(program: &str, content: Content) -> Self {
        let directory =
            std::env::temp_dir().join(format!("pointsman-compare-{}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).unwrap();
        let address = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let files = Files { directory, address };
        files.configure(content);
        let host =
            |nth: usize| format!("h{nth} A {}\n", Ipv4Addr::from_bits(10 << 24 | nth as u32));
        let hosts: String = (0..content.records).map(host).collect();
        fs::write(files.directory.join("x.zone"), format!("{ZONE}{hosts}")).unwrap();
        let mut command = Command::new(program);
        command
            .args(["serve", "--config", "pointsman.yaml"])
            .current_dir(&files.directory);
        command
            .stdout(Stdio::null())
            .stderr(fs::File::create(files.directory.join("log")).unwrap());
        let began = Instant::now();
        let mut daemon = Self {
            child: command.spawn().unwrap(),
            files,
            started_in: Duration::ZERO,
        };
        daemon.until_answer("s0", EAST);
        daemon.started_in = began.elapsed();
        daemon
    }

    pub fn processes(&self) -> [u32; 1] {
        [self.child.id()]
    }

    pub fn configure(&self, content: Content) {
        self.files.configure(content);
    }

    fn socket(&self) -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(self.files.address).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_secs(1)))
            .unwrap();
        socket
    }

    pub fn until_answer(&mut self, host: &str, address: Ipv4Addr) {
        let socket = self.socket();
        let began = Instant::now();
        let mut reply = [0; 512];

        // The query has no EDNS, so the address ends the reply.
        while !(socket
            .send(&query(host))
            .and_then(|_| socket.recv(&mut reply)))
        .is_ok_and(|len| reply[..len].ends_with(&address.octets()))
        {
            let is_running = self.child.try_wait().unwrap().is_none();
            assert!(
                is_running && began.elapsed() < PATIENCE,
                "no {address} for {host}:\n{}",
                self.log()
            );
            std::thread::sleep(POLL);
        }
    }

    /// Asks for `s0` from 100 sockets, one query in flight on each. Returns the number of answers.
    pub fn load(&self, time: Duration) -> u64 {
        let sockets: Vec<_> = (0..100).map(|_| self.socket()).collect();
        let query = query("s0");
        let began = Instant::now();
        let mut answers = 0;
        while began.elapsed() < time {
            for socket in &sockets {
                socket.send(&query).unwrap();
            }
            answers += sockets
                .iter()
                .filter(|socket| socket.recv(&mut [0; 512]).is_ok())
                .count() as u64;
        }

        answers
    }

    /// Makes a request on the control socket.
    pub fn send(&self, method: &str, path: &str, body: &str) -> Request {
        let mut stream = UnixStream::connect(self.files.directory.join("control.sock")).unwrap();
        let head = "host: localhost\r\nconnection: close\r\ncontent-type: application/json";
        let request = format!(
            "{method} {path} HTTP/1.1\r\n{head}\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        Request(stream)
    }

    /// Runs `work`, and returns the longest time for which the control loop did not respond
    /// meanwhile.
    pub fn longest_stall(&self, work: impl FnOnce()) -> Duration {
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let watcher = scope.spawn(|| {
                let mut longest = Duration::ZERO;
                let began = Instant::now();
                while !is_done.load(Relaxed) && began.elapsed() < PATIENCE {
                    longest = longest.max(time(|| self.send("GET", "/healthz", "").succeed()));
                    std::thread::sleep(POLL * 2);
                }
                longest
            });
            work();
            is_done.store(true, Relaxed);
            watcher.join().unwrap()
        })
    }

    fn log(&self) -> String {
        fs::read_to_string(self.files.directory.join("log")).unwrap_or_default()
    }
}

/// A request whose response has not been read.
pub struct Request(UnixStream);

impl Request {
    pub fn succeed(mut self) {
        let mut response = String::new();
        self.0.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
        let _ = fs::remove_dir_all(&self.files.directory);
    }
}

fn query(host: &str) -> Vec<u8> {
    ask(
        1,
        &Name::parse(&format!("{host}.x.test")).unwrap(),
        RecordType::A,
        None,
    )
}

pub fn time(work: impl FnOnce()) -> Duration {
    let began = Instant::now();
    work();
    began.elapsed()
}
