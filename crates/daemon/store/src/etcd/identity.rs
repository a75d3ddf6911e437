//! Distinguishes a site's own earlier process from a clone of the site.

use std::os::unix::fs::MetadataExt;

use pointsman_base::stable_hash;
use pointsman_config::Config;
use pointsman_store_session::ProcessIdentity;

/// The identity of a process of this site. `stored`: the name in its state directory.
pub fn identify_process(config: &Config, stored: String) -> ProcessIdentity {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let directory =
        std::fs::metadata(config.state_directory()).map(|found| (found.dev(), found.ino()));
    let place = stable_hash(format!("{boot}{:?}", directory.ok()).as_bytes());
    ProcessIdentity {
        site: config.site.name.clone(),
        instance: format!("{stored}-{place:016x}"),
        stored,
    }
}
