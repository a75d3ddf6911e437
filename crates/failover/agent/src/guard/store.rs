//! A site's connection to the etcd in which guards keep their leases.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pointsman_attempt::GuardStore;
use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_etcd_protocol::{ConnectionChoice, EtcdError, EtcdRequest, EtcdResponse};
use pointsman_io::etcd::Connection;

/// The store in which guards keep their leases. The default has no store, and so no guards.
#[derive(Clone, Debug, Default)]
pub struct Guards(Option<Arc<SharedEtcd>>);

/// What all calls of a site share of that store.
#[derive(Debug)]
pub struct SharedEtcd {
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
        Self(Some(Arc::new(SharedEtcd {
            etcd: Connection::new(store),
            joined,
            doubted: AtomicU64::new(0),
        })))
    }

    pub(crate) fn store(&self) -> Option<&SharedEtcd> {
        self.0.as_deref()
    }
}

impl GuardStore for SharedEtcd {
    fn settings(&self) -> &EtcdStore {
        self.etcd.store()
    }

    async fn send(
        &self,
        connection: ConnectionChoice,
        request: EtcdRequest,
    ) -> Result<EtcdResponse, EtcdError> {
        Ok(self.etcd.send(connection, request).await?.response)
    }

    fn joined_since(&self) -> Option<Mono> {
        let millis = self.joined.load(Ordering::Acquire);
        (millis > 0).then(|| Mono(Duration::from_millis(millis)))
    }

    fn doubt_leases(&self, now: Mono) {
        let millis = u64::try_from(now.0.as_millis()).unwrap_or(u64::MAX);
        self.doubted.store(millis, Ordering::Release);
    }

    fn doubted_at(&self) -> Mono {
        Mono(Duration::from_millis(self.doubted.load(Ordering::Acquire)))
    }
}
