//! State that all outgoing connections share.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use pointsman_base::RegionId;
use pointsman_config::{MissingName, OutboundProxy, Source};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::held::{ConnectionHolder, Offer};
use super::missing_names::RegionNames;
use super::reserved_sessions::ReservedSessions;
use super::tls::Trusts;
use super::{
    Cleanups, Clock, Deadline, Failure, FailureClass, Resolver, Tokens, Trust, TrustFiles,
    Verification,
};
use crate::kube_access::Accesses;
use crate::kube_access::throttle::Throttle;

/// Name resolution, TLS configurations, login tokens, cleanups and source addresses for outgoing
/// connections. Cheap to clone; clones share all but the proxy, the source, the region and the
/// holder.
#[derive(Clone, Default, Debug)]
pub struct Net {
    resolver: Resolver,
    trusts: Trusts,
    tokens: Tokens,
    pub(super) kubernetes: Accesses,
    pub(super) kubernetes_throttle: Throttle,
    cleanups: Cleanups,
    reserved_sessions: ReservedSessions,
    pub(super) proxy: Option<Arc<OutboundProxy>>,
    source: Source,
    holder: Option<ConnectionHolder>,
    turns: Turns,
    region_names: Option<Arc<Mutex<RegionNames>>>,
    /// The region that is probed, and what a missing name there counts as.
    region: Option<(RegionId, FailureClass)>,
}

/// Programs that checks may run at the same time. Each is a process: with more of them, a check
/// would measure how busy this machine is.
const PROGRAMS_MAX: usize = 32;

#[derive(Clone, Debug)]
struct Turns(Arc<Semaphore>);

impl Default for Turns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(PROGRAMS_MAX)))
    }
}

impl Net {
    /// Creates the state with empty caches.
    pub fn new() -> Self {
        Self::default()
    }

    /// The sessions that checks have left open at PostgreSQL standbys.
    pub(crate) fn reserved_sessions(&self) -> &ReservedSessions {
        &self.reserved_sessions
    }

    /// A copy whose connections come from these source addresses.
    #[must_use]
    pub fn from(&self, source: Source) -> Self {
        Self {
            source,
            ..self.clone()
        }
    }

    /// A copy whose [`web`](crate::web) requests pass this proxy. No other client uses it.
    #[must_use]
    pub fn through(&self, proxy: Option<&Arc<OutboundProxy>>) -> Self {
        Self {
            proxy: proxy.cloned(),
            ..self.clone()
        }
    }

    pub(crate) fn proxy_for(&self, url: &reqwest::Url) -> Option<&OutboundProxy> {
        self.proxy
            .as_deref()
            .filter(|proxy| proxy.carries(url.host_str().unwrap_or_default()))
    }

    /// A copy for the probes of one configuration.
    #[must_use]
    pub fn with_missing_name(&self, meaning: MissingName) -> Self {
        Self {
            region_names: (meaning == MissingName::Fail).then(Arc::default),
            ..self.clone()
        }
    }

    /// Sets the region that is probed. With [`MissingName::Fail`], a name that is missing only
    /// there has this class.
    #[must_use]
    pub fn for_region(self, region: Option<RegionId>, class: FailureClass) -> Self {
        Self {
            region: region.map(|region| (region, class)),
            ..self
        }
    }

    pub(crate) async fn resolve(
        &self,
        host: &str,
        port: u16,
        deadline: Deadline,
    ) -> Result<Vec<SocketAddr>, Failure> {
        let classify = |is_missing| {
            let (names, (region, class)) = self.region_names.as_ref().zip(self.region)?;
            let mut names = names.lock().unwrap_or_else(PoisonError::into_inner);
            names
                .record(region, host, is_missing, Clock.mono())
                .then_some(class)
        };
        self.resolver
            .resolve_and_classify(host, port, deadline, classify)
            .await
    }

    /// A copy for one probe, whose last connection stays open and goes to `holder` if the server
    /// agrees.
    #[must_use]
    pub fn holding(&self, holder: &ConnectionHolder) -> Self {
        Self {
            holder: Some(holder.clone()),
            ..self.clone()
        }
    }

    /// Begins a request whose connection is to be held; `None` if connections are closed after use.
    pub(crate) fn offer(&self) -> Option<Offer> {
        self.holder.as_ref().map(ConnectionHolder::request)
    }

    /// Source addresses of outgoing connections.
    pub fn source(&self) -> Source {
        self.source
    }

    /// Waits until a check may run a program. The permit counts until it is dropped.
    pub async fn turn_to_run(&self) -> Option<OwnedSemaphorePermit> {
        // Fails only for a closed semaphore, and this one is never closed.
        Arc::clone(&self.turns.0).acquire_owned().await.ok()
    }

    /// The name resolution of all connections.
    pub fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Login tokens that servers have issued.
    pub fn tokens(&self) -> &Tokens {
        &self.tokens
    }

    /// Cleanups to run before the daemon exits.
    pub fn cleanups(&self) -> &Cleanups {
        &self.cleanups
    }

    /// A copy without cleanups, for use inside a cleanup. With them it would own the list that
    /// holds it, and neither would ever be freed.
    #[must_use]
    pub fn without_cleanups(&self) -> Self {
        Self {
            cleanups: Cleanups::default(),
            holder: None,
            ..self.clone()
        }
    }

    /// The TLS configuration made from these files. They are read again when one of them has
    /// changed.
    ///
    /// # Errors
    /// A file is missing or unusable, which is always a failure on this machine.
    pub async fn trust(
        &self,
        files: &TrustFiles,
        deadline: Deadline,
    ) -> Result<Arc<Trust>, Failure> {
        self.trust_as(files, Verification::Name, deadline).await
    }

    /// Like [`trust`](Self::trust), with a chosen strictness of verification.
    ///
    /// # Errors
    /// As for [`trust`](Self::trust).
    pub(crate) async fn trust_as(
        &self,
        files: &TrustFiles,
        verification: Verification,
        deadline: Deadline,
    ) -> Result<Arc<Trust>, Failure> {
        self.trusts.get(files, verification, deadline).await
    }
}
