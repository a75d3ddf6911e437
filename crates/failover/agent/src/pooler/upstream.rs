//! Notices when PgBouncer would connect to another server, by asking the resolvers that PgBouncer
//! asks.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_io::{Clock, Deadline, dns};
use pointsman_wire::{Name, Rcode, RecordType};
use tokio::time::sleep;

use super::console::Lookup;

const ANSWER_WAIT: Duration = Duration::from_millis(500);
/// No other resolver can answer instead, and this one may have to give up on a silent site first.
const ONLY_ANSWER_WAIT: Duration = Duration::from_millis(2500);
/// The time from the first answers until the pause, in which PgBouncer may get the same ones.
const PAUSE_TAKES: Duration = Duration::from_millis(200);
const ASK_EVERY: Duration = Duration::from_millis(25);

/// The data of address records.
type Addresses = BTreeSet<Vec<u8>>;

/// What each resolver has answered for each host before the move.
pub(super) struct Upstream {
    before: Vec<(SocketAddr, Name, Addresses)>,
    cached_for: Duration,
    /// When those answers expire. From 1.31, PgBouncer's resolver library c-ares keeps them that
    /// long, whatever `dns_max_ttl` says. A paused PgBouncer asks for no newer ones.
    expiry: Deadline,
    /// The time limit of one question.
    wait: Duration,
}

impl Upstream {
    /// Resolvers that give no address are left out, because PgBouncer gets none from them either.
    pub async fn observe(
        Lookup {
            hosts,
            resolv_conf,
            cached_for,
        }: Lookup,
    ) -> Result<Self, String> {
        let text = std::fs::read_to_string(&resolv_conf)
            .map_err(|why| format!("cannot read {resolv_conf}: {why}"))?;
        let mut questions = Vec::new();
        let resolvers = dns::resolvers(&text);
        let wait = if resolvers.len() == 1 {
            ONLY_ANSWER_WAIT
        } else {
            ANSWER_WAIT
        };
        for resolver in resolvers {
            for host in &hosts {
                questions.push(async move {
                    Some((
                        resolver,
                        host.clone(),
                        addresses(resolver, host, wait).await?,
                    ))
                });
            }
        }

        let answers = join_all(questions).await.into_iter().flatten();
        let (before, ttls): (Vec<_>, Vec<_>) = answers
            .map(|(resolver, host, (found, ttl))| ((resolver, host, found), ttl))
            .unzip();
        let expiry = Clock.deadline(
            Duration::from_secs(ttls.into_iter().max().unwrap_or_default().into()) + PAUSE_TAKES,
        );
        match hosts
            .iter()
            .find(|host| before.iter().all(|(_, answered, _)| answered != *host))
        {
            Some(host) => Err(format!(
                "no name server in {resolv_conf} has an address for {host}: set `host` to the \
                 service's full DNS name"
            )),
            None => Ok(Self {
                before,
                cached_for,
                expiry,
                wait,
            }),
        }
    }

    /// Ends once no resolver, and no cache of PgBouncer, has an earlier address.
    pub async fn until_moved(&self) {
        loop {
            let now = join_all(
                self.before
                    .iter()
                    .map(|(resolver, host, _)| addresses(*resolver, host, self.wait)),
            )
            .await;
            if self.has_moved(&Vec::from_iter(
                now.into_iter().map(|answer| Some(answer?.0)),
            )) {
                break;
            }

            sleep(ASK_EVERY).await;
        }
        sleep(self.cached_for.max(self.expiry.left())).await;
    }

    /// `now`: the answers to the questions of `before`. A resolver that has failed since gives
    /// PgBouncer no earlier address either, so the others decide.
    fn has_moved(&self, now: &[Option<Addresses>]) -> bool {
        let answers = self.before.iter().zip(now);
        let answers = answers
            .filter_map(|((_, host, before), now)| Some((host, now.as_ref()?.is_disjoint(before))));
        answers.clone().all(|(_, is_new)| is_new)
            && self
                .before
                .iter()
                .all(|(_, host, _)| answers.clone().any(|(answered, _)| answered == host))
    }
}

/// The addresses and their TTL. `None` if there is no address, or if that is unknown for one
/// family.
async fn addresses(resolver: SocketAddr, host: &Name, wait: Duration) -> Option<(Addresses, u32)> {
    let deadline = Clock.deadline(wait);
    let types = [RecordType::A, RecordType::AAAA];
    let mut found = Addresses::new();
    let mut ttl = 0;
    for answer in
        join_all(types.map(|rtype| dns::ask_server(resolver, host, rtype, true, deadline))).await
    {
        let message = answer
            .ok()
            .filter(|message| message.rcode() == Rcode::NOERROR)?;
        ttl = ttl.max(
            message.sections[0]
                .iter()
                .map(|it| it.ttl)
                .min()
                .unwrap_or_default(),
        );
        found.extend(
            message.sections[0]
                .iter()
                .filter(|it| types.contains(&it.rtype))
                .map(|it| it.rdata.clone()),
        );
    }

    (!found.is_empty()).then_some((found, ttl))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolver_that_fails_during_a_pause_is_not_waited_for() {
        let [old, new] = [1, 2].map(|octet| Addresses::from([vec![192, 0, 2, octet]]));
        let asked = |port| {
            (
                SocketAddr::from(([127, 0, 0, 1], port)),
                Name::parse("db.test").unwrap(),
                old.clone(),
            )
        };

        let upstream = Upstream {
            before: vec![asked(1), asked(2)],
            cached_for: Duration::ZERO,
            wait: ANSWER_WAIT,
            expiry: Clock.deadline(Duration::ZERO),
        };
        for (now, has_moved) in [
            ([Some(&new), Some(&new)], true),
            ([Some(&new), None], true),
            ([Some(&new), Some(&old)], false),
            ([None, None], false),
        ] {
            assert_eq!(
                upstream.has_moved(&now.map(Option::<&_>::cloned)),
                has_moved,
                "{now:?}"
            );
        }
    }
}
