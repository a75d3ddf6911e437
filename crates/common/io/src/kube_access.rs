//! Caches the credentials of Kubernetes clusters.
//!
//! One task loads them for all requests to a cluster, because a credential plugin may take longer
//! than a request has. A token that has not expired stays in use while its renewal runs or fails.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod throttle;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Kubernetes;
use tokio::sync::watch;

use self::api::Api;
use self::config::Grant;
use crate::{Clock, Deadline, Failure};

/// How often the files are read again.
const FRESH: Duration = Duration::from_secs(60);
const LOAD_TIME_MAX: Duration = Duration::from_secs(30);
/// The least time between a load and the next, after a failure or a refused token.
const PAUSE: Duration = Duration::from_secs(2);

/// By kubeconfig file and context.
#[derive(Clone, Default, Debug)]
pub(crate) struct Accesses(Arc<Mutex<BTreeMap<String, Access>>>);

impl Accesses {
    pub(crate) fn of(&self, cluster: &Kubernetes) -> Access {
        let key = format!("{:?} {:?}", cluster.kubeconfig, cluster.context);
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(key)
            .or_default()
            .clone()
    }
}

/// The credentials of one cluster.
#[derive(Clone, Default, Debug)]
pub(crate) struct Access(Arc<Mutex<State>>);

#[derive(Default, Debug)]
struct State {
    loaded: Option<Loaded>,
    failure: Option<Failure>,
    next_load: Mono,
    /// Closed when the task ends.
    loading: Option<watch::Receiver<()>>,
}

#[derive(Debug)]
struct Loaded {
    api: Arc<Api>,
    grant: Option<Grant>,
    at: Mono,
}

impl Loaded {
    fn is_usable(&self, now: Mono) -> bool {
        now < self
            .grant
            .as_ref()
            .and_then(Grant::expires)
            .unwrap_or(self.at + FRESH)
    }
}

impl Access {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub async fn api(&self, cluster: &Kubernetes, deadline: Deadline) -> Result<Arc<Api>, Failure> {
        let late = || Failure::unmeasured("the credentials for Kubernetes were not loaded in time");
        let mut loading = {
            let mut state = self.lock();
            let now = Clock.mono();
            state.loading.take_if(|task| task.has_changed().is_err());
            if state.loading.is_none() && now >= state.next_load {
                let (running, loading) = watch::channel(());
                state.loading = Some(loading);
                tokio::spawn(self.clone().load(cluster.clone(), running));
            }

            if let Some(loaded) = state.loaded.as_ref().filter(|it| it.is_usable(now)) {
                return Ok(Arc::clone(&loaded.api));
            }

            state.loading.clone()
        };

        if let Some(task) = &mut loading {
            let _closed = deadline.bound(task.changed()).await.map_err(|_| late())?;
        }

        let state = self.lock();
        match &state.failure {
            Some(failure) => Err(failure.clone()),
            None => state
                .loaded
                .as_ref()
                .map(|it| Arc::clone(&it.api))
                .ok_or_else(late),
        }
    }

    async fn load(self, cluster: Kubernetes, _running: watch::Sender<()>) {
        let mut grant = self.lock().loaded.as_ref().and_then(|it| it.grant.clone());
        let file = cluster.kubeconfig.as_ref();
        let context = cluster.context.as_deref();
        let result = config::load(file, context, &mut grant, Clock.deadline(LOAD_TIME_MAX)).await;
        let mut state = self.lock();
        let at = Clock.mono();
        match result {
            Ok(api) => {
                let renewal = grant.as_ref().and_then(Grant::renewal);
                state.next_load = renewal.map_or(at + FRESH, |renewal| renewal.min(at + FRESH));
                state.loaded = Some(Loaded {
                    api: Arc::new(api),
                    grant,
                    at,
                });
                state.failure = None;
            }
            Err(failure) => {
                state.next_load = at + PAUSE;
                state.failure = Some(failure);
            }
        }
    }

    /// Drops credentials that the server has refused. Returns whether the next request may get
    /// others.
    pub fn refused(&self, api: &Arc<Api>) -> bool {
        let mut state = self.lock();
        let now = Clock.mono();
        match state.loaded.as_ref().filter(|it| Arc::ptr_eq(&it.api, api)) {
            Some(loaded) if now.since(loaded.at) < PAUSE => return false,
            Some(_) => {
                state.loaded = None;
                state.next_load = now;
            }
            None => {}
        }

        true
    }
}
