//! Keeps access to clusters open for those who read from them again and again: a program that issues credentials may take
//! seconds, so it does not run for each question.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hyper::{Method, StatusCode};
use pointsman_base::Mono;
use pointsman_config::Kubernetes;
use serde_json::Value;

use super::{Api, Trouble};
use crate::{Clock, Contact, Net};

/// For how long an access is used.
const FRESH: Duration = Duration::from_secs(60);

/// Access to each cluster, by kubeconfig file and context, and when it was opened.
#[derive(Clone, Default, Debug)]
pub(crate) struct Accesses(Arc<Mutex<BTreeMap<String, (Api, Mono)>>>);

impl Accesses {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (Api, Mono)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads an object or a list from a cluster.
///
/// # Errors
/// See [`Trouble`].
pub async fn read(
    net: &Net,
    cluster: &Kubernetes,
    path: &str,
    contact: &mut Contact,
) -> Result<Value, Trouble> {
    let (key, now) = (format!("{:?} {:?}", cluster.kubeconfig, cluster.context), Clock.mono());
    let known = net.kubernetes.lock().get(&key).cloned();
    let api = match known.filter(|(_, since)| now.since(*since) < FRESH) {
        Some((api, _)) => api,
        None => {
            let api = Api::open(cluster.kubeconfig.as_ref(), cluster.context.as_deref(), contact.deadline())
                .await?;
            net.kubernetes.lock().insert(key.clone(), (api.clone(), now));
            api
        }
    };
    let found = api.ask(net, Method::GET, path, None, contact).await;
    // A token may have ended before its time.
    if found.as_ref().is_err_and(|trouble| trouble.is(StatusCode::UNAUTHORIZED)) {
        net.kubernetes.lock().remove(&key);
    }
    found
}
