//! Network namespaces on this machine: hosts connected by a switch. They have no connection to the
//! machine's own network.

use std::future::Future;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;

use rustix::process::{Pid, Signal};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::program::{current_test, send};
use super::{find, lacks};

/// Where servers of a test run: a host of a network, or this machine's loopback.
#[derive(Clone, Debug)]
pub struct Host {
    pub address: String,
    /// Its network namespace; `None`: the test's own.
    namespace: Option<PathBuf>,
}

impl Host {
    /// This machine's loopback.
    pub fn here() -> Self {
        Self {
            address: "127.0.0.1".to_owned(),
            namespace: None,
        }
    }

    /// Another address of the loopback.
    pub fn loopback(last: u8) -> Self {
        Self {
            address: format!("127.0.0.{last}"),
            namespace: None,
        }
    }

    /// Moves this thread to the host permanently.
    pub fn enter(&self) {
        self.namespace.iter().for_each(|namespace| enter(namespace));
    }

    /// Runs a function on the host: the sockets that it opens and the programs that it starts
    /// belong to it.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let Some(namespace) = &self.namespace else {
            return work();
        };
        std::thread::scope(|scope| {
            let there = std::thread::Builder::new()
                .name(current_test())
                .spawn_scoped(scope, || {
                    enter(namespace);
                    work()
                });
            there
                .unwrap()
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}

/// Moves the current thread into a network namespace.
fn enter(namespace: &Path) {
    let namespace = std::fs::File::open(namespace).unwrap();
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

/// Hosts on one switch, removed when this is dropped. The programs that run on them must be killed
/// by their owners.
pub struct Net {
    names: Vec<String>,
}

impl Net {
    /// Creates a switch with this number of hosts, numbered from 0.
    pub fn start(hosts: usize) -> Self {
        find("ip", "iproute2", &["/usr/sbin", "/sbin"]);
        find("iptables", "iptables", &["/usr/sbin", "/sbin"]);
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let prefix = format!(
            "pm{}x{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let hub = format!("{prefix}hub");
        let made = ip(&["netns", "add", &hub]);
        if !made.status.success() {
            let why = String::from_utf8_lossy(&made.stderr);
            lacks(&format!("root and network namespaces: {}", why.trim()));
        }

        let mut net = Self {
            names: vec![hub.clone()],
        };
        let link = ip(&["-n", &hub, "link", "add", "switch", "type", "bridge"]);
        if !link.status.success() {
            let why = String::from_utf8_lossy(&link.stderr);
            lacks(&format!(
                "root and bridges in network namespaces: {}",
                why.trim()
            ));
        }

        must(&["-n", &hub, "link", "set", "switch", "up"]);
        for n in 0..hosts {
            let host = format!("{prefix}h{n}");
            must(&["netns", "add", &host]);
            net.names.push(host.clone());
            let port = format!("port{n}");
            must(&[
                "-n", &hub, "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns",
                &host,
            ]);
            must(&["-n", &hub, "link", "set", &port, "master", "switch", "up"]);
            must(&["-n", &host, "link", "set", "lo", "up"]);
            must(&[
                "-n",
                &host,
                "addr",
                "add",
                &format!("{}/24", net.address(n)),
                "dev",
                "eth0",
            ]);
            must(&["-n", &host, "link", "set", "eth0", "up"]);
        }

        net
    }

    /// The address of a host.
    pub fn address(&self, host: usize) -> String {
        format!("10.77.0.{}", host + 1)
    }

    pub fn host(&self, host: usize) -> Host {
        Host {
            address: self.address(host),
            namespace: Some(self.namespace(host)),
        }
    }

    fn namespace(&self, host: usize) -> PathBuf {
        Path::new("/run/netns").join(&self.names[host + 1])
    }

    /// Gives a host further addresses, and routes all addresses to the switch.
    pub fn settle(&self, host: usize, addresses: &[&str]) {
        let name = &self.names[host + 1];
        for address in addresses {
            // `nodad`: do not wait for duplicate address detection (RFC 4862 section 5.4).
            let (family, length, more) = if address.contains(':') {
                ("-6", 128, Some("nodad"))
            } else {
                ("-4", 32, None)
            };
            let prefix = format!("{address}/{length}");
            let mut words = vec![family, "-n", name, "addr", "add", &prefix, "dev", "eth0"];
            words.extend(more);
            must(&words);
        }

        for family in ["-4", "-6"] {
            must(&[family, "-n", name, "route", "add", "default", "dev", "eth0"]);
        }
    }

    /// A command that will run on a host. `ip` replaces itself with the program, so that the
    /// child's process id is the program's.
    pub fn on(&self, host: usize, program: &str) -> Command {
        let mut command = ip_command();
        command.args(["netns", "exec", &self.names[host + 1], program]);
        command
    }

    /// Runs a function on a host, on a thread of its own, and waits for its result.
    pub fn within<T: Send + 'static>(
        &self,
        host: usize,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let namespace = self.namespace(host);
        std::thread::spawn(move || {
            enter(&namespace);
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(work)
        })
    }

    /// Drops all traffic between two hosts, in both directions; open connections hang, as behind a
    /// cut cable.
    pub fn cut(&self, one: usize, other: usize) {
        let other = self.address(other);
        self.iptables(one, &["-A", "INPUT", "-s", &other, "-j", "DROP"]);
        self.iptables(one, &["-A", "OUTPUT", "-d", &other, "-j", "DROP"]);
    }

    /// Drops this share of the packets to and from a host, at random.
    pub fn lose_packets(&self, host: usize, share: f64) {
        // Dropped on arrival, because a sender would be told of a packet that its own rules drop.
        let share = share.to_string();
        let address = self.address(host);
        for receiver in 0..self.names.len() - 1 {
            let side = if receiver == host { "-d" } else { "-s" };
            let random = [
                "-m",
                "statistic",
                "--mode",
                "random",
                "--probability",
                &share,
                "-j",
                "DROP",
            ];
            self.iptables(
                receiver,
                &[&["-A", "INPUT", side, &address][..], &random].concat(),
            );
        }
    }

    /// Drops what one host sends to another; the other direction stays open.
    pub fn cut_one_way(&self, from: usize, to: usize) {
        self.iptables(
            to,
            &["-A", "INPUT", "-s", &self.address(from), "-j", "DROP"],
        );
    }

    /// Drops what one host sends to a port of another.
    pub fn cut_port(&self, from: usize, to: usize, port: u16) {
        let to = self.address(to);
        let port = port.to_string();
        self.iptables(
            from,
            &[
                "-A", "OUTPUT", "-d", &to, "-p", "tcp", "--dport", &port, "-j", "DROP",
            ],
        );
    }

    /// Drops all traffic between these hosts and the others, but not within either group. The last
    /// host is the watcher: it may be one of these hosts; if it is not, it reaches every host.
    pub fn part(&self, some: &[usize]) {
        for other in (0..self.watcher()).filter(|host| !some.contains(host)) {
            for one in some {
                self.cut(other, *one);
            }
        }
    }

    /// Number of the last host, which watches the others.
    pub fn watcher(&self) -> usize {
        self.names.len() - 2
    }

    /// Undoes every cut that was made at a host.
    pub fn heal(&self, host: usize) {
        self.iptables(host, &["-F"]);
    }

    /// Undoes every cut.
    pub fn heal_all(&self) {
        for host in 0..=self.watcher() {
            self.heal(host);
        }
    }

    /// Sends a signal to everything that runs on a host.
    pub fn signal(&self, host: usize, signal: Signal) {
        let pids = ip(&["netns", "pids", &self.names[host + 1]]);
        for pid in String::from_utf8_lossy(&pids.stdout).lines() {
            // An error means that the process has ended meanwhile.
            let _ = send(Pid::from_raw(pid.parse().unwrap()).unwrap(), signal);
        }
    }

    fn iptables(&self, host: usize, arguments: &[&str]) {
        let output = self.on(host, "iptables").args(arguments).output().unwrap();
        assert!(
            output.status.success(),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

impl Drop for Net {
    fn drop(&mut self) {
        for name in &self.names {
            let _ = ip(&["netns", "delete", name]);
        }
    }
}

/// The command `ip`. Debian keeps it and `iptables` in directories that may be missing in `PATH`.
fn ip_command() -> Command {
    let mut command = Command::new("ip");
    command.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command
}

fn ip(arguments: &[&str]) -> Output {
    ip_command()
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

fn must(arguments: &[&str]) {
    let output = ip(arguments);
    assert!(
        output.status.success(),
        "ip {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}
