//! The settings of a guard, and the times that follow from them.

use std::time::Duration;

use super::stored::GuardSetup;

/// Time limit for asking etcd or the sites once.
pub const ASK_MAX: Duration = Duration::from_secs(3);
/// Time between two renewals. A partition may begin just before one, so it is deducted from the
/// longest harmless partition.
const RENEW_EVERY: Duration = Duration::from_secs(1);

/// The settings on which a guard's decisions depend.
#[derive(Clone, Debug)]
pub struct GuardTerms {
    /// The prefix of the installation's keys in etcd.
    pub store_prefix: String,
    /// The prefix of the keys about the guards of this cluster in this region.
    pub region_prefix: String,
    /// The database.
    pub cluster: String,
    /// The server's region.
    pub region: String,
    /// The server's configured address; `None` if it may be any of several in its region.
    pub address: Option<String>,
    /// The server accepts no writes after a start until it is reopened, as MySQL does.
    pub starts_read_only: bool,
    /// This guard's name within its region.
    pub name: String,
    /// The number of etcd's endpoints.
    pub members: usize,
    /// Length of the guard's lease.
    pub lease: Duration,
    /// Length of the sites' leases.
    pub site_lease: Duration,
    /// How long the server may run after the guard or systemd has decided to stop it.
    pub stops_within: Duration,
    /// The watchdog of the guard's unit. It applies while no permission allows a longer pause.
    pub watchdog: Duration,
    /// The guard knows the addresses of all sites.
    pub asks_sites: bool,
    /// The guard can end without stopping its server. It cannot if the server's unit has
    /// `BindsTo=`.
    pub can_withdraw: bool,
    /// The server's unit runs Patroni.
    pub is_under_patroni: bool,
    /// What the guard's record says about its set-up.
    pub setup: GuardSetup,
}

impl GuardTerms {
    /// Time between two renewals.
    pub(crate) fn beat(&self) -> Duration {
        RENEW_EVERY.min(self.idle_beat())
    }

    /// Time between two checks that are expensive and not urgent.
    pub fn idle_beat(&self) -> Duration {
        self.lease / 4
    }

    /// This guard's key of a kind, such as `lease/`.
    pub(crate) fn own_key(&self, kind: &str) -> String {
        debug_assert!(
            crate::stored::OWN_KINDS.contains(&kind),
            "etcd denies a guard the keys below {kind}"
        );

        format!("{}{kind}{}", self.region_prefix, self.name)
    }
}
