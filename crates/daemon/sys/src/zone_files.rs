//! Reads zone files, and checks them against the configuration.

use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_config::{self as config, Config, SerialPolicy, ZoneSource};
use pointsman_wire::{Name, RecordType};
use pointsman_zone::{self as zone, Zone, ZoneView};

use super::aliases::check_aliases;
use super::read::{named, regular};
use super::signing::check_signing;
use crate::dangling_names::check_targets;
use crate::delegations::check_cuts;
use crate::empty_answers::check_negative_ttls;
use crate::generated_zone::generated_zone;
use crate::previous_zone::Older;

/// Checks well-formed zone files against the configuration. The names of services are checked when
/// the image is built.
pub(super) fn check_zones(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    check_signing(zones, config, diagnostics);
    check_cuts(zones, config, diagnostics);
    check_targets(zones, config, diagnostics);
    check_aliases(zones, config, diagnostics);
    check_negative_ttls(zones, config, diagnostics);
}

/// Reads the records of a zone that the configuration names, and those of its views. `older` has
/// the version that was served last.
pub(super) fn read_zone(
    config: &Config,
    zone: &config::ZoneFile,
    older: Older<'_>,
) -> Result<(Zone, Diagnostics), Diagnostics> {
    let (mut read, mut warnings) = match &zone.source {
        ZoneSource::File(path) => parse_zone(&named(path, &zone.place)?, path, &zone.name)?,
        ZoneSource::NameServers(servers) => generated_zone(config, zone, servers, older)?,
    };

    // The digest (RFC 8976) no longer matches once the serial is changed, and a secondary that
    // verifies it would refuse the zone.
    if zone.serial != SerialPolicy::Keep
        && let Some(place) = read.take_out(RecordType::ZONEMD)
    {
        let message = "this ZONEMD record is left out: its digest covers the serial in the file, \
                       but Pointsman sets the serial automatically";
        warnings
            .warn(&place, message)
            .help("`serial: keep` transfers the zone unchanged, with its digest");
    }

    let mut views = Vec::new();
    let mut wrong = Diagnostics::default();
    for view in &zone.views {
        let parsed = named(&view.file, &view.place).and_then(|source| {
            zone::parse_view(&source, &zone.name, &mut |include: &Path| {
                included(&view.file, include)
            })
        });
        match parsed {
            Ok((records, more)) => {
                warnings.extend(more);
                views.push(ZoneView {
                    label: view.label.as_str().into(),
                    records: Arc::new(records),
                });
            }
            Err(more) => wrong.extend(more),
        }
    }

    if wrong.fatal() {
        return Err(wrong);
    }

    Ok((read.with_views(views), warnings))
}

pub(super) fn parse_zone(
    source: &Arc<SourceText>,
    path: &Path,
    origin: &Name,
) -> Result<(Zone, Diagnostics), Diagnostics> {
    zone::parse(source, origin, &mut |include: &Path| {
        included(path, include)
    })
}

/// Reads a file that the master file at `path` includes.
fn included(path: &Path, include: &Path) -> Result<Arc<SourceText>, String> {
    // The parent of a bare file name is the empty path, which is no directory.
    let home = path
        .parent()
        .filter(|home| !home.as_os_str().is_empty())
        .unwrap_or(Path::new("."));

    // The zone parser rejects absolute paths and `..`, but a symbolic link may still lead out of
    // the directory.
    let file = home.join(include);
    let real = file.canonicalize().map_err(|why| why.to_string())?;
    let real_home = home.canonicalize().map_err(|why| why.to_string())?;
    if !real.starts_with(&real_home) {
        return Err(format!(
            "{} leads out of {}",
            file.display(),
            home.display()
        ));
    }

    let octets = regular(&real).map_err(|why| why.to_string())?;
    Ok(SourceText::from_octets(file.display().to_string(), octets))
}
