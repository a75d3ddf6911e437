//! Single DNS queries.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use pointsman_config::{Config, HostPort};
use pointsman_doctor::dns::{NoReply, Reply};
use pointsman_io::dns::{self, SendError};
use pointsman_io::{Clock, Contact, FailureClass, Net};
use pointsman_wire::{Message, Name, RecordType, ask};

/// Time limit of a query. Over UDP it is sent three times within it.
const WAIT: Duration = Duration::from_secs(4);

pub(super) async fn over_udp(server: SocketAddr, name: &Name, rtype: RecordType) -> Reply {
    query(server, name, rtype, false).await
}

async fn query(server: SocketAddr, name: &Name, rtype: RecordType, recursion: bool) -> Reply {
    let server = HostPort {
        host: server.ip().to_string(),
        port: server.port(),
    };
    match dns::query(
        &mut Contact::new(WAIT),
        &Net::new(),
        &server,
        (name, rtype),
        recursion,
    )
    .await
    {
        Ok(answered) => Ok(answered.message.into()),
        Err(failure) if failure.class == FailureClass::Unmeasured => {
            Err(NoReply::NotSent(failure.description))
        }
        Err(failure) => Err(NoReply::Failed(failure.description)),
    }
}

pub(super) async fn over_tcp(server: SocketAddr, name: &Name, rtype: RecordType) -> Reply {
    let sent = dns::send_message(server, &ask(1, name, rtype, None), Clock.deadline(WAIT)).await;
    let octets =
        sent.map_err(|(SendError::Before(why) | SendError::After(why))| NoReply::Failed(why))?;
    Message::read(&octets)
        .map(Into::into)
        .map_err(NoReply::Failed)
}

/// The resolvers that the daemon uses.
pub(super) struct Resolvers(Vec<SocketAddr>);

impl Resolvers {
    pub(super) fn of(config: &Config) -> Self {
        Self(if config.resolvers.is_empty() {
            dns::system_resolvers()
        } else {
            config.resolvers.clone()
        })
    }

    /// The first conclusive response.
    pub(super) async fn ask(&self, name: &Name, rtype: RecordType) -> Reply {
        let mut failure = NoReply::NotSent("there is no resolver".to_owned());
        for resolver in &self.0 {
            failure = match query(*resolver, name, rtype, true).await {
                Ok(response) if response.is_conclusive() => return Ok(response),
                Ok(response) => NoReply::Failed(format!(
                    "{resolver} answers {} for {name}",
                    response.rcode()
                )),
                Err(why) => why,
            };
        }

        Err(failure)
    }

    pub(super) async fn addresses(&self, host: &Name) -> Result<BTreeSet<IpAddr>, String> {
        let (v4, v6) = tokio::join!(
            self.ask(host, RecordType::A),
            self.ask(host, RecordType::AAAA)
        );
        let found: BTreeSet<_> = v4
            .iter()
            .chain(&v6)
            .flat_map(|it| it.addresses(host))
            .collect();
        match v4.and(v6) {
            Err(why) if found.is_empty() => Err(why.to_string()),
            _ => Ok(found),
        }
    }
}
