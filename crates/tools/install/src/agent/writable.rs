//! The paths in which the agent's unit lets it write.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use pointsman_agent::outside_directories;
use pointsman_config::{DatabaseHost, HostProduct};

use crate::systemd::{DIRECTORY, quoted};

/// The name of an agent's unit, without its extension.
pub(super) fn unit_stem(agent: &str) -> String {
    format!("pointsman-agent-{agent}")
}

/// The value of `ReadWritePaths`.
pub(super) fn read_write_paths(host: &DatabaseHost) -> String {
    let mut words = vec![quoted(&common_parent(host).to_string_lossy())];
    words.extend(outside_words(host));
    words.join(" ")
}

/// Whether the installed unit lacks a directory, for example of a tablespace that is newer than it.
pub(super) fn unit_lacks_directory(agent: &str, host: &DatabaseHost) -> bool {
    let unit = Path::new(DIRECTORY).join(format!("{}.service", unit_stem(agent)));
    let Ok(text) = fs::read_to_string(unit) else {
        return false;
    };

    let mut lines = text.lines();
    let paths = lines.find_map(|line| line.strip_prefix("ReadWritePaths="));
    let paths = format!("{} ", paths.unwrap_or_default());
    let is_listed = |word: &String| paths.contains(&format!(" {word} "));
    !outside_words(host).iter().all(is_listed)
}

/// The directory that contains both the data and `work`.
fn common_parent(host: &DatabaseHost) -> &Path {
    let mut ancestors = host.data.ancestors();
    let parent = ancestors.find(|it| host.work.starts_with(it));
    parent.unwrap_or(&host.data)
}

/// A linked `pg_wal` and the tablespaces. With the `-`, the agent still starts after one is gone.
fn outside_words(host: &DatabaseHost) -> Vec<String> {
    let directories = match host.product {
        // `workflow ready` reports a link that cannot be read.
        HostProduct::Postgres(_) => outside_directories(&host.data).unwrap_or_default(),
        HostProduct::Mysql(_) => Vec::new(),
    };

    // The server's user makes the links, so they must not open other users' directories.
    let owner = |path: &Path| fs::metadata(path).map(|found| found.uid()).ok();
    let is_needed = |path: &&PathBuf| {
        !path.starts_with(common_parent(host)) && owner(path) == owner(&host.data)
    };
    let word = |path: &PathBuf| quoted(&format!("-{}", path.display()));
    directories.iter().filter(is_needed).map(word).collect()
}
