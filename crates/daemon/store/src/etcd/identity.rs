//! Distinguishes a site's own earlier process from a clone of the site.

use std::os::unix::fs::MetadataExt;

use pointsman_base::stable_hash;
use pointsman_config::Config;

/// How a process appears in the shared store.
#[derive(Clone, Debug)]
pub struct ProcessIdentity {
    /// The site's name.
    pub site: String,
    /// Equal only for processes that lock the same state directory, of which one runs at a time.
    /// Such a process may replace another without waiting for its lease.
    pub instance: String,
    /// The name that is stored in the state directory, and so in its copies. Release 0.1 uses it as
    /// the instance.
    pub stored: String,
}

impl ProcessIdentity {
    /// The identity of a process of this site. `stored`: the name in its state directory.
    pub fn of(config: &Config, stored: String) -> Self {
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let directory =
            std::fs::metadata(config.state_directory()).map(|found| (found.dev(), found.ino()));
        let place = stable_hash(format!("{boot}{:?}", directory.ok()).as_bytes());
        Self {
            site: config.site.name.clone(),
            instance: format!("{stored}-{place:016x}"),
            stored,
        }
    }
}
