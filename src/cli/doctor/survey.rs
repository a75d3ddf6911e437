//! Queries the servers of each zone and of its parent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt as _};
use pointsman_config::Config;
use pointsman_doctor::dns::{Expected, NameServer, ParentServer, Response, Survey};
use pointsman_wire::{Name, RecordType};

use super::queries::{Resolvers, over_tcp, over_udp};

/// An NS record cannot name another port.
const PORT: u16 = 53;
/// Well below the default limit of TCP connections from one client.
const ZONES_AT_ONCE: usize = 4;
/// Most names that are taken from a response, and most addresses of a parent. A top-level domain
/// has up to 26.
const SERVERS_MAX: usize = 32;

/// Who is contacted.
#[derive(Clone, Copy)]
pub(super) struct Scope {
    pub parent: bool,
    pub servers: bool,
}

pub(super) async fn all(config: &Config, zones: Vec<Expected>, scope: Scope) -> Vec<Survey> {
    let resolvers = Resolvers::of(config);
    stream::iter(zones)
        .map(|expected| one(expected, &resolvers, scope))
        .buffered(ZONES_AT_ONCE)
        .collect()
        .await
}

async fn one(expected: Expected, resolvers: &Resolvers, scope: Scope) -> Survey {
    let zone = &expected.zone;
    let parents = if scope.parent {
        parents(&expected, resolvers).await
    } else {
        Ok(Vec::new())
    };
    let referrals: Vec<_> = parents
        .iter()
        .flatten()
        .flat_map(|it| &it.referral)
        .collect();
    let delegated: BTreeSet<_> = referrals
        .iter()
        .flat_map(|it| it.name_servers(zone))
        .collect();

    let names = expected
        .name_servers
        .keys()
        .chain(delegated.iter().take(SERVERS_MAX));
    let names: BTreeSet<_> = if scope.servers {
        names.collect()
    } else {
        BTreeSet::new()
    };
    let hosts = names.into_iter().map(async |host| {
        (
            host.clone(),
            addresses(&expected, host, &referrals, resolvers).await,
        )
    });
    let hosts = BTreeMap::from_iter(join_all(hosts).await);
    let each = hosts.iter().flat_map(|(host, all)| {
        all.iter()
            .flatten()
            .map(|address| name_server(&expected, host, *address))
    });
    let servers = join_all(each).await;

    // A resolver would cache the failure of a zone that is not set up yet.
    let is_set_up = !delegated.is_empty() && servers.iter().any(|it| it.serial(zone).is_some());
    let resolved = if is_set_up {
        Some(resolvers.ask(zone, RecordType::SOA).await)
    } else {
        None
    };
    Survey {
        expected,
        parents,
        hosts,
        servers,
        resolved,
    }
}

async fn parents(expected: &Expected, resolvers: &Resolvers) -> Result<Vec<ParentServer>, String> {
    let zone = &expected.zone;
    let addresses = if expected.parents.is_empty() {
        find_parent(zone, resolvers).await?
    } else {
        expected.parents.clone()
    };
    let each = addresses.into_iter().map(async |address| {
        let (referral, ds) = tokio::join!(
            over_udp(address, zone, RecordType::NS),
            over_udp(address, zone, RecordType::DS)
        );
        ParentServer {
            address,
            referral,
            ds,
        }
    });
    Ok(join_all(each).await)
}

/// The parent is the nearest ancestor that has NS records.
async fn find_parent(zone: &Name, resolvers: &Resolvers) -> Result<Vec<SocketAddr>, String> {
    for ancestor in std::iter::successors(zone.parent(), Name::parent) {
        let hosts = resolvers
            .ask(&ancestor, RecordType::NS)
            .await
            .map_err(|why| why.to_string())?
            .name_servers(&ancestor);
        if hosts.is_empty() {
            continue;
        }

        let found = join_all(
            hosts
                .iter()
                .take(SERVERS_MAX)
                .map(|host| resolvers.addresses(host)),
        )
        .await;
        let found: BTreeSet<_> = found.into_iter().flatten().flatten().collect();
        if found.is_empty() {
            return Err(format!("no name server of {ancestor} has an address"));
        }

        return Ok(found
            .into_iter()
            .take(SERVERS_MAX)
            .map(|address| (address, PORT).into())
            .collect());
    }
    Err("the resolver knows no zone above it".to_owned())
}

/// Every address at which a resolver may look for this server.
async fn addresses(
    expected: &Expected,
    host: &Name,
    referrals: &[&Response],
    resolvers: &Resolvers,
) -> Result<BTreeSet<IpAddr>, String> {
    let glue: BTreeSet<_> = referrals.iter().flat_map(|it| it.addresses(host)).collect();
    match expected.name_servers.get(host) {
        Some(Some(own)) => Ok(own | &glue),
        _ if glue.is_empty() => resolvers.addresses(host).await,
        _ => Ok(glue),
    }
}

async fn name_server(expected: &Expected, host: &Name, address: IpAddr) -> NameServer {
    let zone = &expected.zone;
    let at = SocketAddr::new(address, PORT);
    let (udp, tcp) = tokio::join!(
        over_udp(at, zone, RecordType::SOA),
        over_tcp(at, zone, RecordType::SOA)
    );
    let has_udp = udp.is_ok();
    let ask = async |name, rtype| {
        if has_udp {
            over_udp(at, name, rtype).await
        } else {
            over_tcp(at, name, rtype).await
        }
    };

    let mut server = NameServer {
        host: host.clone(),
        address,
        udp,
        tcp,
        keys: None,
        answers: Vec::new(),
    };
    if server.serial(zone).is_none() {
        return server;
    }

    server.keys = Some(ask(zone, RecordType::DNSKEY).await);
    for question in &expected.questions {
        server
            .answers
            .push(ask(&question.name, question.rtype).await);
        if server.answers.last().is_some_and(Result::is_err) {
            break;
        }
    }

    server
}
