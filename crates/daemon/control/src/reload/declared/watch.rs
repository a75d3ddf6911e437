//! Keeps a copy of one region's cluster up to date.
//!
//! A kind of object whose watch fails is marked as unreadable, while the other kinds are followed.
//! When that kind works again, all kinds are listed again. Otherwise old objects could be compared
//! with the empty lists of a server that has lost its data, and would seem to have no endpoints.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::StatusCode;
use pointsman_base::{Mono, Timestamp, legible};
use pointsman_config::Kubernetes;
use pointsman_io::kubernetes::{self, ApiError};
use pointsman_io::{Clock, Contact, Net};
use pointsman_kube_services::{ClusterObjects, ObjectKind, Update};
use pointsman_log::{info, warn};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// How often all kinds are listed again. After a restore of its etcd, a server may accept a watch
/// from a version that it has not reached, and send nothing.
const RELIST_EVERY: Duration = Duration::from_secs(900);
/// How often to test whether an optional kind was installed.
const OPTIONAL_EVERY: Duration = Duration::from_secs(30);
/// A failed kind has recovered when a watch of it has lasted this long.
const RECOVERY_TEST: Duration = Duration::from_secs(1);
/// Time limit of the request that distinguishes a failed kind from a failed server.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);

/// What is known of a cluster.
#[derive(Clone, Default)]
pub(super) struct ClusterSnapshot {
    /// `None` before the first list, and while the watch fails.
    pub cluster: Option<Arc<ClusterObjects>>,
    /// Since when the watch fails, and why.
    pub failing: Option<(Timestamp, String)>,
    /// Counts the changes.
    pub revision: u64,
}

/// The watch of a cluster. It ends when this is dropped.
pub(super) struct Watch {
    watcher: Arc<Watcher>,
    _task: JoinSet<()>,
}

/// What the tasks of a watch share.
struct Watcher {
    region: String,
    access: Kubernetes,
    net: Net,
    snapshot: Mutex<ClusterSnapshot>,
    changed: Arc<Notify>,
}

/// Where a watch continues.
struct Position {
    path: &'static str,
    version: String,
}

/// Why the task of a kind has ended.
enum KindEnd {
    Failed(ApiError),
    Recovered,
}

/// The kinds whose requests fail, with their errors. They are not listed until they work again, so
/// that a request that hangs delays no other kind.
type FailedKinds = BTreeMap<ObjectKind, ApiError>;

impl Watch {
    /// `changed` is notified of changes that may affect answers.
    pub fn start(region: &str, access: &Kubernetes, net: &Net, changed: &Arc<Notify>) -> Self {
        let watcher = Arc::new(Watcher {
            region: region.to_owned(),
            access: access.clone(),
            net: net.clone(),
            snapshot: Mutex::default(),
            changed: Arc::clone(changed),
        });
        let mut task = JoinSet::new();
        task.spawn(Arc::clone(&watcher).run());
        Self {
            watcher,
            _task: task,
        }
    }

    pub fn access(&self) -> &Kubernetes {
        &self.watcher.access
    }

    pub fn snapshot(&self) -> ClusterSnapshot {
        self.watcher.lock().clone()
    }
}

impl Watcher {
    fn lock(&self) -> MutexGuard<'_, ClusterSnapshot> {
        self.snapshot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one session after another. The pause after a failure doubles while sessions are short.
    async fn run(self: Arc<Self>) {
        let mut pause = RETRY_MIN;
        let mut failed_kinds = FailedKinds::new();
        loop {
            let began = Clock.mono();
            let result = self.run_session(&mut failed_kinds, pause).await;
            pause = if has_lasted(began) {
                RETRY_MIN
            } else {
                (pause * 2).min(RETRY_MAX)
            };

            let Err(why) = result else {
                sleep(jittered(RETRY_MIN)).await;
                continue;
            };

            if why.is(StatusCode::NOT_FOUND) {
                self.mark_failing(
                    "the CustomResourceDefinition globalservices.pointsman.io is not installed",
                );
            } else {
                self.mark_failing(&why.to_string());
            }

            failed_kinds.clear();
            sleep(jittered(pause)).await;
        }
    }

    /// Marks the whole cluster as unreadable. Only the first failure in a row is logged.
    fn mark_failing(&self, why: &str) {
        let region = &self.region;
        let why = legible(why).into_owned();

        let mut snapshot = self.lock();
        let since = snapshot.failing.as_ref().map(|(since, _)| *since);
        if since.is_none() {
            warn!(
                event = "kubernetes.watch_failed",
                %region,
                "the cluster of {region} cannot be watched, so its last known objects are served: \
                 {why}"
            );
        }

        let failing = Some((since.unwrap_or_else(|| Clock.now().wall), why));
        *snapshot = ClusterSnapshot {
            cluster: None,
            failing,
            revision: snapshot.revision + 1,
        };
        self.changed.notify_one();
    }

    /// Lists all kinds and then watches them, until it is time to list again. `pause` is the
    /// current backoff, which grows while sessions are short.
    ///
    /// # Errors
    /// The `GlobalService` objects cannot be read.
    async fn run_session(
        self: &Arc<Self>,
        failed_kinds: &mut FailedKinds,
        pause: Duration,
    ) -> Result<(), ApiError> {
        let mut tasks = JoinSet::new();
        for (kind, position) in self.list_all(failed_kinds).await? {
            tasks.spawn(Arc::clone(self).follow_kind(kind, position));
        }

        for (kind, why) in &*failed_kinds {
            tasks.spawn(Arc::clone(self).await_recovery(*kind, why.clone(), pause));
        }

        let began = Clock.mono();
        let deadline = Clock.deadline(RELIST_EVERY);
        let result = loop {
            // The session ends at its deadline, and if a task has panicked.
            let Ok(Some(Ok((kind, end)))) = deadline.bound(tasks.join_next()).await else {
                break Ok(());
            };

            let KindEnd::Failed(why) = end else {
                // Optional kinds are often installed or allowed together, and listing a missing
                // kind fails quickly. The next session therefore lists those again too.
                failed_kinds
                    .retain(|other, why| *other != kind && !is_absent_optional(*other, why));
                break Ok(());
            };

            let pause = if has_lasted(began) { RETRY_MIN } else { pause };

            // An expired resource version is routine, and only needs a new list. It counts as a
            // failure once it has recurred so often that the backoff is at its maximum.
            if why.is(StatusCode::GONE) && pause < RETRY_MAX {
                break Ok(());
            }
            if let Err(why) = self.ensure_only_kind_failed(kind, &why).await {
                break Err(why);
            }

            self.mark_unreadable(kind, &why);
            failed_kinds.insert(kind, why.clone());
            tasks.spawn(Arc::clone(self).await_recovery(kind, why, pause));
        };

        tasks.shutdown().await;
        result
    }

    /// Replaces the snapshot with fresh lists of all kinds that work. Returns where their watches
    /// begin.
    async fn list_all(
        &self,
        failed_kinds: &mut FailedKinds,
    ) -> Result<Vec<(ObjectKind, Position)>, ApiError> {
        let mut cluster = ClusterObjects::default();
        let mut positions = Vec::new();
        for kind in ObjectKind::ALL {
            if failed_kinds.contains_key(&kind) {
                continue;
            }

            let mut add = |json: &str| {
                cluster.apply(kind, json, false);
            };
            match self.list(kind, &mut add).await {
                Ok(position) => positions.push((kind, position)),
                Err(why) => {
                    self.ensure_only_kind_failed(kind, &why).await?;
                    failed_kinds.insert(kind, why);
                }
            }
        }

        for (kind, why) in &*failed_kinds {
            cluster.cannot_read(*kind, describe_error(why));
        }
        self.set_cluster(cluster);
        Ok(positions)
    }

    /// Lists a kind in the newest version of its API that the server has.
    async fn list(
        &self,
        kind: ObjectKind,
        on_object: &mut (dyn FnMut(&str) + Send),
    ) -> Result<Position, ApiError> {
        let mut paths = kind.paths();
        loop {
            match kubernetes::list(&self.net, &self.access, paths[0], on_object).await {
                Ok(version) => {
                    let path = paths[0];
                    return Ok(Position { path, version });
                }
                Err(why) if why.is(StatusCode::NOT_FOUND) && paths.len() > 1 => paths = &paths[1..],
                Err(why) => return Err(why),
            }
        }
    }

    /// Fails if the error of a kind means that the whole cluster is unusable. That is the case when
    /// the `GlobalService` objects cannot be read either.
    async fn ensure_only_kind_failed(
        &self,
        kind: ObjectKind,
        why: &ApiError,
    ) -> Result<(), ApiError> {
        if kind == ObjectKind::GlobalService {
            return Err(why.clone());
        }

        if is_absent_optional(kind, why) {
            return Ok(());
        }

        let path = format!("{}?limit=1", ObjectKind::GlobalService.paths()[0]);
        let mut contact = Contact::new(RESPONSE_TIME_MAX);
        kubernetes::read(&self.net, &self.access, &path, &mut contact).await?;
        Ok(())
    }

    fn mark_unreadable(&self, kind: ObjectKind, why: &ApiError) {
        let mut snapshot = self.lock();
        if let Some(cluster) = &mut snapshot.cluster {
            Arc::make_mut(cluster).cannot_read(kind, describe_error(why));
        }
        snapshot.revision += 1;
        self.changed.notify_one();
    }

    fn set_cluster(&self, cluster: ClusterObjects) {
        let region = &self.region;
        let objects = cluster.object_count();
        let mut snapshot = self.lock();
        if snapshot.cluster.is_none() {
            info!(
                event = "kubernetes.watching",
                %region,
                objects,
                "watching the cluster of {region}"
            );
        }

        *snapshot = ClusterSnapshot {
            cluster: Some(Arc::new(cluster)),
            failing: None,
            revision: snapshot.revision + 1,
        };
        self.changed.notify_one();
    }

    /// Applies one event of a watch to the snapshot.
    fn apply_event(&self, kind: ObjectKind, json: &str, is_deleted: bool) {
        let mut snapshot = self.lock();
        let update = snapshot
            .cluster
            .as_mut()
            .map(|cluster| Arc::make_mut(cluster).apply(kind, json, is_deleted));

        if update != Some(Update::Nothing) {
            snapshot.revision += 1;
        }
        if update == Some(Update::Content) {
            self.changed.notify_one();
        }
    }

    /// Watches a kind until a request fails.
    async fn follow_kind(
        self: Arc<Self>,
        kind: ObjectKind,
        Position { path, mut version }: Position,
    ) -> (ObjectKind, KindEnd) {
        let mut apply = |json: &str, is_deleted: bool| self.apply_event(kind, json, is_deleted);
        loop {
            // Limit the rate of requests, because a proxy may end every watch at once.
            let pace = sleep(RETRY_MIN);
            if let Err(why) =
                kubernetes::watch(&self.net, &self.access, path, &mut version, &mut apply).await
            {
                return (kind, KindEnd::Failed(why));
            }
            pace.await;
        }
    }

    /// Ends when a kind can be listed and watched again.
    async fn await_recovery(
        self: Arc<Self>,
        kind: ObjectKind,
        mut why: ApiError,
        mut pause: Duration,
    ) -> (ObjectKind, KindEnd) {
        loop {
            let wait = if is_absent_optional(kind, &why) {
                OPTIONAL_EVERY
            } else {
                pause
            };
            sleep(jittered(wait)).await;
            pause = (pause * 2).min(RETRY_MAX);

            match self.test_kind(kind).await {
                Ok(()) => return (kind, KindEnd::Recovered),
                Err(error) => why = error,
            }
        }
    }

    /// Lists a kind and watches it for [`RECOVERY_TEST`], without using the objects.
    async fn test_kind(&self, kind: ObjectKind) -> Result<(), ApiError> {
        let Position { path, mut version } = self.list(kind, &mut |_| {}).await?;
        let mut ignore = |_: &str, _: bool| {};
        let watch = kubernetes::watch(&self.net, &self.access, path, &mut version, &mut ignore);
        timeout(RECOVERY_TEST, watch).await.unwrap_or(Ok(()))
    }
}

/// Whether a session has run for long enough to reset the backoff.
fn has_lasted(began: Mono) -> bool {
    Clock.mono().since(began) > RETRY_MAX * 4
}

/// Shortens a pause at random, so that the sites do not all list at once when a server returns.
fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.5 + fastrand::f64() / 2.0)
}

/// Whether an optional kind is not installed, or not allowed.
fn is_absent_optional(kind: ObjectKind, why: &ApiError) -> bool {
    kind.is_optional() && (why.is(StatusCode::NOT_FOUND) || why.is(StatusCode::FORBIDDEN))
}

fn describe_error(why: &ApiError) -> String {
    if why.is(StatusCode::NOT_FOUND) {
        "its CustomResourceDefinition is not installed".to_owned()
    } else {
        legible(&why.to_string()).into_owned()
    }
}
