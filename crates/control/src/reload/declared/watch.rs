//! Keeps a copy of one region's cluster up to date.
//!
//! All kinds are listed again when the watch of any kind fails. Otherwise old objects could be compared with the empty
//! lists of a server that has lost its data, and would seem to have no endpoints.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::StatusCode;
use pointsman_base::{Timestamp, legible};
use pointsman_config::Kubernetes;
use pointsman_declared::{Cluster, Kind, Update};
use pointsman_io::kubernetes::{self, ApiError};
use pointsman_io::{Clock, Net};
use pointsman_log::{info, warn};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);
/// After a restore of its etcd, a server may accept a watch from a version that it has not reached, and send nothing.
const RELIST_EVERY: Duration = Duration::from_secs(900);
/// How often to test whether an optional kind was installed.
const OPTIONAL_EVERY: Duration = Duration::from_secs(30);

/// What is known of a cluster.
#[derive(Clone, Default)]
pub(super) struct Seen {
    /// `None` before the first list, and while the watch fails.
    pub cluster: Option<Arc<Cluster>>,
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
        Self { shared, _task: task }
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
        loop {
            let began = Clock.mono();
            let result = self.session().await;
            let was_stable = Clock.mono().since(began) > RETRY_MAX * 4;
            pause = if was_stable { RETRY_MIN } else { (pause * 2).min(RETRY_MAX) };
            match result {
                Ok(()) => {}
                // An expired version is routine, unless it recurs at once.
                Err((_, why)) if why.is(StatusCode::GONE) && pause < RETRY_MAX => {}
                Err((Kind::GlobalService, why)) if why.is(StatusCode::NOT_FOUND) => {
                    self.fail("the CustomResourceDefinition globalservices.pointsman.io is not installed");
                }
                Err((_, why)) => self.fail(&why.to_string()),
            }
            // Sites must not all list at the moment when a server returns.
            sleep(pause.mul_f64(0.5 + fastrand::f64() / 2.0)).await;
        }
    }

    fn fail(&self, why: &str) {
        let (region, why, mut seen) = (&self.region, legible(why).into_owned(), self.lock());
        let since = seen.failing.as_ref().map(|(since, _)| *since);
        if since.is_none() {
            warn!(event = "kubernetes.watch_failed", %region, "the cluster of {region} cannot be watched, so its last known objects are served: {why}");
        }
        let failing = Some((since.unwrap_or_else(|| Clock.now().wall), why));
        *seen = Seen { cluster: None, failing, revision: seen.revision + 1 };
        self.wake.notify_one();
    }

    /// Lists and then watches, until it is time to list again.
    async fn session(self: &Arc<Self>) -> Result<(), (Kind, ApiError)> {
        let (mut cluster, mut versions) = (Cluster::default(), Vec::new());
        for kind in Kind::ALL {
            let mut add = |json: &str| {
                cluster.apply(kind, json, false);
            };
            match kubernetes::list(&self.net, &self.access, kind.path(), &mut add).await {
                Ok(version) => versions.push((kind, Some(version))),
                Err(why) if kind.is_optional() && is_unavailable(&why) => {
                    cluster.lacks(kind);
                    versions.push((kind, None));
                }
                Err(why) => return Err((kind, why)),
            }
        }
        self.begin(cluster);
        let mut tasks = JoinSet::new();
        for (kind, version) in versions {
            let shared = Arc::clone(self);
            tasks.spawn(async move {
                match version {
                    Some(version) => shared.follow(kind, version).await.map(drop).map_err(|why| (kind, why)),
                    None => {
                        shared.wait_until_available(kind).await;
                        Ok(())
                    }
                }
            });
        }
        let first = timeout(RELIST_EVERY, tasks.join_next()).await;
        tasks.shutdown().await;
        first.ok().flatten().and_then(Result::ok).unwrap_or(Ok(()))
    }

    fn begin(&self, cluster: Cluster) {
        let (region, objects, mut seen) = (&self.region, cluster.object_count(), self.lock());
        if seen.cluster.is_none() {
            info!(event = "kubernetes.watching", %region, objects, "watching the cluster of {region}");
        }
        *seen = Seen { cluster: Some(Arc::new(cluster)), failing: None, revision: seen.revision + 1 };
        self.wake.notify_one();
    }

    async fn follow(&self, kind: Kind, mut version: String) -> Result<Infallible, ApiError> {
        let mut apply = |json: &str, is_deleted: bool| {
            let mut seen = self.lock();
            let update = seen.cluster.as_mut().map(|it| Arc::make_mut(it).apply(kind, json, is_deleted));
            seen.revision += u64::from(update != Some(Update::Nothing));
            if update == Some(Update::Content) {
                self.wake.notify_one();
            }
        };
        loop {
            // A proxy may end every watch at once.
            let pace = sleep(RETRY_MIN);
            kubernetes::watch(&self.net, &self.access, kind.path(), &mut version, &mut apply).await?;
            pace.await;
        }
    }

    async fn wait_until_available(&self, kind: Kind) {
        loop {
            sleep(OPTIONAL_EVERY).await;
            if kubernetes::list(&self.net, &self.access, kind.path(), &mut |_| {}).await.is_ok() {
                return;
            }
        }
    }
}

fn is_unavailable(why: &ApiError) -> bool {
    why.is(StatusCode::NOT_FOUND) || why.is(StatusCode::FORBIDDEN)
}
