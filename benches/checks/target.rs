//! The server that the checks connect to. It runs in a process of its own: the bench, started with
//! `--target`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use rustix::process::{Pid, Signal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::common::CLIENT_CORE;

/// Answers HTTP requests, and ignores connections without one. Counts connections by the server
/// that makes them, and reports the counts on request.
pub fn serve() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("0.0.0.0:0".parse().unwrap()).unwrap();
        let listener = socket.listen(16_384).unwrap();
        println!("{}", listener.local_addr().unwrap().port());
        let counts: Arc<[AtomicU64; 3]> = Arc::default();
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                continue;
            };

            let counts = Arc::clone(&counts);
            tokio::spawn(async move {
                let mut asked = [0; 1024];
                let read =
                    tokio::time::timeout(Duration::from_secs(5), stream.read(&mut asked)).await;
                let octets = read.map_or(0, |read| read.unwrap_or(0));
                let who = PATHS.iter().position(|path| {
                    asked[..octets].starts_with(format!("GET {path} ").as_bytes())
                });
                counts[who.unwrap_or(SILENT)].fetch_add(1, Relaxed);
                let body = counts
                    .each_ref()
                    .map(|count| count.load(Relaxed).to_string())
                    .join(" ");
                let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length:";
                if octets > 0 {
                    let _ = stream
                        .write_all(format!("{head} {}\r\n\r\n{body}", body.len()).as_bytes())
                        .await;
                }
            });
        }
    });
}

/// The path that each server asks for. The third count is for connections that send no request.
pub const PATHS: [&str; 2] = ["/pointsman", "/gdnsd"];
pub const SILENT: usize = 2;

pub struct Target {
    child: Child,
    pub port: u16,
}

impl Target {
    pub fn start() -> Self {
        let exe = std::env::current_exe().unwrap();
        let mut command = Command::new("taskset");
        command.args(["-c", CLIENT_CORE]).arg(exe).arg("--target");
        let mut child = command
            .stdout(Stdio::piped())
            .spawn()
            .expect("needs taskset(1)");
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        Self {
            child,
            port: line.trim().parse().expect("the target tells its port"),
        }
    }

    pub fn signal(&self, signal: Signal) {
        rustix::process::kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Number of connections so far, by the server that made them.
    pub fn counts(&self) -> [u64; 3] {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.write_all(b"GET /counts HTTP/1.1\r\n\r\n").unwrap();
        let mut output = String::new();
        stream.read_to_string(&mut output).unwrap();
        let mut counts = output
            .rsplit('\n')
            .next()
            .unwrap_or_default()
            .split(' ')
            .map(str::parse);
        std::array::from_fn(|_| {
            counts
                .next()
                .and_then(Result::ok)
                .expect("the target counts")
        })
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        self.signal(Signal::CONT);
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The address that check number `n` is for.
pub fn address(n: usize) -> String {
    let [_, a, b, c] = (n as u32 + 1).to_be_bytes();
    format!("127.{}.{b}.{c}", a + 1)
}
