//! What the process contributes to a configuration: its site and its directories.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use pointsman_config::Environment;

use crate::service_unit;

/// This process's site, if the command line or the environment names it.
static SITE: OnceLock<String> = OnceLock::new();

/// Sets this process's site for every configuration that is read afterwards.
pub fn name_site(site: String) {
    // The command line is read once.
    let _ = SITE.set(site);
}

/// Set if this process takes the name of the host's site; with the name in the daemon's unit.
static SITE_OF_UNIT: OnceLock<Option<String>> = OnceLock::new();

/// Unless [`name_site`] is called, reads configurations for the site that runs on this host.
pub fn use_site_of_host() {
    SITE_OF_UNIT.get_or_init(service_unit::site);
}

pub(super) fn uses_site_of_host() -> bool {
    SITE_OF_UNIT.get().is_some()
}

pub(super) fn site_of_unit() -> Option<String> {
    SITE_OF_UNIT.get()?.clone()
}

/// Whether this process only observes, whatever `mode` its configuration has.
static ONLY_OBSERVES: AtomicBool = AtomicBool::new(false);

/// Gives every configuration that is read afterwards `mode: observe`.
pub fn only_observe() {
    ONLY_OBSERVES.store(true, Ordering::Relaxed);
}

pub(super) fn only_observes() -> bool {
    ONLY_OBSERVES.load(Ordering::Relaxed)
}

pub(super) fn environment(path: &Path) -> Environment {
    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let first = |variable: &str| {
        let value = std::env::var(variable).ok()?;
        value
            .split(':')
            .next()
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
    };

    // The systemd unit's configuration implies the unit's directories, even for a command that is
    // run from a shell.
    let the_units =
        |path: &str| (directory == Some(Path::new("/etc/pointsman"))).then(|| PathBuf::from(path));
    let mut site = SITE.get().cloned();
    if site.is_none() && path == Path::new(service_unit::CONFIGURATION) {
        site = site_of_unit();
    }

    Environment {
        directory: directory.map_or_else(|| PathBuf::from("."), Path::to_path_buf),
        state: first("STATE_DIRECTORY").or_else(|| the_units("/var/lib/pointsman")),
        runtime: first("RUNTIME_DIRECTORY").or_else(|| the_units("/run/pointsman")),
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        site,
    }
}
