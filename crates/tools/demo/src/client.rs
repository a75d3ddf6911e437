//! A simulated client that queries the daemon over UDP, and writes to the database.
//!
//! It writes to both nodes each time: to the one that DNS sends it to, as a client should, and to
//! the other one, as a client with a stale answer would. If two nodes ever took writes at the same
//! time, its record would show them alternating. The exception is a server that has crashed: it
//! accepts writes from its return until it is fenced, and only DNS keeps clients away from it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_io::Clock;
use pointsman_wire::{Message, Name, RecordType, ask};
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use super::region::Region;
use super::timeline::{Timeline, Who};
use super::world::Database;

/// Pause between two rounds of queries.
const QUERY_EVERY: Duration = Duration::from_millis(200);
/// How long to wait for an answer. On the loopback it takes microseconds.
const QUERY_WAIT: Duration = Duration::from_millis(500);
const SERVICES: [&str; 2] = ["storefront", "petstore"];

/// The client's record of what it has seen so far. Clones share it.
#[derive(Clone, Default, Debug)]
pub struct ClientLog(Arc<Mutex<Seen>>);

/// A copy of the record.
#[derive(Clone, Default, Debug)]
pub struct Seen {
    /// Number of queries sent.
    pub queries: u64,
    /// Number of queries without an answer.
    pub unanswered: u64,
    /// The regions whose nodes took writes, in order, each with the number of writes in a row.
    pub turns: Vec<(Region, u64)>,
    /// Numbers of the writes that were accepted.
    pub taken: Vec<i64>,
    /// Number of writes that were refused.
    pub refused: u64,
    /// Number of refused writes to the region in the DNS answer: those that a real client would see
    /// fail.
    pub failed: u64,
    /// For each service, when its answer first was us-east.
    pub moved: BTreeMap<&'static str, Mono>,
    /// The newest answer for each service: the region, and its address.
    answers: BTreeMap<&'static str, (Region, Ipv4Addr)>,
    /// The client writes only to the region in the DNS answer for now.
    obeys_dns: bool,
}

impl ClientLog {
    /// A copy of the record so far.
    pub fn seen(&self) -> Seen {
        self.lock().clone()
    }

    /// The newest answer for each service: the region, and its address.
    pub fn answers(&self) -> BTreeMap<&'static str, (Region, Ipv4Addr)> {
        self.lock().answers.clone()
    }

    /// The region in the newest answer for a service.
    pub fn region_of(&self, service: &str) -> Option<Region> {
        self.lock().answers.get(service).map(|(region, _)| *region)
    }

    /// Suspends or resumes the writes to the region that is not in the DNS answer.
    pub fn obey_dns(&self, obeys: bool) {
        self.lock().obeys_dns = obeys;
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn asked(&self, answered: bool) {
        let mut seen = self.lock();
        seen.queries += 1;
        seen.unanswered += u64::from(!answered);
    }

    fn wrote(&self, region: Region, number: i64, taken: bool) {
        let mut seen = self.lock();
        if !taken {
            seen.refused += 1;
            return;
        }

        seen.taken.push(number);
        match seen.turns.last_mut() {
            Some((last, count)) if *last == region => *count += 1,
            _ => seen.turns.push((region, 1)),
        }
    }
}

/// Queries and writes until the task is aborted.
pub async fn run(
    timeline: Timeline,
    server: SocketAddr,
    database: Arc<Database>,
    client_log: ClientLog,
) {
    let Ok(socket) = UdpSocket::bind("127.0.0.1:0").await else {
        return;
    };

    let mut id = 0u16;
    let mut number = 0i64;
    loop {
        for service in SERVICES {
            id = id.wrapping_add(1);
            let records = query(&socket, server, id, service)
                .await
                .unwrap_or_default();
            client_log.asked(!records.is_empty());

            // While no region works, the answer has both in a random order. The client then stays
            // where it is.
            let current = client_log.region_of(service);
            let is_current = |(address, _): &&(Ipv4Addr, u32)| Some(region_at(*address)) == current;
            let Some(&(address, ttl)) = records.iter().find(is_current).or(records.first()) else {
                continue;
            };

            let sent_to = region_at(address);
            if current != Some(sent_to) {
                let name = sent_to.name();
                let description =
                    format!("{service}.gtm.example.com is {address} ({name}), TTL {ttl} s");
                timeline.line(Who::Client, "client", &description);

                let mut seen = client_log.lock();
                seen.answers.insert(service, (sent_to, address));
                if sent_to == Region::UsEast {
                    seen.moved.entry(service).or_insert_with(|| Clock.mono());
                }
            }

            if service == "petstore" {
                for region in [sent_to, sent_to.other()] {
                    if region != sent_to && client_log.lock().obeys_dns {
                        continue;
                    }
                    number += 1;
                    let taken = database.write(region, number).await;
                    client_log.wrote(region, number, taken);
                    client_log.lock().failed += u64::from(region == sent_to && !taken);
                }
            }
        }
        sleep(QUERY_EVERY).await;
    }
}

fn region_at(address: Ipv4Addr) -> Region {
    match address.octets() {
        [192, 0, 2, _] => Region::EuWest,
        _ => Region::UsEast,
    }
}

/// The addresses of a service, each with its TTL.
async fn query(
    socket: &UdpSocket,
    server: SocketAddr,
    id: u16,
    service: &str,
) -> Option<Vec<(Ipv4Addr, u32)>> {
    let name = Name::parse(&format!("{service}.gtm.example.com")).ok()?;
    socket
        .send_to(&ask(id, &name, RecordType::A, Some(1232)), server)
        .await
        .ok()?;
    let mut buffer = [0; 1232];
    let length = loop {
        let received = timeout(QUERY_WAIT, socket.recv(&mut buffer)).await;
        let length = received.ok()?.ok()?;

        // A late answer to an earlier query is for the other service.
        if buffer[..length].starts_with(&id.to_be_bytes()) {
            break length;
        }
    };
    let message = Message::read(&buffer[..length]).ok()?;
    let [answer, ..] = &message.sections;

    let mut addresses = Vec::new();
    for record in answer.iter().filter(|record| record.rtype == RecordType::A) {
        let octets = <[u8; 4]>::try_from(record.rdata.as_slice()).ok()?;
        addresses.push((Ipv4Addr::from(octets), record.ttl));
    }
    Some(addresses)
}
