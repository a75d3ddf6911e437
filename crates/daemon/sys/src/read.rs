//! Reads files of limited size.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};

/// Largest zone file that is read: ten million records take half of it.
pub(super) const ZONE_BYTES_MAX: u64 = 1 << 30;

/// Reads a file that the configuration names. If that fails, the error points to its place in the
/// configuration.
pub(super) fn named(path: &Path, place: &SourceSpan) -> Result<Arc<SourceText>, Diagnostics> {
    regular(path)
        .map(|octets| SourceText::from_octets(path.display().to_string(), octets))
        .map_err(|why| {
            let mut diagnostics = Diagnostics::default();
            diagnostics
                .error(place, format!("cannot read {}: {why}", path.display()))
                .help("a relative path starts at the directory of the file that names it");
            diagnostics
        })
}

/// Reads a regular file of limited size. A pipe without a writer would block a reload for ever, and
/// a device could fill the memory.
pub(super) fn regular(path: &Path) -> io::Result<Vec<u8>> {
    let about = std::fs::metadata(path)?;
    if !about.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }

    if about.len() > ZONE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has {} bytes; at most {ZONE_BYTES_MAX} are read",
            about.len()
        )));
    }

    std::fs::read(path)
}

/// Reads a file named on the command line, which may be a pipe.
pub(super) fn read(path: &Path, bytes_max: u64) -> Result<Arc<SourceText>, Diagnostics> {
    let name = path.display().to_string();
    let octets = File::open(path).and_then(|file| {
        let mut octets = Vec::new();
        if file.take(bytes_max).read_to_end(&mut octets)? as u64 == bytes_max {
            Err(io::Error::other(format!(
                "it has more than {bytes_max} bytes"
            )))
        } else {
            Ok(octets)
        }
    });
    octets
        .map(|octets| SourceText::from_octets(&name, octets))
        .map_err(|why| Diagnostics::unreadable(&name, why))
}
