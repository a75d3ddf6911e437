//! Reads and writes the file of the latency map.

use std::fs;
use std::io;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::Diagnostics;
use pointsman_config::GeoFile;
use pointsman_geo::Latency;
use pointsman_io::replace_file;
use pointsman_latency::{Map, MapError};

use super::file_stamps::stamp;
use crate::owner::as_owner_above;

/// The largest map that is read: about twelve million groups with five regions.
const SIZE_MAX: u64 = 1 << 30;

/// Why a map cannot be loaded.
#[derive(Debug)]
pub enum MapUnusable {
    /// The file cannot be read.
    Unreadable(io::Error),
    /// The file is not a valid map.
    Invalid(MapError),
}

/// Reads a map.
///
/// # Errors
/// The file cannot be read, or is invalid.
pub fn read_latency_map(path: &Path) -> Result<Map, MapUnusable> {
    let read = || match fs::metadata(path)? {
        // Reading a pipe might never end.
        about if !about.is_file() => Err(io::Error::other("it is not a regular file")),
        about if about.len() > SIZE_MAX => Err(io::Error::other("it is larger than 1 GiB")),
        _ => fs::read(path),
    };
    Map::parse(&read().map_err(MapUnusable::Unreadable)?).map_err(MapUnusable::Invalid)
}

/// Replaces a map atomically. The file keeps its permissions, and a symbolic link is followed.
///
/// # Errors
/// The file cannot be written. The previous file is then unchanged.
pub fn write_latency_map(path: &Path, map: &Map) -> io::Result<()> {
    as_owner_above(path, |path| {
        let mut path = path.to_owned();
        if path.is_symlink() {
            path = fs::canonicalize(&path).unwrap_or(path);
        }

        let mut draft = path.clone().into_os_string();
        draft.push(format!(".{}.new", std::process::id()));
        replace_file(&path, draft.as_ref(), 0o666, |file| {
            if let Ok(about) = fs::metadata(&path) {
                file.get_ref().set_permissions(about.permissions())?;
            }
            write!(file, "{map}")
        })
    })
}

/// Loads the configured map. A program rewrites this file unattended, so an unusable file must stop
/// neither a start nor a reload: it is a warning, and the `served` map stays.
pub(super) fn load(
    file: &GeoFile,
    served: Option<&Latency>,
    warnings: &mut Diagnostics,
) -> Latency {
    let name = file.path.display().to_string();

    // The stamp is taken first, so that a change during the read is noticed at the next poll.
    let stamp = stamp(&file.path).ok();
    let served = served.filter(|served| served.file == name);
    if let Some(same) = served.filter(|served| served.stamp == stamp && served.trouble.is_none()) {
        return same.clone();
    }

    let why = match read_latency_map(&file.path) {
        Ok(map) => {
            return Latency {
                file: name,
                stamp,
                map: Some(Arc::new(map)),
                trouble: None,
            };
        }
        Err(MapUnusable::Unreadable(why)) => format!("cannot read {name}: {why}"),
        Err(MapUnusable::Invalid(why)) => format!("{name}: {why}"),
    };

    let map = served.and_then(|served| served.map.clone());
    let trouble = match map {
        Some(_) => format!("{why}; `fastest` keeps the previous latency map"),
        None => format!("{why}; without a latency map, `fastest` works like `nearest`"),
    };
    warnings
        .warn(&file.place, &trouble)
        .help("`pointsman latency build` writes the map");
    Latency {
        file: name,
        stamp,
        map,
        trouble: Some(trouble),
    }
}
