//! Name resolution by the system's own rules (`/etc/hosts`, nsswitch, resolv.conf).
//!
//! `getaddrinfo` blocks a thread for as long as the name servers take. So callers that need the
//! same name share one lookup, the number of concurrent lookups is limited, and results are cached
//! briefly, so that a thousand checks of one host do not cause a thousand queries.
//!
//! While the resolver fails, the last addresses stay in use. It often fails together with a region,
//! and would otherwise hide that outage.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use dns_lookup::LookupErrorKind;
use pointsman_base::Mono;
use tokio::sync::{Semaphore, watch};

use super::{Clock, Deadline, Failure, FailureClass};

/// Concurrent lookups. Each blocks a thread.
const LOOKUPS_MAX: usize = 32;
/// Most names in the cache.
const NAMES_MAX: usize = 65_536;
/// Addresses used of one name; further ones are ignored.
pub const ADDRESSES_MAX: usize = 8;
/// How long a result is used without another lookup. Shorter than any sensible TTL.
pub(crate) const FRESH: Duration = Duration::from_secs(5);
/// A name that was not looked up for longer may have moved unnoticed, so its callers wait even for
/// a slow resolver.
const RECENT: Duration = Duration::from_secs(120);
/// How long a caller waits for a lookup, if there are recent addresses.
const REFRESH_WAIT_MAX: Duration = Duration::from_secs(1);

type Found = Result<Arc<[IpAddr]>, Unresolved>;

#[derive(Clone, Debug, thiserror::Error)]
enum Unresolved {
    /// The resolver has answered. The old addresses may belong to someone else by now.
    #[error("it has no address")]
    Gone,
    #[error("{0}")]
    Failed(String),
}

/// Resolves names, and remembers their addresses. Clones share the cache.
#[derive(Clone, Debug)]
pub struct Resolver {
    state: Arc<Mutex<State>>,
    lookups: Arc<Semaphore>,
    ask_system: fn(&str) -> Found,
}

#[derive(Default, Debug)]
struct State {
    under_way: HashMap<String, watch::Receiver<Option<Found>>>,
    found: HashMap<String, Cached>,
}

#[derive(Clone, Debug)]
struct Cached {
    at: Mono,
    addresses: Arc<[IpAddr]>,
    /// When a lookup has last failed since.
    failed_at: Option<Mono>,
}

impl State {
    fn record(&mut self, host: &str, found: &Found, now: Mono) {
        match found {
            Ok(addresses) => {
                if self.found.len() >= NAMES_MAX {
                    self.found.retain(|_, cached| now.since(cached.at) < FRESH);
                }
                if self.found.len() < NAMES_MAX {
                    let cached = Cached {
                        at: now,
                        addresses: Arc::clone(addresses),
                        failed_at: None,
                    };
                    self.found.insert(host.to_owned(), cached);
                }
            }
            Err(Unresolved::Gone) => drop(self.found.remove(host)),
            Err(Unresolved::Failed(why)) => {
                if let Some(cached) = self.found.get_mut(host)
                    && cached.failed_at.replace(now).is_none()
                {
                    pointsman_log::warn!(
                        host,
                        "cannot resolve {host} ({why}): its last addresses stay in use"
                    );
                }
            }
        }
    }
}

impl Default for Resolver {
    fn default() -> Self {
        Self {
            state: Arc::default(),
            lookups: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            ask_system,
        }
    }
}

impl Resolver {
    /// The addresses of a host in the system's order of preference, at least one. An IP address is
    /// returned as it is.
    ///
    /// # Errors
    /// The name cannot be resolved in time, which always counts as a failure on this machine.
    pub async fn resolve(
        &self,
        host: &str,
        port: u16,
        deadline: Deadline,
    ) -> Result<Vec<SocketAddr>, Failure> {
        self.resolve_and_classify(host, port, deadline, |_| None)
            .await
    }

    /// `classify` gets whether the resolver has answered that there is no address, and may blame
    /// the target for that.
    pub(crate) async fn resolve_and_classify(
        &self,
        host: &str,
        port: u16,
        deadline: Deadline,
        classify: impl FnOnce(bool) -> Option<FailureClass>,
    ) -> Result<Vec<SocketAddr>, Failure> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }

        let found = self.addresses(host, deadline).await;
        let class = match &found {
            Err(Unresolved::Gone) => classify(true),
            // The addresses that outlast a failing resolver are no answer.
            Ok(_)
                if self
                    .lock()
                    .found
                    .get(host)
                    .is_some_and(|it| Clock.mono().since(it.at) < FRESH) =>
            {
                classify(false)
            }
            _ => None,
        };

        let found = found.map_err(|why| Failure {
            class: class.unwrap_or(FailureClass::Unmeasured),
            ..Failure::unmeasured(format!("cannot resolve {host}: {why}"))
        })?;
        Ok(found
            .iter()
            .map(|address| SocketAddr::new(*address, port))
            .collect())
    }

    async fn addresses(&self, host: &str, deadline: Deadline) -> Found {
        let cached = self.lock().found.get(host).cloned();
        let wait = match &cached {
            None => deadline.left(),
            Some(cached) if Clock.mono().since(cached.at) < FRESH => {
                return Ok(Arc::clone(&cached.addresses));
            }
            Some(cached) if Clock.mono().since(cached.failed_at.unwrap_or(cached.at)) > RECENT => {
                deadline.left() / 2
            }
            Some(cached) if cached.failed_at.is_some() => Duration::ZERO,
            // The target must keep most of its time to answer.
            Some(_) => REFRESH_WAIT_MAX.min(deadline.left() / 10),
        };

        let mut answer = self.look_up(host);
        let arrived = deadline
            .within(wait)
            .bound(answer.wait_for(Option::is_some))
            .await;
        match (arrived.ok().and_then(|it| it.ok()?.clone()), cached) {
            (None | Some(Err(Unresolved::Failed(_))), Some(cached)) => Ok(cached.addresses),
            (Some(found), _) => found,
            (None, None) => Err(Unresolved::Failed("no answer in time".to_owned())),
        }
    }

    /// Puts addresses into the cache as if they had just been found.
    pub fn remember(&self, host: &str, addresses: &[IpAddr]) {
        self.lock()
            .record(host, &Ok(addresses.into()), Clock.mono());
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Joins the lookup of this name that is in progress, or starts one.
    fn look_up(&self, host: &str) -> watch::Receiver<Option<Found>> {
        let mut state = self.lock();
        if let Some(answer) = state.under_way.get(host) {
            return answer.clone();
        }

        let (sender, answer) = watch::channel(None);
        state.under_way.insert(host.to_owned(), answer.clone());
        drop(state);

        // The lookup continues even if its caller has given up: the next caller may need the
        // answer.
        let this = self.clone();
        let host = host.to_owned();
        tokio::spawn(async move {
            let found = this.ask(host.clone()).await;
            let mut state = this.lock();
            state.under_way.remove(&host);
            state.record(&host, &found, Clock.mono());
            drop(state);
            sender.send_replace(Some(found));
        });
        answer
    }

    async fn ask(&self, host: String) -> Found {
        let _permit = self
            .lookups
            .acquire()
            .await
            .map_err(|why| Unresolved::Failed(why.to_string()))?;
        let ask_system = self.ask_system;
        let lookup = tokio::task::spawn_blocking(move || ask_system(&host));
        lookup
            .await
            .unwrap_or_else(|why| Err(Unresolved::Failed(why.to_string())))
    }
}

fn ask_system(host: &str) -> Found {
    let found = dns_lookup::lookup_host(host).map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => Unresolved::Gone,
        _ => Unresolved::Failed(std::io::Error::from(error).to_string()),
    })?;
    let mut addresses: Vec<IpAddr> = Vec::new();
    for address in found {
        if !addresses.contains(&address) && addresses.len() < ADDRESSES_MAX {
            addresses.push(address);
        }
    }

    if addresses.is_empty() {
        Err(Unresolved::Gone)
    } else {
        Ok(addresses.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn soon() -> Deadline {
        Clock.deadline(Duration::from_secs(20))
    }

    #[tokio::test]
    async fn digits_need_no_lookup() {
        let resolver = Resolver::default();
        let over = Clock.deadline(Duration::ZERO);
        assert_eq!(
            resolver.resolve("::1", 53, over).await.unwrap(),
            ["[::1]:53".parse().unwrap()]
        );
        assert!(resolver.state.lock().unwrap().found.is_empty());
    }

    #[tokio::test]
    async fn one_lookup_serves_all_who_wait() {
        let resolver = Resolver::default();
        let first = resolver.look_up("localhost");
        let second = resolver.look_up("localhost");
        assert!(first.same_channel(&second));
        let found = resolver.resolve("localhost", 80, soon()).await.unwrap();
        assert!(
            found
                .iter()
                .all(|address| address.ip().is_loopback() && address.port() == 80),
            "{found:?}"
        );
        assert!(resolver.lock().found.contains_key("localhost"));
        assert!(resolver.state.lock().unwrap().under_way.is_empty());
    }

    #[tokio::test]
    async fn the_last_addresses_outlast_a_failing_resolver_but_not_their_name() {
        const OLD: [u8; 4] = [192, 0, 2, 1];
        const NEW: [u8; 4] = [192, 0, 2, 2];
        let ask_system = |host: &str| match host {
            "moved" => Ok([IpAddr::from(NEW)].into()),
            "refused" => Err(Unresolved::Failed("refused".to_owned())),
            "late" => {
                std::thread::sleep(3 * REFRESH_WAIT_MAX);
                Err(Unresolved::Gone)
            }
            _ => ask_system("no-such-host..invalid"),
        };

        let resolver = Resolver {
            ask_system,
            ..Resolver::default()
        };
        let cases = [
            ("moved", Some(NEW)),
            ("refused", Some(OLD)),
            ("late", Some(OLD)),
            ("gone", None),
        ];
        cases
            .iter()
            .for_each(|(host, _)| resolver.remember(host, &[OLD.into()]));
        tokio::time::sleep(FRESH).await;
        for (host, expected) in cases {
            let found = resolver.resolve(host, 80, soon()).await;
            assert_eq!(
                found.ok().map(|all| all[0].ip()),
                expected.map(IpAddr::from),
                "{host}"
            );
        }
    }

    #[tokio::test]
    async fn a_name_that_does_not_resolve_is_unmeasured() {
        // The C library rejects the empty label without asking a name server.
        let resolver = Resolver::default();
        let failure = resolver
            .resolve("no-such-host..invalid", 80, soon())
            .await
            .unwrap_err();
        assert_eq!(failure.class, FailureClass::Unmeasured);
        assert!(
            failure.description.contains("no-such-host..invalid"),
            "{failure}"
        );
    }
}
