//! Caches the credentials of Kubernetes clusters. A credential plugin may take seconds, so it must not run for every
//! request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hyper::header::HeaderMap;
use pointsman_base::Mono;
use pointsman_config::HostPort;
use reqwest::Url;

use crate::Trust;

/// Access to the API of one cluster.
#[derive(Clone, Debug)]
pub struct Api {
    pub(super) server: Url,
    /// Where to connect to, if that is not the URL's host.
    pub(super) connect: Option<HostPort>,
    pub(super) trust: Arc<Trust>,
    pub(super) headers: HeaderMap,
    /// The default namespace.
    pub namespace: String,
}

/// Access to each cluster, by kubeconfig file and context, and when it was opened.
#[derive(Clone, Default, Debug)]
pub(crate) struct Accesses(Arc<Mutex<BTreeMap<String, (Api, Mono)>>>);

impl Accesses {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (Api, Mono)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
