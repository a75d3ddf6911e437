//! Asks a zone's parent for the DS records that it publishes.

use std::net::SocketAddr;
use std::time::Duration;

use pointsman_config::Dnssec;
use pointsman_io::{Clock, dns};
use pointsman_sign::ParentDsSets;
use pointsman_wire::{Message, Name, Rcode, RecordType};

/// Time that all servers of a parent together have to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// The AA flag of a DNS message: the server is authoritative (RFC 1035 §4.1.1).
const AUTHORITATIVE: u16 = 1 << 10;

/// Asks every server of the parent that the configuration lists (the list may be empty). Without a
/// list it asks `resolvers`, or else those of the system, until one answers; that answer may be as
/// old as the DS set's TTL.
pub(super) async fn ask_parent(
    zone: &Name,
    dnssec: &Dnssec,
    resolvers: Vec<SocketAddr>,
) -> ParentDsSets {
    let deadline = Clock.deadline(ANSWER_WAIT);
    let Some(servers) = &dnssec.parent else {
        for resolver in if resolvers.is_empty() {
            dns::system_resolvers()
        } else {
            resolvers
        } {
            let answer = dns::ask_server(resolver, zone, RecordType::DS, true, deadline).await;
            if let Some(set) = answer.ok().and_then(|message| ds_set(zone, &message)) {
                return ParentDsSets {
                    sets: vec![set],
                    all: false,
                };
            }
        }
        return ParentDsSets {
            sets: Vec::new(),
            all: false,
        };
    };

    let mut asked = tokio::task::JoinSet::new();
    for server in servers {
        asked.spawn(ask_authority(*server, zone.clone(), deadline));
    }

    let mut sets = Vec::new();
    while let Some(answer) = asked.join_next().await {
        match answer {
            Ok(Ok(set)) => sets.push(set),
            Ok(Err(why)) => pointsman_log::warn!(event = "dnssec.parent_silent", %zone, "{why}"),
            Err(why) => pointsman_log::warn!(event = "dnssec.parent_silent", %zone, "{why}"),
        }
    }

    let all = sets.len() == servers.len();
    ParentDsSets { sets, all }
}

async fn ask_authority(
    server: SocketAddr,
    zone: Name,
    deadline: pointsman_io::Deadline,
) -> Result<Vec<Vec<u8>>, String> {
    let message = dns::ask_server(server, &zone, RecordType::DS, false, deadline).await?;
    if message.flags & AUTHORITATIVE == 0 {
        return Err(format!(
            "{server} is not authoritative for the DS of {zone}: is it a server of the parent?"
        ));
    }
    ds_set(&zone, &message)
        .ok_or_else(|| format!("{server} answers {} for the DS of {zone}", message.rcode()))
}

fn ds_set(zone: &Name, message: &Message) -> Option<Vec<Vec<u8>>> {
    if !matches!(message.rcode(), Rcode::NOERROR | Rcode::NXDOMAIN) {
        return None;
    }
    let records = message.sections[0].iter();
    let ours = records.filter(|record| {
        record.rtype == RecordType::DS && record.owner.eq_ignore_ascii_case(zone.as_wire())
    });
    Some(ours.map(|record| record.rdata.clone()).collect())
}
