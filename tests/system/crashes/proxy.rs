//! Forwards connections to a system, and kills a process at a chosen request.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use rustix::process::{Pid, Signal};

/// Any number of listeners that count their requests together.
#[derive(Clone)]
pub struct Proxy {
    /// Requests count if they contain one of these texts; without any, all do.
    changes: &'static [&'static str],
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The process to kill, and the point.
    armed: Option<(Pid, usize)>,
    /// The matching requests that were forwarded since the proxy was armed.
    passed: Vec<String>,
    killed: bool,
}

/// The statements that may change PostgreSQL. It gets the text once, and runs it at each Bind
/// message with its name.
#[derive(Default)]
struct Prepared(BTreeSet<Vec<u8>>);

impl Prepared {
    fn runs_change(&mut self, request: &[u8], has_change: bool) -> bool {
        let [kind, _, _, _, _, body @ ..] = request else {
            return false;
        };
        let mut names = body.split(|byte| *byte == 0);
        if *kind == b'P' && has_change {
            self.0.extend(names.next().map(Vec::from));
        }
        *kind == b'B' && names.nth(1).is_some_and(|name| self.0.contains(name))
    }
}

impl Proxy {
    pub fn new(changes: &'static [&'static str]) -> Self {
        Self {
            changes,
            state: Arc::default(),
        }
    }

    /// At point 0 the process is killed and its first request is lost. At point N its Nth request
    /// arrives, and the process never receives the response.
    pub fn arm(&self, pid: u32, point: usize) {
        let pid = Pid::from_raw(pid.cast_signed()).unwrap();
        *self.state.lock().unwrap() = State {
            armed: Some((pid, point)),
            ..State::default()
        };
    }

    pub fn disarm(&self) {
        self.state.lock().unwrap().armed = None;
    }

    pub fn has_killed(&self) -> bool {
        self.state.lock().unwrap().killed
    }

    /// The number of forwarded requests that match.
    pub fn passed(&self, like: impl Fn(&str) -> bool) -> usize {
        self.state
            .lock()
            .unwrap()
            .passed
            .iter()
            .filter(|request| like(request))
            .count()
    }

    /// A new address on loopback that leads to the target.
    pub fn before(&self, target: &str) -> SocketAddr {
        self.at("127.0.0.1:0", target)
    }

    /// Like `before`, but listens at the given address.
    pub fn at(&self, address: &str, target: &str) -> SocketAddr {
        let listener = TcpListener::bind(address).unwrap();
        let target = target.to_owned();
        let proxy = self.clone();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (Ok(server), proxy) = (TcpStream::connect(&target), proxy.clone()) else {
                    continue;
                };
                std::thread::spawn(move || proxy.join(&client, &server));
            }
        });
        address
    }

    fn join(&self, mut client: &TcpStream, mut server: &TcpStream) {
        let _ = (client.set_nodelay(true), server.set_nodelay(true));
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let _ = std::io::copy(&mut server, &mut client);
                let _ = client.shutdown(Shutdown::Both);
            });
            let mut buffer = vec![0; 1 << 16];
            let mut prepared = Prepared::default();
            while let Ok(length @ 1..) = client.read(&mut buffer) {
                let request = String::from_utf8_lossy(&buffer[..length]);
                let changes = self.changes.is_empty()
                    || self.changes.iter().any(|text| request.contains(text));
                let runs = prepared.runs_change(&buffer[..length], changes);
                if ((changes || runs) && !self.count(&request))
                    || server.write_all(&buffer[..length]).is_err()
                {
                    break;
                }
            }

            if self.has_killed() {
                // Servers may drop a request whose sender they know to be gone.
                std::thread::sleep(std::time::Duration::from_millis(100));
            }

            let _ = server.shutdown(Shutdown::Write);
        });
    }

    /// Returns whether the request is forwarded.
    fn count(&self, request: &str) -> bool {
        let mut state = self.state.lock().unwrap();
        let nth = state.passed.len() + 1;
        if let Some((pid, point)) = state.armed.take_if(|(_, point)| *point <= nth) {
            crate::common::program::send(pid, Signal::KILL).unwrap();
            state.killed = true;
            if point == 0 {
                return false;
            }
        }

        state.passed.push(request.to_owned());
        true
    }
}
