//! Backups of a site. A backup is a `.tar.gz` file with the layout of a state directory, so `tar`
//! can read it too.

mod pack;
mod restore;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use pointsman_config::Config;

use super::keys::signed_zones;
pub use pack::{pack, scratch_file};
pub use restore::Restoration;

/// The store's file and its lock, as `pointsman_store` names them.
const STORE: &str = "pointsman.redb";
const LOCK: &str = "pointsman.lock";
/// The directory of the zones' keys. A backup has them there even if the configuration names other
/// directories.
const KEYS: &str = "keys";
/// The rest of the state. The signature cache is rebuilt.
const FILES: [&str; 3] = ["zones", "configuration", "signed_zones.json"];

fn failed(action: &'static str, path: &Path) -> impl Fn(std::io::Error) -> String + use<> {
    let path = path.display().to_string();
    move |why| format!("cannot {action} {path}: {why}")
}

/// The entries of a directory; none if it does not exist.
fn entries(directory: &Path) -> Result<Vec<std::fs::DirEntry>, String> {
    match std::fs::read_dir(directory) {
        Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read
            .and_then(Iterator::collect)
            .map_err(failed("read", directory)),
    }
}

/// The directory of each zone's keys, by its name in a backup. `found_in`: a state directory, which
/// may also have keys of zones that are no longer signed.
fn key_directories(
    config: &Config,
    found_in: &Path,
) -> Result<BTreeMap<OsString, PathBuf>, String> {
    let found = entries(&found_in.join(KEYS))?
        .into_iter()
        .filter(|entry| entry.path().is_dir());
    let found = found.map(|entry| {
        (
            entry.file_name(),
            config.state_directory().join(KEYS).join(entry.file_name()),
        )
    });
    let configured = signed_zones(config).filter_map(|(zone, dnssec)| {
        Some((
            config
                .store
                .key_directory(&zone.name)
                .file_name()?
                .to_owned(),
            dnssec.directory.clone(),
        ))
    });
    Ok(found.chain(configured).collect())
}
