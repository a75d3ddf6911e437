//! Notices when PgBouncer would connect to another server, by asking the resolvers that PgBouncer asks.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_io::{Clock, dns};
use pointsman_wire::{Name, Rcode, RecordType};
use tokio::time::sleep;

use super::console::Lookup;

const ANSWER_WAIT: Duration = Duration::from_millis(500);
const ASK_EVERY: Duration = Duration::from_millis(25);

/// The data of address records.
type Addresses = BTreeSet<Vec<u8>>;

/// What each resolver has answered for each host before the move.
pub(super) struct Upstream {
    before: Vec<(SocketAddr, Name, Addresses)>,
    cached_for: Duration,
}

impl Upstream {
    /// Resolvers that give no address are left out, because PgBouncer gets none from them either.
    pub async fn observe(Lookup { hosts, resolv_conf, cached_for }: Lookup) -> Result<Self, String> {
        let text = std::fs::read_to_string(&resolv_conf)
            .map_err(|why| format!("cannot read {resolv_conf}: {why}"))?;
        let mut questions = Vec::new();
        for resolver in dns::resolvers(&text) {
            for host in &hosts {
                questions
                    .push(async move { Some((resolver, host.clone(), addresses(resolver, host).await?)) });
            }
        }
        let before: Vec<_> = join_all(questions).await.into_iter().flatten().collect();
        match hosts.iter().find(|host| before.iter().all(|(_, answered, _)| answered != *host)) {
            Some(host) => Err(format!(
                "no name server in {resolv_conf} has an address for {host}: set `host` to the service's full DNS name"
            )),
            None => Ok(Self { before, cached_for }),
        }
    }

    /// Ends once no resolver, and no cache of PgBouncer, has an earlier address.
    pub async fn until_moved(&self) {
        for (resolver, host, before) in &self.before {
            while !addresses(*resolver, host).await.is_some_and(|now| now.is_disjoint(before)) {
                sleep(ASK_EVERY).await;
            }
        }
        sleep(self.cached_for).await;
    }
}

/// `None` if there is no address, or if that is unknown for one family.
async fn addresses(resolver: SocketAddr, host: &Name) -> Option<Addresses> {
    let deadline = Clock.deadline(ANSWER_WAIT);
    let types = [RecordType::A, RecordType::AAAA];
    let mut found = Addresses::new();
    for answer in join_all(types.map(|rtype| dns::ask_server(resolver, host, rtype, true, deadline))).await {
        let message = answer.ok().filter(|message| message.rcode() == Rcode::NOERROR)?;
        found.extend(
            message.sections[0].iter().filter(|it| types.contains(&it.rtype)).map(|it| it.rdata.clone()),
        );
    }
    (!found.is_empty()).then_some(found)
}
