//! Serves the `GlobalService` objects of the regions' clusters. `pointsman_kube_services` makes the
//! decisions.
//!
//! Each turn updates the ledger, passes its readiness to the control loop, compiles the services if
//! names, policies or addresses have changed, saves the ledger, and begins to write statuses.

mod acceptance;
mod watch;
mod writer;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use pointsman_base::{Generation, Mono};
use pointsman_config::{Config, Mode};
use pointsman_decide::{Daemon, Setup};
use pointsman_io::{Clock, Net};
use pointsman_kube_services::{
    AcceptedObjects, ClusterView, DeclaredView, Inputs, ObjectKey, Pointing, Reconciled,
    StatusReason, reconcile, status_writes,
};
use pointsman_log::{info, warn};
use pointsman_sys::Kept;
use pointsman_table::Image;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::acceptance::Acceptance;
use self::watch::{Seen, Watch};
use self::writer::{BATCH_MAX, RETRY_AFTER, Writer};
use super::{Reloader, blocking};
use crate::aliases;
use crate::handle::DaemonStopped;

/// The longest time between two turns.
const TURN_EVERY: Duration = Duration::from_secs(1);
/// The pause before a turn, in which the other objects of one `kubectl apply` arrive.
const GATHER: Duration = Duration::from_millis(50);
/// How long a change waits for the addresses of new load balancer names. All other objects wait
/// with it.
const ALIASES_WAIT: Duration = Duration::from_secs(1);
/// How long a change waits for a reload in one turn. Changes of readiness wait with it.
const RELOAD_WAIT: Duration = Duration::from_millis(500);

/// What a turn needs from the control loop.
#[derive(Clone)]
struct Basis {
    setup: Arc<Setup>,
    image: Arc<Image>,
    has_updates: bool,
    writes_status: bool,
    answers: (Generation, u64),
}

impl Basis {
    fn of(daemon: &Daemon) -> Self {
        let config = &daemon.setup().config;

        // Sites without a shared store have no leader.
        let is_chosen = match config.store.etcd {
            Some(_) => daemon.decides(),
            None => config
                .sites
                .first()
                .is_none_or(|first| *first == config.site.name),
        };

        Self {
            setup: Arc::clone(daemon.setup()),
            image: Arc::clone(daemon.publisher().image()),
            has_updates: daemon.storage().has_joined() && daemon.amendment().is_none(),
            writes_status: is_chosen && config.mode != Mode::Observe,
            answers: (daemon.generation(), daemon.traffic().revision()),
        }
    }

    fn decides_like(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.setup, &other.setup)
            && Arc::ptr_eq(&self.image, &other.image)
            && (self.has_updates, self.writes_status) == (other.has_updates, other.writes_status)
    }
}

#[derive(Default)]
struct Region {
    watch: Option<Watch>,
    /// What `State::outcome` was decided from.
    seen: Seen,
    writer: Writer,
    /// When to compare the statuses again.
    compare_at: Mono,
}

#[derive(Default)]
struct State {
    net: Net,
    wake: Arc<Notify>,
    regions: BTreeMap<String, Region>,
    outcome: Arc<Reconciled>,
    /// What `outcome` was decided from; `None` if it must be decided again.
    basis: Option<Basis>,
    saved: Arc<AcceptedObjects>,
    /// With the version of the answers that it shows.
    pointing: ((Generation, u64), Arc<HashMap<String, Pointing>>),
}

impl State {
    /// Starts and ends watches, and copies what they have seen. Returns whether that has changed.
    fn look(&mut self, config: &Config) -> bool {
        let watched = config
            .global_services
            .iter()
            .flat_map(|section| &section.regions);
        let watched = watched.filter_map(|id| {
            Some((
                &**config.regions.name(*id),
                config.regions[*id].kubernetes.as_ref()?,
            ))
        });
        let watched: BTreeMap<_, _> = watched.collect();
        self.regions.retain(|name, region| {
            region
                .watch
                .as_ref()
                .is_some_and(|watch| watched.get(name.as_str()) == Some(&watch.access()))
        });
        let mut has_changed = false;
        for (name, access) in watched {
            let region = self.regions.entry(name.to_owned()).or_default();
            let seen = region
                .watch
                .get_or_insert_with(|| Watch::start(name, access, &self.net, &self.wake))
                .seen();
            has_changed |= seen.revision != region.seen.revision;
            region.seen = seen;
        }

        has_changed
    }

    async fn reconcile(&mut self, basis: &Basis, accepted: Vec<String>) -> Result<(), String> {
        let live = self
            .regions
            .iter()
            .filter_map(|(name, it)| Some((name.clone(), it.seen.cluster.clone()?)));
        let clusters: BTreeMap<_, _> = live.collect();
        let old = Arc::clone(&self.outcome.ledger);
        let from = basis.clone();
        let outcome = blocking(move || {
            let inputs = Inputs {
                config: from.setup.file_config(),
                image: &from.image,
                clusters: &clusters,
                is_follower: !from.writes_status,
                has_updates: from.has_updates,
                accepted: &accepted,
                now: Clock.now().wall,
            };
            let outcome = reconcile(&old, inputs);
            if outcome.ledger == old {
                Reconciled {
                    ledger: old,
                    ..outcome
                }
            } else {
                outcome
            }
        });
        let outcome = outcome.await?;
        for (region, held) in outcome
            .held
            .iter()
            .filter(|(region, _)| !self.outcome.held.contains_key(*region))
        {
            warn!(
                event = "kubernetes.deletion_held", %region, objects = held.objects,
                "objects have disappeared in {region}, and are still served; `pointsman status` \
                 shows how to accept that"
            );
        }

        for (region, kinds) in &outcome.unreadable {
            let known = self.outcome.unreadable.get(region);
            for (kind, why) in kinds
                .iter()
                .filter(|(kind, _)| !known.is_some_and(|it| it.contains_key(kind)))
            {
                let kind = kind.as_str();
                warn!(
                    event = "kubernetes.watch_failed", %region, kind,
                    "{kind} objects in {region} cannot be watched, so their last known state is \
                     served: {why}"
                );
            }
        }

        for namespace in &outcome.shrunk {
            warn!(
                event = "kubernetes.namespace_shrunk", %namespace,
                "the namespace {namespace} has lost many objects; `reload_guard: {{enforce: true, \
                 strict: true}}` holds such deletions"
            );
        }

        let is_final = !outcome.is_waiting && Arc::ptr_eq(&outcome.ledger, &self.outcome.ledger);
        self.outcome = Arc::new(outcome);
        self.basis = is_final.then(|| basis.clone());
        self.regions
            .values_mut()
            .for_each(|region| region.compare_at = Mono::default());
        Ok(())
    }

    async fn save(&mut self, config: &Config) -> Result<(), String> {
        if !Arc::ptr_eq(&self.saved, &self.outcome.ledger) {
            let kept = Kept::of(config);
            let ledger = Arc::clone(&self.outcome.ledger);
            blocking(move || kept.keep_declared(&ledger)).await??;
            self.saved = Arc::clone(&self.outcome.ledger);
        }
        Ok(())
    }

    async fn write_statuses(&mut self) {
        for (name, region) in &mut self.regions {
            let (Some(watch), Some(cluster), Some(attempts)) = (
                &region.watch,
                region.seen.cluster.clone(),
                region.writer.idle(),
            ) else {
                continue;
            };

            if Clock.mono() < region.compare_at {
                continue;
            }

            let name = name.clone();
            let outcome = Arc::clone(&self.outcome);
            let pointing = Arc::clone(&self.pointing.1);
            let writes = blocking(move || {
                let is_due = |key: &ObjectKey, version: &str| {
                    attempts.get(key).is_none_or(|(tried, _)| tried != version)
                };
                let writes = status_writes(
                    (&name, &cluster),
                    &outcome,
                    &pointing,
                    is_due,
                    Clock.now().wall,
                );
                writes.take(BATCH_MAX).collect::<Vec<_>>()
            });
            let writes = writes.await.unwrap_or_default();
            if writes.is_empty() {
                region.compare_at = Clock.mono() + RETRY_AFTER;
            }

            region.writer.begin(writes, watch.access(), &self.net);
        }
    }

    fn view(&self, setup: &Setup, trouble: Option<String>) -> DeclaredView {
        let rejected = self.outcome.rejected.iter();
        let rejected = rejected.filter(|(_, why)| {
            why.values()
                .any(|it| it.reason != StatusReason::ClustersDisagree)
        });
        let disagreeing = self.outcome.rejected.iter();
        let disagreeing = disagreeing.filter(|(_, why)| {
            why.values()
                .all(|it| it.reason == StatusReason::ClustersDisagree)
        });
        let clusters = self.regions.iter().map(|(name, region)| ClusterView {
            region: name.clone(),
            objects: region
                .seen
                .cluster
                .as_ref()
                .map(|cluster| cluster.object_count()),
            failing: region.seen.failing.clone(),
            unreadable: self
                .outcome
                .unreadable
                .get(name)
                .into_iter()
                .flatten()
                .map(|(kind, why)| (kind.as_str().to_owned(), why.clone()))
                .collect(),
            status_error: region.writer.error.clone(),
            held: self.outcome.held.get(name).cloned(),
        });
        DeclaredView {
            served: setup.config.services.len() - setup.file_config().services.len(),
            rejected: rejected
                .map(|(key, _)| key)
                .chain(setup.declared.unbuilt.keys())
                .map(ObjectKey::to_string)
                .collect(),
            disagreeing: disagreeing.map(|(key, _)| key.to_string()).collect(),
            clusters: clusters.collect(),
            trouble,
        }
    }
}

impl Reloader {
    /// Follows the objects until the daemon ends.
    pub async fn watch_declared(&self) {
        let Ok(ledger) = self
            .handle
            .query(|daemon, _| Arc::clone(daemon.ledger()))
            .await
        else {
            return;
        };

        // The predecessor of an upgrade has followed the clusters since this process read the file
        // at its start.
        let kept = Kept::of(&self.handle.config());
        let newest = blocking(move || kept.declared())
            .await
            .flatten()
            .ok()
            .flatten();
        let ledger = newest.map_or(ledger, Arc::new);
        let outcome = Arc::new(Reconciled {
            ledger: Arc::clone(&ledger),
            ..Reconciled::default()
        });
        let mut state = State {
            outcome,
            saved: ledger,
            net: Net::new(),
            ..State::default()
        };
        loop {
            let began = Clock.mono();
            if self.handle.config().global_services.is_none() {
                state.regions.clear();
            } else if Box::pin(self.follow_declared(&mut state)).await.is_err() {
                return;
            }

            // Objects that change without a pause must leave the control loop time for its other
            // work.
            sleep(Clock.mono().since(began).min(TURN_EVERY) / 2).await;
            let _ = timeout(TURN_EVERY, state.wake.notified()).await;
            sleep(GATHER).await;
        }
    }

    /// Which held deletions the hashes of a reload accept.
    pub(super) async fn held_deletions(
        &self,
        hashes: &[String],
    ) -> Result<Acceptance, DaemonStopped> {
        let clusters = self.handle.query(|daemon, _| {
            daemon
                .reported()
                .declared_view(daemon.setup())
                .map(|view| view.clusters.clone())
        });
        Ok(Acceptance::of(clusters.await?.unwrap_or_default(), hashes))
    }

    /// Passes accepted deletions to the next turn.
    pub(super) fn accept_deletions(&self, hashes: Vec<String>) {
        self.accepted_deletions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .extend(hashes);
    }

    async fn follow_declared(&self, state: &mut State) -> Result<(), DaemonStopped> {
        let basis = self.handle.query(|daemon, _| Basis::of(daemon)).await?;
        let accepted = std::mem::take(
            &mut *self
                .accepted_deletions
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        );
        let has_news = state.look(&basis.setup.config) || !accepted.is_empty();
        let mut result = Ok(());
        if has_news
            || !state
                .basis
                .as_ref()
                .is_some_and(|old| old.decides_like(&basis))
        {
            result = state.reconcile(&basis, accepted).await;
        }

        let ledger = Arc::clone(&state.outcome.ledger);
        self.handle.set_ledger(Arc::clone(&ledger)).await?;
        let compiled = &basis.setup.declared.ledger;
        let is_applied = if Arc::ptr_eq(compiled, &ledger) || compiled.compiles_like(&ledger) {
            Ok(true)
        } else {
            self.redeclare(ledger).await
        };
        result = result.and(state.save(&basis.setup.config).await);

        // DNS opens when the view says that all clusters are listed, so their objects must be
        // served first.
        if is_applied == Ok(false) {
            return Ok(());
        }

        result = result.and(is_applied.map(drop));
        let now = self.handle.query(|daemon, _| Basis::of(daemon)).await?;
        self.handle
            .show_declared(state.view(&now.setup, result.err()))
            .await?;
        if !now.writes_status {
            state
                .regions
                .values_mut()
                .for_each(|region| region.writer = Writer::default());
            return Ok(());
        }

        if state.pointing.0 != now.answers {
            state.pointing = (
                now.answers,
                Arc::new(
                    self.handle
                        .query(|daemon, _| daemon.situation().pointing(daemon.aliases()))
                        .await?,
                ),
            );
            state
                .regions
                .values_mut()
                .for_each(|region| region.compare_at = Mono::default());
        }

        // A status that is written while an older form is served would be wrong.
        if now
            .setup
            .declared
            .ledger
            .compiles_like(&state.outcome.ledger)
        {
            state.write_statuses().await;
        }

        Ok(())
    }

    /// Serves the objects of a ledger. Returns `false` if the daemon is busy, so that a later turn
    /// must try again.
    async fn redeclare(&self, ledger: Arc<AcceptedObjects>) -> Result<bool, String> {
        let Ok(_turn) = timeout(RELOAD_WAIT, self.turn.lock()).await else {
            return Ok(false);
        };

        let stopped = |gone: DaemonStopped| gone.to_string();
        let query = self.handle.query(|daemon, _| {
            let keys: Vec<_> = daemon
                .publisher()
                .signed()
                .into_iter()
                .flat_map(|signed| signed.keys())
                .cloned()
                .collect();
            (Arc::clone(daemon.setup()), keys)
        });
        let (before, keys) = query.await.map_err(stopped)?;
        let (setup, hosts) = blocking(move || {
            let mut setup = before.redeclared(ledger);
            // The keys in the setup may have been rolled since it was made.
            Arc::make_mut(&mut setup).keys = keys;
            let hosts = &setup.alias_targets() - &before.alias_targets();
            (setup, hosts)
        })
        .await?;
        let (compiled, _) = self.compile(&setup).await?;
        if !hosts.is_empty() {
            let mut found = Vec::new();
            let _ = timeout(
                ALIASES_WAIT,
                aliases::resolve(hosts, &setup.config, &mut found),
            )
            .await;
            self.handle.resolved(found).await.map_err(stopped)?;
        }

        let compiled = self.catch_up(compiled, &setup).await?;
        let served = setup.config.services.len() - setup.file_config().services.len();
        let is_applied = self
            .handle
            .redeclare(setup, compiled)
            .await
            .map_err(stopped)?;
        if is_applied {
            info!(
                event = "kubernetes.applied",
                served, "GlobalService objects have changed"
            );
        }

        Ok(is_applied)
    }
}
