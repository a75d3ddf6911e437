//! Unbound as a real recursive resolver to which the zone is delegated.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::{Program, Scratch, find, ports, until};

/// An Unbound that asks one authoritative server for its zones.
pub struct Unbound {
    pub address: SocketAddr,
    program: Program,
    _scratch: Scratch,
}

impl Unbound {
    /// Starts an Unbound without DNSSEC validation.
    pub fn start(zone: &str, authority: SocketAddr) -> Self {
        Self::asking_from(Ipv4Addr::LOCALHOST, zone, authority)
    }

    /// The same, with its queries coming from this address.
    pub fn asking_from(source: Ipv4Addr, zone: &str, authority: SocketAddr) -> Self {
        let at = format!("{}@{}", authority.ip(), authority.port());
        let source = if source == Ipv4Addr::LOCALHOST {
            String::new()
        } else {
            format!("server:\n  outgoing-interface: {source}\n")
        };
        let stub = format!(
            "{source}stub-zone:\n  name: \"{zone}\"\n  stub-addr: {at}\n  stub-prime: no\n"
        );

        // Without the validator, since the zone is not signed.
        Self::start_with("iterator", &stub)
    }

    /// Starts an Unbound that validates, and that answers from cached NSEC records where it can
    /// (RFC 8198).
    pub fn validating(zone: &str, authority: SocketAddr, anchors: &[String]) -> Self {
        Self::validating_below(&[zone], authority, anchors)
    }

    /// The same for several zones of one server.
    pub fn validating_below(zones: &[&str], authority: SocketAddr, anchors: &[String]) -> Self {
        let at = format!("{}@{}", authority.ip(), authority.port());
        let anchors: String = anchors
            .iter()
            .map(|record| format!("  trust-anchor: '{record}'\n"))
            .collect();
        let stub =
            |zone| format!("stub-zone:\n  name: \"{zone}\"\n  stub-addr: {at}\n  stub-prime: no\n");
        let stub: String = zones.iter().map(stub).collect();
        Self::start_with(
            "validator iterator",
            &format!("server:\n  aggressive-nsec: yes\n{anchors}{stub}"),
        )
    }

    /// Starts an Unbound that forwards over TLS and verifies the server's certificate.
    pub fn start_forwarding(zone: &str, authority: SocketAddr, host: &str, ca: &Path) -> Self {
        let at = format!("{}@{}#{host}", authority.ip(), authority.port());
        Self::start_with(
            "iterator",
            &format!(
                "server:\n  tls-cert-bundle: \"{}\"\n\
                 forward-zone:\n  name: \"{zone}\"\n  forward-addr: {at}\n  \
                 forward-tls-upstream: yes\n",
                ca.display()
            ),
        )
    }

    /// Freezes Unbound, so that it answers no query, or resumes it.
    pub fn signal(&self, signal: Signal) {
        self.program.signal(signal);
    }

    fn start_with(modules: &str, authority: &str) -> Self {
        let binary = find("unbound", "unbound", &["/usr/sbin"]);
        let scratch = Scratch::new("unbound");
        let directory = scratch.path().display();
        let port = ports::free();

        // Only what an ordinary resolver does: it serves no expired answers and sets no minimum
        // TTL.
        let config = format!(
            "server:
  directory: \"{directory}\"
  chroot: \"\"
  username: \"\"
  pidfile: \"{directory}/unbound.pid\"
  use-syslog: no
  logfile: \"\"
  verbosity: 1
  num-threads: 1
  port: {port}
  interface: 127.0.0.1
  do-ip6: no
  access-control: 127.0.0.0/8 allow
  do-not-query-localhost: no
  module-config: \"{modules}\"
{authority}
remote-control:
  control-enable: no
"
        );
        let file = scratch.path().join("unbound.conf");
        std::fs::write(&file, config).unwrap();
        let mut command = Command::new(binary);
        command.arg("-d").arg("-c").arg(&file);
        let log = scratch.path().join("unbound.log");
        let program = Program::start(&mut command, "unbound", &log);
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        until("unbound to answer", Duration::from_secs(30), || {
            answers(address)
        });
        Self {
            address,
            program,
            _scratch: scratch,
        }
    }
}

/// Whether Unbound runs: it answers `localhost.` without asking any server (RFC 6761).
fn answers(address: SocketAddr) -> bool {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_millis(200)))
        .unwrap();
    let question =
        b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x09localhost\x00\x00\x01\x00\x01";
    let _ = socket.send_to(question, address);
    socket.recv(&mut [0; 512]).is_ok()
}
