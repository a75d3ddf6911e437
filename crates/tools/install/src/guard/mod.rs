//! Sets up and removes the guard of a database server, and overrules it in an emergency.

mod force;
mod install;
mod units;

use std::path::Path;

use pointsman_agent::ServerProcess;
use pointsman_bundle::guard_identity;
use pointsman_config::{Config, EtcdStore};

pub use self::force::{InstalledGuard, force_primary};
pub(crate) use self::install::examine_guard;
pub use self::install::{GuardRequest, install_guard, only_data_directory, uninstall_guard};
use self::units::GuardUnit;
use crate::systemd::unit_of;

/// The times and the names of files on which a running guard and its units agree.
pub mod guard_files {
    pub use super::units::{MARKER, ORDER, START_CONDITION, START_REQUEST, STOP_TIMEOUT, WATCHDOG};
}

/// How the guards of a region reach etcd. A certificate of their own, beside the configuration file
/// `path`, takes the place of the sites' login.
pub fn store_of_guard(
    config: &Config,
    path: &Path,
    cluster: &str,
    region: &str,
) -> Option<EtcdStore> {
    let mut store = config.store.etcd.clone()?;
    let [certificate, key] = guard_identity(cluster, region).map(|name| path.with_file_name(name));
    if certificate.exists() {
        store.access.identity = Some((certificate, key));
        store.user = None;
    }
    Some(store)
}

/// The name of a guard's service.
pub(crate) fn unit_name(cluster: &str, name: &str) -> String {
    GuardUnit::new(cluster, name).name()
}

/// Whether the installed guard belongs to another unit or data directory than this server.
pub(crate) fn watches_other_server(cluster: &str, name: &str, server: ServerProcess) -> bool {
    let own = GuardUnit::new(cluster, name);
    let has_other_unit = unit_of(&server).is_some_and(|unit| own.has_other("unit", &unit));
    let data = server.directory();
    has_other_unit || data.is_some_and(|data| own.has_other("data", &data.to_string_lossy()))
}
