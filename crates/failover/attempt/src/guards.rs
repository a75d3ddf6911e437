//! The promotion's side of guards: ensures that an unreachable writer has been stopped.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use pointsman_base::{Mono, TimeLimit, Timer, show_span};
use pointsman_config::{DEFAULT_STOP_TIME, FailoverAfter};
use pointsman_etcd_protocol::messages::{
    Compare, Done, Expected, Found, Operation, Range, Transaction,
};
use pointsman_etcd_protocol::{ConnectionChoice, EtcdRequest, EtcdResponse, Repetition, below};
use pointsman_guard::{ALLOWED, BARRED, Bar, StoredGuards};
use pointsman_promotion::RegionGuards;
use pointsman_store_protocol::guards::{
    LEASES, REPORTS, ServerCondition, margin, of_cluster, of_region,
};
use pointsman_workflow::{DatabaseOp, ReadinessFinding, RetryAdvice};

use crate::outcome::{CallResult, not_applied};
use crate::platform::{AttemptProgress, CallDeadline, GuardStore, Platform};

/// How often to check whether a lease has expired.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a read may take before it is also sent over new connections. The member that answered
/// last may have been lost together with the writer.
const OVERDUE_AFTER: Duration = Duration::from_millis(500);
/// Time limit of a read, including a connection and a login at a distant member.
const READ_MAX: Duration = Duration::from_secs(8);
/// A guard renews its lease every second, and etcd rounds the remaining time down to seconds. The
/// rest is for a slow link.
const RENEWED_WITHIN: Duration = Duration::from_secs(4);

/// What a stage has seen of a region's guards before it bars them. The default is nothing.
#[derive(Debug, Default)]
pub(crate) struct SeenGuards {
    /// The bar is written only if the reports and the ended leases are still as they were seen.
    conditions: Vec<Compare>,
    /// When a read has shown that no guard has a lease.
    unleased_at: Option<Mono>,
}

/// How [`ClusterGuards::close`] has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Closure {
    /// The region is barred, and no writer runs there.
    Closed,
    /// A guard has returned or has changed its report, so the region was not barred.
    ReportChanged,
}

/// The guards of one database, as a site reaches them through etcd.
pub struct ClusterGuards<'a, P> {
    agents: &'a P,
    cluster: &'a str,
}

impl<'a, P: Platform> ClusterGuards<'a, P> {
    /// If the platform has no store, there are no guards.
    pub fn new(agents: &'a P, cluster: &'a str) -> Self {
        Self { agents, cluster }
    }

    /// Whether etcd has anything about guards of the cluster.
    ///
    /// # Errors
    /// etcd does not answer.
    pub async fn exist(&self) -> Result<bool, String> {
        let Some(store) = self.agents.guard_store() else {
            return Ok(false);
        };
        let found = read(
            self.agents,
            below(&of_cluster(&store.settings().prefix, self.cluster)),
        )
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

    /// The guards of a region.
    pub(crate) async fn of_region(&self, op: &DatabaseOp, region: &str) -> RegionGuards {
        if self.agents.guard_store().is_none() {
            return RegionGuards::default();
        }

        let stored = self.read(region).await.unwrap_or_default();
        let servers = op.nodes.iter().filter(|node| node.region == region).count();
        let can_rely =
            stored.guards.len() >= servers && !op.context.unguarded_regions.contains(region);
        let does_application_work = op.context.working_region.as_deref() == Some(region);

        RegionGuards {
            lease: can_rely.then(|| stored.longest()),
            would_stop_writer: stored.lacks_lease(false),
            has_working_writer: does_application_work && self.report_working_primary(&stored).await,
        }
    }

    /// Whether a guard reports a primary that serves, and has just renewed its lease. After a power
    /// cut, the same report stays in etcd until the lease ends.
    async fn report_working_primary(&self, stored: &StoredGuards) -> bool {
        for (name, guard) in &stored.guards {
            if let Some(report) = stored.reports.get(name)
                && report.report.has_working_primary()
                && let Some(left) = self.time_left(report.lease).await
                && left + RENEWED_WITHIN >= Duration::from_secs(guard.lease)
            {
                return true;
            }
        }
        false
    }

    async fn time_left(&self, lease: i64) -> Option<Duration> {
        let answer = ask(self.agents, EtcdRequest::TimeToLive(lease)).await;
        answer.ok()?.time_left().ok()
    }

    /// Reads the reports and leases of a region's guards. If that fails, the bar will fail too, and
    /// say why.
    ///
    /// A guard that has fallen silent would not see a bar, so a bar could not stop its writer any
    /// sooner. It would only take the role from a writer that returns in time. This therefore waits
    /// until such a guard renews its lease or loses it.
    pub(crate) async fn await_silent(&self, region: &str, until: CallDeadline<P>) -> SeenGuards {
        let mut stored = self.read(region).await.unwrap_or_default();
        let mut seen = self.seen(region, &stored);

        let mut was_silent = false;
        while stored.barred.is_none() && self.are_silent(&stored).await {
            was_silent = true;
            if until.sleep(POLL_INTERVAL).await.is_err() {
                break;
            }
            if let Ok(newer) = self.read(region).await {
                stored = newer;
                seen = self.seen(region, &stored);
            }
        }

        // A guard that is back has a writer that may be back too. The bar then fails, as if the
        // guard had returned a moment later.
        if was_silent && !stored.leases.is_empty() {
            seen.conditions.extend(self.without_leases(region, &stored));
        }
        seen
    }

    fn seen(&self, region: &str, stored: &StoredGuards) -> SeenGuards {
        let prefix = self.prefix_of(region);
        let reports = stored.guards.keys().map(|name| {
            let expected = match stored.reports.get(name) {
                Some(report) => Expected::Revision(report.revision),
                None => Expected::Version(0),
            };
            Compare::new(&format!("{prefix}{REPORTS}{name}"), expected)
        });

        let mut seen = SeenGuards {
            conditions: reports.collect(),
            unleased_at: None,
        };
        if !stored.guards.is_empty() && stored.leases.is_empty() {
            seen.conditions.extend(self.without_leases(region, stored));
            seen.unleased_at = Some(self.agents.timer().mono());
        }
        seen
    }

    /// The conditions that none of a region's guards has a lease.
    fn without_leases(&self, region: &str, stored: &StoredGuards) -> Vec<Compare> {
        let prefix = self.prefix_of(region);
        let keys = stored
            .guards
            .keys()
            .map(|name| format!("{prefix}{LEASES}{name}"));
        keys.map(|key| Compare::new(&key, Expected::Version(0)))
            .collect()
    }

    /// Whether there are leases, and all of their guards have ceased to renew them.
    async fn are_silent(&self, stored: &StoredGuards) -> bool {
        !stored.leases.is_empty() && self.count_renewed(stored).await == 0
    }

    /// The number of leases whose guards are not known to have ceased to renew them.
    async fn count_renewed(&self, stored: &StoredGuards) -> usize {
        let mut renewed = 0;
        for (name, lease) in &stored.leases {
            renewed += usize::from(!self.is_silent(stored, name, lease).await);
        }
        renewed
    }

    async fn is_silent(&self, stored: &StoredGuards, name: &str, lease: &str) -> bool {
        let (Some(guard), Ok(lease)) = (stored.guards.get(name), lease.parse()) else {
            return false;
        };

        // Guards of earlier releases renew four times per lease. etcd rounds the time down.
        let length = Duration::from_secs(guard.lease);
        let usual_min = (length - length / 4).saturating_sub(Duration::from_secs(1));
        let time_left = self.time_left(lease).await;
        time_left.is_some_and(|left| left < usual_min)
    }

    /// Waits while a guard reports that its server is starting.
    pub(crate) async fn await_starts(&self, region: &str, until: CallDeadline<P>) {
        while let Ok(stored) = self.read(region).await {
            let mut conditions = stored.reports.values().map(|it| it.report.condition);
            let is_starting = conditions.any(|it| it == Some(ServerCondition::Starting));
            if !is_starting || until.sleep(POLL_INTERVAL).await.is_err() {
                return;
            }
        }
    }

    /// Forbids a region to have the writer, and waits until any writer there must have stopped.
    /// `by`: the stage that moves the writer.
    pub(crate) async fn close(
        &self,
        region: &str,
        by: &str,
        seen: SeenGuards,
        until: CallDeadline<P>,
    ) -> CallResult<Closure> {
        let Some(store) = self.agents.guard_store() else {
            return Ok(Closure::Closed);
        };
        let lost = |why: String| {
            not_applied(
                format!("cannot tell whether the writer in {region} has stopped: {why}"),
                RetryAdvice::Backoff,
            )
        };
        let mut unleased_at = seen.unleased_at;
        let Some(revision) = self.write_bar(region, by, seen).await.map_err(lost)? else {
            return Ok(Closure::ReportChanged);
        };

        let mut lease = Duration::ZERO;
        let is_confirmed = loop {
            let stored = self.read(region).await.map_err(lost)?;
            lease = lease.max(stored.longest());
            if stored.leases.is_empty() {
                break stored.confirm_stop(revision);
            }

            unleased_at = None;
            if until.sleep(POLL_INTERVAL).await.is_err() {
                let span = show_span(lease);
                let why = format!(
                    "the guard in {region} stops its server, and its lease ends within {span}"
                );
                return Err(not_applied(why, RetryAdvice::After(lease)));
            }
        };

        if lease.is_zero() {
            return Err(lost("etcd no longer knows its guard".to_owned()));
        }

        // The margin counts from the first read without a lease, unless a guard could have taken a
        // lease and lost it again between that read and this one.
        let unleased_for = unleased_at.map(|at| self.agents.timer().mono().since(at));
        let passed = unleased_for
            .filter(|span| *span < lease / 2)
            .unwrap_or_default();
        let for_drift = if is_confirmed {
            Duration::ZERO
        } else {
            margin(lease).saturating_sub(passed)
        };

        let wait = self
            .wait_after_lease(store, lease, for_drift)
            .ok_or_else(|| lost("etcd was lost meanwhile".to_owned()))?;
        if wait > until.left() {
            let why = format!(
                "the writer in {region} may run for a moment yet: its guard's lease has just ended"
            );
            return Err(not_applied(why, RetryAdvice::After(wait)));
        }

        self.agents.timer().sleep(wait).await;
        let stored = self.read(region).await.map_err(lost)?;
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

        Ok(Closure::Closed)
    }

    /// How long a promotion waits after a guard's lease has expired. The wait covers the drift of
    /// the guard's clock, any report that this site gave a guard while it was cut off from etcd,
    /// and any lease that a rollback of etcd may have removed. `None` if the site is cut off.
    ///
    /// `for_drift`: what remains of the margin. It is zero if the guards have verified the stop.
    fn wait_after_lease(
        &self,
        store: &P::Etcd,
        lease: Duration,
        for_drift: Duration,
    ) -> Option<Duration> {
        let trusted_since = store.joined_since()?.max(store.doubted_at());
        let trusted_for = self.agents.timer().mono().since(trusted_since);

        Some(for_drift.max((lease + margin(lease)).saturating_sub(trusted_for)))
    }

    /// Forbids a region to have the writer if the cluster has guards anywhere, without waiting.
    /// Returns whether it has.
    pub(crate) async fn bar(&self, region: &str, by: &str) -> CallResult<bool> {
        let lost = |why: String| {
            not_applied(
                format!("cannot notify the guards in {region}: {why}"),
                RetryAdvice::Backoff,
            )
        };

        let has_guards = self.exist().await.map_err(lost)?;
        if has_guards {
            self.write_bar(region, by, SeenGuards::default())
                .await
                .map_err(lost)?;
        }
        Ok(has_guards)
    }

    /// Allows a region to have the writer, which it is about to get.
    pub(crate) async fn open(&self, region: &str, until: CallDeadline<P>) -> CallResult<()> {
        if self.agents.guard_store().is_none() {
            return Ok(());
        }
        let lost = |why: String| {
            not_applied(
                format!("cannot ask for the guard in {region}: {why}"),
                RetryAdvice::Backoff,
            )
        };
        let mut stored = self.read(region).await.map_err(lost)?;
        if stored.barred.is_some() {
            self.lift(region).await.map_err(lost)?;
        }

        // Any of several guards may be the new writer's. One that has no lease after two of its
        // renewals does not run.
        let renewed = TimeLimit::after(self.agents.timer(), stored.longest() / 2);
        loop {
            // After a reboot, etcd still has the lease of the previous guard process. The new
            // process has none yet, and would kill the server as soon as that is promoted.
            let leases = self.count_renewed(&stored).await;
            if leases >= stored.guards.len() || (leases > 0 && renewed.over()) {
                return Ok(());
            }

            if until.sleep(POLL_INTERVAL).await.is_err() {
                let why = format!(
                    "the guard in {region} has no lease, and would stop the new writer at once"
                );
                return Err(not_applied(why, RetryAdvice::Backoff));
            }
            stored = self.read(region).await.map_err(lost)?;
        }
    }

    /// Removes the bar of a region.
    ///
    /// # Errors
    /// etcd does not answer.
    pub async fn lift(&self, region: &str) -> Result<(), String> {
        if self.agents.guard_store().is_none() || self.read(region).await?.barred.is_none() {
            return Ok(());
        }

        let bar = Range::key(self.bar_key(region));
        write(self.agents, Transaction::of([Operation::Delete(bar)])).await?;
        Ok(())
    }

    /// What is wrong with the guards of a region whose server answers. `writes`: it is the writer.
    pub(crate) async fn trouble(
        &self,
        op: &DatabaseOp,
        region: &str,
        writes: bool,
    ) -> Option<ReadinessFinding> {
        let cluster = self.cluster;
        let stored = self.read(region).await.ok()?;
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

            // `--forget` would also lift the bar, while another region has the writer.
            let removal = if stored.barred.is_some() {
                "--uninstall` on its host"
            } else {
                "--forget`"
            };
            return Some(ReadinessFinding::stops(format!(
                "the guard in {region} has no lease, and {what}: start it, or run `pointsman guard \
                 {cluster} {region} {removal}"
            )));
        }

        if writes && op.context.unguarded_regions.contains(region) {
            return Some(ReadinessFinding::stops(format!(
                "a failover from {region} would need an approval, because its guard does not watch \
                 the server that commits there: run `pointsman install` on that host again, or \
                 `pointsman guard {cluster} {region} --install`"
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

    /// Advice if a guard of a region has a lease that does not suit the database's `failover_after`.
    /// A longer lease may be due to `--stops-within`, which etcd does not know.
    pub(crate) async fn unsuitable_lease(
        &self,
        region: &str,
        setting: FailoverAfter,
    ) -> Option<ReadinessFinding> {
        let registered = self.read(region).await.ok()?.longest();
        let usual = setting.guard_lease(DEFAULT_STOP_TIME);
        if registered.is_zero() || registered == usual {
            return None;
        }

        let effect = if registered < usual {
            "a shorter partition may stop the writer"
        } else {
            "a failover takes longer"
        };
        Some(ReadinessFinding::advice(format!(
            "the guard in {region} has a lease of {}, but `failover_after: {}` needs {}, so \
             {effect}. Unless that is intended, update the configuration on its host, and repeat \
             `pointsman guard {} {region} --install` without `--lease`",
            show_span(registered),
            show_span(setting.get()),
            show_span(usual),
            self.cluster
        )))
    }

    /// Returns the revision of the bar; `None` if a report or a lease has changed.
    async fn write_bar(
        &self,
        region: &str,
        by: &str,
        seen: SeenGuards,
    ) -> Result<Option<i64>, String> {
        // The read finds a connection that works.
        self.read(region).await?;

        let put = Operation::put(self.bar_key(region), by.to_owned(), 0);
        let transaction = Transaction {
            when: seen.conditions,
            ..Transaction::of([put])
        };
        let done = write(self.agents, transaction).await?;
        if !done.succeeded {
            return Ok(None);
        }

        self.agents.note(AttemptProgress::Barred {
            cluster: self.cluster,
            region,
        });
        Ok(Some(done.revision()))
    }

    pub(crate) async fn read(&self, region: &str) -> Result<StoredGuards, String> {
        let prefix = self.prefix_of(region);
        let found = read(self.agents, below(&prefix)).await?;
        Ok(StoredGuards::read(&found.pairs, &prefix))
    }

    pub(crate) fn bar_key(&self, region: &str) -> String {
        format!("{}{BARRED}", self.prefix_of(region))
    }

    fn prefix_of(&self, region: &str) -> String {
        let prefix = self
            .agents
            .guard_store()
            .map_or("", |store| &store.settings().prefix);
        of_region(prefix, self.cluster, region)
    }
}

pub(crate) fn store_of<P: Platform>(agents: &P) -> Result<&P::Etcd, String> {
    agents
        .guard_store()
        .ok_or_else(|| "the sites share no store".to_owned())
}

/// Reads a range from whichever member answers first.
pub(crate) async fn read<P: Platform>(agents: &P, range: Range) -> Result<Found, String> {
    Ok(ask(agents, EtcdRequest::Range(range)).await?.found()?)
}

/// Sends a request that changes nothing, and takes the first answer of any member.
async fn ask<P: Platform>(agents: &P, request: EtcdRequest) -> Result<EtcdResponse, String> {
    let store = store_of(agents)?;
    let timer = agents.timer();
    let deadline = TimeLimit::after(timer, READ_MAX);
    let send = |connection| {
        let request = request.clone();
        async move { (connection, store.send(connection, request).await) }
    };

    let mut repetition = Repetition::new(store.settings().endpoints.len(), timer.mono());
    let mut attempts = FuturesUnordered::new();
    attempts.push(send(ConnectionChoice::Kept));

    while !repetition.has_failed_everywhere() && !deadline.over() {
        for connection in repetition.take_due(timer.mono(), OVERDUE_AFTER) {
            attempts.push(send(connection));
        }

        let wake_at = repetition.due_at(OVERDUE_AFTER).min(deadline.at());
        let pause = pin!(timer.sleep(wake_at.since(timer.mono())));
        match select(attempts.next(), pause).await {
            Either::Left((Some((_, Ok(response))), _)) => return Ok(response),
            Either::Left((Some((connection, Err(error))), _)) => {
                repetition.failed(connection, error);
            }
            Either::Left((None, pause)) => pause.await,
            Either::Right(_) => {}
        }
    }
    Err(repetition.take_error().into())
}

/// Sends a transaction over the connection that has just answered a read. It is sent only once,
/// because a late copy could bring back a bar that was lifted.
pub(crate) async fn write<P: Platform>(
    agents: &P,
    transaction: Transaction,
) -> Result<Done, String> {
    let request = EtcdRequest::Transaction(transaction);
    Ok(store_of(agents)?
        .send(ConnectionChoice::KeptForWrite, request)
        .await?
        .done()?)
}
