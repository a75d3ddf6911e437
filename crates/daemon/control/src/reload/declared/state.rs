//! The watches, the ledger and the status writers, as they pass from one round to the next.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pointsman_base::Mono;
use pointsman_config::{Config, Mode};
use pointsman_decide::{Daemon, Setup};
use pointsman_io::{Clock, Net};
use pointsman_kube_services::{
    AcceptedObjects, ClusterView, DeclaredView, Inputs, ObjectKey, Pointing, Reconciled,
    StatusReason, reconcile, status_writes,
};
use pointsman_log::warn;
use pointsman_sys::Kept;
use pointsman_table::Image;
use tokio::sync::Notify;

use super::LOG_TARGET;
use super::watch::{ClusterSnapshot, Watch};
use super::writer::{BATCH_MAX, RETRY_AFTER, StatusWriter};
use crate::reload::{RoutingVersion, blocking};

/// What a round needs from the control loop.
#[derive(Clone)]
pub(super) struct DaemonSnapshot {
    pub setup: Arc<Setup>,
    image: Arc<Image>,
    /// Whether `image` has all dynamic updates.
    has_updates: bool,
    /// Whether this site is the one that writes the statuses of objects.
    pub writes_status: bool,
    pub routing: RoutingVersion,
}

impl DaemonSnapshot {
    pub fn of(daemon: &Daemon) -> Self {
        let config = &daemon.setup().config;

        // The leader writes the statuses. Sites without a shared store have no leader, so the first
        // configured site writes them.
        let is_status_site = if config.store.etcd.is_some() {
            daemon.decides()
        } else {
            let first_site = config.sites.first();
            first_site.is_none_or(|first| *first == config.site.name)
        };

        Self {
            setup: Arc::clone(daemon.setup()),
            image: Arc::clone(daemon.publisher().image()),
            has_updates: daemon.storage().has_joined() && daemon.amendment().is_none(),
            writes_status: is_status_site && config.mode != Mode::Observe,
            routing: RoutingVersion::of(daemon),
        }
    }

    /// Whether both snapshots give [`reconcile`] the same inputs.
    fn reconciles_like(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.setup, &other.setup)
            && Arc::ptr_eq(&self.image, &other.image)
            && self.has_updates == other.has_updates
            && self.writes_status == other.writes_status
    }
}

/// A region whose cluster is watched.
struct Region {
    watch: Watch,
    /// The cluster as it was at the start of the round.
    snapshot: ClusterSnapshot,
    writer: StatusWriter,
    /// When to compare the statuses in the cluster with the wanted ones again.
    compare_at: Mono,
}

impl Region {
    fn new(watch: Watch) -> Self {
        Self {
            watch,
            snapshot: ClusterSnapshot::default(),
            writer: StatusWriter::default(),
            compare_at: Mono::default(),
        }
    }
}

#[derive(Default)]
pub(super) struct DeclaredState {
    net: Net,
    /// The watches notify this of changes that may affect answers.
    pub changed: Arc<Notify>,
    regions: BTreeMap<String, Region>,
    /// The result of the last reconciliation.
    outcome: Arc<Reconciled>,
    /// What `outcome` was decided from; `None` if it must be decided again.
    reconciled_with: Option<DaemonSnapshot>,
    saved_ledger: Arc<AcceptedObjects>,
    /// Where the names of objects point, by service.
    pointing: Arc<HashMap<String, Pointing>>,
    pointing_version: RoutingVersion,
}

impl DeclaredState {
    /// Starts from a ledger that is saved already.
    pub fn new(ledger: Arc<AcceptedObjects>) -> Self {
        let outcome = Reconciled {
            ledger: Arc::clone(&ledger),
            ..Reconciled::default()
        };
        Self {
            outcome: Arc::new(outcome),
            saved_ledger: ledger,
            net: Net::new(),
            ..Self::default()
        }
    }

    pub fn ledger(&self) -> &Arc<AcceptedObjects> {
        &self.outcome.ledger
    }

    /// Starts and ends watches as the configuration requires, and takes a snapshot of each cluster.
    /// Returns whether a snapshot has changed.
    pub fn update_watches(&mut self, config: &Config) -> bool {
        let mut configured = BTreeMap::new();
        if let Some(section) = &config.global_services {
            for id in &section.regions {
                if let Some(access) = &config.regions[*id].kubernetes {
                    configured.insert(&**config.regions.name(*id), access);
                }
            }
        }

        // A watch whose access settings have changed ends here, and is restarted below.
        self.regions
            .retain(|name, region| configured.get(name.as_str()) == Some(&region.watch.access()));

        let mut has_changed = false;
        for (name, access) in configured {
            let region = self.regions.entry(name.to_owned()).or_insert_with(|| {
                Region::new(Watch::start(name, access, &self.net, &self.changed))
            });
            let snapshot = region.watch.snapshot();
            has_changed |= snapshot.revision != region.snapshot.revision;
            region.snapshot = snapshot;
        }

        has_changed
    }

    pub fn stop_watches(&mut self) {
        self.regions.clear();
    }

    /// Whether the last outcome still applies, as long as the clusters have not changed.
    pub fn is_reconciled_with(&self, daemon: &DaemonSnapshot) -> bool {
        self.reconciled_with
            .as_ref()
            .is_some_and(|earlier| earlier.reconciles_like(daemon))
    }

    /// Updates the ledger from the snapshots of the clusters. `accepted` has the hashes of the held
    /// deletions that an operator has accepted.
    pub async fn reconcile(
        &mut self,
        daemon: &DaemonSnapshot,
        accepted: Vec<String>,
    ) -> Result<(), String> {
        let mut clusters = BTreeMap::new();
        for (name, region) in &self.regions {
            if let Some(cluster) = &region.snapshot.cluster {
                clusters.insert(name.clone(), Arc::clone(cluster));
            }
        }

        let old_ledger = Arc::clone(self.ledger());
        let snapshot = daemon.clone();
        let outcome = blocking(move || {
            let inputs = Inputs {
                config: snapshot.setup.file_config(),
                image: &snapshot.image,
                clusters: &clusters,
                is_follower: !snapshot.writes_status,
                has_updates: snapshot.has_updates,
                accepted: &accepted,
                now: Clock.now().wall,
            };
            let mut outcome = reconcile(&old_ledger, inputs);

            // An unchanged ledger keeps its `Arc`, so that later steps can compare pointers.
            if outcome.ledger == old_ledger {
                outcome.ledger = old_ledger;
            }
            outcome
        })
        .await?;
        log_new_problems(&self.outcome, &outcome);

        // The same inputs can give another result while deletions wait for their time, and after a
        // change of the ledger, which may have freed a name for another object.
        let is_final = !outcome.is_waiting && Arc::ptr_eq(&outcome.ledger, self.ledger());
        self.outcome = Arc::new(outcome);
        self.reconciled_with = is_final.then(|| daemon.clone());
        self.compare_statuses_at_once();
        Ok(())
    }

    /// Saves the ledger for the next start, if it has changed.
    pub async fn save_ledger(&mut self, config: &Config) -> Result<(), String> {
        if Arc::ptr_eq(&self.saved_ledger, self.ledger()) {
            return Ok(());
        }

        let files = Kept::of(config);
        let ledger = Arc::clone(self.ledger());
        blocking(move || files.keep_declared(&ledger)).await??;
        self.saved_ledger = Arc::clone(self.ledger());
        Ok(())
    }

    /// The version of the routing that the statuses show.
    pub fn pointing_version(&self) -> RoutingVersion {
        self.pointing_version
    }

    pub fn set_pointing(&mut self, pointing: HashMap<String, Pointing>, version: RoutingVersion) {
        self.pointing = Arc::new(pointing);
        self.pointing_version = version;
        self.compare_statuses_at_once();
    }

    fn compare_statuses_at_once(&mut self) {
        for region in self.regions.values_mut() {
            region.compare_at = Mono::default();
        }
    }

    /// Aborts the batches of statuses that are being written, and forgets earlier attempts.
    pub fn stop_writers(&mut self) {
        for region in self.regions.values_mut() {
            region.writer = StatusWriter::default();
        }
    }

    /// Starts a batch of writes in each cluster whose statuses differ from the wanted ones, unless
    /// its last batch is still being written.
    pub async fn write_statuses(&mut self) {
        for (name, region) in &mut self.regions {
            let Some(attempts) = region.writer.attempts_if_idle() else {
                continue;
            };
            let Some(cluster) = region.snapshot.cluster.clone() else {
                continue;
            };
            if Clock.mono() < region.compare_at {
                continue;
            }

            let name = name.clone();
            let outcome = Arc::clone(&self.outcome);
            let pointing = Arc::clone(&self.pointing);
            let writes = blocking(move || {
                let is_due = |key: &ObjectKey, version: &str| {
                    attempts.get(key).is_none_or(|last| last.version != version)
                };
                let now = Clock.now().wall;
                status_writes((&name, &cluster), &outcome, &pointing, is_due, now)
                    .take(BATCH_MAX)
                    .collect::<Vec<_>>()
            })
            .await
            .unwrap_or_default();

            if writes.is_empty() {
                region.compare_at = Clock.mono() + RETRY_AFTER;
            }
            region
                .writer
                .start_batch(writes, region.watch.access(), &self.net);
        }
    }

    /// What `pointsman status` shows about the objects. `trouble` is the error of this round.
    pub fn view(&self, setup: &Setup, trouble: Option<String>) -> DeclaredView {
        let mut rejected = Vec::new();
        let mut disagreeing = Vec::new();
        for (key, rejections) in &self.outcome.rejected {
            let only_disagrees = rejections
                .values()
                .all(|rejection| rejection.reason == StatusReason::ClustersDisagree);
            if only_disagrees {
                disagreeing.push(key.to_string());
            } else {
                rejected.push(key.to_string());
            }
        }
        rejected.extend(setup.declared.unbuilt.keys().map(ObjectKey::to_string));

        DeclaredView {
            served: setup.config.services.len() - setup.file_config().services.len(),
            rejected,
            disagreeing,
            clusters: self
                .regions
                .iter()
                .map(|(name, region)| self.cluster_view(name, region))
                .collect(),
            trouble,
        }
    }

    fn cluster_view(&self, name: &str, region: &Region) -> ClusterView {
        let cluster = region.snapshot.cluster.as_ref();
        let unreadable_kinds = self.outcome.unreadable.get(name).into_iter().flatten();
        ClusterView {
            region: name.to_owned(),
            objects: cluster.map(|cluster| cluster.object_count()),
            failing: region.snapshot.failing.clone(),
            unreadable: unreadable_kinds
                .map(|(kind, why)| (kind.as_str().to_owned(), why.clone()))
                .collect(),
            status_error: region.writer.error.clone(),
            held: self.outcome.held.get(name).cloned(),
        }
    }
}

/// Logs the held deletions, unreadable kinds and shrunk namespaces that are new in `outcome`.
fn log_new_problems(earlier: &Reconciled, outcome: &Reconciled) {
    for (region, held) in &outcome.held {
        if !earlier.held.contains_key(region) {
            warn!(
                target: LOG_TARGET,
                event = "kubernetes.deletion_held", %region, objects = held.objects,
                "objects have disappeared in {region}, and are still served; `pointsman status` \
                 shows how to accept that"
            );
        }
    }

    for (region, kinds) in &outcome.unreadable {
        let earlier_kinds = earlier.unreadable.get(region);
        for (kind, why) in kinds {
            if earlier_kinds.is_some_and(|earlier| earlier.contains_key(kind)) {
                continue;
            }

            let kind = kind.as_str();
            warn!(
                target: LOG_TARGET,
                event = "kubernetes.watch_failed", %region, kind,
                "{kind} objects in {region} cannot be watched, so their last known state is \
                 served: {why}"
            );
        }
    }

    for namespace in &outcome.shrunk {
        warn!(
            target: LOG_TARGET,
            event = "kubernetes.namespace_shrunk", %namespace,
            "the namespace {namespace} has lost many objects; `reload_guard: {{enforce: true, \
             strict: true}}` holds such deletions"
        );
    }
}
