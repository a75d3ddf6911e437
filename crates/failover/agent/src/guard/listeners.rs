//! Finds out whether another PostgreSQL server than the guarded one serves at the configured
//! address.
//!
//! A guard knows its server by the data directory. After a major upgrade, or a restore into a new
//! cluster, that server is stopped for good, and the database runs in a unit that the guard would
//! not stop.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::Path;

use pointsman_config::HostPort;

use super::process::{ServerProcess, ServerProgram};

/// The state `TCP_LISTEN` in the kernel's tables of sockets.
const LISTENING: &str = "0A";

/// A listening TCP socket of this host.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Listener {
    address: IpAddr,
    port: u16,
    user: String,
    inode: u64,
}

/// Watches who listens at the address at which the sites reach the guarded server.
pub(super) struct AddressWatch {
    address: HostPort,
    /// The sockets that the last search has examined. It reads all processes, so it is repeated
    /// only for other sockets.
    listeners: Vec<Listener>,
    /// The other server that has served there last.
    other: Option<String>,
}

impl AddressWatch {
    pub fn new(address: HostPort) -> Self {
        Self {
            address,
            listeners: Vec::new(),
            other: None,
        }
    }

    /// Why the guard must not vouch for the server with this data directory; `None` if no other
    /// server has taken its address.
    ///
    /// The other server is remembered until the guarded one listens again. Otherwise the guard
    /// would vouch during each restart of the other server, and could be cut off just then.
    pub fn displacement(&mut self, data: &Path, own: Option<ServerProcess>) -> Option<String> {
        let listeners = listeners_on(self.address.port);
        let is_own = |listener: &Listener| own.is_some_and(|own| listener.belongs_to(own));

        if listeners != self.listeners {
            let others = other_servers(&listeners, data, &self.address);
            self.other = others.or(self.other.take());
            self.listeners = listeners;
        }
        if self.other.is_some()
            && self.listeners.iter().any(is_own)
            && other_servers(&self.listeners, data, &self.address).is_none()
        {
            self.other = None;
        }

        let other = self.other.as_ref()?;
        Some(format!(
            "it guards the server in {}, but {other} has taken over {}. Run `pointsman install` on \
             that host again, or `pointsman guard` with `--install`",
            data.display(),
            self.address
        ))
    }
}

/// Describes a PostgreSQL server with another data directory that has one of these sockets at the
/// address. Other programs do not count, because a proxy may be in front of the guarded server.
fn other_servers(listeners: &[Listener], data: &Path, address: &HostPort) -> Option<String> {
    if listeners.is_empty() {
        return None;
    }

    let mut servers = ServerProgram::Postgres.servers();
    let other = servers.find(|server| {
        server.works_in(data) != Some(true)
            && listeners
                .iter()
                .any(|listener| listener.belongs_to(*server) && listener.accepts(address))
    })?;

    Some(match other.directory() {
        Some(directory) => format!("the server in {}", directory.display()),
        None => format!("the server with process {}", other.id()),
    })
}

impl Listener {
    /// The open files of another user's process cannot be read, so only the users are compared.
    fn belongs_to(&self, process: ServerProcess) -> bool {
        if process.is_of_own_user() || process.directory().is_some() {
            process.has_socket(self.inode)
        } else {
            process.user().as_ref() == Some(&self.user)
        }
    }

    fn accepts(&self, address: &HostPort) -> bool {
        if self.address.is_unspecified() {
            return true;
        }

        let resolved = (address.host.as_str(), address.port).to_socket_addrs();
        resolved.is_ok_and(|mut all| all.any(|it| it.ip() == self.address))
    }

    /// Parses a row of `/proc/net/tcp` or `tcp6`; `None` unless it is that of a listening socket.
    fn parse(row: &str) -> Option<Self> {
        let columns = Vec::from_iter(row.split_whitespace());
        let [_, local, _, LISTENING, _, _, _, user, _, inode, ..] = columns[..] else {
            return None;
        };
        let (address, port) = local.split_once(':')?;

        // The address is printed as words of 32 bits, each in the byte order of this machine.
        let mut bytes = Vec::new();
        for word in address.as_bytes().chunks(8) {
            let word = u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?;
            bytes.extend(word.to_ne_bytes());
        }
        let address = match <[u8; 4]>::try_from(bytes) {
            Ok(short) => IpAddr::from(short),
            Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
        };

        Some(Self {
            address,
            port: u16::from_str_radix(port, 16).ok()?,
            user: user.to_owned(),
            inode: inode.parse().ok()?,
        })
    }
}

fn listeners_on(port: u16) -> Vec<Listener> {
    let mut listeners = Vec::new();
    for table in ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"] {
        let Ok(file) = File::open(table) else {
            continue;
        };

        // The kernel lists the listening sockets first. A busy server has thousands of others.
        let rows = BufReader::new(file).lines().skip(1);
        let listening = rows.map_while(|row| Listener::parse(&row.ok()?));
        listeners.extend(listening.filter(|listener| listener.port == port));
    }

    listeners
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_listener_is_found_with_its_address() {
        let socket = TcpListener::bind("127.0.0.2:0").unwrap();
        let port = socket.local_addr().unwrap().port();
        let is_found_at = |host: &str| {
            let address = HostPort {
                host: host.to_owned(),
                port,
            };
            listeners_on(port).iter().any(|it| it.accepts(&address))
        };

        assert!(is_found_at("127.0.0.2"));
        assert!(!is_found_at("127.0.0.253"));
    }

    #[test]
    fn a_proxy_at_the_address_displaces_no_server() {
        let socket = TcpListener::bind("127.0.0.2:0").unwrap();
        let mut watch = AddressWatch::new(HostPort {
            host: "127.0.0.2".to_owned(),
            port: socket.local_addr().unwrap().port(),
        });

        assert_eq!(watch.displacement(Path::new("/"), None), None);
    }
}
