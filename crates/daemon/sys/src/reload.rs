//! Loads the successor of a setup that is served.

use std::path::Path;
use std::sync::Arc;

use pointsman_base::Diagnostics;
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_diff::{Diff, compare};
use pointsman_table::Image;
use pointsman_wire::{Name, RecordType};
use pointsman_zone::{self as zone, Zone};
use serde::Serialize;

use super::aliases::check_aliases;
use super::declared::with_objects;
use super::files::{Files, Replaced};
use super::geo::read_world;
use super::load::{Loaded, serve_with};
use super::saved::{LostSecret, Saved};
use super::signing::check_signing;
use super::zone_files::read_zone;
use crate::dangling_names::check_targets;
use crate::delegations::check_cuts;
use crate::previous_zone::Older;
use crate::reload_guard::{HazardFinding, ReloadReview};

/// What is known about a change, whether or not it is applied.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Review {
    /// `None` if the files cannot be loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Diff>,
    /// What the reload guard has found.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hazards: Vec<HazardFinding>,
    /// The value of `--accept` that allows all hazards.
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
}

impl Review {
    /// For these effects and findings.
    pub fn new(changes: Option<Diff>, hazards: Vec<HazardFinding>) -> Self {
        let hash = hazards
            .iter()
            .map(|it| it.hazard.hash.clone())
            .reduce(|all, hash| format!("{all},{hash}"));
        Self {
            changes,
            hazards,
            hash,
        }
    }
}

/// [`load_to_serve`](super::load_to_serve) for a running daemon, with the reload guard. `zone`: the
/// only zone to read. `accepted`: hashes that the guard has printed.
pub fn load_to_reload(
    path: &Path,
    zone: Option<&Name>,
    served: &Setup,
    conditions: &TrafficConditions,
    accepted: &[String],
) -> (Result<Loaded, Diagnostics>, Review) {
    let mut guard = ReloadReview::after(served, accepted);
    let loaded = match zone {
        Some(zone) => reload_zone(served, zone, &mut guard),
        None => serve_with(&Files::on_disk(path), &mut guard),
    };
    let mut changes = None;
    let admitted = loaded.and_then(|(setup, mut warnings)| {
        let diff = changes.insert(compare(served, &setup, conditions));
        if zone.is_none() {
            warnings.extend(guard.admit_config([served, &setup], diff, conditions)?);
        }
        Ok((guard.mark(setup), warnings))
    });
    (admitted, Review::new(changes, guard.into_findings()))
}

/// [`load_to_serve`](super::load_to_serve) for the copy of an earlier configuration. Secrets and
/// followed zones are read from their files.
///
/// # Errors
/// As for [`load_to_serve`](super::load_to_serve).
pub fn load_to_roll_back(previous: &Saved, served: &Setup) -> Result<Loaded, Diagnostics> {
    let mut guard = ReloadReview::after(served, &[]);
    let mut copy = Files::of_copy(previous, &served.sources, LostSecret::Fail)?;
    if !served.config.suspended.is_empty() {
        copy = copy.replacing(Replaced::new());
    }
    let (setup, warnings) = serve_with(&copy, &mut guard)?;
    Ok((guard.mark(setup), warnings))
}

/// Reads the file of one zone of a setup, and compiles it with the other zones as they are served.
/// Errors and changes in the files of the others do not matter.
fn reload_zone(
    setup: &Setup,
    name: &Name,
    guard: &mut ReloadReview<'_>,
) -> Result<Loaded, Diagnostics> {
    let config = setup.file_config();
    let Some(file) = config.zones.iter().find(|zone| zone.name == *name) else {
        return Ok((Arc::new(setup.clone()), Diagnostics::default()));
    };

    let (zone, mut diagnostics) = read_zone(config, file, guard.older())
        .and_then(|read| guard.admit_zone(config, file, read))
        .map_err(Diagnostics::sorted)?;
    let mut zones = vec![zone];
    check_signing(&zones, config, &mut diagnostics);
    check_targets(&zones, &setup.config, &mut diagnostics);
    check_aliases(&zones, config, &mut diagnostics);
    zones.extend(outlines(&setup.image, name));
    check_cuts(&zones, config, &mut diagnostics);
    if diagnostics.fatal() {
        return Err(diagnostics.sorted());
    }

    // The file may take a name from an object, or release one.
    let bare = setup.with_declared(Arc::default(), None);
    let (image, more) = bare
        .image
        .with_zone(&zones[0], &config.services)
        .map_err(Diagnostics::sorted)?;
    diagnostics.extend(more);
    let mut next = bare.with_image(image);
    next.refused.remove(name);
    let next = with_objects(Arc::new(next), Older::Served(setup), &mut diagnostics);
    Ok((
        next.armed(Arc::clone(&setup.tsig), Some(setup)),
        diagnostics.sorted(),
    ))
}

/// Reads the geo files of a setup again, with the reload guard.
///
/// # Errors
/// Every error in the files, and what the guard refuses.
pub fn reload_world(served: &Setup) -> Result<Loaded, Diagnostics> {
    let files = Files::on_disk(&served.sources.path);
    let mut guard = ReloadReview::after(served, &[]);
    let (world, mut warnings) = read_world(&served.config.geo, &files, Some(&served.world))?;

    // An unusable latency map must not hold back the other files. If those are unchanged, there is
    // nothing to apply.
    if let Some((file, why)) = served
        .config
        .geo
        .latency
        .as_ref()
        .zip(world.latency().and_then(|it| it.trouble.as_ref()))
        && world.layers() == served.world.layers()
    {
        let mut errors = Diagnostics::default();
        errors.error(&file.place, why);
        return Err(errors);
    }

    warnings.extend(guard.admit_world(served, &world)?);
    let mut setup = guard.mark(served.with_world(world)?);
    Arc::make_mut(&mut Arc::make_mut(&mut setup).sources)
        .texts
        .extend(files.sources().texts);
    Ok((setup, warnings))
}

/// The zones above and below one, with only their SOA records and their delegations of each other.
fn outlines(image: &Image, apex: &Name) -> Vec<Zone> {
    let related = image
        .apexes()
        .filter_map(|other| Name::from_wire(other).ok());
    let related: Vec<Name> = related
        .filter(|other| other.is_at_or_under(apex) || apex.is_at_or_under(other))
        .collect();
    let outline = |zone: &Name| {
        let number = image.zone(zone.as_wire())?;
        let names = related
            .iter()
            .filter(|name| name.is_at_or_under(zone))
            .map(Name::as_wire);
        let sets: Vec<_> = names
            .flat_map(|name| {
                image
                    .file_sets(number, name)
                    .into_iter()
                    .map(move |set| (name, set))
            })
            .collect();
        let sets = sets
            .iter()
            .filter(|(_, set)| matches!(set.rtype, RecordType::SOA | RecordType::NS));
        let records = sets.flat_map(|(name, set)| {
            set.records
                .iter()
                .map(|rdata| (*name, set.rtype, set.ttl, &rdata[..]))
        });
        Some(zone::restore(zone, records))
    };

    related
        .iter()
        .filter(|zone| *zone != apex)
        .filter_map(outline)
        .collect()
}
