//! Reads the files that say where clients are into a [`GeoWorld`].

use std::io;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, FileStamp, SourceText};
use pointsman_config::{Geo, GeoFile};
use pointsman_geo::{GeoLayer, GeoWorld, parse_networks, read_mmdb};

use super::file_stamps::stamp;
use super::files::Files;
use super::latency;

/// Largest database that is read: its format counts in 32 bits.
const DATABASE_BYTES_MAX: u64 = 1 << 31;
/// Largest list of networks that is read: about eight million lines.
const LIST_BYTES_MAX: u64 = 256 << 20;

/// State of each file now, in the configured order; `None` for a missing file.
pub fn geo_stamps(geo: &Geo) -> Vec<Option<FileStamp>> {
    geo.files().map(|file| stamp(&file.path).ok()).collect()
}

/// Reads all files.
///
/// # Errors
/// Every file that cannot be read, at its place in the configuration, and every error in the
/// network lists.
pub fn load_world(geo: &Geo) -> Result<(Arc<GeoWorld>, Diagnostics), Diagnostics> {
    read_world(geo, &Files::on_disk(Path::new("")), None)
}

/// [`load_world`] with the lists of networks from these files. Databases are too large to be saved,
/// and come from the disk. So does the latency map; that of `served` stays if the file is unusable.
pub(super) fn read_world(
    geo: &Geo,
    files: &Files<'_>,
    served: Option<&GeoWorld>,
) -> Result<(Arc<GeoWorld>, Diagnostics), Diagnostics> {
    let mut diagnostics = Diagnostics::default();
    let mut layers = Vec::new();
    for file in &geo.databases {
        let read = |bytes: Vec<u8>| {
            read_mmdb(&file.path.display().to_string(), &bytes)
                .map_err(|why| diagnostic(file, &why.to_string()))
        };
        match bytes(file, DATABASE_BYTES_MAX)
            .and_then(|(bytes, stamp)| Ok(read(bytes)?.stamped(stamp)))
        {
            Ok(layer) => layers.push(layer),
            Err(more) => diagnostics.extend(more),
        }
    }

    for file in &geo.networks {
        match list(file, files) {
            Ok((layer, warnings)) => {
                diagnostics.extend(warnings);
                layers.push(layer);
            }
            Err(more) => diagnostics.extend(more),
        }
    }

    if diagnostics.fatal() {
        return Err(diagnostics.sorted());
    }

    match GeoWorld::build(layers) {
        Ok(mut world) => {
            if let Some(file) = &geo.latency {
                world = world.with_latency(latency::load(
                    file,
                    served.and_then(GeoWorld::latency),
                    &mut diagnostics,
                ));
            }
            Ok((Arc::new(world), diagnostics.sorted()))
        }
        Err(why) => Err(geo
            .files()
            .next()
            .map_or_else(Diagnostics::default, |file| {
                let mut diagnostics = Diagnostics::default();
                diagnostics.error(&file.place, why.to_string());
                diagnostics
            })),
    }
}

fn list(file: &GeoFile, files: &Files<'_>) -> Result<(GeoLayer, Diagnostics), Diagnostics> {
    // A saved copy has no stamp, so the daemon reads the file again at its next poll.
    let mut stamp = FileStamp::default();
    let source = files.text(&file.path, || {
        let octets;
        (octets, stamp) = bytes(file, LIST_BYTES_MAX)?;
        // Comments may be in any encoding; everything else is ASCII.
        Ok::<_, Diagnostics>(SourceText::from_octets(
            file.path.display().to_string(),
            octets,
        ))
    })?;
    let (layer, warnings) = parse_networks(&source)?;
    Ok((layer.stamped(stamp), warnings))
}

/// The content of a file. Fails if the file changed while it was read.
fn bytes(file: &GeoFile, bytes_max: u64) -> Result<(Vec<u8>, FileStamp), Diagnostics> {
    let unreadable = |why: io::Error| {
        let mut diagnostics = Diagnostics::default();
        diagnostics
            .error(
                &file.place,
                format!("cannot read {}: {why}", file.path.display()),
            )
            .help("a relative path starts at the directory of the file that names it");
        diagnostics
    };

    let before = stamp(&file.path).map_err(unreadable)?;
    if before.size > bytes_max {
        return Err(diagnostic(
            file,
            &format!("{} bytes are more than {bytes_max}", before.size),
        ));
    }

    // Reading a pipe or a device might never end.
    if !file.path.is_file() {
        return Err(diagnostic(file, "it is not a regular file"));
    }

    let bytes = std::fs::read(&file.path).map_err(unreadable)?;
    let after = stamp(&file.path).map_err(unreadable)?;
    if before != after || after.size != bytes.len() as u64 {
        return Err(diagnostic(
            file,
            "the file changed while it was read: write a new file and rename it into place",
        ));
    }

    Ok((bytes, after))
}

fn diagnostic(file: &GeoFile, what: &str) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    diagnostics.error(&file.place, format!("{}: {what}", file.path.display()));
    diagnostics
}
