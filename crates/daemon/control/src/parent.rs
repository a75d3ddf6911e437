//! Asks a zone's parent for the DS records that it publishes.

use std::net::SocketAddr;
use std::time::Duration;

use pointsman_config::Dnssec;
use pointsman_io::{Clock, Deadline, dns};
use pointsman_log::warn;
use pointsman_sign::ParentDsSets;
use pointsman_wire::{Message, Name, Rcode, RecordType};
use tokio::task::JoinSet;

/// Time that all servers of a parent together have to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// The AA flag of a DNS message: the server is authoritative (RFC 1035 §4.1.1).
const AUTHORITATIVE: u16 = 1 << 10;

/// The RDATA of each DS record in one answer.
type DsSet = Vec<Vec<u8>>;

/// Fetches a zone's DS records from the parent's servers if the configuration lists them (the list
/// may be empty), and otherwise from a resolver.
pub(super) async fn ask_parent(
    zone: &Name,
    dnssec: &Dnssec,
    resolvers: Vec<SocketAddr>,
) -> ParentDsSets {
    let deadline = Clock.deadline(ANSWER_WAIT);
    if let Some(servers) = &dnssec.parent {
        return ask_authorities(zone, servers, deadline).await;
    }

    let set = ask_resolvers(zone, resolvers, deadline).await;
    ParentDsSets {
        sets: Vec::from_iter(set),
        all: false,
    }
}

/// Asks `resolvers`, or those of the system if the list is empty, until one answers. The answer may
/// be as old as the TTL of the DS set.
async fn ask_resolvers(
    zone: &Name,
    mut resolvers: Vec<SocketAddr>,
    deadline: Deadline,
) -> Option<DsSet> {
    if resolvers.is_empty() {
        resolvers = dns::system_resolvers();
    }

    for resolver in resolvers {
        let answer = dns::ask_server(resolver, zone, RecordType::DS, true, deadline).await;
        if let Ok(message) = answer
            && let Some(set) = ds_set(zone, &message)
        {
            return Some(set);
        }
    }

    None
}

/// Asks all servers of the parent in parallel, and logs those that give no usable answer.
async fn ask_authorities(zone: &Name, servers: &[SocketAddr], deadline: Deadline) -> ParentDsSets {
    let mut queries = JoinSet::new();
    for server in servers {
        queries.spawn(ask_authority(*server, zone.clone(), deadline));
    }

    let mut sets = Vec::new();
    while let Some(answer) = queries.join_next().await {
        match answer {
            Ok(Ok(set)) => sets.push(set),
            Ok(Err(why)) => warn!(event = "dnssec.parent_silent", %zone, "{why}"),
            Err(why) => warn!(event = "dnssec.parent_silent", %zone, "{why}"),
        }
    }

    let all = sets.len() == servers.len();
    ParentDsSets { sets, all }
}

/// Asks one server of the parent, without recursion. Only an authoritative answer counts.
async fn ask_authority(
    server: SocketAddr,
    zone: Name,
    deadline: Deadline,
) -> Result<DsSet, String> {
    let message = dns::ask_server(server, &zone, RecordType::DS, false, deadline).await?;
    if message.flags & AUTHORITATIVE == 0 {
        return Err(format!(
            "{server} is not authoritative for the DS of {zone}: is it a server of the parent?"
        ));
    }

    ds_set(&zone, &message)
        .ok_or_else(|| format!("{server} answers {} for the DS of {zone}", message.rcode()))
}

/// The zone's DS records in a response; `None` if the response is an error.
fn ds_set(zone: &Name, message: &Message) -> Option<DsSet> {
    if !matches!(message.rcode(), Rcode::NOERROR | Rcode::NXDOMAIN) {
        return None;
    }

    let [answer, ..] = &message.sections;
    let ds_records = answer.iter().filter(|record| {
        record.rtype == RecordType::DS && record.owner.eq_ignore_ascii_case(zone.as_wire())
    });
    Some(ds_records.map(|record| record.rdata.clone()).collect())
}
