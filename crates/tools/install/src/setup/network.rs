//! Finds the addresses of hosts, and whether a port is open.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use pointsman_bundle::server_settings::AdmittedHosts;
use pointsman_bundle::{HostPlan, Manifest};
use pointsman_config::HostPort;

use crate::error::{Result, refusal};

const CONNECT_WAIT: Duration = Duration::from_secs(2);

fn resolve(host: &str) -> Result<Vec<IpAddr>> {
    let found = (host, 0).to_socket_addrs();
    let found = found.map_err(|why| refusal!("cannot find the address of {host}: {why}"))?;
    Ok(found.map(|it| it.ip()).collect())
}

/// The address from which this host would reach another. No packet is sent.
fn source_towards(address: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    socket.connect(SocketAddr::new(address, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Whether a name or an address is this host's. A test with `bind` would pass for every address on
/// a host with `ip_nonlocal_bind`.
pub(super) fn is_here(host: &str) -> bool {
    let is_own = |it: IpAddr| it.is_loopback() || source_towards(it) == Some(it);
    resolve(host).is_ok_and(|addresses| addresses.into_iter().any(is_own))
}

/// Where a server listens that others reach at this address. That is every address of the host only
/// if the address is translated, or is a name, which may lead elsewhere tomorrow.
pub(super) fn listen_address(HostPort { host, port }: &HostPort) -> SocketAddr {
    let own = host
        .parse()
        .ok()
        .filter(|it| source_towards(*it) == Some(*it));
    SocketAddr::new(own.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), *port)
}

pub(super) fn is_open(HostPort { host, port }: &HostPort) -> bool {
    let connects =
        |it| TcpStream::connect_timeout(&SocketAddr::new(it, *port), CONNECT_WAIT).is_ok();
    resolve(host).is_ok_and(|addresses| addresses.into_iter().any(connects))
}

/// The addresses that the servers of a database admit. A server would need reverse DNS to admit a
/// name.
pub(super) fn admitted_by(manifest: &Manifest, cluster: &str) -> Result<AdmittedHosts> {
    let servers_of = |host: &'_ HostPlan| {
        let own = host.servers.iter().filter(|it| it.cluster == cluster);
        Vec::from_iter(own.map(|it| it.agent.is_some()))
    };
    let has_agents = manifest.hosts().flat_map(servers_of).any(|it| it);

    let mut admitted = AdmittedHosts::default();
    for host in manifest.hosts() {
        let has_server = !servers_of(host).is_empty();
        if host.site.is_none() && !has_server {
            continue;
        }

        let mut addresses = BTreeSet::new();
        for name in &host.addresses {
            addresses.extend(resolve(name)?);
        }
        if *host == manifest.host {
            addresses = own_addresses(addresses, manifest);
        }

        if has_server && has_agents {
            admitted.servers.extend(&addresses);
        }
        admitted.all.extend(addresses);
    }
    Ok(admitted)
}

/// A host's own name often leads to loopback. But the users and the rules of one server reach the
/// others by replication, and those see this host's real address.
fn own_addresses(mut resolved: BTreeSet<IpAddr>, manifest: &Manifest) -> BTreeSet<IpAddr> {
    resolved.retain(|it| !it.is_loopback());
    resolved.extend([
        IpAddr::from(Ipv4Addr::LOCALHOST),
        Ipv6Addr::LOCALHOST.into(),
    ]);

    let servers = manifest.others.iter().flat_map(|host| &host.servers);
    let others = servers.flat_map(|it| resolve(&it.address.host).unwrap_or_default());
    resolved.extend(others.filter_map(source_towards));
    resolved
}
