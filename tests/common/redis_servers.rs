//! A Redis or Valkey primary and its replicas, on loopback. Pointsman's user has only the
//! permissions that the manual lists.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::Signal;

use super::postgres::Write;
use super::{Program, Scratch, now, ports, until};

pub const PATIENCE: Duration = Duration::from_secs(60);
const PASSWORD: &str = "s3cret";

/// The line of the manual that creates Pointsman's user.
fn user() -> String {
    let manual = include_str!("../../docs/how-to/fail-over-redis.md");
    manual
        .lines()
        .find(|line| line.starts_with("user pointsman "))
        .unwrap()
        .replace("PASSWORD", "points")
}

pub struct Server {
    process: Option<Program>,
    program: PathBuf,
    pub port: u16,
    scratch: Scratch,
}

impl Server {
    /// A primary and its replicas, which have caught up. `more`: further lines of every
    /// configuration file.
    pub fn cluster<const N: usize>(program: &Path, more: &str) -> [Self; N] {
        let mut source = String::new();
        let servers: [Self; N] = std::array::from_fn(|_| {
            let server = Self::new(program, &format!("{source}{more}"));
            if source.is_empty() {
                source = format!("replicaof 127.0.0.1 {}\n", server.port);
            }
            server
        });
        for replica in &servers[1..] {
            until("the replica to connect", PATIENCE, || {
                replica.info("master_link_status") == "up"
            });
        }

        servers[0].run("SADD orders first");
        servers[1..]
            .iter()
            .for_each(|replica| servers[0].wait_for(replica));
        servers
    }

    pub fn new(program: &Path, more: &str) -> Self {
        let port = ports::free();
        let scratch = Scratch::new("redis");
        let text = format!(
            "bind 127.0.0.1\nport {port}\ndir {}\nrequirepass {PASSWORD}\nmasterauth {PASSWORD}\n\
             {}\n\
             appendonly yes\nappendfsync always\nsave \"\"\nrepl-diskless-sync-delay 0\n\
             repl-ping-replica-period 3600\nrepl-timeout 7200\n{more}\n",
            scratch.path().display(),
            user()
        );
        let mut server = Self {
            process: None,
            program: program.to_owned(),
            port,
            scratch,
        };
        std::fs::write(server.file("redis.conf"), text).unwrap();
        std::fs::write(server.file("password"), "points\n").unwrap();
        server.start();
        server
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    pub fn start(&mut self) {
        let mut command = Command::new(&self.program);
        self.start_by(command.arg(self.file("redis.conf")));
    }

    /// Starts the server with the same settings, which it reads from a pipe and so cannot rewrite.
    pub fn start_without_a_file(&mut self) {
        let mut command = Command::new("sh");
        self.start_by(
            command
                .args(["-c", "exec \"$0\" - < \"$1\""])
                .arg(&self.program)
                .arg(self.file("redis.conf")),
        );
    }

    fn start_by(&mut self, command: &mut Command) {
        self.process = Some(Program::start(command, "redis", &self.file("log")).may_stop());
        until("Redis to start", PATIENCE, || {
            Client::open(self.port)
                .and_then(|mut client| client.ask("INFO"))
                .is_ok_and(|info| info.contains("\nloading:0"))
        });
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn signal(&self, signal: Signal) {
        self.process.as_ref().unwrap().signal(signal);
    }

    /// Starts a Sentinel that monitors this server.
    pub fn sentinel(&self) -> Program {
        let file = self.file("sentinel.conf");
        let port = ports::free();
        let text = format!(
            "bind 127.0.0.1\nport {port}\ndir {}\nsentinel monitor shop 127.0.0.1 {} 2\n\
             sentinel auth-pass shop {PASSWORD}\n",
            self.scratch.path().display(),
            self.port
        );
        std::fs::write(&file, text).unwrap();
        let mut command = Command::new(&self.program);
        let sentinel = Program::start(
            command.arg(file).arg("--sentinel"),
            "sentinel",
            &self.file("sentinel.log"),
        );
        until("the Sentinel to connect", PATIENCE, || {
            self.run("PUBSUB CHANNELS").contains("hello")
        });
        sentinel
    }

    /// Runs a command that must succeed. The elements of an array are returned as lines.
    #[track_caller]
    pub fn run(&self, command: &str) -> String {
        Client::open(self.port)
            .and_then(|mut client| client.ask(command))
            .unwrap()
    }

    pub fn info(&self, field: &str) -> String {
        // A fence that goes up meanwhile closes the connection.
        let first = Client::open(self.port).and_then(|mut client| client.ask("INFO"));
        let info = first.unwrap_or_else(|_| self.run("INFO"));
        let start = format!("{field}:");
        info.lines()
            .find_map(|line| line.strip_prefix(&start))
            .unwrap_or_default()
            .to_owned()
    }

    /// Tries a write that changes nothing.
    pub fn accepts_writes(&self) -> bool {
        // A fence that goes up during the login closes the connection.
        let mut client = Client::open(self.port)
            .or_else(|_| Client::open(self.port))
            .unwrap();
        client.ask("DEL nothing").is_ok()
    }

    pub fn notes(&self) -> BTreeSet<String> {
        self.run("SMEMBERS orders")
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// Waits until a replica has all that this server has.
    pub fn wait_for(&self, replica: &Self) {
        until("the replica to catch up", PATIENCE, || {
            replica.info("master_link_status") == "up"
                && ["master_replid", "master_repl_offset"]
                    .iter()
                    .all(|field| replica.info(field) == self.info(field))
        });
    }

    /// Ends a replica's connection, and keeps it from connecting again.
    pub fn stall(&self) {
        self.run("CONFIG SET masterauth wrong");
        self.run("CLIENT KILL TYPE master");
    }

    pub fn resume(&self) {
        self.run(&format!("CONFIG SET masterauth {PASSWORD}"));
    }

    /// An application that writes to this server, and keeps trying while it is refused.
    pub fn writer(&self) -> Writer {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let port = self.port;
        let stop = Arc::new(AtomicBool::new(false));
        let count = Arc::new(AtomicUsize::new(0));
        let stopped = stop.clone();
        let counted = count.clone();
        let thread = std::thread::spawn(move || {
            let mut writes = Vec::new();
            let mut client = Client::open(port);
            while !stopped.load(Ordering::SeqCst) {
                let note = format!("n{}", NEXT.fetch_add(1, Ordering::SeqCst));
                let sent = now();
                if client
                    .as_mut()
                    .is_ok_and(|client| client.ask(&format!("SADD orders {note}")).is_ok())
                {
                    writes.push(Write {
                        sent,
                        acknowledged: now(),
                        note,
                    });
                    counted.fetch_add(1, Ordering::SeqCst);
                    std::thread::sleep(Duration::from_micros(200));
                } else {
                    std::thread::sleep(Duration::from_millis(5));
                    client = Client::open(port);
                }
            }

            writes
        });
        Writer {
            stop,
            count,
            thread: Some(thread),
        }
    }
}

pub struct Writer {
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
    thread: Option<JoinHandle<Vec<Write>>>,
}

impl Writer {
    pub fn until_acknowledged(&self, writes: usize) {
        until("writes to be acknowledged", PATIENCE, || {
            self.count.load(Ordering::SeqCst) >= writes
        });
    }

    /// Returns the acknowledged writes.
    pub fn stop(mut self) -> Vec<Write> {
        self.stop.store(true, Ordering::SeqCst);
        self.thread.take().unwrap().join().unwrap()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
    }
}

/// A connection as the default user.
pub struct Client(BufReader<TcpStream>);

impl Client {
    pub fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut client = Self(BufReader::new(stream));
        client.ask(&format!("AUTH {PASSWORD}"))?;
        Ok(client)
    }

    /// A client of a server that needs no password.
    pub fn over(stream: TcpStream) -> Self {
        Self(BufReader::new(stream))
    }

    pub fn ask(&mut self, command: &str) -> io::Result<String> {
        self.0
            .get_mut()
            .write_all(format!("{command}\r\n").as_bytes())?;
        self.reply()
    }

    fn reply(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let (kind, rest) = line
            .trim_end()
            .split_at_checked(1)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        match (kind, rest.parse::<usize>()) {
            ("-", _) => Err(io::Error::other(rest.to_owned())),
            ("$", Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes)?;
                Ok(String::from_utf8_lossy(&bytes[..length]).into_owned())
            }
            ("*", Ok(length)) => Ok((0..length)
                .map(|_| self.reply())
                .collect::<io::Result<Vec<_>>>()?
                .join("\n")),
            _ => Ok(rest.to_owned()),
        }
    }
}
