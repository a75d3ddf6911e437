//! Asks resolvers, and Kubernetes (`exposed`), for the addresses of alias targets, ahead of time
//! and outside the control loop.
//!
//! `decide::aliases` says when each is due, and decides what an answer means.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_config::Config;
use pointsman_decide::Lookup;
use pointsman_io::{Net, dns};
use pointsman_wire::{Name, RecordType};
use tokio::task::JoinSet;

use super::exposed;
use super::handle::{Handle, WeakHandle};
use super::resolver::ask;

/// The longest pause between two checks for due targets. A reload resolves new targets itself.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The pause after each report, in which more lookups end: one table is compiled for all of them.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// Most concurrent lookups.
const LOOKUPS_MAX: usize = 64;

/// Looks up all alias targets when they are due, until the daemon ends.
pub(super) async fn run(handle: Handle) {
    let weak = WeakHandle::of(handle);
    let mut in_flight = Lookups::default();
    loop {
        let Some(handle) = weak.upgrade() else { return };
        let query = handle.query(|daemon, running| {
            (
                daemon.aliases().due_aliases(running.now.mono),
                Arc::clone(&daemon.setup().config),
            )
        });
        let Ok(((due, next), config)) = query.await else {
            return;
        };

        // Release the handle while resolvers are slow, or it would keep the channel open.
        drop(handle);
        in_flight.begin(&mut due.into_iter(), &config);
        let found = tokio::select! {
            Some(found) = in_flight.ended() => found,
            () = tokio::time::sleep(next.unwrap_or(PAUSE_MAX).min(PAUSE_MAX)) => continue,
        };
        let Some(handle) = weak.upgrade() else { return };
        if handle.resolved(found).await.is_err() {
            return;
        }

        // During a handover the control loop ignores results, so the same targets stay due.
        tokio::time::sleep(PAUSE_MIN).await;
    }
}

/// Looks up these names, and adds each lookup to `found` when it has ended. The configuration names
/// the resolvers.
pub async fn resolve(
    names: impl IntoIterator<Item = Name>,
    config: &Arc<Config>,
    found: &mut Vec<Lookup>,
) {
    let mut names = names.into_iter();
    let mut in_flight = Lookups::default();
    in_flight.begin(&mut names, config);
    while let Some(more) = in_flight.ended().await {
        found.extend(more);
        in_flight.begin(&mut names, config);
    }
}

/// The lookups under way.
#[derive(Default)]
struct Lookups {
    lookups: JoinSet<Lookup>,
    names: HashSet<Name>,
    net: Net,
}

impl Lookups {
    /// Looks up these names, unless that is under way. Consumes only as many names as
    /// [`LOOKUPS_MAX`] allows.
    fn begin(&mut self, names: &mut dyn Iterator<Item = Name>, config: &Arc<Config>) {
        let free = LOOKUPS_MAX.saturating_sub(self.lookups.len());
        let mut servers = config.resolvers.clone();
        for name in names
            .filter(|name| self.names.insert(name.clone()))
            .take(free)
        {
            if servers.is_empty() {
                servers = dns::system_resolvers();
            }

            let servers = servers.clone();
            let config = Arc::clone(config);
            let net = self.net.clone();
            self.lookups.spawn(async move {
                match config.exposed.get(&name) {
                    Some(object) => exposed::look_up(name, object, &config, &net, &servers).await,
                    None => look_up(name, &servers).await,
                }
            });
        }
    }

    /// Waits until a lookup has ended, and returns all that have. `None`: none is under way.
    /// Cancel-safe.
    async fn ended(&mut self) -> Option<Vec<Lookup>> {
        let first = self.lookups.join_next().await?;
        let more = std::iter::from_fn(|| self.lookups.try_join_next());

        // A lookup that panicked returns nothing, and is restarted once no other is under way.
        let found: Vec<Lookup> = std::iter::once(first).chain(more).flatten().collect();
        for lookup in &found {
            self.names.remove(&lookup.target);
        }

        if self.lookups.is_empty() {
            self.names.clear();
        }

        Some(found)
    }
}

async fn look_up(target: Name, resolvers: &[SocketAddr]) -> Lookup {
    let ((v4, via), (v6, more)) = tokio::join!(
        ask(&target, RecordType::A, resolvers),
        ask(&target, RecordType::AAAA, resolvers)
    );
    let via = if via.len() > more.len() { via } else { more };
    Lookup {
        target,
        families: [v4, v6],
        via,
    }
}
