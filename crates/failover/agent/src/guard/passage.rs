//! The promotion's side of guards: ensures that an unreachable writer has been stopped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use pointsman_base::show_span;
use pointsman_config::EtcdStore;
use pointsman_io::etcd::messages::Found;
use pointsman_io::etcd::{Client, Connection, below as beginning_with};
use pointsman_io::{Clock, Deadline};
use pointsman_promotion::RegionGuards;
use pointsman_store_protocol::guards::{margin, of_cluster, of_region};
use pointsman_workflow::{ReadinessFinding, RetryAdvice};

use super::{ALLOWED, BARRED, Bar, Stored, all, delete, key, put};
use crate::{CallResult, not_applied};

/// How often to check whether a lease has expired.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a read may take before it is also sent over new connections. The member that answered
/// last may have been lost together with the writer.
const OVERDUE_AFTER: Duration = Duration::from_millis(500);
/// Time limit of a read, including a connection and a login at a distant member.
const READ_MAX: Duration = Duration::from_secs(8);

/// The store in which guards keep their leases. The default has no store, and so no guards.
#[derive(Clone, Debug, Default)]
pub struct Guards(Option<Arc<Shared>>);

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) store: EtcdStore,
    etcd: Connection,
    /// Since when this site has been connected to it, in milliseconds of the monotonic clock; 0: it
    /// is not.
    joined: Arc<AtomicU64>,
    /// When this site last had reason to think that the store has lost leases, by the same clock;
    /// 0: never.
    doubted: AtomicU64,
}

impl Guards {
    /// Guards that use the store of the sites.
    pub fn at(store: EtcdStore, joined: Arc<AtomicU64>) -> Self {
        let etcd = Connection::new(store.clone());
        Self(Some(Arc::new(Shared {
            store,
            etcd,
            joined,
            doubted: AtomicU64::new(0),
        })))
    }

    pub(super) fn shared(&self) -> Option<&Shared> {
        self.0.as_deref()
    }

    /// Whether etcd has anything about guards of a cluster.
    pub(crate) async fn exist(&self, cluster: &str) -> Result<bool, String> {
        let Some(shared) = &self.0 else {
            return Ok(false);
        };

        let found = shared
            .read_below(&of_cluster(&shared.store.prefix, cluster))
            .await?;

        // Clusters without guards get rebuilt bars too.
        let proves_guards = |(key, text): (&str, &str)| match key.rsplit('/').next() {
            Some(BARRED) => !Bar::read(text, 0).rebuilt,
            Some(ALLOWED) => false,
            _ => true,
        };
        Ok(found
            .pairs
            .iter()
            .filter_map(|pair| pair.texts())
            .any(proves_guards))
    }

    /// The guards of a region with this many servers.
    pub(crate) async fn of_region(
        &self,
        cluster: &str,
        region: &str,
        servers: usize,
    ) -> RegionGuards {
        let Some(shared) = &self.0 else {
            return RegionGuards::default();
        };
        let stored = shared.read(cluster, region).await.unwrap_or_default();
        RegionGuards {
            lease: (stored.guards.len() >= servers).then(|| stored.longest()),
            would_stop_writer: stored.lacks_lease(false),
        }
    }

    /// Forbids a region to have the writer, and waits until any writer there must have stopped.
    /// `by`: the stage that moves the writer.
    pub(crate) async fn close(
        &self,
        cluster: &str,
        region: &str,
        by: &str,
        until: Deadline,
    ) -> CallResult<()> {
        let Some(shared) = &self.0 else { return Ok(()) };
        let lost = |why: String| {
            not_applied(
                format!("cannot tell whether the writer in {region} has stopped: {why}"),
                RetryAdvice::Backoff,
            )
        };
        let revision = shared.bar(cluster, region, by).await.map_err(lost)?;
        let mut lease = Duration::ZERO;
        loop {
            let stored = shared.read(cluster, region).await.map_err(lost)?;
            lease = lease.max(stored.longest());
            if stored.leases.is_empty() {
                break;
            }

            if until.sleep(POLL_INTERVAL).await.is_err() {
                let span = show_span(lease);
                let why = format!(
                    "the guard in {region} stops its server, and its lease ends within {span}"
                );
                return Err(not_applied(why, RetryAdvice::After(lease)));
            }
        }

        if lease.is_zero() {
            return Err(lost("etcd no longer knows its guard".to_owned()));
        }

        let wait = shared
            .rests_for(lease)
            .ok_or_else(|| lost("etcd was lost meanwhile".to_owned()))?;
        if wait > until.left() {
            let why = format!(
                "the writer in {region} may run for a moment yet: its guard's lease has just ended"
            );
            return Err(not_applied(why, RetryAdvice::After(wait)));
        }

        tokio::time::sleep(wait).await;
        let stored = shared.read(cluster, region).await.map_err(lost)?;
        if stored.barred.is_none_or(|bar| bar.revision != revision) {
            let why = format!(
                "somebody has allowed {region} to have the writer meanwhile (`pointsman guard \
                 --forget`), or etcd went backwards"
            );
            return Err(not_applied(why, RetryAdvice::Backoff));
        }

        if !stored.leases.is_empty() {
            return Err(lost(
                "its guard has a lease again, because etcd had lost the previous one".to_owned(),
            ));
        }

        Ok(())
    }

    /// Forbids a region to have the writer if the cluster has guards anywhere, without waiting.
    /// Returns whether it has.
    pub(crate) async fn bar(&self, cluster: &str, region: &str, by: &str) -> CallResult<bool> {
        let lost = |why: String| {
            not_applied(
                format!("cannot notify the guards in {region}: {why}"),
                RetryAdvice::Backoff,
            )
        };
        match &self.0 {
            Some(shared) if self.exist(cluster).await.map_err(lost)? => shared
                .bar(cluster, region, by)
                .await
                .map(|_| true)
                .map_err(lost),
            _ => Ok(false),
        }
    }

    /// Allows a region to have the writer, which it is about to get.
    pub(crate) async fn open(
        &self,
        cluster: &str,
        region: &str,
        until: Deadline,
    ) -> CallResult<()> {
        let Some(shared) = &self.0 else { return Ok(()) };
        let lost = |why: String| {
            not_applied(
                format!("cannot ask for the guard in {region}: {why}"),
                RetryAdvice::Backoff,
            )
        };
        let mut stored = shared.read(cluster, region).await.map_err(lost)?;
        if stored.barred.is_some() {
            self.lift(cluster, region).await.map_err(lost)?;
        }

        // Any of several guards may be the new writer's. One that has no lease after two of its
        // renewals does not run.
        let renewed = Clock.deadline(stored.longest() / 2);
        while stored.leases.len() < stored.guards.len()
            && (stored.leases.is_empty() || !renewed.over())
        {
            if until.sleep(POLL_INTERVAL).await.is_err() {
                let why = format!(
                    "the guard in {region} has no lease, and would stop the new writer at once"
                );
                return Err(not_applied(why, RetryAdvice::Backoff));
            }
            stored = shared.read(cluster, region).await.map_err(lost)?;
        }

        Ok(())
    }

    /// Removes the bar of a region.
    pub(crate) async fn lift(&self, cluster: &str, region: &str) -> Result<(), String> {
        let Some(shared) = &self.0 else { return Ok(()) };
        if shared.read(cluster, region).await?.barred.is_none() {
            return Ok(());
        }

        let bar = key(format!(
            "{}{BARRED}",
            of_region(&shared.store.prefix, cluster, region)
        ));
        shared.etcd.current()?.transact(all([delete(bar)])).await?;
        Ok(())
    }

    /// What is wrong with the guards of a region whose server answers. `writes`: it is the writer.
    pub(crate) async fn trouble(
        &self,
        cluster: &str,
        region: &str,
        writes: bool,
    ) -> Option<ReadinessFinding> {
        let stored = self.0.as_ref()?.read(cluster, region).await.ok()?;
        if let Some((_, why)) = stored
            .unverified
            .iter()
            .find(|(name, _)| !stored.guards.contains_key(*name))
        {
            return Some(ReadinessFinding::stops(format!(
                "a failover from {region} would need an approval, because its guard cannot vouch \
                 for the server: {why}"
            )));
        }

        if stored.lacks_lease(writes) {
            let what = if writes {
                "its server runs without one, so a promotion would wrongly assume that it is \
                 stopped"
            } else {
                "it would stop its server if that became the writer"
            };
            return Some(ReadinessFinding::stops(format!(
                "the guard in {region} has no lease, and {what}: start it, or run `pointsman guard \
                 {cluster} {region} --forget`"
            )));
        }

        stored
            .guards
            .values()
            .any(|guard| !guard.can_withdraw)
            .then(|| {
                ReadinessFinding::advice(format!(
                    "the server in {region} is bound to its guard with `BindsTo=`, so restarting \
                     either one crashes the server, and a guard that was not upgraded also vouches \
                     for a server outside its unit: replace the guard with `pointsman guard \
                     {cluster} {region} --install`"
                ))
            })
    }
}

impl Shared {
    /// Notes that the store may have lost leases that guards still rely on.
    pub(super) fn doubt_leases(&self) {
        let now = u64::try_from(Clock.mono().0.as_millis()).unwrap_or(u64::MAX);
        self.doubted.store(now, Ordering::Release);
    }

    /// How long a promotion waits after a guard's lease has expired. The wait covers the drift of
    /// the guard's clock, any report that this site gave a guard while it was cut off from etcd,
    /// and any lease that a rollback of etcd may have removed. `None` if the site is cut off.
    fn rests_for(&self, lease: Duration) -> Option<Duration> {
        let joined = Duration::from_millis(self.joined.load(Ordering::Acquire));
        let since = joined.max(Duration::from_millis(self.doubted.load(Ordering::Acquire)));
        let margin = margin(lease);
        let connected = Clock.mono().0.saturating_sub(since);
        (!joined.is_zero()).then(|| margin.max((lease + margin).saturating_sub(connected)))
    }

    /// Returns the revision of the bar.
    async fn bar(&self, cluster: &str, region: &str, by: &str) -> Result<i64, String> {
        // A write is sent only once, because a late copy could bring back a bar that was lifted.
        // The read finds a connection that works.
        self.read(cluster, region).await?;
        let key = format!("{}{BARRED}", of_region(&self.store.prefix, cluster, region));
        let done = self
            .etcd
            .current()?
            .transact(all([put(key, by.to_owned(), 0)]))
            .await?;
        pointsman_log::info!(
            region,
            cluster,
            "no server there may be the writer any more"
        );
        Ok(done.header.map_or(0, |header| header.revision))
    }

    async fn read(&self, cluster: &str, region: &str) -> Result<Stored, String> {
        let below = of_region(&self.store.prefix, cluster, region);
        Ok(Stored::read(&self.read_below(&below).await?, &below))
    }

    async fn read_below(&self, prefix: &str) -> Result<Found, String> {
        let send = |client: Client| async move { client.all(beginning_with(prefix)).await }.boxed();
        Ok(self
            .etcd
            .repeat(&send)
            .first_answer(Clock.deadline(READ_MAX), || OVERDUE_AFTER)
            .await?)
    }
}
