//! Keeps a copy of one region's cluster up to date.
//!
//! A kind that fails is marked as unreadable while the others are followed. When it works again,
//! all kinds are listed again. Otherwise old objects could be compared with the empty lists of a
//! server that has lost its data, and would seem to have no endpoints.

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
/// After a restore of its etcd, a server may accept a watch from a version that it has not reached,
/// and send nothing.
const RELIST_EVERY: Duration = Duration::from_secs(900);
/// How often to test whether an optional kind was installed.
const OPTIONAL_EVERY: Duration = Duration::from_secs(30);
/// A kind works again when a watch of it has lasted this long.
const TRIAL: Duration = Duration::from_secs(1);
/// Time limit of the request that tells a failed kind from a failed server.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);

/// What is known of a cluster.
#[derive(Clone, Default)]
pub(super) struct Seen {
    /// `None` before the first list, and while the watch fails.
    pub cluster: Option<Arc<ClusterObjects>>,
    pub failing: Option<(Timestamp, String)>,
    /// Counts the changes.
    pub revision: u64,
}

/// The watch of a cluster. It ends when this is dropped.
pub(super) struct Watch {
    shared: Arc<Shared>,
    _task: JoinSet<()>,
}

struct Shared {
    region: String,
    access: Kubernetes,
    net: Net,
    seen: Mutex<Seen>,
    wake: Arc<Notify>,
}

/// Where a watch continues.
struct Position {
    path: &'static str,
    version: String,
}

/// Why the task of a kind has ended.
enum End {
    Failed(ApiError),
    Recovered,
}

/// The kinds that are not listed until they work again, so that a request that hangs delays no
/// other kind.
type Broken = BTreeMap<ObjectKind, ApiError>;

impl Watch {
    /// `wake` is notified of changes that may affect answers.
    pub fn start(region: &str, access: &Kubernetes, net: &Net, wake: &Arc<Notify>) -> Self {
        let shared = Arc::new(Shared {
            region: region.to_owned(),
            access: access.clone(),
            net: net.clone(),
            seen: Mutex::default(),
            wake: Arc::clone(wake),
        });
        let mut task = JoinSet::new();
        task.spawn(Arc::clone(&shared).run());
        Self {
            shared,
            _task: task,
        }
    }

    pub fn access(&self) -> &Kubernetes {
        &self.shared.access
    }

    pub fn seen(&self) -> Seen {
        self.shared.lock().clone()
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(self: Arc<Self>) {
        let mut pause = RETRY_MIN;
        let mut broken = Broken::new();
        loop {
            let began = Clock.mono();
            let result = self.session(&mut broken, pause).await;
            pause = if is_stable(began) {
                RETRY_MIN
            } else {
                (pause * 2).min(RETRY_MAX)
            };
            let Err(why) = result else {
                sleep(jittered(RETRY_MIN)).await;
                continue;
            };

            if why.is(StatusCode::NOT_FOUND) {
                self.fail(
                    "the CustomResourceDefinition globalservices.pointsman.io is not installed",
                );
            } else {
                self.fail(&why.to_string());
            }

            broken.clear();
            sleep(jittered(pause)).await;
        }
    }

    fn fail(&self, why: &str) {
        let region = &self.region;
        let why = legible(why).into_owned();
        let mut seen = self.lock();
        let since = seen.failing.as_ref().map(|(since, _)| *since);
        if since.is_none() {
            warn!(
                event = "kubernetes.watch_failed",
                %region,
                "the cluster of {region} cannot be watched, so its last known objects are served: \
                 {why}"
            );
        }

        let failing = Some((since.unwrap_or_else(|| Clock.now().wall), why));
        *seen = Seen {
            cluster: None,
            failing,
            revision: seen.revision + 1,
        };
        self.wake.notify_one();
    }

    /// Lists and then watches, until it is time to list again. `pause` grows while sessions are
    /// short.
    ///
    /// # Errors
    /// The `GlobalService` objects cannot be read.
    async fn session(
        self: &Arc<Self>,
        broken: &mut Broken,
        pause: Duration,
    ) -> Result<(), ApiError> {
        let mut tasks = JoinSet::new();
        for (kind, position) in self.list_all(broken).await? {
            tasks.spawn(Arc::clone(self).follow(kind, position));
        }

        for (kind, why) in &*broken {
            tasks.spawn(Arc::clone(self).recover(*kind, why.clone(), pause));
        }

        let began = Clock.mono();
        let deadline = Clock.deadline(RELIST_EVERY);
        let result = loop {
            let Ok(Some(Ok((kind, end)))) = deadline.bound(tasks.join_next()).await else {
                break Ok(());
            };

            let End::Failed(why) = end else {
                // Kinds are often installed or allowed together, and testing that takes no time.
                broken.retain(|other, why| *other != kind && !is_absent(*other, why));
                break Ok(());
            };

            let pause = if is_stable(began) { RETRY_MIN } else { pause };

            // An expired version is routine, unless it recurs at once.
            if why.is(StatusCode::GONE) && pause < RETRY_MAX {
                break Ok(());
            }
            if let Err(why) = self.ensure_alone(kind, &why).await {
                break Err(why);
            }

            self.mark_unreadable(kind, &why);
            broken.insert(kind, why.clone());
            tasks.spawn(Arc::clone(self).recover(kind, why, pause));
        };

        tasks.shutdown().await;
        result
    }

    async fn list_all(&self, broken: &mut Broken) -> Result<Vec<(ObjectKind, Position)>, ApiError> {
        let mut cluster = ClusterObjects::default();
        let mut positions = Vec::new();
        for kind in ObjectKind::ALL {
            if broken.contains_key(&kind) {
                continue;
            }

            let mut add = |json: &str| {
                cluster.apply(kind, json, false);
            };
            match self.list(kind, &mut add).await {
                Ok(position) => positions.push((kind, position)),
                Err(why) => {
                    self.ensure_alone(kind, &why).await?;
                    broken.insert(kind, why);
                }
            }
        }

        broken
            .iter()
            .for_each(|(kind, why)| cluster.cannot_read(*kind, describe(why)));
        self.begin(cluster);
        Ok(positions)
    }

    /// Lists a kind in the newest version of its API that the server has.
    async fn list(
        &self,
        kind: ObjectKind,
        each: &mut (dyn FnMut(&str) + Send),
    ) -> Result<Position, ApiError> {
        let mut paths = kind.paths();
        loop {
            match kubernetes::list(&self.net, &self.access, paths[0], each).await {
                Err(why) if why.is(StatusCode::NOT_FOUND) && paths.len() > 1 => paths = &paths[1..],
                result => {
                    return result.map(|version| Position {
                        path: paths[0],
                        version,
                    });
                }
            }
        }
    }

    /// Fails unless the error of a kind leaves the rest of the cluster usable.
    async fn ensure_alone(&self, kind: ObjectKind, why: &ApiError) -> Result<(), ApiError> {
        if kind == ObjectKind::GlobalService {
            return Err(why.clone());
        }

        if !is_absent(kind, why) {
            let path = format!("{}?limit=1", ObjectKind::GlobalService.paths()[0]);
            kubernetes::read(
                &self.net,
                &self.access,
                &path,
                &mut Contact::new(RESPONSE_TIME_MAX),
            )
            .await?;
        }

        Ok(())
    }

    fn mark_unreadable(&self, kind: ObjectKind, why: &ApiError) {
        let mut seen = self.lock();
        if let Some(cluster) = &mut seen.cluster {
            Arc::make_mut(cluster).cannot_read(kind, describe(why));
        }
        seen.revision += 1;
        self.wake.notify_one();
    }

    fn begin(&self, cluster: ClusterObjects) {
        let region = &self.region;
        let objects = cluster.object_count();
        let mut seen = self.lock();
        if seen.cluster.is_none() {
            info!(
                event = "kubernetes.watching",
                %region,
                objects,
                "watching the cluster of {region}"
            );
        }

        *seen = Seen {
            cluster: Some(Arc::new(cluster)),
            failing: None,
            revision: seen.revision + 1,
        };
        self.wake.notify_one();
    }

    async fn follow(
        self: Arc<Self>,
        kind: ObjectKind,
        Position { path, mut version }: Position,
    ) -> (ObjectKind, End) {
        let mut apply = |json: &str, is_deleted: bool| {
            let mut seen = self.lock();
            let update = seen
                .cluster
                .as_mut()
                .map(|it| Arc::make_mut(it).apply(kind, json, is_deleted));
            seen.revision += u64::from(update != Some(Update::Nothing));
            if update == Some(Update::Content) {
                self.wake.notify_one();
            }
        };
        loop {
            // A proxy may end every watch at once.
            let pace = sleep(RETRY_MIN);
            if let Err(why) =
                kubernetes::watch(&self.net, &self.access, path, &mut version, &mut apply).await
            {
                return (kind, End::Failed(why));
            }
            pace.await;
        }
    }

    /// Ends when a kind can be listed and watched again.
    async fn recover(
        self: Arc<Self>,
        kind: ObjectKind,
        mut why: ApiError,
        mut pause: Duration,
    ) -> (ObjectKind, End) {
        loop {
            sleep(jittered(if is_absent(kind, &why) {
                OPTIONAL_EVERY
            } else {
                pause
            }))
            .await;
            pause = (pause * 2).min(RETRY_MAX);
            let Err(again) = self.try_out(kind).await else {
                return (kind, End::Recovered);
            };

            why = again;
        }
    }

    async fn try_out(&self, kind: ObjectKind) -> Result<(), ApiError> {
        let Position { path, mut version } = self.list(kind, &mut |_| {}).await?;
        let mut ignore = |_: &str, _: bool| {};
        let watch = kubernetes::watch(&self.net, &self.access, path, &mut version, &mut ignore);
        timeout(TRIAL, watch).await.unwrap_or(Ok(()))
    }
}

fn is_stable(began: Mono) -> bool {
    Clock.mono().since(began) > RETRY_MAX * 4
}

/// Sites must not all list at the moment when a server returns.
fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(0.5 + fastrand::f64() / 2.0)
}

/// Whether an optional kind is not installed, or not allowed.
fn is_absent(kind: ObjectKind, why: &ApiError) -> bool {
    kind.is_optional() && (why.is(StatusCode::NOT_FOUND) || why.is(StatusCode::FORBIDDEN))
}

fn describe(why: &ApiError) -> String {
    if why.is(StatusCode::NOT_FOUND) {
        "its CustomResourceDefinition is not installed".to_owned()
    } else {
        legible(&why.to_string()).into_owned()
    }
}
